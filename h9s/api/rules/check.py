"""Checks of single fields, which the rules of all kinds use.

Each check returns a list of errors, each with the field's path. The list is empty if the field is valid. So
`first(...) or second(...)` makes the second check only if the first has passed.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Callable, Iterable, Mapping, Sequence, Sized
from typing import TypeVar

from google.protobuf.message import Message

from h9s._pb import meta_pb2
from h9s.api.labels import Operator
from h9s.errors import FieldCode, FieldError, InvalidError
from h9s.syntax import int_or_string, names, quantity
from h9s.syntax.addresses import is_ip

T = TypeVar("T")
FieldErrors = list[FieldError]

REQUIRED = "required"
MAX_PORT = 65535


class RecentError(FieldError):
    """An error by a rule that released versions of h9s did not have, so that stored objects may have it."""


def recent(errors: FieldErrors) -> FieldErrors:
    """Mark errors as those of a rule that released versions of h9s did not have.

    Such an error does not refuse an update if the stored object has it too. It never refuses a write by one
    of h9s' own programs, because they make their objects from stored ones.
    """
    if not errors:
        return errors
    return [RecentError(old.path, old.message, old.code) for old in errors]


def error(path: str, message: str, code: FieldCode = FieldCode.INVALID) -> FieldErrors:
    """Return a list of one error, or an empty list if the message is empty."""
    return [FieldError(path, message, code)] if message else []


def each(path: str, items: Iterable[T], check: Callable[[T, str], FieldErrors]) -> FieldErrors:
    """Return the errors of all items of a list. `check` gets an item and its path."""
    errors: FieldErrors = []
    for index, item in enumerate(items):
        errors += check(item, f"{path}[{index}]")
    return errors


def parses(path: str, text: str, parse: Callable[[str], object]) -> FieldErrors:
    """Check that `parse` accepts the text without raising InvalidError."""
    try:
        parse(text)
    except InvalidError as invalid:
        return error(path, invalid.message)
    return []


def has(message: Message, name: str) -> bool:
    """Return whether a field of a message is set. `name` is written as in the .proto file."""
    return message.HasField(name)


def required(path: str, value: object) -> FieldErrors:
    """Check that the value is not empty."""
    return [] if value else error(path, REQUIRED, FieldCode.REQUIRED)


def enum(path: str, value: str, allowed: tuple[str, ...]) -> FieldErrors:
    """Check that the value is one of `allowed`, which includes "" if the field is optional."""
    if value in allowed:
        return []
    return none_of(path, value, tuple(one for one in allowed if one))


def enums(path: str, values: Iterable[str], allowed: tuple[str, ...]) -> FieldErrors:
    """Check that each value of a list is one of `allowed`."""
    return each(path, values, lambda value, place: enum(place, value, allowed))


def none_of(path: str, value: str, allowed: tuple[str, ...], hint: str = "") -> FieldErrors:
    """Return the error for a value that is not one of `allowed`. Its message ends with `hint`."""
    listed = ", ".join(allowed)
    if not value:
        return error(path, f"required: one of {listed}{hint}", FieldCode.REQUIRED)
    return error(
        path, f"unsupported value: {value!r}: supported values: {listed}{hint}", FieldCode.NOT_SUPPORTED
    )


def at_least(path: str, value: int, minimum: int) -> FieldErrors:
    """Check that the value is not less than `minimum`."""
    if value >= minimum:
        return []
    if minimum == 0:
        return error(path, "must be greater than or equal to 0")
    return error(path, f"must be greater than or equal to {minimum}, not {value}")


def at_most(path: str, items: Sized, limit: int) -> FieldErrors:
    """Check that the list has no more than `limit` items."""
    return error(path, f"at most {limit} are allowed") if len(items) > limit else []


def between(path: str, value: int, low: int, high: int) -> FieldErrors:
    """Check that the value is between `low` and `high`, inclusive."""
    if low <= value <= high:
        return []
    return error(path, f"must be between {low} and {high}, inclusive, not {value}")


def not_negative(message: Message, path: str, *fields: str) -> FieldErrors:
    """Check that none of these fields is negative. Their names are written as in the .proto file."""
    errors: FieldErrors = []
    for name in fields:
        if getattr(message, name) < 0:
            field = message.DESCRIPTOR.fields_by_name[name].json_name
            errors += error(f"{path}.{field}", "must be greater than or equal to 0")
    return errors


def exactly_one(message: Message, path: str, *fields: str) -> FieldErrors:
    """Check that exactly one of these fields is set. Their names are written as in the .proto file."""
    descriptor = message.DESCRIPTOR
    given = [name for name in fields if message.HasField(name)]
    if len(given) == 1:
        return []
    listed = ", ".join(descriptor.fields_by_name[name].json_name for name in given or fields)
    if given:
        return error(path, f"only one of {listed} may be set")
    return error(path, f"required: one of {listed}", FieldCode.REQUIRED)


def port(path: str, number: int) -> FieldErrors:
    """Check that the value is a port number."""
    if 1 <= number <= MAX_PORT:
        return []
    message = f"{number} is not a valid port number: must be between 1 and {MAX_PORT}, inclusive"
    return required(path, number) or error(path, message)


def port_or_name(path: str, value: meta_pb2.IntOrString) -> FieldErrors:
    """Check that the value is a port number or a port name."""
    if value.WhichOneof("value") == "string_value":
        return error(path, names.port_name_problem(value.string_value))
    return port(path, value.int_value)


def int_or_percentage(path: str, value: meta_pb2.IntOrString) -> FieldErrors:
    """Check that the value is a number of at least 0, or a percentage."""
    if value.WhichOneof("value") == "string_value":
        if int_or_string.percentage(value.string_value) is None:
            return error(path, f"expected a number or a percentage such as '25%', got {value.string_value!r}")
    elif value.int_value < 0:
        return error(path, "must be greater than or equal to 0")
    return []


def percentage_up_to_all(path: str, value: meta_pb2.IntOrString) -> FieldErrors:
    """Check that the value is a number of at least 0, or a percentage of at most 100%."""
    errors = int_or_percentage(path, value)
    if not errors and (int_or_string.percentage(value.string_value) or 0) > 100:
        return error(path, "cannot be more than 100%")
    return errors


def subdomain(path: str, name: str) -> FieldErrors:
    """Check that the text is empty, or can be the name of another object."""
    return error(path, names.dns_subdomain_problem(name)) if name else []


def reference(path: str, name: str) -> FieldErrors:
    """Check that the text is not empty, and can be the name of another object."""
    return required(path, name) or subdomain(path, name)


def dns_label(path: str, name: str) -> FieldErrors:
    """Check that the name is set, and is a DNS label."""
    return required(path, name) or error(path, names.dns_label_problem(name))


def qualified(path: str, name: str) -> FieldErrors:
    """Check that the name is set, and is a qualified name such as `example.com/gpu`."""
    return required(path, name) or error(path, names.label_key_problem(name))


def path_segment(path: str, name: str) -> FieldErrors:
    """Check that the name is set, and can be one part of a URL's path."""
    return required(path, name) or error(path, names.path_segment_problem(name))


