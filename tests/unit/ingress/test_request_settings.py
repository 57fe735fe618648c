"""--ingress-class, --trusted-proxy and --max-header-size, from each command to howbe-ingress."""

from __future__ import annotations

from pathlib import Path

import pytest

from h9s.errors import UsageError
from h9s.ingress.settings import IngressSettings
from h9s.local_cluster.layout import Layout
from h9s.local_cluster.machines import components
from h9s.local_cluster.settings import RequestedSettings, load_settings, resolve, save_settings
from h9s.machine.options import configuration_of
from h9s.machine_parts import settings as machine
from h9s.machine_parts.layout import INGRESS

GIVEN = {"ingress_classes": ("nginx",), "trusted_proxies": ("10.0.0.0/8",), "max_header_size": "64k"}
ARGUMENTS = (
    "--ingress-class=howbe",
    "--ingress-class=nginx",
    "--trusted-proxy=10.0.0.0/8",
    "--max-header-size=64k",
)


@pytest.mark.parametrize(
    ("given", "message"),
    [
        ({"ingress_classes": ("a,b",)}, "--ingress-class: 'a,b' is not"),
        ({"trusted_proxies": ("proxy.example",)}, "--trusted-proxy: 'proxy.example' is not an address"),
        ({"trusted_proxies": ("",)}, "--trusted-proxy: expected"),
        *(({"max_header_size": size}, "from 16k to 512k") for size in ("0", "64", "1m", "large")),
    ],
)
def test_bad_values_are_refused(given, message):
    with pytest.raises(UsageError, match=message):
        IngressSettings(**given)


def test_a_machine_takes_them_from_its_file_and_its_command_line(tmp_path):
    file = tmp_path / "config.yaml"
    with pytest.raises(UsageError, match="--ingress-class needs --ingress"):
        machine.load_settings(file, configuration_of(GIVEN))
    file.write_text(
        "ingress: true\ningressClasses: [nginx]\ntrustedProxies: [192.0.2.1]\nmaxHeaderSize: 64k\n"
    )
    settings = machine.load_settings(file, configuration_of({"trusted_proxies": ("10.0.0.0/8",)}))
    assert settings.requests.arguments() == ARGUMENTS


def test_a_local_cluster_keeps_them_until_they_are_changed(tmp_path):
    def after(before, *, running=False, **options):
        requested = RequestedSettings(**options)
        return resolve(before, requested, cluster_id="c", runtime="process", running=running)

    save_settings(after(None, ingress=True, **GIVEN), tmp_path)
    first = after(load_settings(tmp_path), running=True, **GIVEN)
    assert set(ARGUMENTS) < set(
        components(Layout(tmp_path), after(first), programs=Path("bin"))[INGRESS].arguments
    )
    assert (
        after(first, ingress_classes=("",), trusted_proxies=("",), max_header_size="").requests
        == IngressSettings()
    )
    with pytest.raises(UsageError, match="h9s down"):
        after(first, running=True, max_header_size="128k")
