"""What a node may write into an ImagePull, and which pull secrets it may read for one."""

from __future__ import annotations

import copy

from h9s._pb.image_pulls_pb2 import ImagePull, ImagePullStatus
from h9s.api.images import image_pins, image_pulls
from h9s.api.kinds import ApiObject, kind_of
from h9s.errors import ForbiddenError
from h9s.pki import Identity
from h9s.store.protocol import View


def restrict_pull_reports(caller: Identity, new: ApiObject | None, old: ApiObject | None) -> None:
    """Raise ForbiddenError if a node changes more of an ImagePull than its own report, or reports on a pull
    that is not for it. The other fields say who may read which Secrets."""
    if not isinstance(new, ImagePull) or not isinstance(old, ImagePull) or new.status == old.status:
        return
    is_own_report = _without_report(new.status, caller.name) == _without_report(old.status, caller.name)
    if not is_own_report or not image_pulls.is_for_node(old, caller.name):
        raise ForbiddenError(f"node {caller.name!r} may only write its own report on an imagepull for it")


def _without_report(status: ImagePullStatus, node_name: str) -> ImagePullStatus:
    rest = copy.deepcopy(status)
    del rest.reports[:]
    rest.reports.extend(each for each in status.reports if each.node_name != node_name)
    return rest


def is_needed_to_pull(node_name: str, namespace: str, secret: str, view: View) -> bool:
    """Return whether the node has yet to get the images of an ImagePull with this Secret."""
    for found in view.siblings(f"{kind_of(ImagePull).key_prefix}{namespace}/"):
        pull = ImagePull.FromString(found.value)
        if (
            image_pulls.is_for_node(pull, node_name)
            and image_pulls.report_of(pull, node_name).state != image_pins.PRESENT
            and any(each.name == secret for each in pull.status.admitted.spec.image_pull_secrets)
        ):
            return True
    return False
