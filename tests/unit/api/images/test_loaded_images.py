"""The names of loaded images, and the rules for their objects."""

import pytest

from h9s._pb.images_pb2 import LoadedImage
from h9s.api.images.loaded_images import object_name
from h9s.api.validation import validate_create
from h9s.syntax.image_names import short_name

DIGEST = "sha256:" + 64 * "a"


@pytest.mark.parametrize(
    ("name", "short"),
    [
        ("nginx", "nginx:latest"),
        ("library/nginx:1", "nginx:1"),
        ("docker.io/library/nginx", "nginx:latest"),
        ("index.docker.io/team/shop:1.4", "team/shop:1.4"),
        ("localhost/shop", "localhost/shop:latest"),
        ("example.org:5000/library/shop", "example.org:5000/library/shop:latest"),
        (f"shop@{DIGEST}", f"shop@{DIGEST}"),
    ],
)
def test_all_spellings_of_a_name_are_one_object(name, short):
    assert short_name(name) == short
    assert object_name(name) == object_name(short)


def test_similar_names_are_different_objects():
    assert len({*map(object_name, ("a/b:c", "a-b:c", "a/b:C", "a:b-c"))}) == 4


@pytest.mark.parametrize(
    ("image", "name", "archive", "paths"),
    [
        ("shop:1", "", DIGEST, []),
        ("a" * 200 + ":_", "", DIGEST, []),
        ("shop:1", object_name("shop:2"), DIGEST, ["metadata.name"]),
        ("docker.io/shop:1", "", DIGEST, ["spec.image"]),
        ("h9s/pause:1", "", DIGEST, ["spec.image"]),
        ("h9s/loaded:shop", "", DIGEST, ["spec.image"]),
        (DIGEST, "", DIGEST, ["spec.image"]),
        ("shop:1", "", "sha256:../../key", ["spec.archive"]),
    ],
)
def test_what_an_object_may_say(image, name, archive, paths):
    made = LoadedImage()
    made.metadata.name = name or object_name(image)
    made.spec.image, made.spec.archive, made.spec.size_bytes = image, archive, 1
    made.spec.platforms.add(platform="linux/amd64", id=DIGEST)
    assert [error.path for error in validate_create(made)] == paths
