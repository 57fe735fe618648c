from __future__ import annotations

from typing import Any

import orjson
import pytest

from h9s._pb.extensions_pb2 import CustomResourceDefinitionVersion
from h9s.api.custom_resources import formats, objects
from h9s.api.custom_resources.custom_kinds import content_of
from h9s.api.custom_resources.schema_validation import schema_errors
from h9s.errors import InvalidError
from tests.unit.api.custom_resources.samples import ANYTHING, SCALE, definition, version, widget, with_spec

KEYED = "type: array, x-kubernetes-list-type: map, x-kubernetes-list-map-keys: [name]"
RESOURCE = "{type: object, x-kubernetes-embedded-resource: true, properties: {data: {type: string}}}"


def declared(schema: str = ANYTHING, **fields: Any) -> CustomResourceDefinitionVersion:
    whole = definition(version(schema, **fields))
    assert schema_errors(whole.SerializeToString()) == []
    return whole.spec.versions[0]


def normalized(schema: str, spec: Any) -> tuple[Any, list[str]]:
    content, pruned = objects.normalize(
        declared(with_spec(schema)).SerializeToString(), widget(spec=spec).content
    )
    return orjson.loads(content).get("spec"), pruned


def errors_of(
    of: CustomResourceDefinitionVersion, new: Any, old: Any = None, status: bool = False
) -> list[str]:
    before = None if old is None else widget(**old).SerializeToString()
    found = objects.object_errors(of.SerializeToString(), widget(**new).SerializeToString(), before, status)
    return list(map(str, found))


def field_errors(schema: str, spec: Any, old: Any = None) -> list[str]:
    return errors_of(declared(with_spec(schema)), {"spec": spec}, None if old is None else {"spec": old})


def test_unknown_fields_are_pruned_except_where_they_are_preserved() -> None:
    schema = f"""{{type: object, properties: {{
      list: {{type: array, items: {{type: object, properties: {{a: {{type: integer}}}}}}}},
      free: {{type: object, x-kubernetes-preserve-unknown-fields: true,
        properties: {{strict: {{type: object}}}}}},
      inner: {RESOURCE}}}}}"""
    inner = {"apiVersion": "v1", "kind": "A", "data": "d"}
    spec = {
        "x\n": 1,
        "list": [{"a": 1, "b": 2}],
        "free": {"any": {"thing": None}, "strict": {"c": 3}},
        "inner": {**inner, "metadata": {"name": "n", "nmae": "n", "creationTimestamp": None}},
    }
    assert normalized(schema, spec) == (
        {
            "list": [{"a": 1}],
            "free": {"any": {"thing": None}, "strict": {}},
            "inner": {**inner, "metadata": {"name": "n"}},
        },
        ["spec.free.strict.c", "spec.inner.metadata.nmae", "spec.list[0].b", "spec.x\\n"],
    )


def test_defaults_fill_missing_fields_and_nulls_that_are_not_allowed() -> None:
    schema = """{type: object, properties: {
      nested: {type: object, default: {}, properties: {on_: {type: boolean, default: false}}},
      absent: {type: object, properties: {a: {type: integer, default: 1}}},
      zero: {type: integer, default: 5}, replaced: {type: integer, default: 5}, dropped: {type: integer},
      kept: {type: integer, default: 5, nullable: true},
      list: {type: array, items: {type: integer, default: 7}}}}"""
    spec, _ = normalized(
        schema, {"zero": 0, "replaced": None, "dropped": None, "kept": None, "list": [2.0, None]}
    )
    assert spec == {"nested": {"on_": False}, "zero": 0, "replaced": 5, "kept": None, "list": [2, 7]}
    assert type(spec["list"][0]) is int


def test_content_that_would_take_too_much_is_refused() -> None:
    multiplying = f"{{type: array, items: {{type: string, default: {'x' * 2000}}}}}"
    with pytest.raises(InvalidError, match="defaults add more than"):
        normalized(multiplying, [None] * 1000)
    with pytest.raises(InvalidError, match="nested more than 64 levels"):
        normalized(ANYTHING, orjson.loads('{"a":' * 64 + "1" + "}" * 64))
    with pytest.raises(InvalidError, match="not a JSON object"):
        objects.normalize(declared().SerializeToString(), b"[]")
    assert len(field_errors("{type: array, items: {type: string}}", [1] * 1000)) == 100