def domain_path(path: str, text: str) -> FieldErrors:
    """Check that the text is empty, or can be the name of a controller, such as `example.com/jobs`."""
    if not text:
        return []
    domain, _, rest = text.partition("/")
    if rest and " " not in rest and not names.dns_subdomain_problem(domain):
        return []
    return error(path, f"{text!r} must be a domain and a path, such as example.com/controller")


def if_set(rule: Callable[[str, str], FieldErrors], path: str, text: str) -> FieldErrors:
    """Check an optional text by the rule, unless it is empty."""
    return rule(path, text) if text else []


def ip_address(path: str, text: str) -> FieldErrors:
    """Check that the text is empty, or an IP address."""
    if not text or is_ip_address(text):
        return []
    return error(path, f"{text!r} is not an IP address")


def is_ip_address(text: str) -> bool:
    """Return whether the text is an IPv4 or IPv6 address without a zone (`fe80::1%eth0`)."""
    return is_ip(text) and "%" not in text


def cidr(path: str, text: str) -> FieldErrors:
    """Check that the text is a CIDR block such as 10.0.0.0/8."""
    try:
        ipaddress.ip_network(text, strict=False)
    except ValueError:
        return required(path, text) or error(path, f"{text!r} is not a CIDR block such as 10.0.0.0/8")
    return [] if "/" in text else error(path, f"{text!r} has no prefix length, such as {text}/32")


