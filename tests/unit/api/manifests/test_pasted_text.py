"""What comes along when YAML is copied from a web page."""

import pytest

from h9s.api.manifests.yaml_text import documents
from h9s.errors import InvalidError


@pytest.mark.parametrize("odd", "\xa0\u200b\u202f\u3000")
@pytest.mark.parametrize("line", ["  b:_c", "__b: c", "  b_: c", "  b: _c", "  b: c:1_", "  -_c", "_"])
def test_an_invisible_character_is_named_at_its_line(line, odd):
    with pytest.raises(InvalidError, match=rf"^f:2: column \d+ has a .*U\+{ord(odd):04X}"):
        list(documents(f"a:\n{line.replace('_', odd)}\n  d: e\n", source="f"))


@pytest.mark.parametrize(("text", "line"), [("```yaml\na: b\n```\n", 1), ("a: |\n  b\n```\n", 3)])
def test_a_fence_is_named(text, line):
    with pytest.raises(InvalidError, match=f"^f:{line}: ``` is a Markdown code fence"):
        list(documents(text, source="f"))


def test_texts_keep_both():
    text = "\ufeffa: |\n  ```\n  \xa0b:\xa0c\nb: '\xa0'\nc: 10\xa0km # x\xa0\nd:\n- Oui\xa0!\n"
    assert list(documents(text)) == [
        {"a": "```\n\xa0b:\xa0c\n", "b": "\xa0", "c": "10\xa0km", "d": ["Oui\xa0!"]}
    ]
