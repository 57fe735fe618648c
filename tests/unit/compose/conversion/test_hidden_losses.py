"""What a stack loses although all its keys convert: with Docker's socket, folders of the host, and images."""

from __future__ import annotations

import json

import pytest
from click.testing import CliRunner

from h9s.cli.root import howbectl
from h9s.compose import Deployed, convert
from tests.unit.compose.projects import Converted, read, web, write

SOCKET = "volumes: ['/var/run/docker.sock:/var/run/docker.sock']"
CLUSTER = {"docker_socket": "cluster"}
CADDY = "image: lucaslorentz/caddy-docker-proxy:2.10-alpine"
SITE = "labels: {caddy: a.test, caddy.reverse_proxy: '{{upstreams 80}}'}"
THROUGH_PROXY = "environment: {DOCKER_HOST: 'tcp://socket:2375'}"


def stack(**services):
    return "services:\n" + "".join(f"  {name}: {{{keys}}}\n" for name, keys in services.items())


def losers(text, **options):
    """Return the first service that each lost function names."""
    return [each.split(": ")[1].split(".")[1] for each in Converted(text, **options).losses]


@pytest.mark.parametrize("image", [CADDY, "image: me/caddy-with-plugins", "build: ."])
def test_caddy_runs_on_the_view_as_a_proxy(image):
    ports = "ports: [{target: 80, published: 8080, mode: host}]"
    found = Converted(stack(caddy=f"{image}, {SOCKET}, {ports}", web=f"image: a, {SITE}"), flags=CLUSTER)
    assert not found.losses
    assert not any("docker.sock" in each for each in found.warnings)
    assert found.one("Service", "caddy-published")["metadata"]["annotations"] == {
        "h9s.io/client-address": "keep"
    }
    assert "shared-network.h9s.io/shop-default" in found.template("caddy")["metadata"]["labels"]
    assert found.container["lifecycle"] == {"preStop": {"sleep": {"seconds": 4}}}


def test_the_check_gives_caddy_the_view_and_puts_it_before_the_stacks_with_its_labels():
    def check():
        return json.loads(CliRunner().invoke(howbectl, ["stack", "check", "-o", "json"]).stdout)["stacks"]

    network = "networks: {default: {name: proxy, external: true}}"
    write({"blog/compose.yaml": web(SITE, top=network)})
    assert check()[0]["verdict"] == "loses"
    write({"edge/compose.yaml": stack(caddy=f"{CADDY}, {SOCKET}, ports: ['80:80']") + network})
    edge, blog = check()
    assert (edge["verdict"], blog["verdict"]) == ("runs", "runs")
    assert edge["command"].endswith("--docker-socket cluster edge")


def test_labels_for_caddy_are_kept_for_it_and_are_lost_until_it_runs():
    found = Converted(web("labels: {caddy_0: a.test, caddy_0.basic_auth.ann: hash}"))
    assert found.one("Secret", "web-docker-labels")
    assert "hash" not in str(found.template())
    assert "--docker-socket cluster" in found.losses[0]
    assert not Converted(web("labels: {caddyfile: a}")).losses


def test_caddy_loses_its_routes_on_the_socket_of_a_machine_even_if_it_is_global():
    assert losers(stack(caddy=f"{CADDY}, {SOCKET}, deploy: {{mode: global}}")) == ["caddy"]


@pytest.mark.parametrize(
    ("keys", "advice"),
    [
        (THROUGH_PROXY, "CADDY_INGRESS_NETWORKS"),
        (f"{THROUGH_PROXY}, command: docker-proxy --ingress-networks=web", ""),
        (f"{SOCKET}, environment: {{CADDY_CONTROLLER_NETWORK: 10.200.200.0/24}}", "standalone"),
    ],
)
def test_settings_with_which_caddy_finds_nothing_are_named(keys, advice):
    text = stack(caddy=f"{CADDY}, {keys}", socket=f"image: a/docker-socket-proxy, {SOCKET}")
    assert [advice in each for each in Converted(text, flags=CLUSTER).losses] == [True] * bool(advice)


@pytest.mark.parametrize("flags", [{}, CLUSTER])
@pytest.mark.parametrize(
    "keys",
    [
        f"image: nginxproxy/nginx-proxy:1.6, {SOCKET}",
        f"image: nginxproxy/acme-companion, {SOCKET}",
        f"image: nginxproxy/docker-gen, {SOCKET}, deploy: {{mode: global}}",
        "build: ., volumes: ['/var/run/docker.sock:/tmp/docker.sock:ro']",
    ],
)
def test_nginx_proxy_works_with_neither_socket(keys, flags):
    (loss,) = Converted(stack(proxy=keys), flags=flags).losses
    assert "x-h9s-host" in loss


