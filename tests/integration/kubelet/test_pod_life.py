"""Init containers, sidecars, probes and hooks, with real containers."""

from __future__ import annotations

import pytest

from cluster.slowness import scaled
from h9s._pb import core_pb2
from h9s.api import conditions
from h9s.api.workloads import pods
from h9s.errors import UnavailableError
from tests.integration.kubelet.drivers import IMAGE
from tests.integration.kubelet.live import http_server, pod_on_n1
from tests.waiting import expiring, until

pytestmark = pytest.mark.asyncio(loop_scope="module")


def shell(script, name="main", **fields):
    return core_pb2.Container(
        name=name,
        image=IMAGE,
        command=["sh", "-c", script],
        image_pull_policy="IfNotPresent",
        **fields,
    )


def web_server(name="main", **fields):
    """It serves what is in its directory, on the pod's address."""
    server = shell(f"echo fine >index.html; {http_server('$ADDRESS', 8080)}", name, **fields)
    server.env.add(name="ADDRESS").value_from.field_ref.field_path = "status.podIP"
    server.ports.add(name="web", container_port=8080)
    return server


def ask(probe, *command, **numbers):
    """An exec probe, every second unless told otherwise, with time enough on a busy machine."""
    probe.exec.command.extend(command)
    for name, value in {"period_seconds": 1, "timeout_seconds": round(scaled(10)), **numbers}.items():
        setattr(probe, name, value)


def status_of(pod, name="main"):
    statuses = (*pod.status.init_container_statuses, *pod.status.container_statuses)
    return next(status for status in statuses if status.name == name)


def runs(pod, name="main"):
    return bool(pod.status.container_statuses) and status_of(pod, name).state.HasField("running")


async def events_of(live, name, reason):
    events = (await live.client.list(core_pb2.Event, "default")).items
    return [
        event.message for event in events if event.involved_object.name == name and event.reason == reason
    ]


async def test_init_containers_run_in_order_and_once(live):
    waits = "until [ -e go ]; do sleep 0.1; done; echo one"
    pod = pod_on_n1(
        "prepared",
        shell("sleep 1000"),
        init_containers=[shell(waits, "one"), shell("sleep 1.2; echo two", "two")],
    )
    await live.client.create(pod)
    first = await live.until_pod("prepared", lambda pod: runs(pod, "one"))
    assert first.status.phase == "Pending"
    assert status_of(first).state.waiting.reason == "PodInitializing"
    assert status_of(first, "two").state.waiting.reason == "PodInitializing"
    await live.exec("prepared", "touch", "go", container="one")
    ready = await live.until_pod("prepared", pods.is_ready)
    one, two = (status_of(ready, name).state.terminated for name in ("one", "two"))
    assert one.finished_at.ToSeconds() <= two.started_at.ToSeconds()
    assert two.finished_at.ToSeconds() <= status_of(ready).state.running.started_at.ToSeconds()
    assert [await live.logs("prepared", container=name) for name in ("one", "two")] == [b"one\n", b"two\n"]


async def test_init_containers_do_not_run_again_when_the_work_restarts(live):
    pod = pod_on_n1("once", shell("sleep 0.5; exit 1"), init_containers=[shell("echo ran", "first")])
    await live.client.create(pod)
    again = await live.until_pod(
        "once", lambda pod: bool(pod.status.container_statuses) and status_of(pod).restart_count >= 2
    )
    assert status_of(again, "first").restart_count == 0
    assert await live.logs("once", container="first") == b"ran\n"


async def test_a_failing_init_container_is_tried_again_and_holds_the_pod_up(live):
    pod = pod_on_n1("stuck", shell("sleep 1000"), init_containers=[shell("exit 3", "first")])
    await live.client.create(pod)
    stuck = await live.until_pod(
        "stuck",
        lambda pod: (
            bool(pod.status.init_container_statuses)
            and status_of(pod, "first").state.waiting.reason == "CrashLoopBackOff"
        ),
    )
    assert stuck.status.phase == "Pending"
    assert status_of(stuck, "first").last_state.terminated.exit_code == 3
    assert status_of(stuck).state.waiting.reason == "PodInitializing"


async def test_a_sidecar_starts_before_the_work_and_ends_after_it(live):
    proxy = shell(
        "trap 'sleep 1.2; echo bye; exit 0' TERM; sleep 1.2; touch up; while :; do sleep 0.1; done",
        "proxy",
        restart_policy="Always",
    )
    ask(proxy.startup_probe, "test", "-f", "up", failure_threshold=30)
    pod = pod_on_n1("served", shell("sleep 0.5"), init_containers=[proxy], restart_policy="Never")
    pod.spec.termination_grace_period_seconds = 10
    await live.client.create(pod)
    over = await live.until_pod("served", lambda pod: pod.status.phase == "Succeeded")
    peers_on_this_host, work = (status_of(over, name).state.terminated for name in ("proxy", "main"))
    assert peers_on_this_host.started_at.ToSeconds() < work.started_at.ToSeconds()
    assert peers_on_this_host.finished_at.ToSeconds() > work.finished_at.ToSeconds()
    assert await live.logs("served", container="proxy") == b"bye\n"


