"""From the options of Docker's local driver to what a node tells its kernel."""

from __future__ import annotations

import json
from dataclasses import replace

import pytest

from h9s._pb.apps_pb2 import Deployment
from h9s._pb.config_pb2 import Secret
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.compose import Deployed, convert
from h9s.errors import RefusedError
from h9s.kubelet.volumes.smb import smb_export
from h9s.kubelet.volumes.smb_mount import request_for
from h9s.stacks.data import require_data_kept
from h9s.stacks.deploying.existing import deployed_of
from h9s.stacks.members import Stack
from tests.unit.compose.projects import read, refusal, web

LOGIN = "username=ann,password=made-up"


def file(o=LOGIN, **others):
    options = json.dumps({"type": "cifs", "device": "//nas/media", "o": o} | others)
    return web("volumes: ['media:/media']", top=f"volumes: {{media: {{driver_opts: {options}}}}}")


def converted(text, deployed=None):
    return convert(read(text), stack="shop", namespace="shop", deployed=deployed)


def of(conversion, cls):
    return {each.metadata.name: each for each in conversion.objects if isinstance(each, cls)}


def export_of(conversion):
    return smb_export(of(conversion, Deployment)["web"].spec.template.spec.volumes[0], of(conversion, Secret))


@pytest.mark.parametrize(
    ("options", "login", "rest"),
    [
        (LOGIN, LOGIN, ()),
        (
            "pass=made-up,vers=3.0,dom=HOME,user=ann",
            "username=ann,domain=HOME,password=made-up",
            ("vers=3.0",),
        ),
        (f"{LOGIN},,bind=' é\\,,,uid=7", f"{LOGIN},,bind=' é\\,,", ("uid=7",)),
        ("_netdev,,rw, username=ann, password=made-up\n", LOGIN, ("rw",)),
        ("username=guest,password=,file_mode=0777", "username=guest", ("file_mode=0777",)),
        ("guest", "username=", ()),
        ("", "username=", ()),
    ],
)
@pytest.mark.parametrize("kind", ["cifs", "smb3"])
def test_only_a_secret_has_the_login(kind, options, login, rest):
    found = converted(file(options, type=kind))
    export = export_of(found)
    assert (export.smb_login.decode(), export.options, found.warnings) == (login, rest, [])
    assert "made-up" not in repr([export, *(each for each in found.objects if not isinstance(each, Secret))])
    assert not of(found, PersistentVolumeClaim)


@pytest.mark.parametrize("device", ["//nas/my films/a", "//nas/my%20films/a", r"\\nas\my films\a"])
def test_the_spellings_of_a_folder(device):
    assert export_of(converted(file(device=device))).source == "//nas/my films/a"


@pytest.mark.parametrize(
    ("source", "options", "expected"),
    [
        ("//nas/a", ["addr=files", "ro", "noexec", "uid=7"], ("files", 9, ["uid=7"])),
        ("//[fd00::1]/a", ["ro", "rw"], ("fd00::1", 0, [])),
    ],
)
def test_the_server_and_the_flags_are_taken_out_of_the_options(source, options, expected):
    assert request_for(source, options) == expected


@pytest.mark.parametrize(
    ("changes", "cause"),
    [
        ({"o": "username=ann,password=half,made-up"}, "option number 3 is not"),
        ({"o": "username=ann,pasword=made-up"}, "option number 2 is not"),
        ({"o": f"{LOGIN},uid=ann"}, "has an invalid value"),
        ({"o": f"{LOGIN},sec=krb5"}, "Kerberos"),
        ({"o": LOGIN + "p" * 512}, "at most 512 bytes"),
        ({"o": "ro," * 400}, "at most 1024 characters"),
        ({"o": "credentials=/root/.smb"}, "neither Docker nor h9s reads the file"),
        ({"device": "//ann:made-up@nas/media"}, "without a user or a port"),
        ({"device": "//nas"}, "must be //SERVER/SHARE"),
        ({"size": "1g"}, "remove `size`"),
    ],
)
def test_a_refusal_repeats_nothing(changes, cause):
    message = refusal(file(**changes))
    assert cause in message
    assert "made-up" not in message


def test_a_new_password_replaces_the_pod_and_another_share_needs_consent():
    before, after = converted(file()), converted(file(f"{LOGIN}-too"))
    assert of(before, Deployment)["web"].spec.template != of(after, Deployment)["web"].spec.template
    assert of(after, Deployment)["web"].spec.strategy.type == "Recreate"
    require_data_kept(before.objects, after.objects)
    with pytest.raises(RefusedError, match="web would lose the share //nas/media"):
        require_data_kept(before.objects, converted(file(device="//nas/other")).objects)


def test_a_claim_in_its_place_stays_until_the_user_lets_it_go():
    old = converted(web("volumes: ['media:/media']", top="volumes: {media: {}}"))

    def running(*workloads):
        return deployed_of(Stack("shop", "shop"), of(old, PersistentVolumeClaim), workloads)

    for deployed in (running(), running(of(old, Deployment)["web"])):
        kept = converted(file(), deployed)
        assert kept.objects == old.objects
        assert "--unmount-volumes` mounts the share" in kept.warnings[0]
    moved = converted(file(), replace(deployed, unmounts=True))
    again = converted(file(), running(of(moved, Deployment)["web"]))
    assert moved.objects == again.objects == converted(file()).objects
    assert "delete the claim" in again.warnings[0]


def test_a_global_service_keeps_the_folder_in_its_place():
    text = file().replace("    volumes:", "    deploy: {mode: global}\n    volumes:")
    path = "/var/lib/h9s-volumes/shop/media"
    assert path in repr(converted(text, Deployed(host_paths=[path])).objects)
    assert "//nas/media" in repr(converted(text).objects)
