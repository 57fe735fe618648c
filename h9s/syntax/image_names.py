"""The names of container images. Pure."""

from __future__ import annotations

import re

DEFAULT_REGISTRY = "docker.io"
#: The repository of the image that each howbelet makes for its pods' sandboxes.
SANDBOX_REPOSITORY = "h9s/pause"
SANDBOX_TAG = "1"
SANDBOX_IMAGE = f"{SANDBOX_REPOSITORY}:{SANDBOX_TAG}"
#: Far longer than any engine accepts. There is a limit because matching the pattern needs over 100 bytes of
#: memory for each character.
MAX_NAME_LENGTH = 4096
_COMPONENT = r"[a-z0-9]+(?:(?:\.|__?|-+)[a-z0-9]+)*"
_REGISTRY = r"(?:[a-zA-Z0-9](?:[a-zA-Z0-9.-]*[a-zA-Z0-9])?|\[[0-9a-fA-F:]+\])(?::[0-9]+)?"
_REFERENCE = re.compile(
    rf"(?:{_REGISTRY}/)?{_COMPONENT}(?:/{_COMPONENT})*"
    r"(?::[a-zA-Z0-9_][a-zA-Z0-9_.-]{0,127})?(?:@[a-zA-Z][a-zA-Z0-9+._-]*:[0-9a-fA-F]{32,})?"
)


def is_reference(image: str) -> bool:
    """Return whether the text is a valid image name.

    An invalid name must not be sent to the engine, which would read it as part of the request's path.
    """
    return len(image) <= MAX_NAME_LENGTH and _REFERENCE.fullmatch(image) is not None


def parse_reference(image: str) -> tuple[str, str, str]:
    """Return an image's registry, its repository (with the registry if the name has one), and its tag or
    digest."""
    repository, _, digest = image.partition("@")
    head, slash, tail = repository.rpartition("/")
    name, _, tag = tail.partition(":")
    first = repository.partition("/")[0]
    looks_like_host = "." in first or ":" in first or first == "localhost"
    is_registry = "/" in repository and looks_like_host
    registry = first if is_registry else DEFAULT_REGISTRY
    return registry, head + slash + name, digest or tag or "latest"


def short_name(image: str) -> str:
    """Return the one form of all names that mean the same, as `docker images` shows it: `nginx:latest` for
    `nginx` and `docker.io/library/nginx`. A name with a digest stays as it is."""
    if "@" in image:
        return image
    registry, repository, tag = parse_reference(image)
    if registry in (DEFAULT_REGISTRY, f"index.{DEFAULT_REGISTRY}"):
        repository = repository.removeprefix(f"{registry}/")
        if repository.count("/") == 1:
            repository = repository.removeprefix("library/")
    return f"{repository}:{tag}"
