"""`python -m tests.robustness.fuzzing TARGET FOLDER [OPTION...]` fuzzes one target with atheris.

The folder keeps the inputs that reach new code, for the next run, and the one that ends this run: it raises
an exception, hangs, or needs too much memory. Options are libFuzzer's, such as `-max_total_time=600`.
"""

from __future__ import annotations

import importlib
import os
import sys
from pathlib import Path

from cluster.slowness import scaled
from tests.kubernetes.tools import own_python_packages

#: The slowest honest input takes a small part of a second.
_LIMITS = ("-max_total_time=60", "-max_len=4096", f"-timeout={scaled(10):.0f}", "-rss_limit_mb=1024")


def main(name: str, folder: Path, options: list[str]) -> None:
    sys.path.append(str(own_python_packages(Path(__file__).with_name("atheris.txt"))))
    atheris = importlib.import_module("atheris")
    with atheris.instrument_imports(include=["h9s"], exclude=["h9s._pb"]):
        from tests.robustness.fuzzing.targets import TARGETS

    target, corpus = TARGETS[name], folder / "corpus"
    corpus.mkdir(parents=True, exist_ok=True)
    for number, seed in enumerate(target.seeds):
        (corpus / f"seed-{number}").write_bytes(seed)
    atheris.Setup([name, *_LIMITS, f"-artifact_prefix={folder}{os.sep}", *options, str(corpus)], target.run)
    atheris.Fuzz()


if __name__ == "__main__":
    main(sys.argv[1], Path(sys.argv[2]), sys.argv[3:])
