"""Every error arrives at the client as what it was."""

import logging
from unittest.mock import patch

import pytest

from h9s.apiserver.errors import as_h9s_error
from h9s.apiserver.rpc import error_mapping
from h9s.apiserver.rpc.error_mapping import detail_of, within_headers
from h9s.client.connection.grpc_errors import to_error
from h9s.errors import (
    BY_REASON,
    ConflictError,
    FieldError,
    InternalError,
    InvalidError,
    NotLeaderError,
    RequestExpiredError,
)


@pytest.mark.parametrize("cls", [BY_REASON[reason] for reason in sorted(BY_REASON)])
def test_an_error_survives_the_wire(cls):
    error = to_error(detail_of(cls("what was wrong", operation=2)))
    assert (error.reason, error.message, error.operation) == (cls.reason, "what was wrong", 2)


def test_its_particulars_too():
    invalid = to_error(detail_of(InvalidError("bad", field_errors=[FieldError("spec.x", "wrong")])))
    assert isinstance(invalid, InvalidError)
    assert invalid.field_errors == (FieldError("spec.x", "wrong"),)
    moved = to_error(detail_of(NotLeaderError("no", leader_address="h:1")))
    assert isinstance(moved, NotLeaderError)
    assert moved.leader_address == "h:1"
    expired = to_error(detail_of(RequestExpiredError("old", server_time_ms=5)))
    assert isinstance(expired, RequestExpiredError)
    assert expired.server_time_ms == 5
    assert to_error(detail_of(ConflictError("x"))).operation is None


def test_an_error_of_another_kind_is_logged_and_not_told(caplog):
    with caplog.at_level(logging.ERROR):
        error = as_h9s_error(KeyError("secret detail"), doing="Get")
    assert isinstance(error, InternalError)
    assert "secret" not in error.message
    assert "secret detail" in caplog.text


def test_a_long_error_fits_into_headers_and_names_its_fields():
    field_errors = [
        FieldError("spec.first", f"{'x' * 300_000} is wrong"),
        FieldError("spec.second", "required"),
    ]
    error = InvalidError("; ".join(map(str, field_errors)), field_errors=field_errors)
    detail = within_headers(detail_of(error))
    assert detail.ByteSize() < 4000
    assert detail.message.startswith("spec.first: xxx")
    assert detail.message.endswith("xxx is wrong; spec.second: required")
    assert [problem.path for problem in detail.field_errors] == ["spec.first", "spec.second"]


def test_of_many_errors_those_that_fit_are_told():
    field_errors = [FieldError(f"spec.items[{index}]", "ungültig: " + "ü" * 90) for index in range(500)]
    detail = within_headers(
        detail_of(InvalidError("; ".join(map(str, field_errors)), field_errors=field_errors))
    )
    assert 1000 < detail.ByteSize() < 4000
    assert "spec.items[0]: ungültig" in detail.message
    assert "bytes more)" in detail.message


def test_thousands_of_errors_do_not_hold_up_the_leader():
    field_errors = [FieldError(f"spec.containers[{index}].name", "is not valid") for index in range(12_000)]
    detail = detail_of(InvalidError("; ".join(map(str, field_errors)), field_errors=field_errors))
    with patch.object(error_mapping, "_cut_inside", wraps=error_mapping._cut_inside) as cut:
        short = within_headers(detail)
    # Only about as many are looked at as fit.
    assert 0 < cut.call_count < 300
    assert short.field_errors[0].path == "spec.containers[0].name"


def test_a_short_error_stays_as_it_is():
    detail = detail_of(InvalidError("bad", field_errors=[FieldError("spec.x", "wrong")]))
    assert within_headers(detail) is detail
