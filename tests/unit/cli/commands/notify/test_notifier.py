"""When `howbectl notify` sends, on a virtual clock."""

import asyncio
import random
from itertools import pairwise

from h9s._pb import config_pb2, coordination_pb2, meta_pb2
from h9s.clock import LoopClock
from h9s.config import ClientConfig
from h9s.diagnosis.verdict import Subject, Verdict
from h9s.notifier.alerts import Observation
from h9s.notifier.notifier import Notifier
from h9s.notifier.webhook import DeliveryError, sentence
from h9s.testing.virtual_loop import run_virtual
from tests.unit.cli.fake_cluster import FakeCluster

WEB, NODE = Subject("Deployment", "shop", "web"), Subject("Node", "", "n1")
CRASHES = Verdict("error", "Fault", "it crashes")
UNWELL, WELL = "Deployment shop/web is unhealthy: it crashes", "Deployment shop/web is healthy again"


class WatchedCluster:
    """A cluster whose problems the test sets, and which a notifier watches."""

    def __init__(self):
        self.cluster = FakeCluster()
        self.problems = {}
        self.existing = {WEB, NODE}
        self.kinds = {"Deployment", "Node"}
        self.sent, self.warnings, self.tasks = [], [], []
        self.webhook_fails = self.webhook_hangs = False
        self.after_delivery = lambda: None

    def start(self, send=None, *, observe=None, on_server=False, longest_pause=0):
        config = ClientConfig(servers=self.cluster.servers, ca=b"", certificate=b"", key=b"")
        clock = LoopClock(asyncio.get_running_loop())
        notifier = Notifier(
            self.cluster.open(config, clock=clock, rng=random.Random(len(self.tasks)), deadline=10),
            state=config_pb2.ConfigMap(metadata=meta_pb2.ObjectMeta(name="notify", namespace="default")),
            cluster="h9s",
            after=120,
            observe=observe or self.observe,
            defers_to_older=on_server,
            longest_pause=longest_pause,
            send=send or self.send,
            warn=self.warnings.append,
        )
        self.tasks.append(asyncio.create_task(notifier.run()))
        return self.tasks[-1]

    async def observe(self):
        return Observation(dict(self.problems), self.existing, self.kinds)

    async def send(self, alerts):
        await asyncio.sleep(3600 if self.webhook_hangs else 1)
        if self.webhook_fails:
            raise DeliveryError("it answers 500")
        self.sent += map(sentence, alerts)
        self.after_delivery()

    async def sent_within(self, seconds):
        await asyncio.sleep(seconds)
        assert [task for task in self.tasks if task.done() and not task.cancelled()] == []
        sent, self.sent = self.sent, []
        return sent


def in_world(test):
    def run():
        run_virtual(lambda: test(WatchedCluster()))

    return run


@in_world
async def test_a_problem_that_stays_is_sent_once_and_so_is_its_end(world):
    world.start()
    world.problems = {WEB: CRASHES}
    assert await world.sent_within(115) == []
    assert await world.sent_within(20) == [UNWELL]
    world.problems = {WEB: Verdict("error", "Fault", "another cause")}
    assert await world.sent_within(600) == []
    world.problems = {}
    assert await world.sent_within(45) == [WELL]
    assert await world.sent_within(600) == []


@in_world
async def test_short_problems_short_recoveries_and_rollouts_send_nothing(world):
    world.start()
    for progress in (None, 0, None, 0, 1, 2, 3):
        world.problems = {} if progress is None else {WEB: CRASHES._replace(progress=progress)}
        assert await world.sent_within(100) == []
    assert await world.sent_within(40) == [UNWELL]
    world.problems = {}
    assert await world.sent_within(20) == []
    world.problems = {WEB: CRASHES}
    assert await world.sent_within(600) == []


@in_world
async def test_a_lost_node_is_sent_sooner_and_its_removal_ends_the_alert(world):
    world.start()
    world.problems = {NODE: Verdict("error", "Fault", "silent")}
    assert await world.sent_within(45) == ["Node n1 is lost: silent"]
    world.problems, world.kinds = {}, {"Deployment"}
    assert await world.sent_within(600) == [], "what cannot be read is not known to be well"
    world.existing, world.kinds = set(), {"Node"}
    assert await world.sent_within(45) == ["Node n1 no longer exists"]


@in_world
async def test_several_notifiers_and_restarts_repeat_nothing(world):
    first = [world.start() for _ in range(3)]
    world.problems = {WEB: CRASHES}
    assert await world.sent_within(300) == [UNWELL]
    for task in first:
        task.cancel()
    world.start()
    world.start()
    assert await world.sent_within(300) == []
    world.problems = {}
    assert await world.sent_within(300) == [WELL]


@in_world
async def test_another_notifier_takes_over_from_one_that_dies_while_it_sends(world):
    world.problems, world.webhook_hangs = {WEB: CRASHES._replace(is_final=True)}, True
    first = world.start()
    assert await world.sent_within(5) == []
    first.cancel()
    world.webhook_hangs = False
    world.start()
    assert await world.sent_within(25) == []
    assert await world.sent_within(20) == [UNWELL]


