"""The forks that read and convert a folder find everything loaded, so no folder pays for an import."""

import sys

from h9s.programs.runner import run_to_end
from tests.unit.compose.projects import write

COMPOSE = """
services:
  web:
    image: busybox:1
    command: sleep 1000
    restart: unless-stopped
    stop_grace_period: 0s
    ports: ["8080:80"]
    env_file: web.env
    environment: {A: "${A}"}
    volumes: [data:/data, ./conf:/conf:ro]
    healthcheck: {test: "true", interval: 1s}
    labels: {traefik.http.routers.a.rule: "Host(`a.test`)"}
volumes: {data: {}}
"""
#: It needs a new interpreter, which has imported only what the sync's child does.
PROGRAM = """
import random, sys
from pathlib import Path

import h9s.sync.unprivileged.orders
from h9s import compose
from h9s.stacks.deploying.converting import convert_stack
from h9s.stacks.members import Stack
from h9s.sync.unprivileged.deploying import stack_folder
from h9s.sync.unprivileged.reading.checkout import Checkout
from h9s.sync.unprivileged.reading.folder_source import FolderSource
from h9s.sync.unprivileged.reading.folders import Folder

root = Path("scratch/checkout/repository").absolute()
source = FolderSource(Checkout(root, {}, "", random.Random(1)))
stack_folder._load_converter()
loaded = set(sys.modules)
with compose.files.using(source):
    project, _ = stack_folder._read_stack(Folder("shop", root / "shop"), source)
convert_stack(Stack("shop", "shop"), project, compose.Deployed(), source=source)
print(*sorted(sys.modules.keys() - loaded))
"""


def test_reading_and_converting_a_usual_stack_imports_nothing_more():
    files = {"compose.yaml": COMPOSE, ".env": "A=1", "web.env": "B=1", "conf/a": "1"}
    write({f"scratch/checkout/repository/shop/{name}": text for name, text in files.items()})
    assert run_to_end([sys.executable, "-c", PROGRAM]).split() == []
