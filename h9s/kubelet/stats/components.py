"""Passes on the metrics of the machine's other components, whose ports are closed to other machines."""

from __future__ import annotations

import asyncio
import gzip
import logging
import re
from collections.abc import Mapping, Sequence

from h9s.client.http.exchange import get, status_line
from h9s.concurrency.time_limit import time_limit
from h9s.errors import RefusedError, UnavailableError
from h9s.kubelet.settings.components import Component
from h9s.monitoring.exposition import Exposition, label_text

logger = logging.getLogger(__name__)

_CONTROLLER_MANAGER = "controller-manager"
_SAMPLE = re.compile(r"(?P<name>[^{ ]+)(?:\{(?P<labels>.*)\})? (?P<value>[^{}]+)")
#: How long a component may take for its own metrics, in seconds.
_TIMEOUT = 2.0
#: How long the controller manager may take for the states of all objects, in seconds.
_STATES_TIMEOUT = 25.0


async def all_metrics(node_name: str, own: str, components: Sequence[Component]) -> str:
    """Return the howbelet's `own` metrics and those of the components, as one text."""
    answers = await asyncio.gather(*map(_metrics_of, components))
    texts = {
        (each.job, f"{node_name}/{each.name}"): text for each, text in zip(components, answers, strict=True)
    }
    return await asyncio.to_thread(merged, {("howbelet", f"{node_name}/howbelet"): own, **texts})


def merged(texts: Mapping[tuple[str, str], str | None]) -> str:
    """Merge several texts into one. Each key is a pair of the labels `job` and `instance`, which the text's
    samples get. A text is None if that component did not answer."""
    up = Exposition()
    # The text format wants the lines of one metric family together, after a single HELP and TYPE line. So
    # those two lines (`heads`) and the samples are collected by family.
    heads: dict[str, dict[str, str]] = {}
    samples: dict[str, list[str]] = {}
    for (job, instance), text in texts.items():
        up.of(job=job, instance=instance).add("h9s_component_up", "Whether it answers.", text is not None)
        # `label_text` begins with a comma, which is cut off.
        extra_labels, family = label_text({"job": job, "instance": instance})[1:], ""
        for line in (text or "").split("\n"):
            if line.startswith(("# HELP ", "# TYPE ")):
                _, kind, family, *_ = line.split(" ", 3)
                heads.setdefault(family, {}).setdefault(kind, f"{line}\n")
            elif not line.startswith("#") and (sample := _SAMPLE.fullmatch(line)):
                labels = f"{extra_labels},{sample['labels']}" if sample["labels"] else extra_labels
                samples.setdefault(family, []).append(f"{sample['name']}{{{labels}}} {sample['value']}\n")
    families = ("".join([*heads.get(family, {}).values(), *lines]) for family, lines in samples.items())
    return up.text() + "".join(families)


async def object_states(components: Sequence[Component]) -> bytes:
    """Return the metrics of object states that the machine's controller manager has, gzipped. Raises
    RefusedError."""
    manager = next((each for each in components if each.job == _CONTROLLER_MANAGER), None)
    if manager is None:
        return gzip.compress(b"")
    return await _get(manager, "/metrics?states=only", "gzip", _STATES_TIMEOUT)


async def _metrics_of(component: Component) -> str | None:
    try:
        return (await _get(component, "/metrics?states=false", "identity", _TIMEOUT)).decode(errors="replace")
    except RefusedError as error:
        logger.debug("%s", error.message)
        return None


async def _get(component: Component, path: str, encoding: str, seconds: float) -> bytes:
    """Return the body of a component's answer, in this content encoding. Raises RefusedError.

    This uses no thread, because a component that hangs would take the threads that pods need for their start.
    """
    subject = f"the {component.job} at {component.address}"
    host, _, port = component.address.rpartition(":")
    headers = [("Host", component.address), ("Accept-Encoding", encoding)]
    try:
        async with time_limit(seconds), get(host.strip("[]"), int(port), path, headers) as exchange:
            head = await exchange.read_head()
            used = dict(head.headers).get(b"content-encoding", b"identity")
            if head.status_code != 200 or used != encoding.encode():
                raise RefusedError(f"{subject} gives no metrics: {status_line(head):.80}")
            return await exchange.read_all()
    except TimeoutError:
        raise RefusedError(f"{subject} has not answered within {seconds:g} s") from None
    except (OSError, ValueError, UnavailableError) as error:
        raise RefusedError(f"{subject} does not answer: {error}") from error
