"""CertificateSigningRequests, from their creation to the revocation of the certificate."""

import base64
import copy
from typing import Any

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa

from h9s import pki
from h9s._pb.access_pb2 import User
from h9s._pb.certificates_pb2 import CertificateSigningRequest
from h9s.api.access.certificate_requests import CLIENT_SIGNER
from h9s.apiserver.system_objects import signer
from h9s.client.objects.updates import write_operation
from h9s.errors import ForbiddenError, InvalidError
from tests.integration.apiserver.serving import CA, CLOCK
from tests.integration.gateway.objects import created
from tests.waiting import until

REQUESTS = "/apis/certificates.k8s.io/v1/certificatesigningrequests"
RBAC = "/apis/rbac.authorization.k8s.io/v1"
MERGE = {"Content-Type": "application/merge-patch+json"}
KEY = ec.generate_private_key(ec.SECP256R1())


@pytest.fixture(autouse=True)
def _quick(monkeypatch):
    monkeypatch.setattr(signer, "_LOOK_SECONDS", 0.02)


def request(subject: str, *, name: str = "a", key: Any = KEY, host: str = "", **spec: Any) -> dict[str, Any]:
    builder = x509.CertificateSigningRequestBuilder(x509.Name.from_rfc4514_string(subject))
    if host:
        builder = builder.add_extension(x509.SubjectAlternativeName([x509.DNSName(host)]), critical=False)
    signed = builder.sign(key, None if isinstance(key, ed25519.Ed25519PrivateKey) else hashes.SHA256())
    pem = base64.b64encode(signed.public_bytes(serialization.Encoding.PEM)).decode()
    defaults = {"request": pem, "signerName": CLIENT_SIGNER, "usages": ["client auth"]}
    return {"metadata": {"name": name}, "spec": defaults | spec}


async def patch(https, subresource: str, *types: str, name: str = "a", **status: Any):
    conditions = [{"type": each, "status": "True"} for each in types]
    body = {"status": {"conditions": conditions, **status}}
    return await https.request("PATCH", f"{REQUESTS}/{name}/{subresource}", json=body, headers=MERGE)


def stored(apiserver, name: str = "a") -> CertificateSigningRequest | None:
    found = apiserver.store.view().get(f"/certificates.k8s.io/CertificateSigningRequest//{name}")
    return found and CertificateSigningRequest.FromString(found.value)


async def answer(apiserver, https, name: str = "a") -> Any:
    """The status after the approval and the signer's answer."""
    assert (await patch(https, "approval", "Approved", name=name)).status == 200

    def status() -> Any:
        found = stored(apiserver, name)
        assert found
        return found.status

    await until(lambda: status().certificate or len(status().conditions) > 1)
    return status()


