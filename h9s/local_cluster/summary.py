"""The messages after `h9s up` and `h9s down`. Pure."""

from __future__ import annotations

from h9s.api.access.sessions import CA_NOTE, LINK_NOTE
from h9s.local_cluster.bring_up import Running
from h9s.local_cluster.layout import HOST, REPLICA_IDS, Layout
from h9s.local_cluster.manager import Stopped


def up_summary(running: Running, *, is_default: bool, on_path: bool, has_context: bool = True) -> str:
    """Return what runs, its addresses, and commands to try.

    `is_default` says that howbectl finds the configuration without help, `on_path` that the shell finds
    howbectl, and `has_context` that the user's kubeconfig leads to the cluster.
    """
    layout, choice = running.cluster.layout, running.choice
    replicas = "  ".join(
        f"{one} {layout.api_address(one)}{' (leader)' if one == running.leader_id else ''}"
        for one in REPLICA_IDS
    )
    lines = [
        "",
        f"running on {choice.runtime} ({choice.reason}):",
        f"  apiservers   {replicas}",
        f"  gateways     https://{layout.local_api_address}",
        f"  workers      {'  '.join(running.cluster.node_names)}",
        *(
            f"  {answer.pod}  http://{answer.address} on {answer.node}: {answer.text}"
            for answer in running.answers
        ),
        *_ingress_lines(running),
        f"  logs         {layout.log_dir}",
        "",
        *_web_page_lines(running),
        "",
        "try next:",
    ]
    lines += [f"  {command}" for command in _suggestions(running, is_default, on_path, has_context)]
    return "\n".join(lines)


def _web_page_lines(running: Running) -> list[str]:
    return ["web page:", f"  {running.sign_in_link}", f"  {LINK_NOTE}", f"  {CA_NOTE}"]


def _ingress_lines(running: Running) -> list[str]:
    if not running.cluster.settings.ingress:
        return []
    http, https = running.cluster.layout.ingress_ports
    return [f"  ingress      http://{HOST}:{http}  https://{HOST}:{https}"]


def _suggestions(running: Running, is_default: bool, on_path: bool, has_context: bool) -> list[str]:
    layout = running.cluster.layout
    state = "" if is_default else f" --state-dir {layout.state_dir}"
    commands = [] if on_path else [f'export PATH="{running.cluster.programs}:$PATH"']
    if not is_default:
        commands.append(f"export H9S_CONFIG={layout.admin_config}")
    if not has_context:
        commands.append(f"export KUBECONFIG={layout.kubeconfig}")
    commands.append("kubectl get nodes")
    commands.append("howbectl get pods -o wide")
    if running.answers:
        commands.append("howbectl scale deployment hello --replicas 5")
    commands += ["howbectl cluster status", f"h9s down{state}"]
    return commands


def down_summary(stopped: Stopped, layout: Layout, *, wiped: bool) -> str:
    """Return what was stopped."""
    parts = [f"stopped {' '.join(stopped.components)}" if stopped.components else "nothing was running"]
    if stopped.workers:
        parts.append(f"the pods of {' '.join(stopped.workers)} are gone")
    if wiped:
        parts.append(f"the state in {layout.state_dir} is removed")
    elif stopped.components:
        parts.append(f"the state in {layout.state_dir} is kept")
    if stopped.kubeconfig_problem:
        parts.append(f"kubectl's context was not removed: {stopped.kubeconfig_problem}")
    return "; ".join(parts)
