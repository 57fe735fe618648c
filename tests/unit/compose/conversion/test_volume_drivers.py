"""No empty volume takes the place of one that h9s cannot mount."""

from __future__ import annotations

import pytest

from h9s.compose import Deployed, convert
from tests.unit.compose.projects import Converted, read, refusal, web

CEPH = "{driver_opts: {type: ceph, device: //nas.invalid/media, o: 'username=ann,password=made-up'}}"
UNKNOWN = [
    (CEPH, "the type 'ceph'"),
    ("{driver_opts: {type: ext4, device: /dev/sdb1}}", "the type 'ext4'"),
    ("{driver_opts: {type: none, device: /srv/media}}", "options with neither"),
    ("{driver_opts: {device: /dev/sdb1}}", "options with neither"),
    ("{driver_opts: {mountpoint: /srv/media}}", "the option 'mountpoint'"),
    ("{driver_opts: {type: nfs, o: addr=192.0.2.1, device: ':/a', share: b}}", "the option 'share'"),
    ("{driver: rclone}", "the driver 'rclone'"),
    ("{driver: local-persist, name: media, driver_opts: {mountpoint: /a}}", "the driver 'local-persist'"),
]
SHORT, GLOBAL = "volumes: ['media:/media']", "deploy: {mode: global}"


def file(volume: str, *lines: str) -> str:
    return web(*(lines or [SHORT]), top=f"volumes: {{media: {volume}}}")


@pytest.mark.parametrize(("volume", "cause"), UNKNOWN)
@pytest.mark.parametrize(
    "lines", [[SHORT], [SHORT, GLOBAL], ["volumes: [{type: volume, source: media, target: /media}]"]]
)
def test_a_new_volume_that_cannot_be_mounted_is_refused(volume, cause, lines):
    message = refusal(file(volume, *lines))
    assert f"h9s does not know {cause}" in message
    assert "volumes.media.driver" in message
    assert "made-up" not in message


@pytest.mark.parametrize("kind", ["cluster", "image", "npipe"])
def test_other_types_of_mounts_are_refused(kind):
    text = web(f"volumes: [{{type: {kind}, source: media, target: /media}}]")
    assert f"cannot mount the type '{kind}'" in refusal(text)


@pytest.mark.parametrize(
    ("lines", "deployed"),
    [
        ([SHORT], Deployed(claims={"media": {}})),
        ([SHORT, GLOBAL], Deployed(host_paths=["/var/lib/h9s-volumes/shop/media"])),
    ],
)
@pytest.mark.parametrize("volume", [CEPH, "{driver: rclone, driver_opts: {remote: a}}"])
def test_a_volume_that_was_made_in_its_place_stays_mounted(volume, lines, deployed):
    plain = convert(read(file("{}", *lines)), stack="shop", namespace="shop", deployed=deployed)
    kept = convert(read(file(volume, *lines)), stack="shop", namespace="shop", deployed=deployed)
    assert kept.objects == plain.objects
    (warning,) = set(kept.warnings) - set(plain.warnings)
    assert "media: h9s does not know the" in warning
    assert "made-up" not in warning


@pytest.mark.parametrize(
    "volume", ["{driver: local}", "{driver: ''}", "{driver_opts: {type: '', o: '', device: ''}}"]
)
def test_options_that_ask_for_nothing_give_a_claim(volume):
    found = Converted(file(volume))
    assert (len(found.all("PersistentVolumeClaim")), found.warnings) == (1, [])


def test_an_external_volume_is_never_made():
    found = Converted(file("{external: true, driver: rclone}"))
    assert found.volume_at("/media")["persistentVolumeClaim"] == {"claimName": "media"}
    assert not found.all("PersistentVolumeClaim")


def test_a_volume_that_no_service_mounts_is_no_obstacle():
    assert not Converted(file(CEPH, "restart: always")).warnings


def test_further_options_of_a_bind_are_named():
    found = Converted(file("{driver_opts: {type: none, o: 'bind,rw,noexec,uid=7', device: /srv/media}}"))
    assert any("noexec,uid: ignored" in each for each in found.warnings)
