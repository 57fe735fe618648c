"""`recipients` and `recipientactions`: where notifications go, as `howbectl notify` shows and changes it.

No answer has a URL or a field of a form, because those hold credentials.
"""

from __future__ import annotations

from aiohttp import web

from h9s.client import Client
from h9s.errors import H9sError, InvalidError, RefusedError, UsageError
from h9s.gateway.negotiation import JSON, PROTOBUF, YAML
from h9s.gateway.objects.changes import require_type
from h9s.gateway.objects.options import WriteOptions, field_of
from h9s.gateway.own_api.answers import Document, Row, metadata_filter, send_items
from h9s.gateway.request import ApiRequest
from h9s.gateway.responses import respond
from h9s.gateway.status import StatusError, status_of
from h9s.notifier import saved
from h9s.notifier.destinations import Destination, Recipient, WebhookDestination, destinations_of, id_of
from h9s.notifier.recipient_urls import url_of
from h9s.notifier.webhook import DeliveryError
from h9s.settings.table import Notifications

_FIELDS = ("action", "recipient", "service", "fields")
_ACTIONS = ("Add", "Test", "Remove")


async def serve(request: ApiRequest) -> web.StreamResponse:
    """Answer a request for either resource."""
    try:
        return await (_list(request) if request.resource.kind == "Recipient" else _act(request))
    except (DeliveryError, UsageError) as error:
        raise StatusError(422, "Invalid", error.message) from error
    except H9sError as error:
        # The error's message names the object that it is about, which is not the request's.
        raise status_of(error) from error


async def _list(request: ApiRequest) -> web.StreamResponse:
    client = request.client
    matches = metadata_filter(request)
    secret = await saved.read_secret(client)
    senders = [] if secret is None else await saved.senders(client, secret)
    items = [
        {
            "metadata": {"name": id_of(each)},
            "label": each.label,
            "webhook": isinstance(each, WebhookDestination),
            "senders": senders,
            "failure": await saved.failure_of(client, each),
        }
        for each in destinations_of(saved.setting_in(secret))
    ]
    columns = ("Name", "Recipient", "Senders", "Failure")
    return await send_items(request, list(filter(matches, items)), columns=columns, rows=_rows)


def _rows(item: Document) -> list[Row]:
    senders = ",".join(item["senders"])
    return [Row(item, (item["metadata"]["name"], item["label"], senders or "<none>", item["failure"]))]


async def _act(request: ApiRequest) -> web.StreamResponse:
    if request.content_type == PROTOBUF:
        raise request.unsupported_media_type(JSON, YAML)
    client, dry_run = request.client, WriteOptions.of(request).dry_run
    document = await request.document()
    require_type(document, request.resource.kind, request.resource.api_version)
    if unknown := sorted((field_of(document, "spec", dict) or {}).keys() - _FIELDS):
        raise request.invalid(f"spec.{unknown[0][:100]}", f"unknown field; there are {', '.join(_FIELDS)}")
    action = field_of(document, "spec.action", str)
    if action not in _ACTIONS:
        raise request.invalid("spec.action", f"must be one of {', '.join(_ACTIONS)}")

    setting = saved.setting_in(await saved.read_secret(client))
    if action == "Add":
        destination = _entered(document)
        await _add(client, destination, setting.cluster, dry_run=dry_run)
    else:
        id_ = field_of(document, "spec.recipient", str) or ""
        destination = saved.find(setting, id_)
        if action == "Remove":
            await saved.change(client, lambda old: saved.without_destination(old, id_), dry_run=dry_run)
        elif not dry_run:
            await destination.test(setting.cluster)
    head = {"kind": request.resource.kind, "apiVersion": request.resource.api_version}
    status = {"recipient": id_of(destination), "label": destination.label}
    return respond(request, {**head, "metadata": {}, "spec": {"action": action}, "status": status}, 201)


def _entered(document: Document) -> Destination:
    service = field_of(document, "spec.service", str) or ""
    fields = field_of(document, "spec.fields", dict) or {}
    if not all(isinstance(each, str) for each in fields.values()):
        raise InvalidError("each of spec.fields must be a string")
    url = url_of(service, fields)
    return WebhookDestination(url) if service == "webhook" else Recipient(url)


async def _add(client: Client, destination: Destination, cluster: str, *, dry_run: bool) -> None:
    """Save the destination once it has taken a test message."""

    def added(old: Notifications) -> Notifications:
        new = saved.with_destination(old, destination)
        if old.url and new.url != old.url:
            raise RefusedError("a cluster has only one webhook: remove the present one first")
        return new

    # The server sends nothing for a user who may not save the result.
    await saved.change(client, added, dry_run=True)
    if dry_run:
        await destination.check()
        return
    await destination.test(cluster)
    await saved.change(client, added)