@in_world
async def test_a_webhook_that_fails_gets_the_message_later_with_one_warning(world):
    world.start()
    world.problems, world.webhook_fails = {WEB: CRASHES}, True
    assert await world.sent_within(600) == []
    world.webhook_fails = False
    assert await world.sent_within(600) == [UNWELL]
    assert world.warnings == ["it answers 500; trying again"]


@in_world
async def test_another_notifier_takes_over_from_one_that_does_not_reach_the_webhook(world):
    async def time_out(alerts):
        await asyncio.sleep(10)
        raise DeliveryError("it has not answered")

    world.problems = {WEB: CRASHES._replace(is_final=True)}
    world.start(time_out)
    assert await world.sent_within(5) == []
    world.start()
    assert await world.sent_within(600) == [UNWELL]


@in_world
async def test_a_cluster_that_fails_after_a_delivery_is_reported_and_nothing_is_repeated(world):
    world.start()
    world.problems = {WEB: CRASHES}
    world.after_delivery = lambda: [world.cluster.kill(server) for server in world.cluster.servers]
    sent = await world.sent_within(600)
    assert [line.partition(":")[0] for line in sent[1:]] == ["Cluster h9s is not responding"]
    world.after_delivery = lambda: None
    for server in world.cluster.servers:
        world.cluster.restart(server)
    assert await world.sent_within(600) == ["Cluster h9s is responding again"]


@in_world
async def test_many_problems_are_all_sent(world):
    world.start()
    world.problems = {Subject("Deployment", "shop", f"w{number}"): CRASHES for number in range(60)}
    sent = await world.sent_within(300)
    assert len(sent) == len(set(sent)) == 60


@in_world
async def test_a_server_leaves_the_messages_to_an_older_notifier_until_its_lease_ends(world):
    async def by_older_rules():
        lease = coordination_pb2.Lease()
        lease.metadata.namespace, lease.metadata.name = "h9s-system", "old"
        lease.metadata.labels["h9s.io/component"] = "notifier"
        lease.spec.renew_time.seconds = int(clock.wall())
        lease.spec.lease_duration_seconds = 40
        world.cluster.put(lease)
        return Observation({NODE: CRASHES}, world.existing, world.kinds)

    clock = LoopClock(asyncio.get_running_loop())
    world.problems = {WEB: CRASHES, NODE: CRASHES}
    old = world.start(observe=by_older_rules)
    world.start(on_server=True)
    assert await world.sent_within(600) == ["Node n1 is lost: it crashes"]
    old.cancel()
    assert await world.sent_within(60) == [UNWELL]


@in_world
async def test_each_name_is_reported_once_whatever_it_contains(world):
    names = ["a\nNode//n1", "a\rNode//n1", "b\u2028", "c\x1c", "ü" * 2**19 + "1", "ü" * 2**19 + "2"]
    world.kinds.add("Sync")
    world.existing.add(Subject("Sync", "", "home"))
    world.problems = {Subject("Sync", "", f"home/folders/{name}"): CRASHES for name in names}
    world.start()
    sent = await world.sent_within(900)
    assert len(set(sent)) == len(sent) == len(names)
    assert all(each.isprintable() and each.endswith("is unhealthy: it crashes") for each in sent)
    world.problems = {}
    assert [each.endswith("is healthy again") for each in await world.sent_within(900)] == [True] * len(names)


@in_world
async def test_the_list_of_an_earlier_version_opens_with_its_stray_lines(world):
    state = config_pb2.ConfigMap(metadata=meta_pb2.ObjectMeta(name="notify", namespace="default"))
    long = Subject("Sync", "", "home/folders/" + "x" * 400)
    state.data["firing"] = f"Deployment/shop/web\nSync//{long.name}\nforged line.yml\n"
    world.cluster.put(state)
    world.kinds.add("Sync")
    world.problems = {WEB: CRASHES, long: CRASHES}
    world.start()
    assert await world.sent_within(600) == []
    del world.problems[WEB]
    assert await world.sent_within(60) == [WELL]


@in_world
async def test_a_full_list_holds_back_workloads_but_not_nodes(world):
    state = config_pb2.ConfigMap(metadata=meta_pb2.ObjectMeta(name="notify", namespace="default"))
    state.data["firing"] = "".join(f"Pod/shop/{number:0250}\n" for number in range(3600))
    world.cluster.put(state)
    world.problems = {WEB: CRASHES, NODE: CRASHES}
    world.start()
    assert await world.sent_within(150) == ["Node n1 is lost: it crashes"]
    assert world.warnings == ["3,601 problems are reported; further ones wait until some are resolved"]


def test_a_failing_recipient_is_tried_less_and_less_often():
    async def test():
        world, attempts = WatchedCluster(), []

        async def send(alerts):
            attempts.append(asyncio.get_running_loop().time())
            await world.send(alerts)

        world.start(send, longest_pause=600)
        world.problems, world.webhook_fails = {WEB: CRASHES._replace(is_final=True)}, True
        assert await world.sent_within(2000) == []
        pauses = [round(later - earlier, -1) for earlier, later in pairwise(attempts)]
        assert pauses == [20, 40, 80, 160, 320, 600, 600]
        world.webhook_fails = False
        assert await world.sent_within(610) == [UNWELL]
        world.problems = {}
        assert await world.sent_within(45) == [WELL]

    run_virtual(test)
