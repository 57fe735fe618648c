"""A kopf operator that generates a Secret for each Password. It cannot read any Secret."""

import secrets
import string

import kopf  # type: ignore[import-not-found]
from kubernetes import client, config

PASSWORDS = ("example.h9s.io", "v1", "passwords")
SHORTEST = 12


@kopf.on.startup()
def configure(settings, **_):
    config.load_incluster_config()
    settings.admission.server = kopf.WebhookServer(
        addr="0.0.0.0", port=9443, certfile="/tls/tls.crt", pkeyfile="/tls/tls.key"
    )
    # Scanning for namespaces and definitions would need rights in the whole cluster.
    settings.scanning.disabled = True


# The id of an admission handler is the path of its webhook.
@kopf.on.mutate(*PASSWORDS, id="record-creator")
def record_creator(patch, userinfo, **_):
    patch.metadata.annotations["example.h9s.io/creator"] = userinfo["username"]


@kopf.on.validate(*PASSWORDS, id="check-length")
def check_length(spec, **_):
    if spec["length"] < SHORTEST:
        raise kopf.AdmissionError(f"a password needs at least {SHORTEST} characters", code=422)


@kopf.on.create(*PASSWORDS, backoff=2)
def generate(name, namespace, spec, patch, **_):
    password = "".join(secrets.choice(string.ascii_letters + string.digits) for _ in range(spec["length"]))
    secret = client.V1Secret(metadata=client.V1ObjectMeta(name=name), string_data={"password": password})
    # The garbage collector deletes the Secret with its owner.
    kopf.adopt(secret)
    try:
        client.CoreV1Api().create_namespaced_secret(namespace, secret)
    except client.ApiException as error:
        # A handler may run twice. A Secret that exists stays as it is.
        if error.status != 409:
            raise
    patch.status["secret"] = name


@kopf.on.delete(*PASSWORDS)
def announce_withdrawal(body, **_):
    """Because of this handler, kopf holds each Password with a finalizer."""
    kopf.info(body, reason="Withdrawn", message="The password is no longer in use")
