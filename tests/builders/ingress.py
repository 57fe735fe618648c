"""Ingresses, their rules, and their classes."""

from __future__ import annotations

from h9s._pb import meta_pb2, networking_pb2
from h9s._pb.services_pb2 import Service
from h9s.api.ingress.ingress_secrets import NGINX_PREFIX
from h9s.api.manifests import codec
from h9s.api.stacks.stack_labels import CLIENT_ADDRESS, CLIENT_ADDRESS_OPTIONAL, KEEP

AUTH = {"auth-type": "basic", "auth-secret": "users"}
TRAEFIK, ALB = "traefik.ingress.kubernetes.io/", "alb.ingress.kubernetes.io/"
MIDDLEWARES = f"{TRAEFIK}router.middlewares"


def path(where="/", *, to="web", number=80, kind="Prefix"):
    """Return a path of a rule that leads to the Service `to`. `number` may also be the name of a port."""
    wanted = {"name": number} if isinstance(number, str) else {"number": number}
    return {"path": where, "pathType": kind, "backend": {"service": {"name": to, "port": wanted}}}


def rule(host, *paths):
    """Return the rule for a host. By default, it sends everything to the Service `web`."""
    return {"host": host, "http": {"paths": list(paths or [path()])}}


def ingress(name="site", *rules, age=0, namespace="default", annotations=None, **spec):
    """Return an Ingress that is `age` seconds older than the default. Further keywords go into its spec."""
    made = codec.from_dict(
        {
            "apiVersion": "networking.k8s.io/v1",
            "kind": "Ingress",
            "metadata": {"name": name, "namespace": namespace, "annotations": annotations or {}},
            "spec": {"rules": list(rules), **spec},
        }
    )
    made.metadata.creation_timestamp.seconds = 1_000 - age
    return made


def ingress_class(name, *, controller="h9s.io/ingress", default=False):
    """Return an IngressClass, which belongs to h9s' own controller by default."""
    annotations = {"ingressclass.kubernetes.io/is-default-class": "true"} if default else {}
    return networking_pb2.IngressClass(
        metadata=meta_pb2.ObjectMeta(name=name, annotations=annotations),
        spec=networking_pb2.IngressClassSpec(controller=controller),
    )


def site(values, *paths, name="site", **options):
    """Return an Ingress for a.example with these annotations. Keys without a prefix get that of nginx."""
    prefixed = {key if "/" in key else NGINX_PREFIX + key: text for key, text in values.items()}
    return ingress(name, rule("a.example", *paths), annotations=prefixed, **options)


def proxy_service(port=443, *, protocol="TCP", keeps=KEEP, optional="", at=(), **spec):
    """Return the Service of a user's own reverse proxy, which is published at the addresses `at`."""
    made = Service()
    made.metadata.namespace, made.metadata.name = "default", "traefik"
    made.metadata.annotations[CLIENT_ADDRESS] = keeps
    if optional:
        made.metadata.annotations[CLIENT_ADDRESS_OPTIONAL] = optional
    made.spec.MergeFrom(type(made.spec)(**{"type": "LoadBalancer", **spec}))
    made.spec.ports.add(port=port, protocol=protocol)
    for address in at:
        made.status.load_balancer.ingress.add(ip=address)
    return made