@pytest.mark.parametrize(
    ("schema", "good", "bad", "message"),
    [
        (
            "type: integer",
            1,
            True,
            'Invalid value: "boolean": spec in body must be of type integer: "boolean"',
        ),
        ("type: number", 1, "1", "must be of type number"),
        ("type: integer", 1, 1.5, "must be of type integer"),
        ("type: integer, format: int32", 2**31 - 1, 2**31, "with format int32"),
        ("x-kubernetes-int-or-string: true", "5%", 1.5, "must be of type integer,string"),
        (
            "type: array, items: {type: string}",
            [""],
            [None],
            'spec[0] in body must be of type string: "null"',
        ),
        (
            "type: integer, maximum: 10",
            10,
            15,
            "Invalid value: 15: spec in body should be less than or equal to 10",
        ),
        ("type: number, minimum: 0, exclusiveMinimum: true", 0.1, 0, "should be greater than 0"),
        ("type: number, multipleOf: 0.1", 0.3, 0.35, "should be a multiple of 0.1"),
        ("type: string, maxLength: 2", "äö", "abc", "spec: Too long: may not be more than 2 bytes"),
        ("type: string, minLength: 2", "ab", "a", "should be at least 2 chars long"),
        ("type: string, pattern: '(a+)+$'", "ba", "a" * 5000 + "!", "should match '(a+)+$'"),
        ("type: string, format: date", "2024-02-29", "2023-02-29", 'must be of type date: "2023-02-29"'),
        ("type: string, enum: [a, b]", "a", "c", 'spec: Unsupported value: "c": supported values: "a", "b"'),
        ("type: number, enum: [1.0]", 1, 2, "Unsupported value: 2"),
        (
            "type: array, items: {type: integer}, maxItems: 1",
            [1],
            [1, 2],
            "Too many: 2: must have at most 1 item",
        ),
        ("type: array, items: {type: integer}, minItems: 1", [1], [], "should have at least 1 items"),
        ("type: object, minProperties: 1", {"a": 1}, {}, "should have at least 1 properties"),
        ("type: object, required: [a]", {"a": 1}, {}, "spec.a: Required value"),
        ("type: object, additionalProperties: false", {}, {"a": 1}, "spec.a in body is a forbidden property"),
        ("type: object, additionalProperties: {type: string}", {"a": ""}, {"a": 1}, "spec.a in body must be"),
        ("type: integer, allOf: [{minimum: 1}, {maximum: 2}]", 2, 3, "less than or equal to 2"),
        ("type: integer, anyOf: [{minimum: 5}, {maximum: 2}]", 2, 3, "at least one schema (anyOf)"),
        ("type: integer, oneOf: [{minimum: 1}, {minimum: 3}]", 2, 3, "(oneOf). Found 2 valid alternatives"),
        ("type: integer, oneOf: [{minimum: 1}, {minimum: 3}]", 2, 0, "(oneOf). Found none valid"),
        ("type: integer, not: {enum: [3]}", 2, 3, "must not validate the schema (not)"),
        (
            "type: array, items: {type: string}, x-kubernetes-list-type: set",
            ["a", "b"],
            ["a", "a"],
            'spec[1]: Duplicate value: "a"',
        ),
        (
            KEYED + ", items: {type: object, required: [name], properties: {name: {type: string}}}",
            [{"name": "a"}, {"name": "b"}],
            [{"name": "a"}, {"name": "a", "x": 1}],
            'spec[1]: Duplicate value: {"name":"a"}',
        ),
    ],
    ids=lambda value: str(value)[:30],
)
def test_keywords(schema: str, good: Any, bad: Any, message: str) -> None:
    assert field_errors(f"{{{schema}}}", good) == []
    assert message in field_errors(f"{{{schema}}}", bad)[0]


@pytest.mark.parametrize(
    ("name", "good", "bad"),
    [
        ("bsonobjectid", "507f1f77bcf86cd799439011", "507f"),
        ("byte", "aGk=", "aGk"),
        ("cidr", "10.0.0.1/8", "10.0.0.1"),
        ("creditcard", "4111 1111 1111 1111", "4111 1111 1111 1112"),
        ("date-time", "2030-01-31T12:00:00.5+01:00", "2030-01-31 12:00:00"),
        ("duration", "1h30m0.5s", "1 fortnight"),
        ("duration", "3 days", "3"),
        ("email", "A <a@example.com>", "a.example.com"),
        ("hexcolor", "#fff", "#ffff"),
        ("hostname", "a-b.example.com", "a-.example.com"),
        ("ipv4", "10.0.0.1", "::1"),
        ("ipv6", "::1", "10.0.0.1"),
        ("isbn", "0-306-40615-2", "0-306-40615-3"),
        ("isbn13", "978-0-306-40615-7", "978-0-306-40615-8"),
        ("k8s-long-name", "a.b", "A"),
        ("k8s-short-name", "a-b", "a.b"),
        ("mac", "00:00:5e:00:53:01", "00:00:5e-00:53:01"),
        ("rgbcolor", "rgb(0, 128, 255)", "rgb(0,0,256)"),
        ("ssn", "111-22-3333", "111"),
        ("uri", "https://example.com/a", "example.com"),
        ("uuid4", "123e4567-e89b-42d3-a456-426614174000", "123e4567-e89b-12d3-a456-426614174000"),
    ],
)
def test_formats(name: str, good: str, bad: str) -> None:
    assert (formats.is_valid(name, good), formats.is_valid(name, bad)) == (True, False)
    assert formats.is_valid("unknown", bad)


