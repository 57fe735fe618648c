from __future__ import annotations

import pytest


@pytest.fixture(autouse=True)
def _project_folder(tmp_path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)
