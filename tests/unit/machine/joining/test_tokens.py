"""The tokens that the user gives a machine."""

import io
import os
import random

import pytest

from h9s.errors import UsageError
from h9s.machine.joining.tokens import JoinTokens, read_token, read_tokens, require_token, with_random_ones
from h9s.machine_parts.settings import MachineSettings


def test_the_environment_has_a_token_and_loses_it(monkeypatch, tmp_path):
    monkeypatch.setenv("H9S_TOKEN", " a token of sixteen \n")
    assert read_token("") == "a token of sixteen"
    assert "H9S_TOKEN" not in os.environ
    monkeypatch.setenv("H9S_TOKEN", "another")
    (tmp_path / "token").write_text("a token in a file\n")
    assert read_token(str(tmp_path / "token")) == "a token in a file"
    assert "H9S_TOKEN" not in os.environ


def test_a_new_cluster_gets_the_chosen_tokens_and_random_ones(monkeypatch, tmp_path):
    monkeypatch.setattr("sys.stdin", io.StringIO())
    (tmp_path / "workers").write_text("the token of all workers")
    chosen = read_tokens(MachineSettings(node_name="m1", agent_token_file=str(tmp_path / "workers")))
    assert chosen == JoinTokens(server="", worker="the token of all workers")
    tokens = with_random_ones(chosen, rng=random.Random(1))
    assert tokens.worker == chosen.worker
    assert len(tokens.server) == 40


def test_joining_needs_a_token():
    with pytest.raises(UsageError, match=r"--token-file or \$H9S_TOKEN"):
        require_token("")
