"""A real registry for tests and benchmarks: Debian's `docker-registry`, behind a proxy that can fail.

    with running_registry(lab.topology.host_link_address, login=True) as registry:
        registry.allow_on(lab)
        image = registry.publish("shop/db:stable", own_name("postgres:latest"), files={"version": b"1"})
        ...
        registry.switch("off")

Both run on this machine, so they outlast every host of a laboratory. All methods block.
"""

from __future__ import annotations

import base64
import gzip
import hashlib
import http.client
import io
import json
import shutil
import socket
import subprocess
import tarfile
import tempfile
import threading
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any, Literal, NamedTuple
from urllib.parse import urlsplit

from cluster.lab.bare.laboratory import BareLaboratory
from cluster.lab.machines import MachineError
from cluster.slowness import scaled
from h9s.concurrency.waiting import becomes_true
from h9s.machine_parts.images.engine import open_engine

PROGRAM = "docker-registry"
USER, PASSWORD = "bob", "hush"
#: The registry reads only bcrypt.
_PASSWORD_HASH = "$2b$04$sdJlKlMFcGYI5FA3TrItD.fefU52vm7AiKyKWU75yR3sADChNGctO"
_LOGIN = base64.b64encode(f"{USER}:{PASSWORD}".encode()).decode()
_TIMEOUT_SECONDS = scaled(120)
_TYPE = "application/vnd.docker."
_MANIFEST, _INDEX = f"{_TYPE}distribution.manifest.v2+json", f"{_TYPE}distribution.manifest.list.v2+json"
_LIMITED = b'{"errors": [{"code": "TOOMANYREQUESTS", "message": "You have reached your pull rate limit."}]}'

#: off: refuses connections. silent: accepts requests, and answers none. limited: answers 429 for manifests.
#: stalled: sends the first half of each layer, and then nothing.
State = Literal["on", "off", "silent", "limited", "stalled"]


class Request(NamedTuple):
    """What an engine has asked for. `client`: its IP address."""

    client: str
    path: str
    has_login: bool


