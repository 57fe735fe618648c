"""Which kernel would boot, and what h9s says about its DRBD."""

import platform

import pytest

from h9s.kubelet.replication import kernel_modules
from h9s.machine.checks.next_kernel import drbd_problem, next_release
from h9s.programs.runner import Finished

OLD, NEW, CLOUD = "6.1.0-9-amd64", "6.1.0-50-amd64", "6.1.0-59-cloud-amd64"
DEBIAN = {"etc/debian_version": "12.11"}


def write(root, files):
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)


def images(*releases):
    return {f"boot/vmlinuz-{release}": "" for release in releases}


def ubuntu(version):
    return {**DEBIAN, "etc/os-release": f'PRETTY_NAME="Ubuntu {version} LTS"\n'}


@pytest.mark.parametrize(
    ("running", "others", "expected"),
    [
        (OLD, ["6.1.0-60-amd64.dpkg-new"], NEW),
        (OLD, [NEW], "6.12.41+deb13-amd64"),
        ("6.1.0-rpi7-rpi-v8", ["6.12.25+rpt-rpi-2712"], "6.12.25+rpt-rpi-v8"),
        ("6.6.51+rpt-rpi-2712", ["6.12.26+rpt-rpi-v8"], "6.12.25+rpt-rpi-2712"),
        ("6.9.4-301.fc41.x86_64", ["0-rescue-99"], "6.11.4-200.fc42.x86_64"),
    ],
)
def test_the_newest_kernel_of_the_running_flavour_boots(tmp_path, monkeypatch, running, others, expected):
    monkeypatch.setattr(platform, "release", lambda: running)
    write(tmp_path, {**images(running, expected, *others), "lib/modules/9.0.0-1-amd64/modules.dep": ""})
    assert next_release(tmp_path) == expected


@pytest.mark.parametrize(
    ("default", "saved", "expected"),
    [
        ("0", f"saved_entry=gnulinux-{OLD}-advanced\nnext_entry=\n", CLOUD),
        ("${saved_entry}", f"saved_entry=gnulinux-advanced>gnulinux-{OLD}-advanced\n", OLD),
        ("${saved_entry}", "", CLOUD),
        (f"Advanced options>Debian GNU/Linux, with Linux {OLD}", "", OLD),
        (f"gnulinux-{OLD}-advanced", f"next_entry=gnulinux-{NEW}-advanced\n", NEW),
    ],
)
def test_grub_decides(tmp_path, monkeypatch, default, saved, expected):
    monkeypatch.setattr(platform, "release", lambda: NEW)
    entries = "".join(f"\tlinux\t/boot/vmlinuz-{release} ro\n" for release in (CLOUD, NEW, OLD))
    menu = f'   set default="${{next_entry}}"\nelse\n   set default="{default}"\n{entries}'
    write(tmp_path, {**images(OLD, NEW, CLOUD), "boot/grub/grub.cfg": menu, "boot/grub/grubenv": saved})
    assert next_release(tmp_path) == expected


def test_a_container_has_no_problem(tmp_path):
    write(tmp_path, {f"lib/modules/{OLD}/modules.dep": ""})
    assert next_release(tmp_path) == drbd_problem(tmp_path) == ""


@pytest.mark.parametrize(
    ("release", "files", "modinfo", "command"),
    [
        (NEW, DEBIAN, "version:   8.4.11\nsrcversion:  B5\nintree:   Y\n", ""),
        (NEW, {f"lib/modules/{NEW}/modules.builtin": "kernel/drivers/block/drbd/drbd.ko\n"}, "", ""),
        (NEW, DEBIAN, "version:   9.2.12\n", "apt-get remove drbd-dkms"),
        (NEW, DEBIAN, "version:   9.3.0\nintree:   Y\n", f"apt-get remove linux-image-{NEW}"),
        (NEW, DEBIAN, "", f"apt-get install --reinstall linux-image-{NEW}"),
        (NEW, {f"boot/config-{NEW}": "# CONFIG_BLK_DEV_DRBD is not set"}, "", f"kernel-core-{NEW}"),
        ("6.8.0-51-generic", ubuntu("24.04"), "", "extra-6.8.0-51-generic linux-image-extra-virtual"),
        ("6.8.0-1021-aws", ubuntu("24.04"), "", "extra-6.8.0-1021-aws linux-modules-extra-aws"),
        (
            "7.0.0-14-generic",
            {**ubuntu("26.04"), "var/lib/dpkg/info/linux-modules-7.0.0-14-generic.list": ""},
            "",
            "--reinstall linux-modules-7.0.0-14-generic",
        ),
    ],
)
def test_each_problem_ends_with_its_command(tmp_path, monkeypatch, release, files, modinfo, command):
    write(tmp_path, {**images(release), **files})
    monkeypatch.setattr(kernel_modules, "run_blocking", lambda *_, **__: Finished(not modinfo, modinfo, ""))
    problem = drbd_problem(tmp_path)
    assert (release in problem and problem.endswith(f"{command}`")) if command else problem == ""


