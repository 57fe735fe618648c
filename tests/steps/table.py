"""The steps of `scripts/test`, each kind in the order in which it runs: the cheapest first.

Every test is in `BASIC`, in one of `AREAS`, or in one of `SLOW_AREAS`. Split an area before it takes more
than 20 minutes on two cores of a 2 GHz Xeon.
"""

from __future__ import annotations

import os
from collections.abc import Mapping
from dataclasses import dataclass, field


@dataclass(frozen=True)
class Tests:
    """One run of pytest. `paths` are below `tests/`, with spaces between them; `without` are left out of
    those. Tests of one file share a cluster, so they stay in one of the `processes` unless they are
    `independent`."""

    paths: str
    without: str = ""
    select: tuple[str, ...] = ()
    processes: int = 1
    independent: bool = False
    environment: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True)
class Step:
    """`commands` are for the shell, and run before `tests`. `needs`: what `scripts/test` provides first."""

    name: str
    summary: str
    tests: tuple[Tests, ...] = ()
    needs: tuple[str, ...] = ()
    commands: tuple[str, ...] = ()


_CORES = os.cpu_count() or 1
#: For tests that wait much of their time.
_WAITING = (3 * _CORES + 1) // 2
_DOCKER = ("docker", "network")
_BACKUPS = (*_DOCKER, "backups")
_HOSTS = (*_BACKUPS, "hosts")
_GUESTS = (*_HOSTS, "guests")


def _spread(paths: str, *select: str, without: str = "", **environment: str) -> Tests:
    return Tests(paths, without, select, _CORES, independent=True, environment=environment)


def _machines(names: str) -> Tests:
    """In one process, h9s is built and installed once for all of them."""
    return Tests(" ".join(f"lab/machines/test_{name}.py" for name in names.split()))


def _volumes(names: str, *select: str) -> Tests:
    return Tests(" ".join(f"lab/volumes/test_{name}.py" for name in names.split()), select=select)


def _cases(file: str, *names: str) -> str:
    return " ".join(f"{file}::test_{name}" for name in names)


#: These need neither root nor Docker.
BASIC = (
    Step("lint", "ruff's rules and format", commands=("ruff check .", "ruff format --check .")),
    Step(
        "contracts",
        "layers, generated code, and the links of the manual",
        commands=("lint-imports", "scripts/proto --check", "scripts/docs"),
    ),
    Step("types", "mypy --strict", commands=("mypy --strict --num-workers auto",)),
    Step("unit", "unit tests", (_spread("unit", "-m", "not hypothesis"),)),
    Step(
        "sim-sample",
        "a tenth of the simulated seeds, and whole clusters on a virtual clock",
        (
            _spread(
                "sim",
                without="sim/test_plans_come_true.py sim/test_image_pins.py sim/test_maintenance.py"
                " sim/test_architectures.py"
                " sim/restores/test_interruptions.py sim/restores/test_upgrades.py sim/test_upgrades.py",
                H9S_SIM_SEEDS="30",
            ),
        ),
    ),
    Step(
        "cluster",
        "clusters of plain processes, which lose their leader",
        (
            # It shows that a failover makes no node NotReady, so no other cluster may starve it.
            Tests("e2e/test_process_cluster.py"),
            Tests("e2e/test_control_plane.py e2e/test_process_services.py", processes=2),
        ),
    ),
)

