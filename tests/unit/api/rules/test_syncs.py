"""A URL or a branch is never an option or a command."""

import pytest

from h9s._pb.meta_pb2 import ObjectMeta
from h9s._pb.sync_pb2 import Sync, SyncSpec
from h9s.api.defaults import set_defaults
from h9s.api.validation import validate_create

TAKEN = {
    "url": [
        "git@git.test:team/a.git",
        "ssh://git@[::1]:2222/~ann/a",
        "https://git.test:3000/My%20Team/_git/a",
    ],
    "branch": ["", "main", "release/1.2", "größe"],
    "path": ["", ".", "clusters/home/"],
}
REFUSED = {
    "url": [
        *(
            "",
            "--upload-pack=id",
            "ext::sh -c id",
            "file:///srv/a",
            "/srv/a",
            "http://git.test/a",
            "git://git.test/a",
        ),
        *("ssh://-oProxyCommand=id/a", "git@-o:a", "-o@git.test:a", "git@git.test:-a", "git@git.test:a;id"),
        *("git@git.test:a\n", "https://ann:word@git.test/a", "https://git.test/a?token=word"),
    ],
    "branch": [
        "--upload-pack=id",
        "-b",
        "a:b",
        "a*",
        "+a",
        "a..b",
        "a b",
        "a\n",
        "$(id)",
        "a@{1}",
        "a/",
        "a" * 251,
    ],
    "path": ["..", "a/../..", "/etc"],
}


def errors(field, value):
    sync = Sync(metadata=ObjectMeta(name="a"), spec=SyncSpec(url=TAKEN["url"][0], service_account="a:b"))
    setattr(sync.spec, field, value)
    set_defaults(sync)
    return validate_create(sync)


@pytest.mark.parametrize(("field", "value"), [(field, it) for field in TAKEN for it in TAKEN[field]])
def test_ordinary_values_are_taken(field, value):
    assert not errors(field, value)


@pytest.mark.parametrize(("field", "value"), [(field, it) for field in REFUSED for it in REFUSED[field]])
def test_others_are_refused_without_repeating_a_password(field, value):
    (error,) = errors(field, value)
    assert error.path == f"spec.{field}"
    assert "git.test" not in error.message