@pytest.mark.parametrize(
    ("option", "modinfo"),
    [
        ("CONFIG_DRBD_COMPAT_84=y", "version:   8.4.11\nintree:   Y\n"),
        ("CONFIG_DRBD_COMPAT_84=y", ""),
        ("# CONFIG_DRBD_COMPAT_84 is not set", ""),
    ],
)
def test_drbd_9_is_untested_whatever_version_it_reports(tmp_path, monkeypatch, option, modinfo):
    files = {f"boot/config-{NEW}": f"CONFIG_BLK_DEV_DRBD=y\n{option}\n"}
    if not modinfo:
        files[f"lib/modules/{NEW}/modules.builtin"] = "kernel/drivers/block/drbd/drbd.ko\n"
    write(tmp_path, {**images(NEW), **DEBIAN, **files})
    monkeypatch.setattr(kernel_modules, "run_blocking", lambda *_, **__: Finished(not modinfo, modinfo, ""))
    assert drbd_problem(tmp_path).startswith(f"Linux {NEW} has DRBD 9, with which h9s has not been tested")


@pytest.mark.parametrize("modinfo", ["", "version:   9.2.12\n"])
@pytest.mark.parametrize(
    ("name", "family"),
    [
        ("Rocky Linux", 'ID="rocky"\nID_LIKE="rhel centos fedora"'),
        ("Red Hat Enterprise Linux", 'ID="rhel"\nID_LIKE="fedora"'),
        ("SLES", "ID=sles\nID_LIKE=suse"),
    ],
)
def test_no_command_helps_in_a_distribution_without_drbd(tmp_path, monkeypatch, name, family, modinfo):
    config = {f"boot/config-{NEW}": "# CONFIG_BLK_DEV_DRBD is not set"}
    write(tmp_path, {**images(NEW), **config, "etc/os-release": f'NAME="{name}"\n{family}\n'})
    monkeypatch.setattr(kernel_modules, "run_blocking", lambda *_, **__: Finished(not modinfo, modinfo, ""))
    problem = drbd_problem(tmp_path)
    assert problem.startswith(f"{name} has no DRBD 8.4")
    assert "remove" not in problem


def test_drbd_8_4_from_elsewhere_works_in_such_a_distribution(tmp_path, monkeypatch):
    write(tmp_path, {**images(NEW), "etc/os-release": "ID=rhel\n"})
    monkeypatch.setattr(kernel_modules, "run_blocking", lambda *_, **__: Finished(0, "version: 8.4.11-1", ""))
    assert drbd_problem(tmp_path) == ""


@pytest.mark.parametrize(("default", "number"), [("0", 3), ("1>0", 3), ("1>2", 1), ("7", 3)])
def test_a_default_of_grub_may_be_a_position(tmp_path, default, number):
    def entry(number, indent):
        (tmp_path / f"boot/vmlinuz-6.{number}.0-amd64").touch()
        return f"{indent}menuentry 'Debian' {{\n\t\tlinux /boot/vmlinuz-6.{number}.0-amd64 ro\n{indent}}}\n"

    (tmp_path / "boot/grub").mkdir(parents=True)
    submenu = "".join(entry(each, "\t") for each in (3, 2, 1))
    menu = f'   set default="{default}"\n{entry(3, "")}submenu "Advanced" {{\n{submenu}}}\n'
    (tmp_path / "boot/grub/grub.cfg").write_text(menu)
    assert next_release(tmp_path) == f"6.{number}.0-amd64"