def test_an_embedded_resource_needs_a_type_and_valid_metadata() -> None:
    assert field_errors(RESOURCE, {"apiVersion": "v1", "kind": "A", "metadata": {"labels": {"a": "b"}}}) == []
    found = field_errors(RESOURCE, {"kind": "A B", "metadata": {"name": "a/b", "labels": {"a": "!"}}})
    paths = ["spec.apiVersion", "spec.kind", "spec.metadata.labels[a]", "spec.metadata.name"]
    assert [each.partition(":")[0] for each in found] == paths


def item_with_size(size: str) -> str:
    return f"{{type: object, required: [name], properties: {{name: {{type: string}}, size: {size}}}}}"


def test_what_an_update_leaves_unchanged_may_stay_invalid() -> None:
    item = item_with_size("{type: integer, maximum: 1}")
    large, small = {"name": "a", "size": 5}, {"name": "b", "size": 1}
    keyed, atomic = f"{{{KEYED}, items: {item}}}", f"{{type: array, items: {item}}}"
    assert field_errors(keyed, [small, large], [large]) == field_errors(atomic, [large], [large]) == []
    assert len(field_errors(atomic, [large, small], [large])) == 1
    assert len(field_errors(keyed, [{**large, "size": 6}], [large])) == 1
    assert "must be of type integer" in field_errors(keyed, [{**small, "size": True}], [small])[0]


def test_a_set_that_had_duplicates_may_keep_them_and_grow() -> None:
    tags = "{type: array, x-kubernetes-list-type: set, items: {type: string, maxLength: 1}}"
    assert field_errors(tags, ["x", "x", "y"], ["x", "x"]) == []
    assert "Duplicate value" in field_errors(tags, ["x", "x"], ["x"])[0]
    (too_long,) = field_errors(tags, ["x", "x", "yy"], ["x", "x"])
    assert "Too long" in too_long


def ruled(schema: str, *rules: str) -> str:
    return f"{{{schema}, x-kubernetes-validations: [{', '.join(f'{{{rule}}}' for rule in rules)}]}}"


PAIR = "type: object, properties: {a: {type: integer}, b.c: {type: integer, nullable: true}}"


@pytest.mark.parametrize(
    ("more", "message"),
    [
        ("", "spec: Invalid value: failed rule: self.a < 2"),
        ("message: too large", "spec: Invalid value: too large"),
        ("""messageExpression: "'a is ' + string(self.a)" """, "spec: Invalid value: a is 2"),
        ("""message: fixed, messageExpression: "' '" """, "spec: Invalid value: fixed"),
        ("""message: m, reason: FieldValueForbidden, fieldPath: "['b.c']" """, "spec.b.c: Forbidden: m"),
    ],
)
def test_the_message_of_a_rule(more: str, message: str) -> None:
    schema = ruled(PAIR, f"rule: self.a < 2, {more}")
    assert (field_errors(schema, {"a": 1}), field_errors(schema, {"a": 2})) == ([], [message])


@pytest.mark.parametrize(
    ("schema", "rule", "good", "bad"),
    [
        ("type: number", "self / 2.0 == 0.5", 1, 2),
        ("type: string, format: duration", "self > duration('1m')", "1h", "5s"),
        ("type: string, format: duration", "self == duration('193h1ms')", "1w 1 day 1hr 1 milli", "8d"),
        (
            "type: string, format: date-time",
            "self.getFullYear() == 2030",
            "2030-01-01T00:00:00Z",
            "2031-01-01T00:00:00Z",
        ),
        ("type: string, format: byte", "self == b'hi'", "aGk=", "aG8="),
        ("type: array, items: {type: integer}, x-kubernetes-list-type: set", "self == [1, 2]", [2, 1], [2]),
        (PAIR, "!has(self.b__dot__c)", {"b.c": None}, {"b.c": 1}),
    ],
)
def test_rules_see_the_types_of_the_schema(schema: str, rule: str, good: Any, bad: Any) -> None:
    schema = ruled(schema, f'rule: "{rule}"')
    assert field_errors(schema, good) == []
    assert field_errors(schema, bad)[0].endswith(f"failed rule: {rule}")


