"""Sends the cases to a server, and collects its answers."""

from __future__ import annotations

import asyncio
import io
import json
from collections.abc import Iterator, Sequence
from itertools import groupby, islice
from pathlib import Path
from string import Template
from typing import Any, NamedTuple
from urllib.parse import quote

import aiohttp
import yaml

from cluster.comparison.cases import Case
from cluster.kubernetes_apiserver import open_session
from cluster.slowness import scaled
from h9s.concurrency.waiting import wait_until
from h9s.errors import UnavailableError

_TIMEOUT = aiohttp.ClientTimeout(scaled(60))
_AT_A_TIME = 32
_SETTLE_SECONDS = scaled(60)
_NAMESPACE = "/api/v1/namespaces/$NAMESPACE"
_CREATE = Case("create the namespace", "POST", "/api/v1/namespaces", '{"metadata": {"name": "$NAMESPACE"}}')
#: Kubernetes refuses pods without it, and leaves it to a controller, which need not run.
_ADD_ACCOUNT = Case(
    "add the account", "POST", f"{_NAMESPACE}/serviceaccounts", '{"metadata": {"name": "default"}}'
)
_GET_OPENAPI = Case("get the OpenAPI", "GET", "/openapi/v2")
_DELETE = Case("delete the namespace", "DELETE", _NAMESPACE)


class Answer(NamedTuple):
    """`body`: a document, the list of a watch's events, or text."""

    code: int
    content_type: str
    warnings: list[str]
    body: Any


async def answers_of(
    kubeconfig: Path, cases: Sequence[Case], namespace: str, *, server: str = ""
) -> list[Answer]:
    """The answer to each case, in a namespace that exists for that long. Raises H9sError."""
    variables = {"NAMESPACE": namespace, "LONG": "a" * 64, "LONGER": "a" * 254, "MEBIBYTE": "x" * 2**20}
    async with open_session(kubeconfig, server=server, timeout=_TIMEOUT) as session:
        if (created := await _send(session, _CREATE, variables)).code != 201:
            raise UnavailableError(f"the server of {kubeconfig} did not create a namespace: {created.body}")
        try:
            await _send(session, _ADD_ACCOUNT, variables)
            answers: list[Answer] = []
            for batch in _batches(cases):
                answers += await asyncio.gather(*(_settled(session, case, variables) for case in batch))
                variables |= _variables_of(answers[-1])
            return answers
        finally:
            await _send(session, _DELETE, variables)


def _batches(cases: Sequence[Case]) -> Iterator[list[Case]]:
    """Generated dry runs do not depend on each other, so several are sent at a time."""
    for is_free, group in groupby(cases, lambda case: case.is_generated and "dryRun" in case.path):
        while batch := list(islice(group, _AT_A_TIME if is_free else 1)):
            yield batch


async def openapi_of(kubeconfig: Path, *, server: str = "") -> Any:
    """The server's OpenAPI v2 document. Raises H9sError."""
    async with open_session(kubeconfig, server=server, timeout=_TIMEOUT) as session:
        answer = await _send(session, _GET_OPENAPI, {})
    if answer.code != 200:
        raise UnavailableError(f"the server of {kubeconfig} did not send its OpenAPI: {answer.body}")
    return answer.body


async def _settled(session: aiohttp.ClientSession, case: Case, variables: dict[str, str]) -> Answer:
    """The answer, once it has what the case waits for."""

    async def missing() -> str:
        return _missing((await _send(session, case, variables)).body, case.until)

    if case.until:
        await wait_until(missing, what=f"the controllers ({case.name})", timeout=_SETTLE_SECONDS)
    return await _send(session, case, variables)


def _missing(obj: Any, paths: Sequence[str]) -> str:
    """What the controllers have not written into the object yet, or ""."""
    if obj.get("kind") == "Status":
        return str(obj["message"])
    for path in paths:
        part, name = path.split(".")
        value = obj.get(part, {}).get(name)
        if not value:
            return f"it has no {path}"
        if name == "observedGeneration" and value != obj["metadata"]["generation"]:
            return f"{path} is outdated"
    return ""


async def _send(session: aiohttp.ClientSession, case: Case, variables: dict[str, str]) -> Answer:
    path = Template(case.path).safe_substitute(variables)
    body = None if case.body is None else io.BytesIO(Template(case.body).safe_substitute(variables).encode())
    # A server may end the connection after a bad request, which must not affect the next one.
    headers = {
        "Accept": case.accept,
        "Connection": "keep-alive" if case.is_generated else "close",
        "Content-Type": case.content_type,
        "User-Agent": "comparison",
    }
    try:
        async with session.request(
            case.method, path, data=body, headers=headers, allow_redirects=False
        ) as response:
            content: Any = await response.text()
        if "watch=true" in path and response.ok:
            content = [json.loads(line) for line in content.splitlines()]
        elif response.content_type == "application/json":
            content = json.loads(content)
        elif response.content_type == "application/yaml":
            content = yaml.safe_load(content)
    except (aiohttp.ClientError, OSError, ValueError, yaml.YAMLError) as error:
        raise UnavailableError(f"{case.name}: {str(error) or type(error).__name__}") from error
    return Answer(response.status, response.content_type, response.headers.getall("Warning", []), content)


def _variables_of(answer: Answer) -> dict[str, str]:
    """What later requests may refer to."""
    if not isinstance(answer.body, dict):
        return {}
    metadata = answer.body.get("metadata") or {}
    version = "LIST_VERSION" if "items" in answer.body else "VERSION"
    names = {"resourceVersion": version, "continue": "CONTINUE", "uid": "UID"}
    return {name: quote(metadata[key], safe="") for key, name in names.items() if metadata.get(key)}
