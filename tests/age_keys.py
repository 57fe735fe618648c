"""Encrypts files with the real sops, as a user does."""

from __future__ import annotations

import subprocess

from tests.conda_forge import conda_forge_program


def sops_program():
    return conda_forge_program("sops", "3.13", package="go-sops")


class AgeKey:
    def __init__(self, path):
        keygen = conda_forge_program("age-keygen", "1", package="age")
        self.path = path
        path.write_bytes(subprocess.run([keygen], capture_output=True, check=True).stdout)
        self.recipient = subprocess.check_output([keygen, "-y", path], text=True).strip()

    def encrypt(self, text, kind="dotenv", *options):
        command = [
            sops_program(),
            "--encrypt",
            f"--age={self.recipient}",
            f"--input-type={kind}",
            f"--output-type={kind}",
        ]
        return subprocess.check_output(
            [*command, *options, "/dev/stdin"], input=text.encode(), env={}
        ).decode()
