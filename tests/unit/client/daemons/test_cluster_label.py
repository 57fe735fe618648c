"""What marks a cluster's things on a machine, while its authorities change."""

import errno
import hashlib

import pytest

from h9s import pki
from h9s.client.daemons.configuration import cluster_label
from h9s.errors import UsageError

OLD, NEW, OTHER = (pki.create_ca("h9s").certificate for _ in range(3))


def test_the_label_is_made_from_the_ca_as_in_earlier_versions(tmp_path):
    label = cluster_label("", ca=OLD, data_dir=tmp_path / "new")
    assert label == hashlib.sha256(OLD.strip()).hexdigest()[:12]
    assert cluster_label("", ca=OLD, data_dir=tmp_path / "new") == label
    assert cluster_label("", ca=OTHER, data_dir=tmp_path / "other") != label
    assert cluster_label("mine", ca=OLD, data_dir=tmp_path) == "mine"


def test_the_label_stays_when_the_ca_is_replaced(tmp_path):
    label = cluster_label("", ca=OLD, data_dir=tmp_path)
    for authorities in (OLD + NEW, NEW + OLD, NEW):
        assert cluster_label("", ca=authorities, data_dir=tmp_path) == label
    assert cluster_label("", ca=OTHER, data_dir=tmp_path) != label


def test_a_folder_that_cannot_be_used_is_named(tmp_path):
    (tmp_path / "file").write_text("")
    with pytest.raises(UsageError, match="cluster-label"):
        cluster_label("", ca=OLD, data_dir=tmp_path / "file")


def test_a_full_disk_does_not_prevent_a_start(tmp_path, monkeypatch, caplog):
    def full(*_, **__):
        raise OSError(errno.ENOSPC, "No space left on device")

    monkeypatch.setattr("os.fdopen", full)
    assert cluster_label("", ca=OLD, data_dir=tmp_path) == hashlib.sha256(OLD.strip()).hexdigest()[:12]
    assert "No space left on device" in caplog.text
