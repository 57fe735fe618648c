"""What the guide takes for granted: three machines, DNS records, a certificate authority and an S3 bucket.

The laboratory reaches no internet, so the machines have the images already, and its neighbour runs the
authority and the bucket.
"""

from __future__ import annotations

import asyncio
import io
import shutil
import ssl
import tarfile
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path

import docker

from cluster.images.published import own_name
from cluster.images.self_hosted import POSTGRES
from cluster.lab.bare.fresh_machines import DEBIAN_12, DEBIAN_13, allow_ssh, provide_software
from cluster.lab.bare.laboratory import BareLaboratory
from cluster.lab.bare.lifecycle import start_bare_laboratory, start_guests
from cluster.lab.bare.system import cached
from cluster.lab.engines import copy_images, create_engine_data, new_image_cache
from cluster.lab.lifecycle import LabOptions, remove_abandoned_laboratories, remove_laboratory
from cluster.shop.images import NEXT_MAJOR, provide_next_postgres
from cluster.slowness import scaled
from h9s import pki
from h9s.machine_parts.images.engine import ensure_images, open_engine
from h9s.machine_parts.images.recipes import Recipe
from h9s.programs.progress import NoProgress
from tests.backup_programs import conda_program
from tests.integration.ingress.pebble import ENVIRONMENT, Pebble
from tests.kubernetes import tools
from tests.waiting import until

SUITES = {"g1": DEBIAN_13, "g2": DEBIAN_12, "g3": DEBIAN_13}
SERVERS = tuple(SUITES)
SITE_NAME, BUCKET_HOST, BUCKET = "reader.example.org", "s3.example.org", "h9s-backups"
ACCESS_KEY, SECRET_KEY = "laboratory", "sesame"
#: On each server: the certificate by which h9s knows the authority's own address.
_ACME_CA_FILE = "/root/acme-ca.pem"
_POSTGRES, _MINIFLUX = "postgres:17", "miniflux/miniflux:2.2.6"
#: What the reader updates to. It is another image with the same program, because Debian has only one.
_NEXT_MINIFLUX = "miniflux/miniflux:2.2.7"
_RECIPES = {
    _POSTGRES: POSTGRES,
    # The program is added afterwards, because Debian 12 has no package of it.
    _MINIFLUX: Recipe(
        command=["/usr/bin/miniflux"],
        packages=["libc6"],
        ports=[8080],
        instructions=["ENV LISTEN_ADDR=0.0.0.0:8080", "USER 65534"],
    ),
}


@dataclass(frozen=True)
class Machines:
    """`bucket` is the folder in which the S3 server keeps its files."""

    lab: BareLaboratory
    authority: Pebble
    bucket: Path


@contextmanager
def prepared_machines(folder: Path) -> Iterator[Machines]:
    """Yield machines that have neither Docker nor h9s, and a laptop that has h9s."""
    remove_abandoned_laboratories()
    images = _provide_images()
    options = LabOptions(near=1, bare=True, guests=len(SERVERS), image_cache=images, suites=SUITES)
    lab = start_bare_laboratory(options, progress=NoProgress())
    try:
        provide_software(lab)
        for name in SERVERS:
            create_engine_data(images, lab.layout.engine_dir(name))
        authority, authority_root = _start_authority(lab, folder)
        bucket, bucket_root = _start_bucket(lab, folder)
        start_guests(lab)
        allow_ssh(lab)
        topology = lab.topology
        records = f"{topology.free_address} {SITE_NAME}\n{topology.neighbour_address} {BUCKET_HOST}\n"
        additions = {
            "/etc/hosts": records,
            "/etc/ssl/certs/ca-certificates.crt": authority_root + bucket_root,
            _ACME_CA_FILE: Path(authority.settings.ca_file).read_text(),
        }
        for name in topology.hosts:
            for path, text in additions.items():
                lab.run(name, "tee", "--append", path, text=text)
        configuration = f"acmeServer: {authority.settings.server}\nacmeCaFile: {_ACME_CA_FILE}\n"
        for name in SERVERS:
            lab.run(name, "sh", "-ec", "mkdir /etc/h9s; cat >/etc/h9s/config.yaml", text=configuration)
        yield Machines(lab, authority, bucket)
    finally:
        remove_laboratory(lab.layout, wait=False)


def _start_authority(lab: BareLaboratory, folder: Path) -> tuple[Pebble, str]:
    """Return it with its root certificate. It validates every name at the virtual address."""
    address, target = lab.topology.neighbour_address, lab.topology.free_address
    pebble = Pebble(folder, address, [14000, 14001, 14002, 14003], target=target, http_port=80)
    for program, *arguments in pebble.commands:
        command = [shutil.which(program) or program, *arguments]
        lab.neighbour.start_process(command, log=pebble.log, environment=ENVIRONMENT)
    (root,) = asyncio.run(until(pebble.trust)).get_ca_certs(binary_form=True)
    return pebble, ssl.DER_cert_to_PEM_cert(root)


def _start_bucket(lab: BareLaboratory, folder: Path) -> tuple[Path, str]:
    """Return its folder, and the root certificate of its server."""
    (bucket := folder / "s3" / BUCKET).mkdir(parents=True)
    ca = pki.create_ca("s3")
    own = pki.issue(ca, common_name="s3", organization="test", dns_names=[BUCKET_HOST], server=True)
    (folder / "s3.crt").write_bytes(own.certificate)
    (folder / "s3.key").write_bytes(own.key)
    command = [
        *(str(conda_program("rclone")), "serve", "s3", str(bucket.parent), "--config="),
        *(f"--cert={folder}/s3.crt", f"--key={folder}/s3.key", f"--auth-key={ACCESS_KEY},{SECRET_KEY}"),
        f"--addr={lab.topology.neighbour_address}:443",
    ]
    environment = {"AWS_EC2_METADATA_DISABLED": "true"}
    lab.neighbour.start_process(command, log=folder / "s3.log", environment=environment)
    return bucket, ca.certificate.decode()


def _provide_images() -> Path:
    """Return the data of an engine that has PostgreSQL and Miniflux under the guide's names."""
    program, next_postgres = tools.miniflux(), provide_next_postgres()

    def build(folder: Path) -> None:
        ensure_images({own_name(name): recipe for name, recipe in _RECIPES.items()})
        archive = io.BytesIO()
        with tarfile.open(fileobj=archive, mode="w") as files:
            files.add(program, program.name)
        with new_image_cache(folder / "guide") as address:
            copy_images(address, _RECIPES)
            with closing(docker.APIClient(address, timeout=int(scaled(300)))) as engine:
                container = engine.create_container(_MINIFLUX)["Id"]
                engine.put_archive(container, "/usr/bin", archive.getvalue())
                for name in (_MINIFLUX, _NEXT_MINIFLUX):
                    repository, tag = name.split(":")
                    engine.commit(container, repository, tag, changes=[f"LABEL version={tag}"])
                engine.remove_container(container)
                with open_engine(timeout=int(scaled(300))) as source:
                    engine.load_image(source.api.get_image(next_postgres))
                engine.tag(next_postgres, "postgres", NEXT_MAJOR)

    parts = (*(f"{name} {recipe.digest()}" for name, recipe in _RECIPES.items()), str(program))
    return cached("guide-images", (*parts, _NEXT_MINIFLUX, next_postgres), build) / "guide"
