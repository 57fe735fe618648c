"""Ingresses, their rules, and their classes."""

from __future__ import annotations

from h9s._pb import meta_pb2, networking_pb2
from h9s._pb.services_pb2 import Service
from h9s.api.ingress.ingress_secrets import NGINX_PREFIX
from h9s.api.manifests import codec
from h9s.api.stacks.stack_labels import CLIENT_ADDRESS, KEEP

AUTH = {"auth-type": "basic", "auth-secret": "users"}
TRAEFIK, ALB = "traefik.ingress.kubernetes.io/", "alb.ingress.kubernetes.io/"
MIDDLEWARES = f"{TRAEFIK}router.middlewares"


def path(where="/", *, to="web", number=80, kind="Prefix"):
    wanted = {"name": number} if isinstance(number, str) else {"number": number}
    return {"path": where, "pathType": kind, "backend": {"service": {"name": to, "port": wanted}}}


def rule(host, *paths):
    return {"host": host, "http": {"paths": list(paths or [path()])}}


def ingress(name="site", *rules, age=0, namespace="default", annotations=None, **spec):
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
    annotations = {"ingressclass.kubernetes.io/is-default-class": "true"} if default else {}
    return networking_pb2.IngressClass(
        metadata=meta_pb2.ObjectMeta(name=name, annotations=annotations),
        spec=networking_pb2.IngressClassSpec(controller=controller),
    )


def site(values, *paths, name="site", **options):
    prefixed = {key if "/" in key else NGINX_PREFIX + key: text for key, text in values.items()}
    return ingress(name, rule("a.example", *paths), annotations=prefixed, **options)


def proxy_service(port=443, *, protocol="TCP", keeps=KEEP, at=(), **spec):
    made = Service()
    made.metadata.namespace, made.metadata.name = "default", "traefik"
    made.metadata.annotations[CLIENT_ADDRESS] = keeps
    made.spec.MergeFrom(type(made.spec)(**{"type": "LoadBalancer", **spec}))
    made.spec.ports.add(port=port, protocol=protocol)
    for address in at:
        made.status.load_balancer.ingress.add(ip=address)
    return made
