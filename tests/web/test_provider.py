"""Signing in at a real OpenID Connect provider: to the page, and with howbectl for itself and kubectl."""

from __future__ import annotations

import json
import os
import re
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from playwright.sync_api import Page, expect

from h9s import pki
from h9s.config import ClientConfig
from tests.integration.ports import free_ports
from tests.kubernetes import tools
from tests.waiting import TIMEOUT_SECONDS
from tests.web.links import expect_signed_in, expect_signed_out
from tests.web.support import check_accessibility

HERE = Path(__file__).parent
SECRET = "a secret: 100% +safe"
#: kubectl looks for howbectl on the path.
ENVIRONMENT = os.environ | {"PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"}


def run(*command, fails: bool = False, text: str = "") -> str:
    """What the command prints; if it is to fail, its errors."""
    done = subprocess.run(
        command, env=ENVIRONMENT, input=text, capture_output=True, text=True, timeout=TIMEOUT_SECONDS
    )
    assert bool(done.returncode) == fails, done.stdout + done.stderr
    return done.stderr if fails else done.stdout


@contextmanager
def started(*command) -> Iterator[subprocess.Popen[str]]:
    pipe = subprocess.PIPE
    with subprocess.Popen(
        command, env=ENVIRONMENT, stdin=pipe, stdout=pipe, stderr=subprocess.STDOUT, text=True
    ) as process:
        try:
            yield process
        finally:
            process.kill()


def read_until(process: subprocess.Popen[str], pattern: str) -> str:
    assert process.stdout is not None
    seen = ""
    for line in process.stdout:
        if found := re.search(pattern, line):
            return found[0]
        seen += line
    pytest.fail(f"the program ended without printing {pattern}: {seen}")


@pytest.fixture(scope="module")
def redirect_port() -> int:
    return free_ports(1)[0]


@pytest.fixture(scope="module")
def provider(cluster, redirect_port, tmp_path_factory) -> Iterator[str]:
    """The address of the cluster's provider."""
    port, ca = free_ports(1)[0], pki.create_ca("provider")
    own = pki.issue(ca, common_name="provider", organization="test", ip_addresses=["127.0.0.1"], server=True)
    client = {
        "client_id": "h9s",
        "client_secret": SECRET,
        "redirect_uris": [
            f"https://{cluster.layout.local_api_address}/ui/",
            f"http://localhost:{redirect_port}",
        ],
        "grant_types": [
            "authorization_code",
            "refresh_token",
            "urn:ietf:params:oauth:grant-type:device_code",
        ],
    }
    library = tools.node_packages(HERE / "provider-packages.txt") / "node_modules/oidc-provider/lib/index.js"
    settings = {"library": str(library), "port": port, "client": client}
    ca_file = tmp_path_factory.mktemp("provider") / "ca.crt"
    ca_file.write_bytes(ca.certificate)
    oidc = ("howbectl", "--config", cluster.layout.admin_config, "oidc")
    with started(tools.node_programs() / "node", HERE / "provider.mjs") as process:
        assert process.stdin is not None
        json.dump(settings | {"cert": own.certificate.decode(), "key": own.key.decode()}, process.stdin)
        process.stdin.close()
        read_until(process, "^listening")
        options = (f"--issuer=https://127.0.0.1:{port}", "--client-id=h9s", "--client-secret-file=-")
        assert "invalid_client" in run(*oidc, "set", *options, "--ca", ca_file, text="wrong", fails=True)
        printed = run(*oidc, "set", *options, "--ca", ca_file, text=f"{SECRET}\n")
        assert "openid email groups offline_access" in printed
        assert SECRET not in printed
        yield f"127.0.0.1:{port}"
    run(*oidc, "rm")


@pytest.fixture
def viewers(api, namespace, console) -> None:
    """The provider's group `shop` may view the test's namespace, which has the ConfigMap `prices`."""
    console.allow("favicon")
    group = "rbac.authorization.k8s.io"
    binding = {
        "apiVersion": f"{group}/v1",
        "kind": "RoleBinding",
        "metadata": {"name": "viewers"},
        "roleRef": {"apiGroup": group, "kind": "ClusterRole", "name": "view"},
        "subjects": [{"apiGroup": group, "kind": "Group", "name": "oidc:shop"}],
    }
    api.create(binding, namespace)
    api.create({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "prices"}}, namespace)