def amount(path: str, text: str) -> FieldErrors:
    """Check that the text is a quantity of at least 0."""
    try:
        return error(path, "must be greater than or equal to 0" if quantity.parse(text) < 0 else "")
    except InvalidError as invalid:
        return error(path, invalid.message)


def amounts(path: str, quantities: Mapping[str, str]) -> FieldErrors:
    """Check that a map has valid resource names as keys, and quantities of at least 0 as values."""
    errors: FieldErrors = []
    for name, text in quantities.items():
        place = f"{path}[{name}]"
        errors += error(place, names.label_key_problem(name)) or amount(place, text)
    return errors


def unique(path: str, field: str, values: Iterable[object]) -> FieldErrors:
    """Check that no value occurs twice in a list, except empty ones.

    `field` names the field of the items that the values come from, or is "" for the items themselves.
    """
    errors: FieldErrors = []
    seen: set[object] = set()
    for index, value in enumerate(values):
        if value in seen and value:
            errors += error(
                f"{path}[{index}].{field}".rstrip("."), f"duplicate value: {value!r}", FieldCode.DUPLICATE
            )
        seen.add(value)
    return errors


def relative_path(path: str, text: str, *, needed: bool = True) -> FieldErrors:
    """Check that the text is a relative path without `..`. It may be empty unless it is `needed`."""
    if not text:
        return error(path, REQUIRED, FieldCode.REQUIRED) if needed else []
    if text.startswith("/"):
        return error(path, f"{text!r} must be relative")
    return no_backsteps(path, text)


def no_backsteps(path: str, text: str) -> FieldErrors:
    """Check that the text is a path without `..`."""
    return error(path, f"{text!r} must not contain '..'") if ".." in text.split("/") else []


def labels(labels: Mapping[str, str], path: str) -> FieldErrors:
    """Check the keys and values of labels."""
    errors: FieldErrors = []
    for key, value in labels.items():
        problem = names.label_key_problem(key) or names.label_value_problem(value)
        if problem:
            errors.append(FieldError(f"{path}[{key}]", problem))
    return errors


def label_selector(selector: meta_pb2.LabelSelector, path: str) -> FieldErrors:
    """Check a label selector, which may be empty."""
    errors = labels(selector.match_labels, f"{path}.matchLabels") if selector.match_labels else []
    operators = tuple(operator.value for operator in Operator)
    for index, expression in enumerate(selector.match_expressions):
        place = f"{path}.matchExpressions[{index}]"
        errors += qualified(f"{place}.key", expression.key)
        if expression.operator not in operators:
            errors += none_of(f"{place}.operator", expression.operator, operators)
        elif expression.operator in ("In", "NotIn"):
            if not expression.values:
                errors += error(f"{place}.values", f"required with {expression.operator}", FieldCode.REQUIRED)
        elif expression.values:
            errors += error(f"{place}.values", f"not allowed with {expression.operator}")
        for number, value in enumerate(expression.values):
            errors += error(f"{place}.values[{number}]", names.label_value_problem(value))
    return errors


def unchanged(new: Message, old: Message, path: str, *, but: Sequence[str] = ()) -> FieldErrors:
    """Check that only the fields in `but` have changed. Their names are written as in the .proto file."""
    errors: FieldErrors = []
    changeable = ", ".join(new.DESCRIPTOR.fields_by_name[name].json_name for name in but)
    hint = f" (only {changeable} can)" if but else ""
    for field in new.DESCRIPTOR.fields:
        if field.name not in but and getattr(new, field.name) != getattr(old, field.name):
            place = f"{path}.{field.json_name}" if path else field.json_name
            errors += error(place, f"cannot be changed{hint}", FieldCode.IMMUTABLE)
    return errors
