"""The options with which the real sops chooses the values that it encrypts."""

from __future__ import annotations

import pytest

from h9s.errors import InvalidError
from h9s.sync.unprivileged.reading import sops
from tests.age_keys import AgeKey, sops_program

TEXT = "user: ann\n# marked\npassword: made-up\n"


@pytest.fixture
def key(tmp_path, monkeypatch):
    (tmp_path / "sops").symlink_to(sops_program())
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
    return AgeKey(tmp_path / "key")


def decrypted(text, key):
    return sops.decrypt(text.encode(), "a.yaml", key.path.read_text()).decode()


@pytest.mark.parametrize("option", ["encrypted_comment_regex", "unencrypted_comment_regex"])
def test_yaml_that_is_encrypted_by_comments_is_refused_by_the_name_of_the_option(key, option):
    text = key.encrypt(TEXT, "yaml", f"--{option.replace('_', '-')}=marked")
    with pytest.raises(InvalidError, match=f"does not support sops' option {option} .* --encrypted-regex"):
        decrypted(text, key)


@pytest.mark.parametrize("option", ["--encrypted-regex=password", "--unencrypted-comment-regex=absent"])
def test_yaml_whose_comments_decide_nothing_is_decrypted(key, option):
    assert decrypted(key.encrypt(TEXT, "yaml", option), key) == "user: ann\npassword: made-up\n"
