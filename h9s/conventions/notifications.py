"""The setting of `howbectl notify`, and the Secret in which the cluster keeps it for its servers. Pure."""

from __future__ import annotations

from dataclasses import dataclass, field

from h9s._pb import config_pb2, meta_pb2
from h9s.errors import InvalidError
from h9s.syntax.durations import parse_duration

NAMESPACE, NAME = "kube-system", "h9s-notify"
#: The component that follows the setting on each server. It holds an identity lease.
NOTIFIER = "notifier"


@dataclass(frozen=True)
class Setting:
    """`after`: how long a workload may be unwell, in seconds. `cluster`: what messages call the cluster."""

    url: str = field(repr=False)
    after: float
    cluster: str

    @classmethod
    def of(cls, secret: config_pb2.Secret) -> Setting:
        """Raises InvalidError."""
        data = {key: value.decode(errors="replace").strip() for key, value in secret.data.items()}
        try:
            return cls(data["webhook"], parse_duration(data["after"]), data["name"])
        except (KeyError, ValueError) as error:
            raise InvalidError(
                f"the Secret {NAMESPACE}/{NAME} needs the keys webhook, name and after (a duration): "
                "write it again with `howbectl notify --save`"
            ) from error

    def as_secret(self) -> config_pb2.Secret:
        """The Secret that holds it."""
        data = {"webhook": self.url, "after": f"{self.after:.3f}s", "name": self.cluster}
        return config_pb2.Secret(
            metadata=meta_pb2.ObjectMeta(name=NAME, namespace=NAMESPACE),
            data={key: value.encode(errors="replace") for key, value in data.items()},
        )
