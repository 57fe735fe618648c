"""What `howbectl notify` says when it cannot begin."""

import pytest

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
    assert ("name it with -n" in result.stderr) == has_hint
