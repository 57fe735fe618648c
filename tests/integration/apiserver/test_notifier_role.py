"""The notifier of a server sees what diagnoses need, no secret value, and writes only its own state."""

import importlib
import pkgutil
from contextlib import aclosing

import pytest

from h9s import diagnosis, pki
from h9s._pb import api_pb2, history_pb2
from h9s._pb.config_pb2 import ConfigMap, Secret
from h9s._pb.coordination_pb2 import Lease
from h9s._pb.core_pb2 import Pod
from h9s._pb.rbac_pb2 import Role
from h9s.api.cluster.notifications import NAME, NAMESPACE
from h9s.api.kinds import ALL_KINDS_LEVEL, KINDS, find_kind
from h9s.client import operations
from h9s.client.access.certificate_expiry import read_certificates
from h9s.client.connection.transport import LIST, WATCH
from h9s.diagnosis import rules
from h9s.diagnosis.verdict import Subject
from h9s.errors import ForbiddenError
from h9s.notifier.observer import Observer
from h9s.placement.state import CLASSES
from tests.builders.metadata import meta
from tests.builders.pods import pod
from tests.integration.apiserver.serving import CA, serving
from tests.waiting import TIMEOUT_SECONDS

NOTIFIER = ("m1.notifier", pki.ROLE_COMPONENT)
VALUE = b"hunter2"


def kinds_of_diagnoses():
    """The kinds that the modules of `h9s.diagnosis` import, have a rule for, or give to the scheduler."""
    names = {*rules._RULES, *rules._SURVEYED, *(cls.__name__ for cls in CLASSES)}
    for found in pkgutil.walk_packages(diagnosis.__path__, "h9s.diagnosis."):
        imported = set(vars(importlib.import_module(found.name)))
        if found.name == "h9s.diagnosis.reading":
            # It only says how ConfigMaps would be listed.
            imported.remove("ConfigMap")
        names |= imported & {kind.kind for kind in KINDS}
    return [find_kind(name) for name in sorted(names)]


async def test_it_may_list_every_kind_that_a_diagnosis_reads():
    async with serving() as api, api.client(*NOTIFIER) as notifier:
        kinds = kinds_of_diagnoses()
        assert {"Event", "Node", "Secret"} < {kind.kind for kind in kinds}
        for kind in kinds:
            assert (await notifier.list(kind.message)).revision


async def test_it_gets_no_secret_value_but_its_own_setting_by_any_way_of_reading():
    served = pki.issue(CA, common_name="shop", organization="shop")
    tls = {"tls.crt": served.certificate + served.key, "tls.key": served.key}
    setting = Secret(metadata=meta(NAME, NAMESPACE), data={"url": b"https://chat.example"})
    async with serving() as api, api.client() as admin, api.client(*NOTIFIER) as notifier:
        before = api.store.revision
        applied = meta("password", "default", annotations={"last-applied": VALUE.decode()})
        await admin.create(Secret(metadata=applied, data={"auth": VALUE, "tls.crt": VALUE}))
        await admin.create(Secret(metadata=meta("tls", "default"), type="kubernetes.io/tls", data=tls))
        await admin.create(ConfigMap(metadata=meta("settings", "default"), data={"key": VALUE.decode()}))
        await admin.create(setting)

        assert (await notifier.get(Secret, NAME, NAMESPACE)).data == setting.data
        assert (await notifier.get(Secret, "password", "default")).data == {"auth": b"", "tls.crt": b""}
        public = {"tls.crt": served.certificate, "tls.key": b""}
        assert (await notifier.get(Secret, "tls", "default")).data == public

        everything = history_pb2.RevisionsRequest(filter=history_pb2.HistoryFilter(), newest_first=True)
        answers = [await notifier.history.revisions_page(everything)]
        for key in (operations.key_of(Secret), api_pb2.ObjectKey(feature_level=ALL_KINDS_LEVEL)):
            answers.append(await notifier.history.revisions_page(history_pb2.RevisionsRequest(key=key)))
            listing = api_pb2.ListRequest(key=key)
            answers.append(
                await notifier._transport.unary(api.address, LIST, listing, timeout=TIMEOUT_SECONDS)
            )
            watch = api_pb2.WatchRequest(key=key, after_revision=before)
            async with aclosing(notifier._transport.stream(api.address, WATCH, watch)) as batches:
                answers.append(await anext(batch async for batch in batches if batch.events))
        for answer in answers:
            sent = answer.SerializeToString()
            assert b"password" in sent
            assert VALUE not in sent
            assert b"PRIVATE KEY" not in sent


async def test_it_writes_only_its_own_state_and_calls_nothing_else():
    async with serving() as api, api.client() as admin, api.client(*NOTIFIER) as notifier:
        other = await admin.create(ConfigMap(metadata=meta("settings", "h9s-system")))
        await admin.create(pod("web"))
        await notifier.update(await notifier.create(ConfigMap(metadata=meta("notify-1", "h9s-system"))))
        await notifier.get(ConfigMap, "notify-1", "h9s-system")
        await notifier.create(Lease(metadata=meta("notifier-1", "h9s-system")))
        await notifier.keep_alive("notifier-1")
        await notifier.delete(Lease, "notifier-1", "h9s-system")
        for refused in (
            notifier.get(ConfigMap, "settings", "h9s-system"),
            notifier.list(ConfigMap, "h9s-system"),
            notifier.list(Role),
            notifier.update(other),
            notifier.create(ConfigMap(metadata=meta("notify-1", "default"))),
            notifier.create(Lease(metadata=meta("scheduler", "h9s-system"))),
            notifier.keep_alive("scheduler-1"),
            notifier.create(Secret(metadata=meta(NAME, NAMESPACE))),
            notifier.create(pod("new")),
            notifier.delete(Pod, "web", "default"),
            notifier.usage("default"),
            notifier.inspect_node("n1"),
            anext(notifier.backup()),
            anext(notifier.logs(api_pb2.LogsRequest(namespace="default", pod="web"))),
        ):
            with pytest.raises(ForbiddenError, match="notifier' may not"):
                await refused


async def test_it_sees_certificates_that_end_and_notices_their_renewal():
    def secret(days):
        served = pki.issue(CA, common_name="shop", organization="shop", days=days)
        data = {"tls.crt": served.certificate, "tls.key": served.key}
        return Secret(metadata=meta("tls", "default"), type="kubernetes.io/tls", data=data)

    async with serving() as api, api.client() as admin, api.client(*NOTIFIER) as notifier:
        observer = Observer(notifier, namespace="", warn=pytest.fail, on_server=True)
        await admin.create(secret(days=0))
        assert list((await observer.observe()).problems) == [Subject("Secret", "default", "tls")]
        await admin.update(secret(days=90))
        assert not (await observer.observe()).problems
        certificates = await read_certificates(notifier, notifier.servers, timeout=TIMEOUT_SECONDS)
        assert certificates is not None
        assert any(each.holder.startswith("replica/") for each in certificates.holders)
