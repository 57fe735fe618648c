import base64
import json

import pytest

from h9s._pb import config_pb2, meta_pb2
from h9s.errors import InvalidError
from h9s.kubelet.containers.pull_credentials import CONFIG_TYPE, OLD_CONFIG_TYPE, logins_of, matching
from h9s.kubelet.runtime.configs import Login


def secret(content, type=CONFIG_TYPE, key=".dockerconfigjson"):  # noqa: A002
    data = content if isinstance(content, bytes) else json.dumps(content).encode()
    return config_pb2.Secret(metadata=meta_pb2.ObjectMeta(name="pull"), type=type, data={key: data})


def test_a_docker_configuration_contains_logins():
    packed = base64.b64encode(b"bob:hu:sh").decode()
    found = logins_of(
        secret(
            {
                "auths": {
                    "https://index.docker.io/v1/": {"auth": packed},
                    "r.io:5000": {"username": "eve", "password": "x", "email": "e@r.io"},
                }
            }
        )
    )
    assert found == [
        Login("index.docker.io", (("username", "bob"), ("password", "hu:sh"))),
        Login("r.io:5000", (("username", "eve"), ("password", "x"), ("email", "e@r.io"))),
    ]
    assert "hu:sh" not in repr(found)


def test_the_older_form_has_no_envelope():
    found = logins_of(secret({"r.io": {"username": "bob", "password": "x"}}, OLD_CONFIG_TYPE, ".dockercfg"))
    assert [login.registry for login in found] == ["r.io"]


@pytest.mark.parametrize(
    "broken",
    [
        secret({"auths": {}}, "Opaque"),
        secret(b"no json"),
        secret({"no": "auths"}),
        secret({"auths": []}),
        secret({"auths": {"r.io": {"auth": "x"}}}),
        secret({"auths": {}}, key="other"),
    ],
)
def test_an_invalid_pull_secret_is_refused(broken):
    with pytest.raises(InvalidError, match="secret 'pull'"):
        logins_of(broken)


@pytest.mark.parametrize(
    ("registry", "image", "is_match"),
    [
        ("r.io", "r.io/app:1", True),
        ("r.io", "r.io/app@sha256:0", True),
        ("r.io", "other.io/app", False),
        ("r.io", "r.io:5000/app", False),
        ("r.io:5000", "r.io:5000/app", True),
        ("*.r.io", "eu.r.io/app", True),
        ("*.r.io", "r.io/app", False),
        ("*.r.io", "a.eu.r.io/app", False),
        ("r.io/team", "r.io/team/app", True),
        ("r.io/team", "r.io/others/app", False),
        ("index.docker.io", "nginx", True),
        ("docker.io", "corelab/app:1", True),
        ("docker.io", "docker.io/library/nginx", True),
        ("docker.io", "r.io/nginx", False),
        ("localhost", "localhost/app", True),
    ],
)
def test_a_login_is_for_the_images_of_its_registry(registry, image, is_match):
    login = Login(registry, ())
    assert matching(image, [login]) == ([login] if is_match else [])


def test_the_most_specific_login_comes_first():
    logins = [Login("*.io", ()), Login("r.io/team", ()), Login("r.io", ())]
    assert [login.registry for login in matching("r.io/team/app", logins)] == ["r.io/team", "*.io", "r.io"]
