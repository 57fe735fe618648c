from __future__ import annotations

import time
from pathlib import Path

import pytest
import yaml
from hypothesis import given
from hypothesis import strategies as st

from cluster.slowness import scaled
from h9s.errors import UsageError
from h9s.files.yaml_files import read_yaml

_TEXT = ("a", "a.b-c", "a:80", "1.2.3.4", "1.2.3.4:80", "1.5:3", "e3", "nullify", "no:80", "a b", "é")
_NO_TEXT = ("1:30", "1.5", "0x1", "no", "No", "on", "null", "~", "true", "2001-12-14", "a:", "a: b", "- a")
_SIGNS = ("", "|", "'a'", "[a]", "&a", "!a", "-", "---", "...", "<<", "a #b")
_SPACES = ("a ", " a", "a\t", "a\r", "a\x85b", "\x00")
_SCALARS = st.sampled_from([*_TEXT, *_NO_TEXT, *_SIGNS, *_SPACES])
_LINES = st.builds(
    "{}{}{}".format,
    st.sampled_from(["a: ", "a:", "b:\n- ", "- ", "c: |\n  ", "  ", ""]),
    _SCALARS,
    st.just("") | _SCALARS,
)


@given(st.lists(_LINES, max_size=6), st.sampled_from(["\n", "\n", "", "\r\n", "\n\n"]))
def test_every_file_means_what_yaml_says(
    tmp_path_factory: pytest.TempPathFactory, lines: list[str], end: str
) -> None:
    path = tmp_path_factory.getbasetemp() / "settings.yaml"
    path.write_bytes(("\n".join(lines) + end).encode())
    try:
        expected = yaml.safe_load(path.read_bytes())
    except (yaml.YAMLError, ValueError):
        with pytest.raises(UsageError, match="is not YAML"):
            read_yaml(path, what="the file")
    else:
        assert repr(read_yaml(path, what="the file")) == repr(expected)


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_files_as_editors_save_them(tmp_path: Path, encoding: str) -> None:
    path = tmp_path / "settings.yaml"
    path.write_bytes("a: b\r\nc: |\r\n  d\r\n".encode(encoding))
    assert read_yaml(path, what="the file") == {"a": "b", "c": "d\n"}


def test_a_long_line_takes_no_longer_than_its_length_explains(tmp_path: Path) -> None:
    path = tmp_path / "settings.yaml"
    path.write_text(f"a: {'a' * 100_000} b\n")
    began = time.process_time()
    read_yaml(path, what="the file")
    # It takes hundredths of a second; a minute where each letter begins a search through the rest.
    assert time.process_time() - began < scaled(5)