def test_transition_rules_compare_with_the_old_value_even_if_nothing_changes() -> None:
    growing = ruled("type: integer", "rule: self > oldSelf, message: must grow", "rule: self < 5")
    assert field_errors(growing, 1) == field_errors(growing, 2, 1) == []
    assert field_errors(growing, 7, 7) == ["spec: Invalid value: 7: must grow"]
    optional = ruled("type: integer", 'rule: "self > oldSelf.orValue(3)", optionalOldSelf: true')
    assert (len(field_errors(optional, 2)), field_errors(optional, 2, 1)) == (1, [])


def test_the_old_item_is_found_by_its_key_and_has_todays_defaults() -> None:
    size = ruled("type: integer, default: 1", "rule: self == oldSelf, message: immutable")
    schema = f"{{{KEYED}, items: {item_with_size(size)}}}"
    found = field_errors(schema, [{"name": "b", "size": 2}, {"name": "a", "size": 2}], [{"name": "a"}])
    assert found == ["spec[1].size: Invalid value: 2: immutable"]


def test_rules_that_cannot_be_evaluated_refuse_the_object() -> None:
    schema = ruled(PAIR, "rule: self.a < 2")
    assert "no such key: a evaluating rule: self.a < 2" in field_errors(schema, {})[0]
    assert "some validation rules were not checked" in field_errors(schema, {"a": "1"})[1]
    endless = 'rule: "self.all(a, self.all(b, !a.contains(b + b)))"'
    schema = ruled("type: array, maxItems: 100, items: {type: string}", endless, endless)
    (error,) = field_errors(schema, ["x" * 10_000] * 100)
    assert "cost" in error


def test_a_stored_expression_that_does_not_compile_is_a_problem() -> None:
    schema = ruled("type: object", "rule: 'new()'", "rule: 'false', message: m, messageExpression: 'new()'")
    first, second = errors_of(definition(version(schema)).spec.versions[0], {})
    assert "rule compile error" in first
    assert "m (its messageExpression failed: " in second


def test_the_root_has_a_name_for_schema_and_rules() -> None:
    name = "properties: {metadata: {type: object, properties: {name: {type: string, minLength: 2}}}}"
    root = declared(
        ruled(f"type: object, {name}", """rule: "self.metadata.name != 'w' || self.kind != 'Widget'" """)
    )
    assert [each.partition(":")[0] for each in errors_of(root, {})] == ["metadata.name", "Invalid value"]


def test_a_write_of_the_status_answers_only_for_the_status() -> None:
    of = declared(
        "{type: object, required: [spec], properties: {spec: {type: integer}, status: {type: integer}}}"
    )
    assert errors_of(of, {"status": 1}, {}, status=True) == []
    assert errors_of(of, {"status": 1}, {}) == ["spec: Required value"]
    assert "status in body must be of type" in errors_of(of, {"status": "a"}, {}, status=True)[0]


def test_the_fields_of_the_scale_must_fit_it() -> None:
    content = {"spec": {"pool": {"size": -1}}, "status": {"size": 2**31, "selector": {}}}
    of = declared(subresources={"scale": SCALE})
    paths = [each.partition(":")[0] for each in errors_of(of, content)]
    assert paths == ["spec.pool.size", "status.size", "status.selector"]
    assert errors_of(of, content, content) == []


def test_only_small_objects_with_plain_schemas_are_cheap() -> None:
    small, items = (
        widget(spec=[{}] * 100),
        with_spec("{type: array, items: {type: object, properties: {a: %s}}}"),
    )
    assert objects.is_cheap(declared(items % "{type: string}"), small)
    assert not objects.is_cheap(declared(), small, widget(spec="x" * 5000))
    for slow in ("pattern: a", f"default: {'x' * 1000}", "x-kubernetes-validations: [{rule: 'true'}]"):
        assert not objects.is_cheap(declared(items % f"{{type: string, {slow}}}"), small)


def test_many_alternatives_for_one_long_list_are_not_cheap() -> None:
    schema = "{type: object, properties: {spec: {type: array, items: {type: integer}, allOf: [%s]}}}"
    long = widget(spec=[1] * 900)
    assert objects.is_cheap(declared(schema % "{items: {minimum: 0}}"), long)
    assert not objects.is_cheap(declared(schema % ("{items: {minimum: 0}}," * 100)), long)


def test_a_status_is_copied_or_removed() -> None:
    old, new = widget(spec=1, status=1), widget(spec=1, status=2)
    objects.copy_status(new, old)
    assert new == old
    objects.copy_status(new, None)
    assert content_of(new) == {"spec": 1}