@pytest.mark.parametrize(
    ("keys", "is_lost"),
    [
        ("image: a, environment: [VIRTUAL_HOST=a.test]", True),
        ("image: a, env_file: site.env", True),
        ("image: a, environment: [VIRTUAL_HOST=]", False),
        ("image: a, environment: [VIRTUAL_HOST=a.test], x-h9s-host: 'a.test:80'", False),
        ("image: pihole/pihole, environment: [VIRTUAL_HOST=pi.hole]", False),
        ("image: pihole/pihole, environment: [VIRTUAL_HOST=a.test, VIRTUAL_PORT=80]", True),
    ],
)
def test_a_site_of_nginx_proxy_is_lost_until_it_has_another_route(keys, is_lost):
    write({"site.env": "VIRTUAL_HOST=a.test"})
    assert losers(stack(web=keys)) == ["web"] * is_lost


@pytest.mark.parametrize(
    ("setting", "lost"),
    [
        ("environment: {CONTAINERS: 1, POST: 1}", ["socket", "client"]),
        ("environment: {ALLOW_RESTARTS: 1}", ["socket", "client"]),
        ("command: ['-allowGET=/.*', '-allowPOST=/.*']", ["socket", "client"]),
        ("environment: {CONTAINERS: 1, POST: 0}", []),
        ("command: ['-allowGET=/.*', '-allowfrom=10.0.0.0/8,tasks.client']", []),
        ("command: ['-allowGET=/.*', '-allowfrom=client']", ["socket"]),
    ],
)
def test_a_socket_proxy_for_changes_and_its_clients_lose_a_function_on_the_view(setting, lost):
    text = stack(
        socket=f"image: a/socket-proxy, {SOCKET}, {setting}",
        client=f"image: a/unknown, {THROUGH_PROXY}",
        reader=f"image: prom/prometheus, {THROUGH_PROXY}",
    )
    assert sorted(losers(text, flags=CLUSTER)) == sorted(lost)


@pytest.mark.parametrize("program", ["netdata/netdata", "grafana/alloy:v1", "gitea/act_runner"])
def test_a_program_that_needs_logs_statistics_or_changes_loses_them_on_the_view(program):
    assert losers(stack(client=f"image: {program}, {SOCKET}"), flags=CLUSTER) == ["client"]
    client = f"image: {program}, {THROUGH_PROXY}"
    assert losers(stack(client=client, socket=f"image: a/socket-proxy, {SOCKET}"), flags=CLUSTER) == [
        "client"
    ]
    own_engine = stack(client=client, socket="image: docker:dind", reader=f"image: prometheus, {SOCKET}")
    assert losers(own_engine, flags=CLUSTER) == []


@pytest.mark.parametrize(
    ("image", "mount", "text"),
    [
        ("a", "./consume:/data", "added later"),
        ("a", "./scans:/usr/src/paperless/consume", "added later"),
        ("a", "./Music:/library:ro", "added later"),
        ("jellyfin/jellyfin", "./media:/media", "added later"),
        ("a", "./files:/downloads", "no new files appear"),
        ("a/postgres-backup-local", "./backups:/backups", "no new files appear"),
    ],
)
def test_a_folder_that_the_host_fills_or_reads_is_lost_in_a_copy(image, mount, text):
    (loss,) = Converted(stack(web=f"image: {image}, volumes: ['{mount}']")).losses
    assert text in loss
    assert "absolute path" in loss


@pytest.mark.parametrize(
    "mount",
    [
        "./data:/data",
        "./config:/config",
        "./media:/media",
        "./uploads:/app/uploads",
        "./backups:/backups",
        "./data:/export",
        "./realms:/opt/keycloak/data/import",
        "./import:/import:ro",
        "/srv/consume:/consume",
    ],
)
def test_a_services_own_folder_is_no_loss(mount):
    assert not Converted(web(f"volumes: ['{mount}']")).losses


@pytest.mark.parametrize(
    ("other", "lost"),
    [
        ("image: ftp, volumes: ['./in:/home']", []),
        ("image: backup, volumes: ['./in:/source:ro']", ["web"]),
        ("image: a, volumes: ['./in/consume:/consume']", ["web"]),
    ],
)
def test_an_inbox_is_no_loss_if_another_program_of_the_stack_fills_it(other, lost):
    assert losers(stack(web="image: a, volumes: ['./in/consume:/consume']", other=other)) == lost


@pytest.mark.parametrize(
    "keys", ["image: app, pull_policy: never", "image: localhost/app", "image: 'app:local'"]
)
def test_an_image_that_cannot_be_pulled_is_lost_unless_the_cluster_gets_it(keys):
    project = read(stack(web=keys))

    def losses(**options):
        return convert(project, stack="shop", namespace="shop", **options).losses

    assert "howbectl image load" in losses()[0]
    assert not losses(images={"web": "other"})
    assert not losses(deployed=Deployed(loaded_images={"app:latest", "localhost/app:latest", "app:local"}))
    assert not Converted(stack(web=keys, builder=f"{keys}, build: .")).losses


def test_a_collector_that_gets_the_folder_of_the_socket_has_to_run_on_every_machine():
    keys = "image: gcr.io/cadvisor/cadvisor, volumes: ['/var/run:/var/run:ro']"
    assert "mode: global" in Converted(stack(web=keys)).losses[0]
    assert not Converted(stack(web=f"{keys}, deploy: {{mode: global}}")).losses