def credential(status: Any, key: Any = KEY) -> pki.Credential:
    form = (serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    return pki.Credential(status.certificate, key.private_bytes(*form))


async def grant(https, name: str, subject: dict[str, str], *rules: dict[str, list[str]]) -> None:
    await created(https, f"{RBAC}/clusterroles", {"metadata": {"name": name}, "rules": rules})
    binding = {"roleRef": {"kind": "ClusterRole", "name": name}, "subjects": [subject]}
    await created(https, f"{RBAC}/clusterrolebindings", {"metadata": {"name": name}, **binding})


async def test_the_certificate_has_the_rights_of_its_groups_until_it_is_revoked(
    apiserver, gateway, https, client
):
    keys = {
        "rsa": rsa.generate_private_key(65537, 2048),
        "p521": ec.generate_private_key(ec.SECP521R1()),
        "ed": ed25519.Ed25519PrivateKey.generate(),
    }
    rule = {"apiGroups": [""], "resources": ["pods"], "verbs": ["list"]}
    await grant(https, "shop", {"kind": "Group", "name": "shop"}, rule)
    for name, key in keys.items():
        sent = request("CN=bob,O=shop", name=name, key=key, expirationSeconds=3600, username="root")
        assert (await created(https, REQUESTS, sent))["spec"]["username"] == "alice"
        own = credential(await answer(apiserver, https, name), key)
        async with gateway.https(own) as bob:
            assert [(await bob.get(f"/api/v1/{each}")).status for each in ("pods", "secrets")] == [200, 403]
    end = x509.load_pem_x509_certificate(own.certificate).not_valid_after_utc.timestamp()
    assert 3000 < end - CLOCK.wall() <= 3600
    with pytest.raises(InvalidError, match="make a new CertificateSigningRequest"):
        pki.renew(CA, own.certificate)
    await client.delete(User, "bob")
    async with gateway.https(own) as bob:
        assert (await bob.get("/api/v1/pods")).status == 401


async def test_no_request_names_a_system_identity(https):
    for sent, reason in (
        (request("CN=bob,O=system:masters"), "system:masters group is not allowed"),
        (request("CN=n1,O=h9s:node"), "h9s:node group"),
        (request("CN=root,O=shop,O=h9s:admin"), "h9s:admin group"),
        (request("CN=system:node:n1"), "not a valid user"),
        (request("CN=system:serviceaccount:default:default"), "not a valid user"),
        (request("CN=a,CN=b"), "one common name"),
        (request("CN=bob", usages=["client auth", "server auth"]), "usages"),
        (request("CN=bob", key=rsa.generate_private_key(65537, 1024)), "the key must be"),
    ):
        refused = await https.post(REQUESTS, sent)
        assert (refused.status, reason in refused.json["message"]) == (403, True), refused.json


async def test_only_the_key_and_the_name_enter_the_certificate(apiserver, https):
    made = await https.post(REQUESTS, request("CN=scheduler,UID=mine", host=pki.APISERVER_NAME))
    assert "no alternative names" in made.headers["Warning"]
    certificate = (await answer(apiserver, https)).certificate
    holder = pki.Identity.of_certificate(certificate)
    assert (holder.role, holder.uid == "mine", pki.dns_names_of(certificate)) == (pki.ROLE_USER, False, [])


async def test_a_request_gets_no_groups_that_it_does_not_show(apiserver, https):
    root = {"metadata": {"name": "root"}, "spec": {"groups": ["system:masters"]}}
    await created(https, "/apis/h9s.io/v1/users", root)
    await created(https, REQUESTS, request("CN=root"))
    status = await answer(apiserver, https)
    assert (status.certificate, status.conditions[1].type) == (b"", "Failed")
    assert "exists, with other groups" in status.conditions[1].message


async def test_other_signers_are_warned_of_and_left_to_their_programs(apiserver, https):
    made = await https.post(REQUESTS, request("CN=a", name="own", signerName="example.com/own"))
    approved = await patch(https, "approval", "Approved", name="own")
    for each in (made, approved):
        assert "waits for another program" in each.headers["Warning"]
    await created(https, REQUESTS, request("CN=a", signerName="kubernetes.io/kubelet-serving"))
    assert "h9s signs only for" in (await answer(apiserver, https)).conditions[1].message
    own = (await https.get(f"{REQUESTS}/own")).json
    assert len(own["status"]["conditions"]) == 1
    own["status"]["certificate"] = base64.b64encode(CA.certificate).decode()
    assert (await https.request("PUT", f"{REQUESTS}/own/status", json=own)).status == 200
    del own["status"]["certificate"], own["metadata"]["resourceVersion"]
    assert (await https.request("PUT", f"{REQUESTS}/own/status", json=own)).status == 422


async def test_a_decision_is_final_and_the_spec_never_changes(https):
    spec = (await created(https, REQUESTS, request("CN=bob")))["spec"]
    changed = await https.request("PUT", f"{REQUESTS}/a", json=request("CN=other"))
    assert (changed.json["spec"], "never changes" in changed.headers["Warning"]) == (spec, True)
    assert (await patch(https, "status", "Approved")).status == 422
    denied = await patch(https, "approval", "Denied", certificate="YQ==")
    assert denied.json["status"].keys() == {"conditions"}
    assert denied.json["status"]["conditions"][0]["lastUpdateTime"]
    for types in (("Approved",), ("Denied", "Approved"), ()):
        assert (await patch(https, "approval", *types)).status == 422


async def test_approving_and_signing_need_permissions_for_the_signer(apiserver, gateway, https):
    await created(https, REQUESTS, request("CN=bob", name="bob"))
    await created(https, REQUESTS, request("CN=a", signerName="example.com/own"))
    user, group = {"kind": "User", "name": "bob"}, {"apiGroups": ["certificates.k8s.io"]}
    subresources = [f"certificatesigningrequests/{each}" for each in ("approval", "status")]
    await grant(https, "patch", user, {**group, "resources": subresources, "verbs": ["patch"]})
    async with gateway.https(credential(await answer(apiserver, https, "bob"))) as bob:
        for verb, signer_name, subresource, types in (
            ("sign", "example.com/*", "status", ("Failed",)),
            ("approve", "example.com/own", "approval", ("Failed", "Denied")),
        ):
            refused = await patch(bob, subresource, *types)
            assert f'cannot {verb} resource \\"signers\\"' in refused.body.decode()
            rule = {**group, "resources": ["signers"], "resourceNames": [signer_name], "verbs": [verb]}
            await grant(https, verb, user, rule)
            assert (await patch(bob, subresource, *types)).status == 200
        assert (await patch(bob, "approval", "Approved", name="bob")).status == 403


async def test_components_approve_nothing(apiserver, https, client):
    await created(https, REQUESTS, request("CN=bob"))
    approved = copy.deepcopy(await client.get(CertificateSigningRequest, "a"))
    approved.status.conditions.add(type="Approved", status="True")
    async with apiserver.client("controller-manager", pki.ROLE_COMPONENT) as component:
        for subresource in ("approval", "status"):
            with pytest.raises(ForbiddenError, match="signers"):
                await component.commit([write_operation(approved, subresource=subresource)])


async def test_old_requests_are_deleted(apiserver, https, monkeypatch):
    monkeypatch.setattr(signer, "_ANSWERED_SECONDS", 1)
    for name in ("a", "pending"):
        await created(https, REQUESTS, request("CN=bob", name=name))
    await patch(https, "approval", "Denied")
    await until(lambda: stored(apiserver) is None)
    assert stored(apiserver, "pending")
    monkeypatch.setattr(signer, "_UNANSWERED_SECONDS", 0)
    await created(https, REQUESTS, request("CN=bob"))
    await until(lambda: stored(apiserver, "pending") is None)
