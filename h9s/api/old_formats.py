"""Reads the details of a condition that 0.4.0 or earlier has stored, which has only its message. Pure.

Those versions no longer change, so neither do their texts. A condition also loses its details when a client
writes the status as JSON, until the component that owns the condition changes it again. A Deployment's
condition Ended never has details, for the sake of released clients.
"""

from __future__ import annotations

from h9s._pb.meta_pb2 import Condition, ConditionDetails, ContainerImageDetails


def condition_details(condition: Condition) -> ConditionDetails:
    """Return the details that the condition's message stands for."""
    message = condition.message
    match condition.type:
        case "Ended":
            return ConditionDetails(ended_pods=message.split())
        case "h9s.io/ImageDetails":
            lines = (line.split() for line in message.splitlines())
            return ConditionDetails(containers=[_image_details(*words) for words in lines if words])
    return ConditionDetails()


def _image_details(container: str, *words: str) -> ContainerImageDetails:
    """Read the words of a line such as `web 80/tcp 443/tcp healthy`."""
    details = ContainerImageDetails(name=container)
    for word in words:
        if "/" in word:
            details.exposed_ports.append(word)
        else:
            details.health = word
    return details
