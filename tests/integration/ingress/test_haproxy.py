"""HAProxy itself with what is made for it."""

from __future__ import annotations

import asyncio
import logging
import os
import signal
import socket
from typing import TextIO

import pytest
import uvloop

from h9s.api.ingress.routing.rules import ServiceBackend
from h9s.clock import SystemClock
from h9s.concurrency.tasks import cancel_and_wait
from h9s.ingress.backends import Address, ServerSlots, old_worker_commands, slot_commands
from h9s.ingress.haproxy import Haproxy, HaproxyError, parse_workers, running_haproxies
from h9s.ingress.haproxy_config import MAIN, ListenOptions, backend_name, render
from h9s.ingress.haproxy_watch import watch_haproxy
from h9s.programs.hangs import standstill
from h9s.programs.hangs.records import HangRecords
from h9s.programs.processes import record_of
from tests.integration.ingress.haproxy_process import PROGRAM, certificate, running, wanted
from tests.integration.ingress.upstreams import Upstream, constant_load, get
from tests.integration.ports import free_ports
from tests.waiting import TIMEOUT_SECONDS, until

pytestmark = pytest.mark.haproxy

WEB = ServiceBackend("default", "web", 80)


ONE_ENDPOINT = wanted({("web", "/", "Prefix"): WEB}, {WEB: [Address("127.0.0.1", 1)]})


def slots_of(of):
    return {
        backend_name(target): ServerSlots().with_addresses(one.addresses)
        for target, one in of.backends.items()
    }


def at(*upstreams):
    return [Address(one.host, 8080) for one in upstreams]


@pytest.fixture
def listening():
    http, https = free_ports(2)
    return ListenOptions(http, https, hosts=("127.0.0.1",))


async def test_requests_are_routed_by_host_and_path(tmp_path, listening):
    names = ("root", "api", "exact", "wild", "rest", "long")
    upstreams = {name: await Upstream(name).start() for name in names}
    targets = {name: ServiceBackend("default", name, 80) for name in names}
    routes = {
        ("example.com", "/", "Prefix"): targets["root"],
        ("example.com", "/api", "Prefix"): targets["api"],
        ("example.com", "/api/v1/long", "Prefix"): targets["long"],
        ("example.com", "/api", "Exact"): targets["exact"],
        ("*.example.com", "/", "Prefix"): targets["wild"],
        ("deep.example.com", "/only", "Prefix"): targets["api"],
        ("", "/rest", "Prefix"): targets["rest"],
        ("broken.example", "/", "Prefix"): None,
        ("empty.example", "/a b", "Prefix"): targets["rest"],
    }
    of = wanted(routes, {target: at(upstreams[name]) for name, target in targets.items()})
    cases = [
        ("example.com", "/", "root"),
        ("EXAMPLE.com:8080", "/x?y=z", "root"),
        ("example.com", "/api", "exact"),
        ("example.com", "/api?x", "exact"),
        ("example.com", "/api/", "api"),
        ("example.com", "/api/v1", "api"),
        ("example.com", "/api/v1/long/er", "long"),
        ("example.com", "/apis", "root"),
        ("www.example.com", "/api", "wild"),
        ("a.www.example.com", "/", 404),
        ("deep.example.com", "/only/this", "api"),
        ("deep.example.com", "/other", 404),
        ("other.example", "/rest/x", "rest"),
        ("other.example", "/", 404),
        ("broken.example", "/", 503),
        ("empty.example", "/a%20b/c", "rest"),
        ("192.0.2.1", "/rest", "rest"),
    ]
    async with running(tmp_path) as haproxy:
        await haproxy.configure(render(of, slots_of(of), listening))
        for host, path, expected in cases:
            status, body = await get(listening.http_port, host, path)
            assert (body if status == 200 else status) == expected, (host, path)
    for upstream in upstreams.values():
        await upstream.stop()


async def test_a_service_without_endpoints_is_unavailable_until_it_has_some(tmp_path, listening):
    upstream = await Upstream("web").start()
    routes = {("", "/", "Prefix"): WEB}
    of = wanted(routes, {WEB: []})
    before = slots_of(of)
    async with running(tmp_path) as haproxy:
        await haproxy.configure(render(of, before, listening))
        assert (await get(listening.http_port, "any"))[0] == 503
        name = backend_name(WEB)
        await haproxy.send_commands(
            slot_commands(name, before[name], before[name].with_addresses(at(upstream)))
        )
        assert await get(listening.http_port, "any") == (200, "web")
        assert "x-forwarded-for: 127.0.0.1" in upstream.requests[0]
        assert "x-forwarded-proto: http\r\n" in upstream.requests[0]
    await upstream.stop()