async def test_a_failing_liveness_probe_restarts(live):
    container = shell("touch healthy; sleep 1; rm healthy; sleep 1000")
    ask(container.liveness_probe, "cat", "healthy", initial_delay_seconds=1, failure_threshold=2)
    await live.client.create(pod_on_n1("sick", container))
    again = await live.until_pod(
        "sick", lambda pod: bool(pod.status.container_statuses) and status_of(pod).restart_count >= 1
    )
    assert status_of(again).last_state.terminated.exit_code in (137, 143)

    async def told():
        return await events_of(live, "sick", "Unhealthy")

    assert "Liveness probe failed: exit code 1: cat:" in (await until(told))[0]


async def test_readiness_comes_and_goes_with_its_probe(live):
    container = shell("sleep 1000")
    ask(container.readiness_probe, "test", "-f", "ready", failure_threshold=1)
    await live.client.create(pod_on_n1("gated", container))
    waiting = await live.until_pod("gated", runs)
    assert not pods.is_ready(waiting)
    assert status_of(waiting).started
    await live.exec("gated", "touch", "ready")
    await live.until_pod("gated", pods.is_ready)
    await live.exec("gated", "rm", "ready")
    unready = await live.until_pod("gated", lambda pod: not pods.is_ready(pod))
    ready = conditions.get(unready.status.conditions, "Ready")
    assert ready is not None
    assert ready.reason == "ContainersNotReady"
    assert status_of(unready).restart_count == 0


async def test_a_command_that_hangs_is_ended_before_the_next(live):
    container = shell("sleep 1000")
    # Only this container's commands are counted: by a number that no other test has.
    ask(container.readiness_probe, "sleep", "86399", timeout_seconds=round(expiring(1)))
    await live.client.create(pod_on_n1("hanging", container))

    async def told():
        events = (await live.client.list(core_pb2.Event, "default")).items
        return any(
            event.count >= 3 and "no answer within 1s" in event.message
            for event in events
            if event.involved_object.name == "hanging"
        )

    async def few():
        # The one that is waited for now, and the command that counts; who is left behind stays for a day.
        count = "grep -lz 86399 /proc/[0-9]*/cmdline 2>/dev/null | grep -cv $$"
        return int((await live.exec("hanging", "sh", "-c", count))[0]) <= 2

    await until(told)
    await until(few)


async def test_a_startup_probe_holds_the_others_back(live):
    container = shell("sleep 1000")
    ask(container.startup_probe, "test", "-f", "up", failure_threshold=90)
    # Without the startup probe it would be restarted at once, and ready at once.
    ask(container.liveness_probe, "test", "-f", "up", failure_threshold=1)
    ask(container.readiness_probe, "true")
    await live.client.create(pod_on_n1("slow", container))
    starting = await live.until_pod("slow", runs)
    assert not status_of(starting).started
    assert not pods.is_ready(starting)
    await live.exec("slow", "touch", "up")
    started = await live.until_pod("slow", pods.is_ready)
    assert status_of(started).started
    assert status_of(started).restart_count == 0


@pytest.mark.parametrize("kind", ["http-get", "tcp-socket"])
async def test_a_pod_is_asked_over_its_network(live, kind):
    container = web_server()
    probe = container.readiness_probe
    probe.period_seconds = 1
    if kind == "http-get":
        probe.http_get.path = "/index.html"
        probe.http_get.port.string_value = "web"
    else:
        probe.tcp_socket.port.int_value = 8080
    name = f"asked-{kind}"
    await live.client.create(pod_on_n1(name, container))
    await live.until_pod(name, pods.is_ready)


async def test_a_bad_http_status_is_no_readiness(live):
    container = web_server()
    container.readiness_probe.period_seconds = 1
    container.readiness_probe.http_get.path = "/missing.html"
    container.readiness_probe.http_get.port.int_value = 8080
    await live.client.create(pod_on_n1("lost", container))

    async def told():
        return [text for text in await events_of(live, "lost", "Unhealthy") if "404" in text]

    assert "Readiness probe failed: HTTP status 404" in (await until(told))[0]
    assert not pods.is_ready(await live.pod("lost"))


