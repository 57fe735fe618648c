"""The tokens of `howbectl login`: when they are refreshed, and what commands say without them."""

from __future__ import annotations

import json
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from datetime import UTC, datetime

import pytest
import yaml

from h9s import pki
from h9s.cli.login.gateways import Gateways
from h9s.cli.login.tokens import TokenFile
from h9s.cli.root import howbectl
from h9s.cli.session import Session
from h9s.config import ClientConfig, Context
from h9s.errors import CommandError, H9sError, UnauthenticatedError

CA = pki.create_ca("test")


class Cluster:
    """Its clock, and its gateways. Tokens last five minutes."""

    def __init__(self) -> None:
        self.now = 0.0
        self.used: list[str] = []
        self.error: H9sError | None = None

    def wall(self) -> float:
        return self.now

    monotonic = wall

    def tokens(self) -> dict[str, str]:
        number, expires = len(self.used), datetime.fromtimestamp(self.now + 300, UTC).isoformat()
        return {"idToken": f"id-{number}", "refreshToken": f"refresh-{number}", "expiresAt": expires}

    def ask(self, step: str, code: str) -> dict[str, str]:
        assert step == "refresh"
        self.used.append(code)
        if self.error:
            raise self.error
        return self.tokens()


@pytest.fixture
def cluster(monkeypatch):
    made = Cluster()
    monkeypatch.setattr(Gateways, "ask", made.ask)
    return made


@pytest.fixture
def config(cluster, tmp_path):
    made = ClientConfig(("h:7400",), CA.certificate, CA.certificate, CA.key, login=("h:7404",))
    made.save(tmp_path / "config")
    loaded = ClientConfig.load(tmp_path / "config")
    TokenFile(loaded, clock=cluster).save(cluster.tokens())
    return loaded


@pytest.fixture
def run(cluster, config, capsys):
    def run_one(*arguments: str) -> str:
        with pytest.raises(SystemExit):
            howbectl.main(["--config", str(config.path), *arguments], obj=Session(clock=cluster))
        return "".join(capsys.readouterr())

    return run_one


def test_commands_that_run_at_once_use_a_refresh_token_once(cluster, config):
    cluster.now = 239
    assert TokenFile(config, clock=cluster).current().id_token == "id-0"
    cluster.now = 240
    with ThreadPoolExecutor(4) as pool:
        found = set(pool.map(lambda _: TokenFile(config, clock=cluster).current().id_token, range(4)))
    assert (found, cluster.used) == ({"id-1"}, ["refresh-0"])


def test_a_token_serves_to_its_end_if_it_cannot_be_refreshed(cluster, config):
    tokens, cluster.now, cluster.error = TokenFile(config, clock=cluster), 250, CommandError("it is down")
    assert [tokens.current().id_token for _ in range(2)] == ["id-0", "id-0"]
    assert len(cluster.used) == 1
    cluster.now = 300
    with pytest.raises(CommandError, match=r"expired, and it is down$"):
        tokens.current()
    cluster.error = UnauthenticatedError("the provider answers invalid_grant")
    with pytest.raises(CommandError, match="invalid_grant: run `howbectl login`"):
        tokens.current()


def test_kubectl_gets_the_token_of_its_own_cluster_in_every_context(config, run):
    [user] = yaml.safe_load(run("kubeconfig"))["users"]
    assert user["user"].keys() == {"exec"}
    replace(config, contexts={"other": Context("other.yaml")}, current_context="other").save(config.path)
    status = json.loads(run(*user["user"]["exec"]["args"]))["status"]
    assert status == {"token": "id-0", "expirationTimestamp": "1970-01-01T00:04:00Z"}


def test_after_logout_commands_say_what_to_do(run):
    assert run("web") == "https://h:7404/ui/\n"
    assert run("logout") == "Signed out\n"
    assert run("auth", "whoami") == "error: you are not signed in: run `howbectl login`\n"


def test_login_never_replaces_a_certificate(config, run):
    replace(config, login=()).save(config.path)
    assert "specify a new file with --config" in run("login", "h:7404")
    assert "not created by `howbectl login`" in run("auth", "token")
