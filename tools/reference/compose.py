"""docs/reference/compose.md: what the keys of a Compose file and Traefik's labels become. Kept by hand."""

from __future__ import annotations

from tools.reference.markdown import document

_KEYS = """\
# Keys of Compose files

[Compose files](../compose.md) says how to deploy a stack, and what becomes of its volumes.

| Compose | in the cluster |
|---|---|
| a service | A Deployment (`my_db` becomes `my-db`), or with `deploy.mode: global` a DaemonSet: one pod \
per node. |
| a task | A Job, which runs to its end, and again only if it has changed or failed. Tasks are services \
with `mode: replicated-job`, those whose end others wait for, and `restart: "no"` without ports and health \
check. |
| its name | A Service for all ports, also under its aliases, `container_name` and `hostname`, in the whole \
stack. Other stacks use `SERVICE.STACK`, or these names on a \
[shared network](../compose.md#shared-networks). `tasks.NAME` gives the replicas' addresses. |
| `depends_on` | Pods wait for the other service. Those that replace lost pods do not. |
| `ports` | `8080:80` is a [load balancer](../networking.md), by default at every node's address; a program \
that has the port on a machine keeps it. `80` gets a free port of the nodes. `127.0.0.1:8080:80` and `mode: \
host` open it only on the pod's machine. |
| `networks` | [Network policies](../networking.md#network-policies): a service is reached only from its \
networks and at published ports. If all its networks are `internal`, it reaches nothing else. With only the \
default network, other stacks and Ingresses reach it too. |
| `network_mode: service:NAME` | A further container in NAME's pod, with its replicas and ports. It \
restarts whenever it ends, and a change to either replaces both. The pod gets traffic only while all its \
containers are ready. Tasks keep their own pod. |
| `dns` | Servers for names outside the cluster. Loopback addresses and another service's `ipv4_address` \
are left out. |
| `ulimits`, `devices`, `group_add`, `host-gateway` | As in Docker, on the pod's machine. Keep a service \
with its device by `deploy.placement`. |
| `configs`, `secrets`, `env_file` | ConfigMaps and Secrets of up to 1 MiB, whose files belong to root. A \
change replaces the pods. An `external` one needs an object and a key of its name. |
| `deploy.resources` | [Limits and requests](../applications.md#resources). GPUs are `nvidia.com/gpu`, and \
the `generic_resources` kind `serial` is `h9s.io/serial`. |
| `deploy.placement` | Labels of nodes. A `manager` is a node with the label `h9s.io/server`, which `h9s \
server` sets, and `h9s up` on its first node. |
"""
_READING = """\
## Reading files

| in the files | Compose 5.5 | h9s |
|---|---|---|
| `command: a && b` | runs `a` | passes all words to `a`, and warns |
| `A= # note` in an env file | the value is `# note` | the value is empty, with a warning |
| `${COMPOSE_PROJECT_NAME}` | the file's `name` | the name that you give the deploy; else the folder's, \
with a warning if that differs |
| dates and large numbers without quotes | rewrites them | keeps them |
| a variable that is set back to an earlier value along `extends` | keeps the value in between | takes the \
last one |
| variables in an included service's `env_file` | ignores the included `.env` | uses it |
| a bind of a missing file, such as `./acme.json:/acme.json` | makes a folder | mounts an empty file, and \
warns. If it is writable, it belongs to you and has mode 0666, or 0600 with `acme` in its name. |
| `mode: 644` on a secret or config | reads the decimal number, 01204 | reads 0644, and warns. Numbers up \
to 511, such as `440`, stay decimal. Setuid, setgid and sticky bits are left out. |
| `expose: ["8080:80"]` | accepts it | reads `80`, and warns |
| `device: ./data` with `driver: local` and `o: bind` | makes the path absolute | does the same, and warns \
that a node must have that path |

`docker compose config` accepts the following, and h9s refuses it:

| in the files | what to do |
|---|---|
| `include` from Git or a registry | Download the file, and include its path. |
| a bind of a missing file where the deployed service has one that no claim keeps | Put the file back. |
| a missing path with `create_host_path: false`, or that may be a file or a folder \
(`./a.org:/www/a.org`); a missing writable file in a read-only folder that is too large for a Secret | \
Create it. |
| two services or two volumes that get one name in the cluster, such as `a_b` and `a-b` | Rename one. |
| a secret or config whose file or variable is missing | Create the file, or set the variable. |
| a secret or config that is a folder, or larger than 1 MiB | Mount it under `volumes`, with `:ro`. |
| two mounts at one path, or one port that two services publish | Keep one. |
| more than 2,000 ports in a file | Use `network_mode: host`. |
| `ports`, `hostname`, `dns` or `extra_hosts` beside `network_mode: service:NAME` | Move them to NAME. |
| a path of Windows | Use a relative path. |
| a relative `device`, except with `driver: local` and only `o: bind` | Write the absolute path. |
| a volume driver that h9s does not know, or a mount of `type: image` | Put the files on the machines, and \
mount that path. |
| a wrong value that `config` does not check, such as `restart: sometimes`, `mem_limit: -1`, or more memory \
reserved than its limit | Correct the value that the message names. |
"""
_TRAEFIK = """\
## Traefik's labels

| label | in the cluster |
|---|---|
| `rule`, `priority` | `Host`, `Path` and `PathPrefix` work, also with `&&`, `\\|\\|` and brackets. \
Prefixes ignore case. Other rules are not served. |
| `loadbalancer.server.port`, `.scheme`, `sticky.cookie` | The backend. The default port is the lowest of \
`ports` and `expose`, else 80. All pods can reach it, in spite of `networks`. |
| `tls`, `redirectscheme` | HTTPS with the [certificate](../networking.md#certificates) in the Secret \
`HOST-tls`. HTTP is redirected, unless an equal router serves it. |
| `basicauth.users`, `ipallowlist`, `stripprefix`, `addprefix`, `buffering`, `chain` | Annotations of the \
Ingress. |
| `headers`, `compress`, `ratelimit`, `redirectregex`, `retry`, `errors`; TCP and UDP routers | Only a \
warning. |
| other middlewares, such as `forwardauth`; `tls.options` | A warning, and **403 for all requests of the \
router**. |
"""


def page() -> str:
    """The text."""
    return document(_KEYS, _READING, _TRAEFIK)
