"""docs/reference/events.md: tables of events, conditions and notifications. They are kept by hand."""

from __future__ import annotations

from tools.reference.markdown import document

_HEAD = """\
# Events, conditions and notifications

`howbectl describe` shows the events and conditions of an object. This page has those that come with a choice
of causes or a schedule of retries.
"""
_CERTIFICATES = """\
## Certificates

These are events of an Ingress that [gets its certificate](../networking.md#certificates) by ACME.

| event | cause | what follows |
|---|---|---|
| `CertificateIssued` | The Secret has a new certificate. | |
| `NoCertificate` | A wildcard is not proven by DNS, an entry lacks `hosts` or `secretName`, or a Secret \
has more than 100 hosts. | |
| `NoCertificate` | The Secret for DNS is faulty, or the namespace is \
[confined](../security.md#confined-namespaces) and the host is not set aside for it. | A certificate that \
has the host stays until a sixth of its lifetime is left. |
| `CertificateFailed` | The authority could not validate a host. | h9s waits 5 minutes, doubling up to a \
day. Changing the Ingress cuts that to 30 minutes at most. The Secret's other hosts get a certificate \
without the failing one. |
| `CertificateFailed` | The DNS provider has refused, or the record has not appeared. | h9s tries again \
after a minute, doubling up to an hour, and within a minute after a change of the Secret for DNS. |
| `CertificateDelayed` | h9s keeps within Let's Encrypt's limits. | After three certificates for the same \
hosts in a week, the next takes 60 hours. |
| `CertificateRecordLeft` | A TXT record could not be removed. | h9s keeps trying for a week. |
"""
_PREEMPTION = """\
## Priorities and preemption

A pod that fits nowhere preempts pods of lower priority on one ready node, if it then fits there. The
scheduler chooses the node that breaks the fewest disruption budgets, and then the one with the least
important and the fewest victims. As in Kubernetes, it breaks a budget if it finds no other room.

| event | of | meaning |
|---|---|---|
| `Preempting` | the waiting pod | `status.nominatedNodeName` has the node. Only a higher priority can take \
the room there. If the node is lost, the pod looks for another at once. |
| `Preempted` | a victim | It is deleted with its grace period, and has the condition `DisruptionTarget` \
with the reason `PreemptionByScheduler`. The message names a broken budget. |
| `FailedPreemption` | the waiting pod | The deletion failed, perhaps because of a webhook. It is tried \
again each second. |

Unlike in Kubernetes:

- Nobody is preempted if pods that are ending make enough room and have a grace period of 30 s at most.
- Nobody is preempted for a claim that is `ReadWriteOncePod`.
- A pod whose workload sets `nodeName` is no victim, since its successor would take the room again. Nor is
  one without `priority`, from before the upgrade to priorities. `howbectl why` counts both.

These get a warning and the event `NotActedOn`; a strict request is refused:

| a pod or template has | the priority of its pods |
|---|---|
| a class that does not exist | 0, or that of the class with `globalDefault` if it is lower |
| another `priority` than its class | that of the class |
| a `priority` without a class | that number, and `preemptionPolicy: Never` |
| in a [confined namespace](../security.md#confined-namespaces), a system class | as if it did not exist |
| there, a number above the default | the default |
"""
_RESIZING = """\
## Resizing a pod

In `status.containerStatuses`, `allocatedResources` has the requests that the node has granted, and
`resources` what is in force. Until these match the spec of a [resized
pod](../applications.md#resizing-a-running-pod), it has a condition:

| condition | reason | meaning |
|---|---|---|
| `PodResizePending` | `Deferred` | The node has no room now. It looks again every 2 s |
| `PodResizePending` | `Infeasible` | The node is too small. Ask for less |
| `PodResizeInProgress` | | The node changes or restarts the container |
| `PodResizeInProgress` | `Error` | The message says why, such as a container that uses more than its new \
limit. The node tries again |
"""
_TOKEN = """\
## A pod's token

A pod does not fail for lack of its [service account's](../security.md#service-accounts) token. It starts
without it, and the event `NoServiceAccountToken` says why: for example, the account is missing, or the
runtime `process` has no root. With that runtime, a container that has a token gets its own view of `/run`,
and does not see what is later created directly in the machine's `/run`. Pods that are older than the
cluster's support for tokens have none until you replace them.
"""
_POD_NETWORK = """\
## The pod network

The first pods of an installed machine wait up to 60 s for the cluster's DNS. A pod of the pod network that
starts without it has the machine's name servers, and the event `MissingClusterDNS`. Replace it once the DNS
answers. Where a node has no DNS on purpose, give its pods `dnsPolicy: Default`.

A node's condition `PodNetworkReady` is false [when pods cannot reach each
other](../networking.md#when-pods-cannot-reach-each-other).

| reason | cure |
|---|---|
| `DNSNotServed` | see `h9s status` and the log of howbe-proxy |
| `DNSBlocked` | allow port 53 from `podCIDR` |
| `ForwardingBlocked` | allow forwarding on both machines |
| `DirectRoutesBlocked` | choose the transport `vxlan`, or allow forwarding |
| `VXLANBlocked`, `WireGuardBlocked` | allow UDP 8472 or 8473, and forwarding; behind NAT, choose \
`wireguard` |
| `LargePacketsLost` | lower the MTU of the machines' interfaces |
| `NoRoute` | check `--address` and the howbelet's log |

The probe needs the last address of the node's range; the condition is `Unknown` while an older pod has that,
or if the range is smaller than a /28.
"""
_NOTIFICATIONS = """\
## Notifications

[`howbectl notify`](../operating.md#notifications) posts these to a webhook.

| a message comes when | after |
|---|---|
| a workload lacks ready pods, crashes, or is stuck in a rollout | 2 minutes |
| a DaemonSet matches no node; an Ingress is not or only partly served, or refuses all requests | 2 minutes |
| a server keeps stalling, does not answer, or has a nearly full disk | 2 minutes |
| a replicated volume has one current copy, or another problem | 2 minutes |
| a Job has failed; a complete or a proven backup is overdue | at once |
| a backup, a trial restore or a target has a problem | 2 minutes |
| a node is not ready or is under pressure; the cluster does not answer | 30 s |
| Docker does not answer on a node, or its howbe-proxy or howbe-ingress reports a failure | 30 s |
| a certificate of the cluster has 30 days left; one of a TLS Secret 14 days, or a fifth of a short life | \
at once |
| replicated volumes wait for a lost node; the message names `volume promote --lost-node` | 10 minutes |
| one of these is well again | 30 s |

No message comes when a server's scheduler, controller manager or gateway keeps restarting, and `howbectl why`
does not show it. Run `h9s doctor` on that server to see the restarts.

The message is JSON: `text` for the chat, `cluster`, and `alerts` with `status`, `kind`, `namespace`, `name`
and `cause`. Where `howbectl why` has them, an alert also has `nextStep` and `evidence`.
"""


def page() -> str:
    """The text."""
    return document(_HEAD, _CERTIFICATES, _PREEMPTION, _RESIZING, _TOKEN, _POD_NETWORK, _NOTIFICATIONS)