class Registry:
    """`address` is what the names of its images begin with. `requests`: all that have reached the proxy."""

    def __init__(self, host: str, socket_path: Path) -> None:
        self.requests: list[Request] = []
        self._socket_path = socket_path
        self._state: State = "on"
        #: Set, and replaced, to end the requests that hang.
        self._switched = threading.Event()
        self._saved: dict[str, tuple[Any, list[bytes]]] = {}
        self._proxy = self._listen(host, 0)
        self._host, self._port = host, self._proxy.server_port
        self.address = f"{host}:{self._port}"

    def switch(self, state: State) -> None:
        """Behave like this from now on. Requests that hang are cut off."""
        was_off, self._state = self._state == "off", state
        switched, self._switched = self._switched, threading.Event()
        switched.set()
        if state == "off" and not was_off:
            self._proxy.shutdown()
            self._proxy.server_close()
        elif state != "off" and was_off:
            self._proxy = self._listen(self._host, self._port)

    def docker_config(self) -> str:
        """Return the login, as in `~/.docker/config.json` and in the key `.dockerconfigjson` of a Secret."""
        return json.dumps({"auths": {self.address: {"auth": _LOGIN}}})

    def allow_on(self, lab: BareLaboratory) -> None:
        """Let the engines of all hosts and guests, which must run, use it without TLS, also after a power
        cut. Engines allow that by themselves on loopback, and in a laboratory that is not bare."""

        def allow(name: str) -> None:
            file = "/etc/docker/daemon.json"
            settings = json.loads(lab.run(name, "sh", "-c", f"cat {file} 2>/dev/null || echo {{}}"))
            settings.setdefault("insecure-registries", []).append(self.address)
            script = f"""mkdir -p /etc/docker; cat >{file}; sync {file} /etc/docker; systemctl reload docker
                until docker info 2>/dev/null | grep -qF {self.address}; do sleep 0.1; done"""
            lab.run(name, "sh", "-ec", script, text=json.dumps(settings), timeout=_TIMEOUT_SECONDS)

        with ThreadPoolExecutor() as pool:
            list(pool.map(allow, lab.topology.hosts))

    def publish(
        self,
        name: str,
        source: str,
        *,
        files: Mapping[str, bytes] = {},
        also_for: Sequence[str] = (),
        architecture: str = "",
    ) -> str:
        """Publish the image `source` of this machine's engine as `name`, such as `shop/db:1`, in any state;
        return the name that pods use. `files` become one more layer, by their paths without the first slash.
        `also_for`: further architectures, which the same files claim to be for in a manifest list.
        `architecture`: the one that they claim to be for in place of their own."""
        repository, _, tag = name.rpartition(":")
        config, layers = self._read(source)
        if files:
            layer = _tar(files)
            layers = [*layers, gzip.compress(layer, 1, mtime=0)]
            rootfs = {"type": "layers", "diff_ids": [*config["rootfs"]["diff_ids"], _digest(layer)]}
            config = {**config, "rootfs": rootfs, "history": [*config.get("history", ()), {}]}
        blobs = [self._put_blob(repository, each, "image.rootfs.diff.tar.gzip") for each in layers]
        listed = []
        for claimed in (architecture or config["architecture"], *also_for):
            content = json.dumps({**config, "architecture": claimed}).encode()
            body = {"config": self._put_blob(repository, content, "container.image.v1+json"), "layers": blobs}
            manifest = self._put_manifest(repository, "" if also_for else tag, _MANIFEST, body)
            listed.append({**manifest, "platform": {"os": "linux", "architecture": claimed}})
        if also_for:
            self._put_manifest(repository, tag, _INDEX, {"manifests": listed})
        return f"{self.address}/{name}"

    def _read(self, source: str) -> tuple[Any, list[bytes]]:
        """Return the configuration and the compressed layers of an image."""
        if source not in self._saved:
            with open_engine(timeout=round(_TIMEOUT_SECONDS)) as engine:
                saved = io.BytesIO(b"".join(engine.api.get_image(source)))
            with tarfile.open(fileobj=saved) as archive:

                def read(name: str) -> bytes:
                    file = archive.extractfile(name)
                    assert file is not None
                    return file.read()

                (described,) = json.loads(read("manifest.json"))
                layers = [gzip.compress(read(name), 1, mtime=0) for name in described["Layers"]]
                self._saved[source] = json.loads(read(described["Config"])), layers
        return self._saved[source]

    def _put_blob(self, repository: str, blob: bytes, kind: str) -> dict[str, object]:
        place = urlsplit(self._write("POST", f"/v2/{repository}/blobs/uploads/"))
        self._write("PUT", f"{place.path}?{place.query}&digest={_digest(blob)}", blob)
        return {"mediaType": _TYPE + kind, "size": len(blob), "digest": _digest(blob)}

    def _put_manifest(self, repository: str, tag: str, kind: str, body: Any) -> dict[str, object]:
        content = json.dumps({"schemaVersion": 2, "mediaType": kind, **body}).encode()
        self._write("PUT", f"/v2/{repository}/manifests/{tag or _digest(content)}", content, kind)
        return {"mediaType": kind, "size": len(content), "digest": _digest(content)}

    def _write(
        self, method: str, path: str, body: bytes = b"", kind: str = "application/octet-stream"
    ) -> str:
        """Return the location that the registry answers with."""
        headers = {"Authorization": f"Basic {_LOGIN}", "Content-Type": kind}
        answer, content = self._call(method, path, headers, body)
        if answer.status >= 300:
            raise MachineError(f"the registry answers {method} {path} with {answer.status}: {content!r}")
        return answer.getheader("Location", "")

    def _call(
        self, method: str, path: str, headers: Mapping[str, str], body: bytes = b""
    ) -> tuple[http.client.HTTPResponse, bytes]:
        connection = http.client.HTTPConnection(self.address)
        with socket.socket(socket.AF_UNIX) as connection.sock:
            connection.sock.settimeout(_TIMEOUT_SECONDS)
            connection.sock.connect(str(self._socket_path))
            connection.request(method, path, body, dict(headers))
            answer = connection.getresponse()
            return answer, answer.read()

    def _listen(self, host: str, port: int) -> ThreadingHTTPServer:
        answer = self._answer

        class Handler(BaseHTTPRequestHandler):
            def handle(self) -> None:
                # Engines try TLS first, and hang up when they have heard enough.
                with suppress(ConnectionError):
                    if self.connection.recv(1, socket.MSG_PEEK).isalpha():
                        super().handle()
                    else:
                        self.connection.recv(65536)
                        self.connection.sendall(b"HTTP/1.0 400 Bad Request\r\n\r\n")

            def do_GET(self) -> None:
                answer(self)

            do_HEAD = do_GET  # noqa: N815

            def log_message(self, format: str, *args: object) -> None:  # noqa: A002
                pass

        proxy = ThreadingHTTPServer((host, port), Handler)
        threading.Thread(target=proxy.serve_forever, args=(0.05,), daemon=True).start()
        return proxy

    def _answer(self, request: BaseHTTPRequestHandler) -> None:
        switched, state, path = self._switched, self._state, request.path
        self.requests.append(Request(request.client_address[0], path, "Authorization" in request.headers))
        if state == "silent":
            switched.wait()
            return
        if state == "limited" and "/manifests/" in path:
            status, content = 429, _LIMITED
            headers = [("Content-Type", "application/json"), ("Content-Length", str(len(content)))]
        else:
            passed = {key: ", ".join(request.headers.get_all(key, ())) for key in request.headers}
            answer, content = self._call(request.command, path, passed)
            status, headers = answer.status, answer.getheaders()
        request.send_response_only(status)
        for key, value in headers:
            request.send_header(key, value)
        request.end_headers()
        if state == "stalled" and content.startswith(b"\x1f\x8b"):
            request.wfile.write(content[: len(content) // 2])
            switched.wait()
        elif request.command == "GET":
            request.wfile.write(content)


@contextmanager
def running_registry(host: str = "127.0.0.1", *, login: bool = False) -> Iterator[Registry]:
    """Yield an empty registry on a free port of this address of this machine; remove it at the end. `login`:
    it serves only `USER` with `PASSWORD`. Raises MachineError."""
    if shutil.which(PROGRAM) is None:
        raise MachineError(f"{PROGRAM} is missing; scripts/test installs it")
    with tempfile.TemporaryDirectory(prefix="h9s-registry-") as name:
        folder = Path(name)
        socket_path, log = folder / "socket", folder / "log"
        settings: dict[str, object] = {
            "version": "0.1",
            "storage": {"filesystem": {"rootdirectory": str(folder / "images")}},
            "http": {"net": "unix", "addr": str(socket_path)},
        }
        if login:
            (folder / "users").write_text(f"{USER}:{_PASSWORD_HASH}\n")
            settings["auth"] = {"htpasswd": {"realm": "tests", "path": str(folder / "users")}}
        (folder / "settings.yaml").write_text(json.dumps(settings))
        command = [PROGRAM, "serve", str(folder / "settings.yaml")]
        with log.open("wb") as output, subprocess.Popen(command, stdout=output, stderr=output) as process:
            registry = Registry(host, socket_path)
            try:
                becomes_true(
                    lambda: socket_path.exists() or process.poll() is not None, timeout=_TIMEOUT_SECONDS
                )
                if not socket_path.exists():
                    raise MachineError(f"{PROGRAM} does not start: {log.read_text()}")
                yield registry
            finally:
                registry.switch("off")
                process.kill()


def _digest(content: bytes) -> str:
    return f"sha256:{hashlib.sha256(content).hexdigest()}"


def _tar(files: Mapping[str, bytes]) -> bytes:
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w") as archive:
        for path, content in files.items():
            entry = tarfile.TarInfo(path)
            entry.size = len(content)
            archive.addfile(entry, io.BytesIO(content))
    return packed.getvalue()
