"""The --acme options of howbe-ingress, `h9s server`, `h9s agent` and `h9s up`."""

from __future__ import annotations

from pathlib import Path

import pytest
from click.testing import CliRunner

from h9s import pki
from h9s._pb import machine_pb2
from h9s.errors import UsageError
from h9s.ingress.__main__ import main
from h9s.ingress.acme.settings import AcmeSettings
from h9s.local_cluster.layout import Layout
from h9s.local_cluster.machines import components as local_components
from h9s.local_cluster.settings import RequestedSettings, resolve
from h9s.machine.options import configuration_of
from h9s.machine_parts.layout import INGRESS
from h9s.machine_parts.settings import load_settings

EMAIL, SERVER = "ops@example.org", "https://127.0.0.1:14000/dir"
GOOD = [f"--acme-email={EMAIL}", f"--acme-server={SERVER}"]


@pytest.mark.parametrize(
    ("option", "message"),
    [
        ("--acme-email=ops", "'ops' is not an e-mail address"),
        ("--acme-email=a@b.org,c@d.org", "is not an e-mail address"),
        ("--acme-email=", "--acme-server needs --acme-email"),
        ("--acme-server=", "--acme-server: is empty"),
        ("--acme-server=http://127.0.0.1/dir", "is not of the form https://"),
        ("--acme-server=https://127.0.0.1:port/", "is not of the form https://"),
        ("--acme-server=https://[::1", "is not of the form https://"),
        ("--acme-ca-file=/nonexistent", "cannot read /nonexistent: No such file"),
        (f"--acme-ca-file={__file__}", "has no certificate in PEM format"),
        ("--http-port=0", "needs an --http-port"),
    ],
    ids=range(10),
)
def test_bad_options_are_refused_at_the_start(tmp_path, option, message):
    files = [f"--client-config={tmp_path}/none", f"--data-dir={tmp_path}"]
    result = CliRunner().invoke(main, [*files, *GOOD, option])
    assert result.exit_code == 1
    assert message in result.output


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_a_machine_takes_them_from_its_file_and_its_command_line(tmp_path, encoding):
    text = "# Our authority, café\n" + pki.create_ca("test").certificate.decode()
    (tmp_path / "ca.pem").write_text(text, encoding=encoding, newline="\r\n")
    file = tmp_path / "config.yaml"
    file.write_text(f"acmeEmail: {EMAIL}\nacmeCaFile: ca.pem\n")
    settings = load_settings(file, configuration_of({"ingress": True, "acme_server": SERVER}))
    assert settings.acme.arguments() == (*GOOD, f"--acme-ca-file={tmp_path}/ca.pem")
    assert len(settings.acme.tls_context().get_ca_certs()) == 1
    assert not load_settings(file, machine_pb2.MachineConfiguration(ingress=False)).ingress
    with pytest.raises(UsageError, match="needs --ingress"):
        load_settings(file, machine_pb2.MachineConfiguration(acme_email=EMAIL, acme_server=SERVER))


def test_a_local_cluster_keeps_them_until_they_are_changed(tmp_path):
    def after(before, *, running=False, **options):
        return resolve(
            before, RequestedSettings(**options), cluster_id="c", runtime="process", running=running
        )

    first = after(None, ingress=True, acme_email=EMAIL, acme_server=SERVER)
    command = local_components(Layout(tmp_path), after(first), programs=Path("bin"))[INGRESS].arguments
    assert set(GOOD) < set(command)
    assert after(first, acme_email="b@example.org").acme.server == SERVER
    assert after(first, acme_email="").acme == after(first, ingress=False).acme == AcmeSettings()
    with pytest.raises(UsageError, match="h9s down"):
        after(first, running=True, acme_email="b@example.org")
