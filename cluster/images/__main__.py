"""Makes the images that examples and published manifests run, where the Docker Engine lacks them. With
`--tests`, the same ones under names that only tests use, and those of the comparison with Compose."""

from __future__ import annotations

import sys
from collections.abc import Sequence

from cluster.images.published import PUBLISHED_IMAGES, TEST_IMAGES
from cluster.images.self_hosted import SELF_HOSTED_IMAGES
from h9s.errors import H9sError
from h9s.machine_parts.images.engine import ensure_images


def main(arguments: Sequence[str]) -> int:
    """Returns the exit code."""
    if arguments == ["--list"]:
        for name, recipe in PUBLISHED_IMAGES.items():
            print(f"{name}: {recipe.stands_in or 'the real programs'}")
        return 0
    if arguments not in ([], ["--tests"]):
        print("error: the only arguments are --list and --tests", file=sys.stderr)
        return 2
    try:
        made = ensure_images({**TEST_IMAGES, **SELF_HOSTED_IMAGES} if arguments else PUBLISHED_IMAGES)
    except H9sError as error:
        print(f"error: {error.message}", file=sys.stderr)
        return error.exit_code
    print(f"images made: {', '.join(made)}" if made else "the images are there")
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
