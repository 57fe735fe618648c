"""The question whether a node could get an image, and its answer. Neither downloads anything. Pure.

The question takes the place of the container's name in the path `image-id/NAMESPACE/POD/CONTAINER`. The node
asks the registry with the pull secrets of that pod.
"""

from __future__ import annotations

import json
from typing import NamedTuple
from urllib.parse import parse_qsl, urlencode

#: A question begins with this, which no container's name does.
QUESTION_MARK = "?"


class Question(NamedTuple):
    """A container, as far as it decides whether its image can be had."""

    image: str
    pull_policy: str
    has_command: bool

    def written(self) -> str:
        """Return the last part of the path."""
        fields = {"image": self.image, "policy": self.pull_policy, "command": "1" if self.has_command else ""}
        return QUESTION_MARK + urlencode(fields)

    @classmethod
    def read(cls, text: str) -> Question:
        """Return the question in the last part of a path. Missing fields are empty."""
        fields = dict(parse_qsl(text.removeprefix(QUESTION_MARK)))
        return cls(fields.get("image", ""), fields.get("policy", ""), "command" in fields)


class Answer(NamedTuple):
    """Why the node could not get the image, with the code of that fault. Both are "" if it could."""

    problem: str = ""
    fault: str = ""

    def written(self) -> str:
        """Return the body of the response."""
        return json.dumps(self._asdict())

    @classmethod
    def read(cls, text: str) -> Answer:
        """Return the answer in the body of a response."""
        fields = json.loads(text)
        return cls(fields["problem"], fields["fault"])
