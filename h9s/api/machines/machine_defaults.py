"""How the cluster's defaults for new machines follow from its servers, and which options they stand for.

Each server sends a report, whose field `shared` has its own values of the settings that have defaults. Pure.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from shlex import quote

from h9s._pb.cluster_settings_pb2 import ClusterSettings, MachineDefaults, MachineReport

FIELDS = tuple(MachineDefaults.DESCRIPTOR.fields_by_name)
#: These fields only make sense together.
ACME_FIELDS = ("acme_email", "acme_server", "acme_ca")
#: The groups of fields whose defaults change together. Each field outside ACME is a group of its own.
_FIELD_GROUPS = (*((name,) for name in FIELDS if name not in ACME_FIELDS), ACME_FIELDS)
#: The fields whose option is not simply the field's name with dashes.
_OPTIONS = {"ingress_classes": "ingress-class", "trusted_proxies": "trusted-proxy"}


def only(values: MachineDefaults, names: Collection[str]) -> MachineDefaults:
    """Return a copy that has only these fields."""
    return MachineDefaults(**{each.name: value for each, value in values.ListFields() if each.name in names})


def replaced(values: MachineDefaults, source: MachineDefaults, names: Collection[str]) -> MachineDefaults:
    """Return a copy in which these fields are those of `source`."""
    result = only(values, set(FIELDS).difference(names))
    result.MergeFrom(only(source, names))
    return result


def as_options(values: MachineDefaults, *, ca_file: str = "FILE") -> str:
    """Return the options of `h9s server` that give a machine these values, quoted for a shell."""
    words = []
    for field, value in values.ListFields():
        name = _OPTIONS.get(field.name, field.name.replace("_", "-"))
        if isinstance(value, bool):
            words.append(f"--{name}" if value else f"--no-{name}")
        elif field.name == "acme_ca":
            words.append(f"--acme-ca-file {quote(ca_file)}")
        else:
            texts = [value] if isinstance(value, str) else value
            words += [f"--{name} {quote(text)}" for text in texts]
    return " ".join(words)


def with_report(
    stored: ClusterSettings, own: MachineReport, *, members: Collection[str], voters: Collection[str]
) -> ClusterSettings:
    """Return the ClusterSettings as they are after a server has sent the report `own`.

    Reports of servers that are no longer `members` are dropped. A cluster without defaults gets them once all
    `voters` have reported. Later, a default changes only when all servers agree on a new value, and the
    reporting server is the last to give up the old one.
    """
    reports = {each.name: each for each in stored.status.servers if each.name in members}
    before = reports.get(own.name)
    reports[own.name] = own
    servers = list(reports.values())
    result = ClusterSettings()
    result.CopyFrom(stored)
    result.status.ClearField("servers")
    result.status.servers.extend(servers)
    defaults = result.spec.machine_defaults
    if not stored.spec.HasField("machine_defaults"):
        if reports.keys() >= set(voters):
            defaults.CopyFrom(_most_common([each.shared for each in servers]))
            # Mark the field as present, even if all defaults are empty.
            defaults.SetInParent()
    elif before is not None:
        for names in _FIELD_GROUPS:
            # All fields but `vip` are settings of howbe-ingress, which a server without pods does not run. So
            # only `worker` servers count for them.
            values = [only(each.shared, names) for each in servers if each.worker or names == ("vip",)]
            is_agreed = all(value == only(own.shared, names) for value in values)
            if is_agreed and only(before.shared, names) == only(defaults, names):
                defaults.CopyFrom(replaced(defaults, own.shared, names))
    return result


def _most_common(servers: Sequence[MachineDefaults]) -> MachineDefaults:
    """Return the virtual address and the Ingress settings that most servers have.

    A server that lacks one of the two does not count for it, because it may just have missed it.
    """
    addresses = [each.vip for each in servers if each.vip]
    ingresses = [only(each, set(FIELDS) - {"vip"}) for each in servers if each.ingress]
    defaults = max(ingresses, key=ingresses.count, default=MachineDefaults())
    defaults.vip = max(addresses, key=addresses.count, default="")
    return defaults