_STORED_STATE = (
    "robustness/test_mixed_versions.py integration/kubelet/test_checkpoint.py"
    " integration/kubelet/test_old_formats.py"
)
_POD_NETWORK = "integration/kubelet/network"
_SNAPSHOTS = "integration/kubelet/snapshots"
#: These start and stop Docker Engines of their own.
_ENGINE_FAULTS = "integration/kubelet/test_engine_outage.py integration/kubelet/test_engine_restart.py"
_ACCESS = Step("access", "every call as every kind of caller", (_spread("integration/gateway/access"),))
_FORMATS = Step(
    "formats", "what released versions have stored", (Tests(_STORED_STATE, processes=2),), _DOCKER
)
_API = Step(
    "api",
    "apiserver and gateway",
    (
        Tests(
            "integration/apiserver integration/gateway integration/test_bad_settings.py"
            " integration/test_daemon.py integration/test_daemon_log.py integration/test_stream_server.py",
            without="integration/gateway/access",
            processes=_WAITING,
        ),
    ),
)
_CONTROLLERS = Step(
    "controllers",
    "scheduler, controllers and howbectl",
    (Tests("integration/controllers integration/cli e2e/test_process_jobs.py", processes=_WAITING),),
)
_LOCAL_HANGS = Step(
    "local-hangs",
    "processes of local clusters hang, and a supervisor restarts its own",
    (
        Tests(
            "e2e/test_hung_apiservers.py e2e/test_hangs.py integration/machine/test_hangs.py",
            processes=3,
        ),
    ),
)
_POWER_CUT = Step(
    "power-cut",
    "PostgreSQL through a power cut, on three guests",
    (_volumes("write_through initialization ran_full power_cut"),),
    _GUESTS,
)

#: What CI runs after `BASIC`. Together they may take 40 minutes on two cores of a 2 GHz Xeon, with warm
#: caches. A journey is a few tests of one or two areas, which share a cluster.
GATE = (
    _ACCESS,
    _FORMATS,
    _API,
    _CONTROLLERS,
    Step(
        "store-core",
        "the area store, without disabling each safety rule in turn",
        (
            Tests(
                "robustness integration/raft integration/client",
                without="robustness/test_mixed_versions.py robustness/test_real_processes.py"
                " robustness/test_mutations.py",
                processes=2,
            ),
            Tests("robustness/test_real_processes.py"),
        ),
    ),
    Step(
        "nodes-core",
        "the area nodes, without faults of Docker and published manifests",
        (
            Tests(
                "integration/kubelet",
                without=f"{_POD_NETWORK} {_SNAPSHOTS} {_STORED_STATE} {_ENGINE_FAULTS}",
                processes=_WAITING,
            ),
        ),
        _DOCKER,
    ),
    _LOCAL_HANGS,
    Step(
        "journey-page",
        "sign in, run and change workloads, and lose the leader",
        (
            Tests(
                " ".join(
                    (
                        "web/test_overview.py web/test_failover.py",
                        _cases("web/test_run.py", "the_form_runs_an_image_and_never_overwrites_a_workload"),
                        _cases(
                            "web/test_actions.py",
                            "a_deployment_is_changed_restarted_paused_rolled_back_and_scaled",
                        ),
                    )
                )
            ),
        ),
        ("browser",),
    ),
    Step(
        "journey-backup",
        "back up a namespace, and restore it",
        (Tests(_cases("e2e/test_backups.py", "a_namespace_is_copied_replaced_and_brought_back")),),
        _BACKUPS,
    ),
    Step(
        "journey-kubectl",
        "kubectl and Helm",
        (
            Tests(
                " ".join(
                    (
                        _cases("kubernetes/kubectl/test_objects.py", "apply"),
                        _cases("kubernetes/kubectl/test_running_pods.py", "logs", "exec", "port_forward"),
                        _cases("kubernetes/test_helm.py", "install_upgrade_rollback_test_and_uninstall"),
                    )
                )
            ),
        ),
        _DOCKER,
    ),
    Step(
        "journey-docker",
        "pods and Compose stacks on Docker",
        (Tests("e2e/test_docker_cluster.py e2e/test_stack_volumes.py"),),
        _DOCKER,
    ),
    Step(
        "journey-network",
        "Services, policies and an Ingress across four hosts",
        (
            Tests(
                " ".join(
                    (
                        "lab/test_ingress.py lab/test_policies.py",
                        _cases(
                            "lab/test_reaching.py",
                            "pods_behind_a_router_are_reached_by_address",
                            "a_service_is_reached_by_name_from_every_pod",
                            "a_service_is_reached_by_node_port_of_every_host",
                        ),
                    )
                )
            ),
        ),
        _DOCKER,
    ),
    Step(
        "journey-upgrade",
        "four installed machines, from the last release to this checkout",
        (Tests("lab/machines/test_upgrade.py", select=("-k", "last_release")),),
        _HOSTS,
    ),
    _POWER_CUT,
)

