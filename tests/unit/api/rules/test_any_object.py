"""Whatever an object says, it is judged: no rule fails on nonsense, and every error names a place."""

from hypothesis import HealthCheck, given, settings

from h9s.api.defaults import set_defaults
from h9s.api.manifests.unsupported_fields import ignored_fields
from h9s.api.validation import validate_create, validate_update
from tests.unit.api.messages import any_objects

_PATIENT = settings(deadline=None, max_examples=100, suppress_health_check=[HealthCheck.too_slow])


@_PATIENT
@given(any_objects)
def test_validation_handles_any_object(message):
    set_defaults(message)
    errors = validate_create(message)
    assert all(error.message for error in errors)
    assert all(place.path and place.reason for place in ignored_fields(message))


@_PATIENT
@given(any_objects)
def test_an_object_may_always_stay_as_it_is(message):
    set_defaults(message)
    message.metadata.resource_version = ""
    update = [error.path for error in validate_update(message, message)]
    assert set(update) <= {error.path for error in validate_create(message)}


@_PATIENT
@given(any_objects)
def test_validation_does_not_change_the_object(message):
    set_defaults(message)
    before = message.SerializeToString(deterministic=True)
    validate_create(message)
    ignored_fields(message)
    assert message.SerializeToString(deterministic=True) == before
