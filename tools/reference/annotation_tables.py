"""The annotations and labels that mean something to h9s."""

from __future__ import annotations

from collections.abc import Iterator

from tools.reference.markdown import code, plain, table
from tools.reference.sources import commented, modules

_INGRESS_HEAD = """\
## Ingress annotations

These annotations of ingress-nginx act. Each begins with `nginx.ingress.kubernetes.io/`. The events of an
Ingress name bad values, and annotations without effect.
"""
#: Names and their effect. A test compares the names with those that the routing rules read.
INGRESS = {
    "ssl-redirect": """`"false"`: never redirect to HTTPS, which otherwise happens once the host has a
        certificate.""",
    "force-ssl-redirect": '`"true"`: redirect to HTTPS even without a certificate.',
    "permanent-redirect temporal-redirect": "Answer with this URL, and the code 301 or 302.",
    "permanent-redirect-code temporal-redirect-code": "Another code: 301, 302, 303, 307 or 308.",
    "app-root": "Redirect `/` to this path.",
    "from-to-www-redirect": '`"true"`: redirect the host with or without `www.` to that of the rule.',
    "use-regex": """`"true"`: the paths of this Ingress are regular expressions for the beginning of a path,
        in upper or lower case. An `Exact` path of plain text stays exact.""",
    "rewrite-target": """The path that pods get, such as `/$2` for the path `/api(/|$)(.*)`. It implies
        `use-regex`. Like redirects, it knows `$1` to `$9`, `$request_uri`, `$host` and `$scheme`.""",
    "x-forwarded-prefix": "The header `X-Forwarded-Prefix`, with the same variables.",
    "proxy-body-size": """Larger bodies get 413: `8m`. **Default: no limit.** A body without a length is cut
        off at the limit, so the pod has seen its beginning. Over HTTP/2, HAProxy 2.6 also cancels the upload,
        and curl may show only that.""",
    "proxy-buffer-size": "Raises the limit for headers from 32k, up to `256k`.",
    "proxy-connect-timeout": "Seconds for each of three attempts. Default: 2, with eleven attempts.",
    "proxy-read-timeout proxy-send-timeout": """Seconds that a pod or a WebSocket may be silent; the larger
        one counts for both. Default: 60, for WebSockets an hour.""",
    "auth-type auth-secret auth-realm": """With the type `basic`, ask for a password from this Secret of the
        same namespace: apr1, bcrypt up to cost 14, SHA-1, SHA-256, SHA-512 or crypt. The pod does not get the
        header `Authorization`.""",
    "auth-secret-type": """`auth-file` (default): the key `auth` is an htpasswd file. `auth-map`: each key is
        a user.""",
    "auth-url": """Ask this [sign-in service](../networking.md#a-sign-in-in-front-of-an-application) about
        each request. Its path and query, and the annotations below, know `$scheme`, `$host`, `$http_host`,
        `$request_uri`, `$escaped_request_uri`, `$request_method` and `$remote_addr`.""",
    "auth-signin auth-signin-redirect-param": """Where a client is sent when the service answers 401. The URL
        of the request is added as the parameter `rd`, or as the one named, unless it is there.""",
    "auth-response-headers": """Headers of the service's answer that the pod gets, separated by commas. Those
        of the client are removed.""",
    "auth-method": "The method with which the service is asked. Default: `GET`.",
    "auth-snippet": "Only lines `proxy_set_header NAME VALUE;`, for the request to the service.",
    "auth-request-redirect": "The header `X-Auth-Request-Redirect`. Default: `$request_uri`.",
    "auth-always-set-cookie": """`"true"`: the client gets the service's cookies also with a refusal, or an
        error of the pod.""",
    "allowlist-source-range whitelist-source-range denylist-source-range": """Refuse clients with 403 by their
        address; behind a proxy, that needs `--trusted-proxy`. A range holds for its own family: `0.0.0.0/0`
        has no IPv6 client.""",
    "affinity affinity-mode": """With `cookie`, a client stays with its pod while that is ready, through any
        machine. Both modes act alike.""",
    """session-cookie-name session-cookie-path session-cookie-domain session-cookie-max-age
        session-cookie-expires session-cookie-samesite session-cookie-secure""": "The cookie's attributes.",
    "backend-protocol": "`HTTP`, `HTTPS`, `GRPC` or `GRPCS`. The pod's certificate is not checked.",
    "enable-access-log": '`"false"`: requests that reach this Ingress are not logged.',
    "canary": 'An Ingress with `"true"` is not served, and gets a warning.',
}
_REGULAR_EXPRESSIONS = """\
With `use-regex` or `rewrite-target`:

- Among regular expressions, the one with the longest text wins, and an exact path wins over all. A catch-all
  such as `/(.*)` never takes requests away from a protected path such as `/api`.
- Regular expressions see the decoded path, while `$1` to `$9` keep reserved characters such as `%2F` encoded.
  They have up to 512 characters, and no backreferences, named groups or flags. Unlike in ingress-nginx,
  `use-regex` does not affect other Ingresses of the host.
"""
_SIGN_IN = """\
### Sign-in services

This is how [`auth-url`](../networking.md#a-sign-in-in-front-of-an-application) works. The service gets the
request's headers without its body, and `X-Original-URL` and `X-Original-Method`.

| the service answers | the client gets |
|---|---|
| 2xx | the pod's answer, with the service's cookies. The pod gets the `auth-response-headers`, and never \
the client's of these names, also not as `Remote_User` or `Remote.User` |
| 401 | a redirect to `auth-signin`, with the service's cookies; without that annotation, 401 |
| 403 | 403 |
| anything else, or nothing for 15 s (or a shorter `proxy-read-timeout`) | 500 |

| host in `auth-url` | who is asked |
|---|---|
| `NAME.NAMESPACE.svc`, with the cluster's domain or none | the pods of that Service, on the Service's port \
in the URL. Their certificate is not checked |
| `$host`, or a host of the Ingress itself | the Service that this host's rule for the path leads to, such \
as `/oauth2`. That rule must be in the Ingress's namespace and for more than `/`, without protection or a \
rewrite. Unless it is `Exact`, no regular expression that is as long may begin like the path |
| any other | that host, as the machine resolves it every 30 s. Unlike in ingress-nginx, its certificate \
must be one that the machine trusted when howbe-ingress first needed it |

- If there is no such Service or rule, requests get 503, and the Ingress has the event `BadAuthURL`. They also
  get 503 with `auth-proxy-set-headers`, an `auth-snippet` with more than `proxy_set_header`, or
  `auth_request_set` in a snippet.
- Answers are not cached: `auth-cache-*` and `auth-keepalive*` have no effect. With a password too, both must
  pass.
- The URLs that are listed for a [confined namespace](../security.md#confined-namespaces) are asked only with
  GET or HEAD, and an `auth-snippet` may only pass on the request's own host, scheme, method, URI and client,
  as in `proxy_set_header X-Forwarded-Host $http_host;`. An Ingress that exists already and breaks these rules
  answers 503.
"""
_BACKUPS = """\
## Annotations for backups

They change what a [backup](../operating.md#backups) takes, also as a Compose service's `annotations`.

| annotation | on | effect |
|---|---|---|
| `h9s.io/before-backup: pg_dumpall -U postgres -f $PGDATA/all.sql`, `h9s.io/after-backup` | pod | runs in \
its first container; a failure makes the backup partial |
| `h9s.io/backup-volumes: /srv/notes,cache` | pod | includes these NFS volumes, host paths or emptyDirs, \
read while the pod runs. Give each by its path on the host or in a container, or by its name in a manifest |
| `h9s.io/backup: "true"` | claim | the same for a claim on NFS or a host path |
| `h9s.io/backup: "false"`, `live` | claim | leaves it out; reads it without freezing or copying |

Velero's `pre.hook.backup.velero.io/…`, `post.hook…`, `backup.velero.io/backup-volumes` and `…-excludes` work
too, and so does its label `velero.io/exclude-from-backup` for volumes.
"""
_OWN_HEAD = """\
## Annotations and labels of h9s

Those of a pod say what Docker can and Kubernetes' fields cannot; `howbectl stack deploy --print` shows their
use. Most hold for all of `spec.containers`, or for one container as `NAME.container.h9s.io/user`. The runtime
`process` acts only on `host-gateway`. The table also has those that h9s writes for itself.
"""


def sections() -> Iterator[str]:
    """The blocks."""
    yield _INGRESS_HEAD
    yield table(("annotation", "effect"), ((code(names.split()), text) for names, text in INGRESS.items()))
    yield _REGULAR_EXPRESSIONS
    yield _SIGN_IN
    yield _BACKUPS
    yield _OWN_HEAD
    yield table(("name", "meaning"), sorted(_own()))


def _own() -> Iterator[tuple[str, str]]:
    """The constants whose comment begins with where they stand: "Of a pod: ...", "On a Node: ..."."""
    for text in modules().values():
        if '"h9s.io/' in text:
            for comment, line in commented(text, "#:", r'[A-Z][A-Z_, ]* = "(h9s\.io/[\w-]+)"'):
                if comment.startswith(("Of ", "On ", "A pod's ", "A namespace's ", "The label of a ")):
                    yield f"`{line[1]}`", plain(comment)