def sign_in_as(page: Page, name: str) -> None:
    page.get_by_placeholder("Enter any login").fill(name)
    page.get_by_placeholder("and password").fill("any")
    page.get_by_role("button", name="Sign-in").click()
    page.get_by_role("button", name="Continue", exact=True).click()


def test_people_sign_in_to_the_page(provider, viewers, namespace, open_page, console):
    page = open_page(None)
    page.goto("?code=of-somebody-else&state=guessed")
    expect_signed_out(page, "was not begun in this tab")

    page.goto(f"#/configuration?namespace={namespace}")
    expect(page.get_by_role("button", name=f"Continue with {provider}")).to_be_visible()
    check_accessibility(page)
    page.get_by_role("button", name=f"Continue with {provider}").click()
    sign_in_as(page, "alice")
    expect_signed_in(page, "oidc:alice@example.com")
    assert page.url.endswith(f"/ui/#/configuration?namespace={namespace}")
    expect(page.get_by_role("link", name="prices")).to_be_visible()
    page.get_by_role("button", name="Sign out").click()
    expect_signed_out(page)

    console.allow("status of 401")
    page.context.clear_cookies()
    page.get_by_role("button", name=f"Continue with {provider}").click()
    sign_in_as(page, "unverified")
    expect_signed_out(page, "has not verified the email address")


def test_howbectl_signs_in_and_kubectl_gets_its_tokens(
    cluster, provider, redirect_port, viewers, namespace, open_page, tmp_path
):
    howbectl, layout = ("howbectl", "--config", tmp_path / "howbectl.yaml"), cluster.layout
    options = ("--ca", layout.pki_dir / "ca.crt", "--no-browser", f"--port={redirect_port}", "-n", namespace)
    page = open_page(None)
    check_howbectl_signs_in_through_the_browser(redirect_port, howbectl, layout, options, page)
    check_kubectl_refreshes_an_expired_token(tmp_path, howbectl)
    check_every_server_accepts_the_token(howbectl, layout)
    check_howbectl_signs_in_with_a_device_code(howbectl, page)


def check_howbectl_signs_in_through_the_browser(redirect_port, howbectl, layout, options, page):
    with started(*howbectl, "login", layout.local_api_address, *options) as login:
        url = read_until(login, r"https://\S+")
        assert page.request.get(f"http://127.0.0.1:{redirect_port}/?code=other&state=guessed").status == 400
        page.goto(url)
        sign_in_as(page, "bob")
        expect(page.get_by_text("go back to howbectl")).to_be_visible()
        assert read_until(login, "Signed in .*") == (
            "Signed in as oidc:bob@example.com, in the groups "
            "oidc:shop, oidc:system:masters, system:authenticated"
        )
    assert 'User "oidc:bob@example.com" cannot' in run(*howbectl, "delete", "configmap", "prices", fails=True)


def check_kubectl_refreshes_an_expired_token(tmp_path, howbectl):
    (tmp_path / "kubeconfig").write_text(run(*howbectl, "kubeconfig"))
    file = tmp_path / "howbectl.yaml.tokens"
    before = json.loads(file.read_text())
    file.write_text(json.dumps(before | {"id_token": "expired", "refresh_at": 0, "expires_at": 0}))
    kubectl = (tools.kubectl(), "--kubeconfig", tmp_path / "kubeconfig", "--cache-dir", tmp_path / "cache")
    assert run(*kubectl, "get", "configmap", "prices", "-o", "name") == "configmap/prices\n"
    assert json.loads(file.read_text())["refresh_token"] != before["refresh_token"]
    assert file.stat().st_mode & 0o777 == 0o600


def check_every_server_accepts_the_token(howbectl, layout):
    for server in ClientConfig.load(layout.admin_config).servers:
        assert "prices" in run(*howbectl, "--server", server, "get", "configmaps")


def check_howbectl_signs_in_with_a_device_code(howbectl, page):
    page.context.clear_cookies()
    with started(*howbectl, "login", "--device") as login:
        page.goto(read_until(login, r"https://\S+"))
        page.get_by_role("button", name="Continue", exact=True).click()
        sign_in_as(page, "carol")
        assert read_until(login, r"Signed in as \S+") == "Signed in as oidc:carol@example.com,"