async def test_no_request_fails_while_endpoints_change(tmp_path, listening):
    upstreams = [await Upstream(f"u{number}", delay=0.002).start() for number in range(12)]
    name, routes = backend_name(WEB), {("", "/", "Prefix"): WEB}
    of = wanted(routes, {WEB: at(*upstreams[:3])})
    slots = slots_of(of)[name]
    async with running(tmp_path) as haproxy:
        await haproxy.configure(render(of, {name: slots}, listening))
        async with constant_load(listening.http_port, "any") as (failures, answers):
            for first in range(1, 9):
                # One goes, one comes; the one that went ends once it is not led to any more.
                later = slots.with_addresses(at(*upstreams[first : first + 3]))
                await haproxy.send_commands(slot_commands(name, slots, later))
                slots = later
                await answers.renew()
                await upstreams[first - 1].stop()
            assert {"u0", "u10"} <= set(answers)
        assert failures == []
    for upstream in upstreams:
        await upstream.stop()


async def test_no_request_fails_while_configurations_change(tmp_path, listening):
    upstream = await Upstream("web", delay=0.002).start()
    name = backend_name(WEB)
    async with running(tmp_path) as haproxy:
        of = wanted({("", "/", "Prefix"): WEB}, {WEB: at(upstream)})
        await haproxy.configure(render(of, slots_of(of), listening))
        async with constant_load(listening.http_port, "any") as (failures, answers):
            for number in range(5):
                of = wanted(
                    {("", "/", "Prefix"): WEB, (f"h{number}.example", "/", "Prefix"): None},
                    {WEB: at(upstream)},
                )
                await haproxy.configure(render(of, slots_of(of), listening))
                assert (await get(listening.http_port, f"h{number}.example"))[0] == 503
                await answers.renew()
            # Those that only finish their connections learn of endpoints too.
            other = await Upstream("other").start()
            slots = slots_of(of)[name]
            later = slots.with_addresses(at(other))
            await haproxy.send_commands(
                slot_commands(name, slots, later), old_worker_commands(name, slots, later, "")
            )
            async with asyncio.timeout(TIMEOUT_SECONDS):
                while set(answers[-30:]) != {"other"}:
                    await answers.renew()
            await upstream.stop()
            await answers.renew()
        assert failures == []
    await other.stop()


async def test_a_rejected_configuration_leaves_the_last_one_in_use(tmp_path, listening):
    upstream = await Upstream("web").start()
    of = wanted({("", "/", "Prefix"): WEB}, {WEB: at(upstream)})
    async with running(tmp_path) as haproxy:
        good = render(of, slots_of(of), listening)
        await haproxy.configure(good)
        with pytest.raises(HaproxyError):
            await haproxy.configure({**good, "haproxy.cfg": b"nonsense\n"})
        assert await get(listening.http_port, "any") == (200, "web")
        assert await haproxy.check_certificate(certificate("a.example")) == ""
        assert await haproxy.check_certificate(b"rubbish") != ""
    await upstream.stop()


async def test_it_starts_with_the_last_configuration_and_is_restarted_after_a_crash(tmp_path, listening):
    upstream = await Upstream("web").start()
    of = wanted({("", "/", "Prefix"): WEB}, {WEB: at(upstream)})
    async with running(tmp_path) as haproxy:
        await haproxy.configure(render(of, slots_of(of), listening))
    with pytest.raises(OSError):  # noqa: PT011 - of whichever kind
        await get(listening.http_port, "any")
    async with running(tmp_path) as haproxy:
        again = asyncio.Event()
        haproxy.on_restart = again.set
        await haproxy.start_with_last()
        assert await get(listening.http_port, "any") == (200, "web")
        master = int((tmp_path / "haproxy.pid").read_text())
        os.kill(master, signal.SIGKILL)
        async with asyncio.timeout(TIMEOUT_SECONDS):
            await again.wait()
        assert await get(listening.http_port, "any") == (200, "web")
    await upstream.stop()


async def remove_and_add_endpoint(haproxy, times=1):
    slots = ServerSlots().with_addresses(ONE_ENDPOINT.backends[WEB].addresses)
    empty, name = slots.with_addresses(()), backend_name(WEB)
    await haproxy.send_commands(
        times * [*slot_commands(name, slots, empty), *slot_commands(name, empty, slots)]
    )


