"""Reading what an admission webhook answers."""

import base64
import json

import pytest

from h9s.apiserver.admission.dynamic.responses import read_response
from h9s.apiserver.webhooks.envelope import CallError, Envelope

ENVELOPE = Envelope("admission.k8s.io/v1", "AdmissionReview", "u1")


def answer(**response):
    review = {"apiVersion": ENVELOPE.api_version, "kind": ENVELOPE.kind}
    return json.dumps({**review, "response": {"uid": "u1", "allowed": True, **response}}).encode()


def with_patch(text, patch_type="JSONPatch"):
    return answer(patch=base64.b64encode(text).decode(), patchType=patch_type)


def read(body, *, is_mutating=True):
    return read_response("a.example.com", is_mutating, ENVELOPE, body)


@pytest.mark.parametrize(
    ("body", "words"),
    [
        (b"", "not JSON"),
        (b"[" * 100_000, "not JSON"),
        (b"[]", "no response"),
        (b'{"response": {"uid": "u1"}}', "apiVersion must be 'admission.k8s.io/v1', but is missing"),
        (answer(uid="u2"), "response.uid must be 'u1', but is 'u2'"),
        (answer(allowed="true"), "response.allowed must be true or false"),
        (answer(allowed=False, status={"code": "403"}), "response.status.code must be an integer"),
        (answer(warnings=[1]), "response.warnings must have only strings"),
        (answer(patch=[{"op": "add"}]), "response.patch must be a string"),
        (answer(patch="[ä]", patchType="JSONPatch"), "not base64"),
        (with_patch(b"[{"), "patch is not JSON"),
        (with_patch(b"{}"), "not a list of operations"),
        (with_patch(b"[]", None), "response.patchType must be 'JSONPatch'"),
    ],
    ids=range(13),
)
def test_nonsense(body, words):
    with pytest.raises(CallError, match=words) as raised:
        read(body)
    assert len(raised.value.message) < 200


def test_only_a_mutating_webhook_may_patch():
    body = with_patch(b'[{"op": "remove", "path": "/a"}]')
    assert json.loads(read(body).patch) == [{"op": "remove", "path": "/a"}]
    with pytest.raises(CallError, match="only a mutating webhook"):
        read(body, is_mutating=False)


@pytest.mark.parametrize("body", [with_patch(b"[]"), with_patch(b"null"), answer(patchType="JSONPatch")])
def test_an_empty_patch_is_none(body):
    assert read(body).patch == b""


@pytest.mark.parametrize(("code", "used"), [(None, 400), (200, 400), (422, 422), (2**40, 400)])
def test_a_denial_has_an_error_code_and_falls_back_to_its_reason(code, used):
    denial = read(answer(allowed=None, status={"code": code, "reason": "bad key"})).denial
    assert denial is not None
    assert (denial.code, denial.message) == (
        used,
        'admission webhook "a.example.com" denied the request: bad key',
    )


def test_warnings_and_annotations_are_few_short_lines():
    response = read(
        answer(warnings=["a\r\nb", "", *["x" * 5000] * 100], auditAnnotations={"why": "so", "no key": "x"})
    )
    assert response.warnings == ("a b", *["x" * 1024] * 30)
    assert response.audit_annotations == (("a.example.com/why", "so"),)
