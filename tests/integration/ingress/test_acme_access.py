"""Which Secrets a node may write for its howbe-ingress, and what it learns by that."""

from __future__ import annotations

import random

import pytest

from cluster.slowness import scaled
from h9s import pki
from h9s._pb import api_pb2, config_pb2, meta_pb2
from h9s.api.ingress import acme
from h9s.api.manifests import codec
from h9s.client import operations as ops
from h9s.client.connection import transport
from h9s.client.connection.grpc_transport import GrpcTransport
from h9s.client.retry import RequestIds
from h9s.errors import ForbiddenError
from h9s.ingress.acme.permission import allow_acme
from h9s.ingress.acme.tls_secrets import write_secret
from tests.integration.apiserver.serving import CLOCK, serving
from tests.integration.ingress.ingress_process import ingress

ACCOUNT = acme.ACCOUNT_PREFIX + "0123"
LABELLING = """
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicy
metadata: {name: label}
spec:
  matchConstraints:
    resourceRules: [{apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [secrets]}]
  reinvocationPolicy: Never
  mutations:
  - patchType: ApplyConfiguration
    applyConfiguration: {expression: 'Object{metadata: Object.metadata{labels: {"team": "shop"}}}'}
---
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicyBinding
metadata: {name: label}
spec: {policyName: label}
"""


def issued(name, before=None, chain=b"chain"):
    return write_secret(("default", name), before, chain, b"key", ["a.example"])


def plain(name, namespace="default", **fields):
    return config_pb2.Secret(metadata=meta_pb2.ObjectMeta(name=name, namespace=namespace), **fields)


async def test_a_node_writes_only_accounts_and_the_certificates_that_h9s_has_made():
    async with serving() as cluster, cluster.client() as admin, cluster.client("n1", pki.ROLE_NODE) as node:
        await allow_acme(admin)
        for name in ("made", "own", "missing"):
            await admin.create(*codec.load_manifests(ingress(name, "a.example", "web", tls=name)))
        own = await admin.create(plain("own", type=acme.TLS_TYPE, data={"tls.crt": b"c", "tls.key": b"k"}))
        await node.commit([issued("made"), ops.create(plain(ACCOUNT, acme.NAMESPACE))])
        await node.commit([issued("made", await node.get(config_pb2.Secret, "made"), b"renewed")])
        account = await node.get(config_pb2.Secret, ACCOUNT, acme.NAMESPACE)
        made = await admin.get(config_pb2.Secret, "made")
        assert made.data["tls.crt"] == b"renewed"
        account.metadata.finalizers.append("example.org/stay")

        for operation in (
            issued("unnamed"),
            issued("own", own),
            ops.create(plain("missing")),
            ops.create(plain(ACCOUNT)),
            ops.create(plain(ACCOUNT + "4", acme.NAMESPACE, type="kubernetes.io/service-account-token")),
            ops.update(account),
            ops.delete(made),
            ops.check(own),
        ):
            with pytest.raises(ForbiddenError):
                await node.commit([operation])

        # Somebody puts a certificate of their own into it, and leaves the annotations.
        made.data["tls.crt"] = b"bought"
        with pytest.raises(ForbiddenError):
            await node.commit([issued("made", await admin.update(made))])


async def test_a_node_writes_no_certificate_that_is_left_to_others_and_nothing_beside_one():
    async with serving() as cluster, cluster.client() as admin, cluster.client("n1", pki.ROLE_NODE) as node:
        await allow_acme(admin)
        for name, secret, more_annotations in (
            ("made", "made", {}),
            ("managed", "managed", {"cert-manager.io/issuer": "own"}),
            ("willing", "shared", {}),
            ("unwilling", "shared", {acme.ACME_ANNOTATION: "false"}),
        ):
            (one,) = codec.load_manifests(ingress(name, "a.example", "web", tls=secret))
            one.metadata.annotations.update(more_annotations)
            await admin.create(one)
        refused = [issued("managed"), issued("shared")]
        for more in (
            config_pb2.Secret(data={"LD_PRELOAD": b"x"}),
            config_pb2.Secret(string_data={"LD_PRELOAD": "x"}),
            config_pb2.Secret(immutable=True),
            config_pb2.Secret(metadata=meta_pb2.ObjectMeta(labels={"a": "b"})),
            config_pb2.Secret(metadata=meta_pb2.ObjectMeta(annotations={"a": "b"})),
        ):
            more.MergeFromString(issued("made").object.value)
            refused.append(ops.create(more))
        for operation in refused:
            with pytest.raises(ForbiddenError):
                await node.commit([operation])

        # Others may add to it, and that stays through a renewal.
        for one in codec.load_manifests(LABELLING):
            await admin.create(one)
        await node.commit([issued("made")])
        made = await admin.get(config_pb2.Secret, "made")
        assert made.metadata.labels == {"team": "shop"}
        made.metadata.annotations["note"] = "shop"
        made.data["ca.crt"] = b"ca"
        await node.commit([issued("made", await admin.update(made), b"renewed")])


async def test_a_node_reads_the_credentials_for_dns_only_while_acme_is_on_and_never_writes_them():
    async with serving() as cluster, cluster.client() as admin, cluster.client("n1", pki.ROLE_NODE) as node:
        for namespace in (acme.NAMESPACE, "default"):
            await admin.create(plain(acme.DNS_SECRET, namespace, data={"auth_token": b"t"}))
        with pytest.raises(ForbiddenError):
            await node.get(config_pb2.Secret, acme.DNS_SECRET, acme.NAMESPACE)
        await allow_acme(admin)
        secret = await node.get(config_pb2.Secret, acme.DNS_SECRET, acme.NAMESPACE)
        assert secret.data == {"auth_token": b"t"}
        with pytest.raises(ForbiddenError):
            await node.update(secret)
        with pytest.raises(ForbiddenError):
            await node.get(config_pb2.Secret, acme.DNS_SECRET, "default")


async def test_a_repeated_commit_succeeds_and_shows_a_node_no_secret():
    async with serving() as cluster, cluster.client() as admin:
        await allow_acme(admin)
        await admin.create(*codec.load_manifests(ingress("site", "a.example", "web", tls="made")))
        calls = GrpcTransport(cluster.config("n1", pki.ROLE_NODE))
        request_id = RequestIds(clock=CLOCK, rng=random.Random(1)).new()
        request = api_pb2.CommitRequest(operations=[issued("made")], request_id=request_id)
        try:
            first, second = [
                await calls.unary(cluster.address, transport.COMMIT, request, timeout=scaled(30))
                for _ in range(2)
            ]
        finally:
            await calls.close()
        assert first.revision == second.revision
        assert b"chain" not in first.SerializeToString() + second.SerializeToString()