async def test_the_pre_stop_hook_runs_before_the_signal(live):
    container = shell("trap 'cat order; echo term; exit 0' TERM; echo up >order; while :; do sleep 0.1; done")
    container.lifecycle.pre_stop.exec.command.extend(["sh", "-c", "sleep 0.5; echo hook >>order"])
    ask(container.liveness_probe, "test", "!", "-f", "ill", failure_threshold=1)
    pod = pod_on_n1("polite", container)
    pod.spec.termination_grace_period_seconds = 20
    await live.run(pod)
    await live.exec("polite", "touch", "ill")

    async def said():
        statuses = (await live.pod("polite")).status.container_statuses
        return statuses[0].restart_count and await live.logs("polite", previous=True)

    assert await until(said) == b"up\nhook\nterm\n"


async def test_a_container_may_ask_for_another_signal(live):
    container = shell("trap 'echo usr1; exit 0' USR1; while :; do sleep 0.1; done")
    container.lifecycle.stop_signal = "SIGUSR1"
    ask(container.liveness_probe, "test", "!", "-f", "ill", failure_threshold=1)
    pod = pod_on_n1("signalled", container)
    pod.spec.termination_grace_period_seconds = 20
    await live.run(pod)
    await live.exec("signalled", "touch", "ill")

    async def said():
        statuses = (await live.pod("signalled")).status.container_statuses
        return statuses[0].restart_count and await live.logs("signalled", previous=True)

    assert await until(said) == b"usr1\n"


async def test_a_post_start_hook_runs_and_its_failure_restarts(live):
    good = shell("sleep 1000")
    good.lifecycle.post_start.exec.command.extend(["touch", "hooked"])
    await live.run(pod_on_n1("hooked", good))
    assert (await live.exec("hooked", "test", "-f", "hooked"))[2] == 0
    bad = shell("sleep 1000")
    bad.lifecycle.post_start.exec.command.append("false")
    await live.client.create(pod_on_n1("unhooked", bad))
    await live.until_pod(
        "unhooked",
        lambda pod: bool(pod.status.container_statuses) and status_of(pod).restart_count >= 1,
    )
    assert await until(lambda: events_of(live, "unhooked", "FailedPostStartHook"))


async def test_a_pod_past_its_deadline_fails(live):
    await live.client.create(pod_on_n1("late", shell("sleep 1000"), active_deadline_seconds=2))
    over = await live.until_pod("late", lambda pod: pod.status.phase == "Failed")
    assert over.status.reason == "DeadlineExceeded"
    assert not runs(over)


async def test_a_restart_of_the_howbelet_keeps_the_pods_ready(live):
    container = shell("touch ready; sleep 1000")
    ask(container.readiness_probe, "test", "-f", "ready")
    pod = await live.run(pod_on_n1("kept", container))
    since = conditions.get(pod.status.conditions, "Ready")
    assert since is not None
    await live.stop()
    await live.start()

    async def taken_away():
        try:
            return (await live.exec("kept", "rm", "ready"))[2] == 0
        except UnavailableError:
            # It does not listen yet.
            return False

    await until(taken_away)
    later = await live.until_pod("kept", lambda pod: not pods.is_ready(pod))
    now = conditions.get(later.status.conditions, "Ready")
    assert now is not None
    # It was ready all the time until its probe had failed three times.
    assert now.last_transition_time.ToSeconds() - since.last_transition_time.ToSeconds() >= 2


async def test_the_end_of_the_output_explains_a_failure(live):
    container = shell("echo first; echo the reason; exit 4")
    container.termination_message_policy = "FallbackToLogsOnError"
    await live.client.create(pod_on_n1("explained", container, restart_policy="Never"))
    over = await live.until_pod("explained", lambda pod: pod.status.phase == "Failed")
    assert status_of(over).state.terminated.message == "first\nthe reason\n"


async def test_a_container_may_leave_a_message(live):
    if live.runtime == "process":
        pytest.skip("processes have no files of their own")
    container = shell("echo done at last >/tmp/end", termination_message_path="/tmp/end")
    await live.client.create(pod_on_n1("parting", container, restart_policy="Never"))
    over = await live.until_pod("parting", lambda pod: pod.status.phase == "Succeeded")
    assert status_of(over).state.terminated.message == "done at last\n"


async def test_running_out_of_memory_is_shown_as_such(live):
    if live.runtime == "process":
        pytest.skip("processes have no limits")
    container = shell("until [ -e /dev/shm/go ]; do sleep 0.1; done; exec tail /dev/zero")
    container.resources.limits["memory"] = "16Mi"
    # containerd watches for OOM events only once the start has returned.
    await live.run(pod_on_n1("greedy", container, restart_policy="Never"))
    await live.exec("greedy", "touch", "/dev/shm/go")
    over = await live.until_pod("greedy", lambda pod: pod.status.phase == "Failed")
    ended = status_of(over).state.terminated
    assert (ended.reason, ended.exit_code) == ("OOMKilled", 137)