async def test_its_warnings_and_alerts_are_logged_as_such_unless_they_are_routine(
    tmp_path, listening, caplog
):
    def logged(level):
        return "".join(text for *source, text in caplog.record_tuples if source == ["haproxy", level])

    caplog.set_level(logging.INFO)
    files = render(ONE_ENDPOINT, slots_of(ONE_ENDPOINT), listening)
    async with running(tmp_path) as haproxy:
        await haproxy.configure(files)
        await remove_and_add_endpoint(haproxy)
        await haproxy.configure(files)
    await until(lambda: "All workers exited" in logged(logging.INFO))
    for routine in ("maintenance", "stopped", "with code 0", "Exiting"):
        assert routine in logged(logging.INFO)
        assert routine not in logged(logging.WARNING)

    files[MAIN] = files[MAIN].replace(b"timeout client 60s", b"")
    with socket.create_server(("127.0.0.1", listening.http_port)), pytest.raises(HaproxyError):
        await Haproxy(tmp_path, program=PROGRAM).configure(files)
    await until(lambda: "cannot bind socket" in logged(logging.ERROR))
    assert "missing timeouts" in logged(logging.WARNING)


@pytest.mark.parametrize("reader", ["hangs", "is killed"])
def test_it_keeps_serving_when_nobody_reads_its_messages(tmp_path, listening, monkeypatch, reader):
    pipes: list[TextIO] = []
    monkeypatch.setattr("h9s.ingress.haproxy_log._log_lines", lambda pipe: pipes.append(os.fdopen(pipe)))

    async def main():
        files = render(ONE_ENDPOINT, slots_of(ONE_ENDPOINT), listening)
        async with running(tmp_path) as haproxy:
            await haproxy.configure(files)
            await until(lambda: pipes)
            with pipes[0] as pipe:
                if reader == "is killed":
                    pipe.close()
                # Its messages about this are more than a pipe holds.
                await remove_and_add_endpoint(haproxy, times=400)
                assert (await get(listening.http_port, "other"))[0] == 404
                process = haproxy._process
        assert process is not None
        assert process.returncode != -signal.SIGPIPE

    uvloop.run(main())


def test_the_list_of_processes_is_parsed():
    text = """\
#<PID>          <type>          <reloads>       <uptime>        <version>
11              master          2 [failed: 0]   0d00h02m07s     2.6.12
# workers
71              worker          0               0d00h00m00s     2.6.12
# old workers
33              worker          1               0d00h00m43s     2.6.12
35              worker          2               0d00h00m43s     2.6.12
# programs
"""
    assert parse_workers(text) == (71, (33, 35), 0)
    assert parse_workers(text.replace("failed: 0", "failed: 2")).failed_reloads == 2
    assert parse_workers("") == (0, (), 0)


async def test_stopping_during_a_takeover_leaves_no_process(tmp_path, listening):
    of = wanted({("", "/", "Prefix"): None}, {})
    killed = Haproxy(tmp_path, program=PROGRAM)
    await killed.configure(render(of, slots_of(of), listening))
    (left_over,) = running_haproxies(tmp_path)
    async with running(tmp_path) as next_one:
        starting = asyncio.create_task(next_one.start_with_last())
        async with asyncio.timeout(TIMEOUT_SECONDS):
            while len(running_haproxies(tmp_path)) < 2:
                await asyncio.sleep(0)
        starting.cancel()
        await asyncio.wait([starting])
    assert killed._process is not None
    assert killed._process.pid == left_over
    async with asyncio.timeout(TIMEOUT_SECONDS):
        await killed._process.wait()


@pytest.mark.parametrize("stopped", ["master", "worker"])
async def test_an_haproxy_that_hangs_is_reported_and_replaced(tmp_path, listening, monkeypatch, stopped):
    monkeypatch.setattr("h9s.programs.hangs.watch.RUNNING", standstill.Limits(waiting=4.0, computing=4.0))
    records, restarted = HangRecords(tmp_path / "hangs"), asyncio.Event()
    problems: list[str] = []
    async with running(tmp_path) as haproxy:
        haproxy.on_problem, haproxy.on_restart = problems.append, restarted.set
        await haproxy.configure(render(ONE_ENDPOINT, slots_of(ONE_ENDPOINT), listening))
        assert await haproxy.is_answering()
        master, worker = filter(None, map(record_of, haproxy.processes))
        watching = asyncio.create_task(watch_haproxy(haproxy, records=records, clock=SystemClock()))
        {"master": master, "worker": worker}[stopped].signal(signal.SIGSTOP)
        await asyncio.wait_for(restarted.wait(), TIMEOUT_SECONDS)
        await cancel_and_wait(watching)
        assert not master.is_alive()
        assert not worker.is_alive()
        assert await haproxy.is_answering()
    assert problems == ["the process HAProxy hangs", ""]
    assert list(map(str, records.load())) == ["the process HAProxy hung, and was restarted"]