@pytest.mark.parametrize(("name", "is_lost"), [("host", True), ("lan_macvlan", True), ("hosted", False)])
def test_an_external_network_of_the_machine_is_lost(name, is_lost):
    found = Converted(web(top=f"networks: {{default: {{external: true, name: {name}}}}}"))
    assert ["network_mode: host" in each for each in found.losses] == [True] * is_lost


def test_the_network_of_a_container_is_no_loss_if_that_is_a_service_of_the_stack():
    guest = "image: a, network_mode: 'container:tunnel'"
    found = Converted(stack(vpn="image: a, container_name: tunnel", web=guest))
    assert not found.losses
    assert [each["name"] for each in found.template("vpn")["spec"]["containers"]] == ["vpn", "web"]
    assert losers(stack(web=guest)) == ["web"]


@pytest.mark.parametrize("top", ["", "networks: {edge: {external: true}}", "networks: {edge: {name: edge}}"])
def test_a_network_mode_that_names_a_network_joins_it(top):
    found = Converted(web("network_mode: edge", top=top))
    assert not found.losses
    assert "shared-network.h9s.io/edge" in found.template()["metadata"]["labels"]


def test_a_network_mode_does_not_join_the_private_network_with_that_key():
    assert losers(web("network_mode: edge", top="networks: {edge: }")) == ["web"]


@pytest.mark.parametrize(
    ("keys", "propagation", "is_lost"),
    [
        ("tty: true", "HostToContainer", False),
        ("privileged: true", "Bidirectional", False),
        ("cap_add: [SYS_ADMIN]", "HostToContainer", True),
    ],
)
def test_a_shared_mount_is_lost_only_if_the_container_can_mount_and_cannot_pass_that_on(
    keys, propagation, is_lost
):
    found = Converted(web("volumes: ['/mnt:/mnt:rshared']", keys))
    assert found.container["volumeMounts"][0]["mountPropagation"] == propagation
    assert ["privileged: true" in each for each in found.losses] == [True] * is_lost


@pytest.mark.parametrize(
    ("line", "advice"),
    [
        ("labels: {ofelia.job-exec.cron.command: php cron.php}", "CronJob"),
        ("labels: {docker-volume-backup.archive-pre: pg_dumpall}", "howbectl backup"),
        ("logging: {driver: loki}", "collector"),
        ("security_opt: [seccomp=./chrome.json]", "seccomp=unconfined"),
        ("security_opt: [systempaths=unconfined]", "privileged"),
    ],
)
def test_work_that_docker_or_another_program_did_for_a_service_is_lost(line, advice):
    (loss,) = Converted(web(line)).losses
    assert advice in loss


@pytest.mark.parametrize(
    "line",
    [
        "labels: {com.centurylinklabs.watchtower.enable: 'true'}",
        "logging: {driver: json-file}",
        "security_opt: ['no-new-privileges:false', seccomp=builtin, label=disable]",
    ],
)
def test_what_a_service_does_not_depend_on_is_no_loss(line):
    assert not Converted(web(line)).losses


@pytest.mark.parametrize(
    ("variable", "is_lost"),
    [
        ("APP_TRUSTED_PROXIES=172.16.0.0/12", True),
        ("TRUSTED_PROXIES=172.18.0.2", True),
        ("PROXY_ALLOWED_IPS_REGEX=172.*", True),
        ("LOCAL_NETWORK=172.16.0.0/12,192.168.1.0/24", True),
        ("FIREWALL_OUTBOUND_SUBNETS=172.20.0.0/16", True),
        ("TRUSTED_PROXIES=172.16.0.0/12,10.244.0.0/16", False),
        ("TRUSTED_PROXIES=10.0.0.0/8 172.16.0.0/12", False),
        ("TRUSTED_PROXIES=172.64.0.0/13", False),
        ("LAN_NETWORK=172.16.1.0/24", False),
        ("PRINTER=172.20.0.9", False),
    ],
)
def test_a_variable_that_lets_in_only_dockers_addresses_is_a_loss(variable, is_lost):
    losses = Converted(stack(app=f"image: a, environment: ['{variable}']")).losses
    assert ["add the ranges of pods" in each for each in losses] == ([True] if is_lost else [])


def test_nextcloud_aio_is_lost_since_it_looks_for_its_own_container():
    (loss,) = Converted(stack(aio=f"image: nextcloud/all-in-one, {SOCKET}")).losses
    assert "leave it with Docker" in loss


@pytest.mark.parametrize(("subnets", "warnings"), [("192.168.1.0/24", 1), ("10.244.0.0/16,10.96.0.0/16", 0)])
def test_a_vpn_client_is_told_to_let_the_cluster_through(subnets, warnings):
    keys = f"image: qmcgaw/gluetun, environment: ['FIREWALL_OUTBOUND_SUBNETS={subnets}']"
    found = Converted(stack(vpn=keys))
    assert not found.losses
    assert sum("the firewall of this VPN client" in each for each in found.warnings) == warnings