AREAS = (
    _ACCESS,
    _FORMATS,
    Step("properties", "unit tests on generated examples", (_spread("unit", "-m", "hypothesis"),)),
    Step("sim", "replicas, volumes and whole clusters on a virtual clock", (_spread("sim"),)),
    Step(
        "store",
        "Raft, the store and its client, under faults",
        (
            _spread(
                "robustness", without="robustness/test_mixed_versions.py robustness/test_real_processes.py"
            ),
            Tests("integration/raft integration/client", processes=2),
            Tests("robustness/test_real_processes.py"),
        ),
    ),
    _API,
    _CONTROLLERS,
    _LOCAL_HANGS,
    Step(
        "nodes",
        "the howbelet, on Docker and on plain processes",
        (
            Tests("integration/kubelet", f"{_POD_NETWORK} {_SNAPSHOTS} {_STORED_STATE}", processes=_WAITING),
            Tests("e2e/test_docker_cluster.py e2e/manifests", processes=2),
        ),
        _DOCKER,
    ),
    Step(
        "local",
        "clusters of `h9s up`, and the tour",
        (
            Tests(
                "e2e/test_tour.py e2e/test_getting_started.py e2e/test_up_and_down.py e2e/test_installed.py"
                " integration/cluster",
                processes=2,
            ),
        ),
        _DOCKER,
    ),
    Step(
        "kubernetes",
        "kubectl, Helm, client libraries and operators",
        (Tests("kubernetes", processes=2),),
        _DOCKER,
    ),
    Step(
        "compose",
        "stacks, beside Docker Compose",
        (
            Tests(
                "e2e/compose_config e2e/test_compose_parity.py e2e/test_stack_volumes.py"
                " e2e/test_saved_logs.py e2e/test_rehearsals.py e2e/test_stack_steps_and_socket.py"
                " e2e/test_compose_observations.py e2e/test_compose_leftovers.py",
                processes=2,
            ),
            Tests("e2e/stack_import"),
        ),
        (*_DOCKER, "compose", "registry"),
    ),
    Step(
        "ingress",
        "Ingresses and their certificates",
        (Tests("integration/ingress e2e/test_ingress.py", processes=_WAITING),),
        _DOCKER,
    ),
    Step(
        "network",
        "pods, Services, DNS and policies across hosts",
        (
            Tests(f"integration/network integration/proxy {_POD_NETWORK}", processes=_WAITING),
            Tests("integration/virtual_ip"),
            Tests(
                "lab",
                without=(
                    "lab/churn lab/guide lab/installation lab/machines lab/updates lab/volumes"
                    " lab/test_image_pins.py lab/test_patroni.py"
                ),
            ),
        ),
        _DOCKER,
    ),
    Step(
        "images",
        "one version of an image on several engines, and updates with a registry that fails",
        (Tests("lab/test_image_pins.py"), Tests("e2e/test_image_pulls.py")),
        (*_DOCKER, "registry"),
    ),
    Step(
        "backups",
        "backups and volume snapshots",
        (
            Tests(
                "e2e/test_backups.py e2e/test_host_folders.py e2e/test_restored_copies.py"
                f" integration/backups {_SNAPSHOTS}",
                processes=2,
            ),
        ),
        _BACKUPS,
    ),
    Step(
        "sync",
        "syncs from Git, with the real git, sshd and sops",
        (Tests("e2e/sync", processes=2),),
        _BACKUPS,
    ),
    Step("web", "the web page in Chromium", (Tests("web"),), ("browser", "backups")),
    Step(
        "machines",
        "installing and joining, and clusters of installed machines",
        (
            Tests("integration/machine", without="integration/machine/test_hangs.py", processes=_WAITING),
            _machines("three_machines ways_in containers"),
        ),
        _HOSTS,
    ),
    Step(
        "hosts",
        "one installed machine: pressure, and the programs around h9s",
        (_machines("hosts host_folders pressure todays_programs"),),
        _HOSTS,
    ),
    Step("clones", "machines that are cloned or rolled back", (_machines("clones"),), _HOSTS),
    Step(
        "upgrade",
        "upgrades from released versions",
        (_machines("upgrade upgrade_hangup takeover ingress_changes"),),
        _HOSTS,
    ),
    _POWER_CUT,
    Step(
        "benchmarks",
        "the benchmarks run and report",
        (Tests("e2e/test_benchmarks.py"),),
        (*_DOCKER, "registry", "compose"),
    ),
)

