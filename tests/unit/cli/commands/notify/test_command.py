"""What `howbectl notify` says when it cannot begin, and of the saved setting."""

import pytest

from h9s.cli.commands.notify import saved
from h9s.client.client import Client
from h9s.errors import ForbiddenError


@pytest.mark.parametrize(("options", "has_hint"), [("", True), ("-n shop", False)])
def test_a_user_without_rights_to_the_cluster_learns_of_n(howbectl, monkeypatch, options, has_hint):
    async def refuse(*_):
        raise ForbiddenError("alice may not")

    monkeypatch.setattr(Client, "get", refuse)
    result = howbectl(f"notify --webhook http://127.0.0.1:1/hook {options}")
    assert result.exit_code == 1
    assert "alice may not" in result.stderr
    assert ("use -n" in result.stderr) == has_hint


@pytest.mark.parametrize(
    ("options", "said"),
    [
        ("--save", "one of --webhook, --webhook-file"),
        ("--save --webhook http://127.0.0.1:1 --webhook-file -", "one of --webhook, --webhook-file"),
        ("--save --webhook-file -", "must be one line"),
        ("--save --webhook http://127.0.0.1:1 -n shop", ", so -n cannot be used"),
        ("--remove --after 5m", "cannot be used with other options"),
        ("--test", "no setting is saved"),
        ("--show", "no setting is saved"),
    ],
)
def test_what_cannot_be_saved_or_shown_is_refused(howbectl, options, said):
    result = howbectl(f"notify {options}", stdin="http://127.0.0.1:1/a\nb\n")
    assert result.exit_code != 0
    assert said in result.stderr


def test_saving_says_if_nobody_acts_on_it_and_shows_no_credential(howbectl, monkeypatch):
    monkeypatch.setattr(saved, "_INTERVAL", 0)
    monkeypatch.setenv("H9S_WEBHOOK", "http://me:secret@127.0.0.1:1/secret")
    howbectl("create namespace kube-system")
    for line in ("notify --save --after 5m --name lab", "notify --show"):
        result = howbectl(line)
        assert result.lines == ["saved: messages go to 127.0.0.1:1 (--name lab, --after 5m)"]
        assert result.exit_code == 1
        assert "no server is using the setting" in result.stderr
    assert "removed" in howbectl("notify --remove").stdout
    assert "no setting is saved" in howbectl("notify --remove").stdout
