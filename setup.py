"""Puts the git commit and the manual into wheels and source archives. All else is in pyproject.toml."""

from pathlib import Path
from runpy import run_path

from setuptools import setup
from setuptools.command.build_py import build_py
from setuptools.command.sdist import sdist

PACKAGE = Path(__file__).with_name("h9s")
record = run_path(str(PACKAGE / "git_commit.py"))["record"]
copy_manual = run_path(str(PACKAGE / "manual_files.py"))["copy"]


class Build(build_py):
    def run(self) -> None:
        super().run()
        if not self.editable_mode:
            record(PACKAGE, Path(self.build_lib, "h9s"))
            copy_manual(PACKAGE, Path(self.build_lib, "h9s"))


class SourceArchive(sdist):
    def make_release_tree(self, base_dir: str, files: list[str]) -> None:
        super().make_release_tree(base_dir, files)
        record(PACKAGE, Path(base_dir, "h9s"))
        copy_manual(PACKAGE, Path(base_dir, "h9s"))


setup(cmdclass={"build_py": Build, "sdist": SourceArchive})