#: This area takes longer than the usual limit of a step, however fast the machine is.
_CHURN_MINUTES = float(os.environ.get("H9S_CHURN_MINUTES", "30"))

#: Of their files, these run only the tests that are marked as slow.
SLOW_AREAS = (
    Step(
        "drbd",
        "what h9s assumes of DRBD, and block snapshots",
        (_volumes("drbd block_snapshots kernel_support"),),
        _GUESTS,
    ),
    Step(
        "volume-faults", "PostgreSQL under one fault at a time", (_volumes("faults docker_outages"),), _GUESTS
    ),
    Step(
        "sick-network",
        "one of three machines loses frames, has a wrong MTU, or is deaf",
        (Tests("lab/volumes/sick_machines/test_network.py"),),
        _GUESTS,
    ),
    Step(
        "sick-resources",
        "one of three machines lacks disk space, memory, processor time or the right time",
        (Tests("lab/volumes/sick_machines/test_resources.py"),),
        _GUESTS,
    ),
    Step(
        "outages",
        "what visitors notice of updates and shutdowns; power cuts during operations, and blackouts",
        (Tests("lab/volumes/sick_machines/test_outages.py"),),
        _GUESTS,
    ),
    Step(
        "five-stacks",
        "a whole installation through a power cut and a reboot of each machine",
        (_volumes("five_stacks"),),
        (*_GUESTS, "registry"),
    ),
    Step(
        "restore-faults",
        "each simulated fault at each step of restores and moves",
        (_spread("sim/restores/test_interruptions.py"),),
    ),
    Step("patroni", "Patroni and PostgreSQL through a partition", (Tests("lab/test_patroni.py"),), _DOCKER),
    Step(
        "one-copy-left",
        "a promotion after a blackout, and a move to a third machine",
        (_volumes("one_copy_left"),),
        _GUESTS,
    ),
    Step("pools", "replicated volumes on a second disk that comes and goes", (_volumes("pools"),), _GUESTS),
    Step("volume-many", "a dozen volumes at once", (_volumes("many"),), _GUESTS),
    Step("volume-chaos", "PostgreSQL under twenty faults in a row", (_volumes("random_faults"),), _GUESTS),
    Step("hangs", "each process of installed machines hangs in turn", (_machines("hangs"),), _HOSTS),
    Step("maintenance", "rounds of reboots, and drills", (_machines("maintenance"),), _HOSTS),
    Step(
        "page-machines",
        "the web page reboots and drills an installed machine",
        (_machines("page"),),
        (*_HOSTS, "browser"),
    ),
    Step("reboots", "kubectl's drains, and pods that end in order", (_volumes("reboots"),), _GUESTS),
    Step(
        "volume-operations", "what people do to replicated volumes", (_volumes("operations growth"),), _GUESTS
    ),
    Step(
        "volume-moves", "moves, snapshots and replaced machines", (_volumes("snapshots machines"),), _GUESTS
    ),
    Step(
        "guests", "control groups v2 and the kernel's WireGuard", (_machines("guests pod_slices"),), _GUESTS
    ),
    Step(
        "own-proxy",
        "Traefik and Prometheus on the cluster's docker.sock",
        (Tests("lab/installation/test_proxy.py"),),
        _HOSTS,
    ),
    Step(
        "twelve-stacks",
        "an installation is imported from Compose, and loses its old machine; needs the kernel of smb",
        (Tests("lab/installation/test_move.py"),),
        _GUESTS,
    ),
    Step(
        "sync-machines",
        "three machines follow twelve stacks in Git, and lose a server; needs the kernel of smb",
        (Tests("lab/installation/test_sync.py"),),
        _GUESTS,
    ),
    Step(
        "updates",
        "broken and good commits to a stack with PostgreSQL, each with a power cut",
        (Tests("lab/updates"),),
        (*_GUESTS, "registry"),
    ),
    Step(
        "guide",
        "the guide from a Compose file to three machines, with HTTPS, a backup, a drill and a bad update",
        (Tests("lab/guide"),),
        _GUESTS,
    ),
    Step("smb", "SMB shares of Samba; the first run builds a kernel", (_volumes("smb"),), _GUESTS),
    Step("qemu", "NFS, modules and DRBD of Debian's kernel", (_volumes("debian_kernel"),), (*_HOSTS, "qemu")),
    Step(
        "setup", "`h9s setup` over SSH, on fresh machines of Debian 12 and 13", (_machines("setup"),), _HOSTS
    ),
    Step("addresses", "new addresses and host names, and links that flap", (_machines("addresses"),), _HOSTS),
    Step(
        "debian-upgrade", "a server goes from Debian 12 to 13", (_machines("distribution_upgrade"),), _HOSTS
    ),
    Step(
        "newer-programs", "three machines with Debian's next programs", (_machines("newer_programs"),), _HOSTS
    ),
    Step(
        "arm64",
        "h9s is installed and runs on an emulated arm64; its numbers are those of the kernel's headers",
        (Tests("arm64"),),
        ("arm64",),
    ),
    Step(
        "firewalls",
        "ufw, firewalld and machines at other sites",
        (_machines("firewalls sites client_addresses"),),
        _HOSTS,
    ),
    Step(
        "restore",
        "whole clusters come back on other machines",
        (_machines("backups replaced_server"),),
        _HOSTS,
    ),
    Step(
        "release-upgrade",
        "the last release with volumes, stacks and all settings is upgraded, and its backup is restored",
        (_volumes("release_upgrade"),),
        _GUESTS,
    ),
    Step(
        "year",
        "PostgreSQL through all that happens to machines in a year",
        # One cluster goes through all events, so this area cannot be split.
        (Tests("lab/volumes/test_year.py", environment={"H9S_TEST_TIMEOUT": "120m"}),),
        _GUESTS,
    ),
    Step(
        "churn",
        "half an hour of pods, deploys and backups leaks nothing",
        (Tests("lab/churn", environment={"H9S_TEST_TIMEOUT": f"{_CHURN_MINUTES + 120:g}m"}),),
        _HOSTS,
    ),
    Step(
        "long-waits",
        "single tests that wait for minutes, or need more programs",
        (
            Tests(
                f"{_SNAPSHOTS} integration/machine/test_replaced_servers.py"
                " integration/cli/test_saved_notify.py integration/gateway/test_page_certificate.py"
                " integration/ingress/test_oauth2_proxy.py",
                processes=2,
            ),
        ),
        _BACKUPS,
    ),
    Step(
        "long-benchmarks",
        "the benchmarks of backups, machines, volumes, syncs, deploys and updates run and report",
        (Tests("e2e/test_benchmarks.py"),),
        _GUESTS,
    ),
    Step(
        "comparison", "all cases beside Kubernetes, and Traefik", (Tests("kubernetes", processes=2),), _DOCKER
    ),
    Step("fuzzing", "a minute for each parser", (_spread("robustness/fuzzing"),)),
)

#: The tests of `sim` and `store` with other seeds, for longer.
SOAK = (
    Step(
        "soak-seeds",
        "a thousand other seeds",
        (_spread("sim/test_seeds.py sim/test_volumes.py", H9S_SIM_SEEDS="300..1299"),),
    ),
    Step(
        "soak-clusters",
        "two hundred other simulated clusters",
        (_spread("sim/test_cluster_seeds.py", H9S_SIM_CLUSTER_SEEDS="6..205"),),
    ),
    Step(
        "soak-faults",
        "a hundred faults among real processes",
        (Tests("robustness/test_real_processes.py", environment={"H9S_ROBUSTNESS_FAULTS": "100"}),),
    ),
)

STEPS = {step.name: step for step in (*BASIC, *GATE, *AREAS, *SLOW_AREAS, *SOAK)}


def is_within(path: str, places: str) -> bool:
    """Return whether a path is one of these, or is below one."""
    return any(f"{path}/".startswith(f"{place}/") for place in places.split())


def runs_file(step: Step, file: str) -> bool:
    """Return whether a step has tests of this file, which is below `tests/`."""
    return any(is_within(file, each.paths) and not is_within(file, each.without) for each in step.tests)
