"""The values of variables reach a container through a Secret, and it sees what it would see without one."""

import pytest

from h9s._pb.config_pb2 import Secret
from h9s.api.stacks.stack_names import digest
from h9s.compose import Deployed, convert
from h9s.compose.conversion.secret_names import SecretNames
from tests.unit.compose.projects import Converted, read, web, write

PASSWORD = "s3cret"
SHELL = {"P": PASSWORD}


def visible(objects):
    return b"".join(each.SerializeToString() for each in objects if not isinstance(each, Secret))


@pytest.mark.parametrize(
    "text",
    [
        web("environment: {A: $P}"),
        web("environment: ['A=user:${P}@db']"),
        web("environment: [P]"),
        web("environment: {'odd name': '${P:-default}'}"),
        web("environment: {A: '${UNSET:-$P}'}"),
        web("command: serve --password $P --fast"),
        web("command: [serve, '--password=$P']"),
        web("entrypoint: sh -c 'echo ${P}'"),
        web("configs: [c]", top="configs: {c: {content: 'password=$P'}}"),
        web("configs: [c]", top="configs: {c: {environment: P}}"),
        "x-shared: &shared {A: $P}\n" + web("environment: {<<: *shared}"),
        web("extends: base", top="  base: {image: a, environment: [A=$P]}"),
        web(top="  guest: {image: a, network_mode: 'service:web', command: run $P}"),
        web("deploy: {mode: replicated-job}", "command: migrate $P"),
    ],
)
def test_only_a_secret_has_the_value(text):
    objects = convert(read(text, environment=SHELL), stack="shop", namespace="shop").objects
    assert PASSWORD.encode() not in visible(objects)
    assert any(PASSWORD.encode() in each.SerializeToString() for each in objects)


def test_what_the_file_itself_says_stays_readable():
    text = web("environment: {A: plain, B: '${UNSET:-default}', C: $COMPOSE_PROJECT_NAME, D: '${P:+set}'}")
    found = Converted(text, environment=SHELL, name="shop")
    assert [each["value"] for each in found.container["env"]] == ["plain", "default", "shop", "set"]
    assert found.all("Secret") == []


@pytest.mark.parametrize(
    ("value", "args"),
    [
        ("x", ["serve", "--user", "admin", "$(_H9S_ARGS_3)", "--fast"]),
        ("admin", ["serve", "--user", "admin", "$(_H9S_ARGS_3)", "--fast"]),
        ("a --fast", ["serve", "--user", "admin", "$(_H9S_ARGS_3)", "$(_H9S_ARGS_4)", "--fast"]),
    ],
)
def test_only_the_words_of_a_variable_are_hidden(value, args):
    assert (
        Converted(web("command: serve --user admin $P --fast"), environment={"P": value}).container["args"]
        == args
    )


def test_a_plain_service_is_what_earlier_releases_made_of_it():
    def objects(text, **options):
        return convert(read(text, environment=SHELL), stack="shop", namespace="shop", **options).objects

    text = web("environment: {A: $P}", "command: run $P", "configs: [c]", top="configs: {c: {content: a$P}}")
    assert objects(text, deployed=Deployed(plain_services={"web"})) == objects(text.replace("$P", PASSWORD))


def test_no_name_depends_on_a_password():
    def seen(password):
        write({"web.env": f"A={password}", "key": password, "a/f": password, "b/f": password * 2})
        keys = ("env_file: web.env", "command: run $P", "secrets: [key]", "volumes: [./a:/a:ro, ./b:/b:ro]")
        text = web(*keys, "deploy: {mode: replicated-job}", top="secrets: {key: {file: key}}")
        deployed = Deployed(secret_names=SecretNames(7))
        objects = convert(
            read(text, environment={"P": password}), stack="s", namespace="s", deployed=deployed
        ).objects
        return [each.metadata.name for each in objects if isinstance(each, Secret)], visible(objects)

    assert seen("first") == seen("other")
    assert seen("first")[0] == [
        "web-env-r7",
        "web-variables-r7",
        "web-files-r7",
        "web-files-r7n2",
        f"key-{digest('s')[:4]}r7",
    ]


def test_values_that_one_secret_cannot_hold_get_several():
    large = {"A": "a" * 600_000, "B": "b" * 600_000}
    found = Converted(web("environment: [A, B]"), environment=large)
    assert len({each["valueFrom"]["secretKeyRef"]["name"] for each in found.container["env"]}) == 2
