"""`savedlogs`: the ends of the logs of removed containers, as their nodes keep them."""

from __future__ import annotations

from aiohttp import web

from h9s._pb.saved_logs_pb2 import FindSavedLogsRequest, ReadSavedLogRequest, SavedLog
from h9s.api.kubernetes.times import format_time
from h9s.api.workloads.saved_logs import gaps
from h9s.errors import InvalidError, UsageError
from h9s.gateway.own_api.answers import Document, Row, metadata_filter, send_items
from h9s.gateway.own_api.history.queries import selected_fields
from h9s.gateway.request import ApiRequest
from h9s.gateway.status import bad_request
from h9s.presentation.history import parse_time

_FIELDS = ("pod", "owner", "since", "until")
_COLUMNS = ("Name", "Pod", "Container", "Exit Code", "Ended")


async def serve(request: ApiRequest) -> web.StreamResponse:
    """List the logs of one namespace without their text, or get `ID.NODE` with it."""
    namespace, fields = request.namespace, selected_fields(request, _FIELDS)
    since = _milliseconds(request, fields, "since")
    until = _milliseconds(request, fields, "until")
    if request.name:
        log_id, _, node = request.name.partition(".")
        read = await request.client.read_saved_log(
            ReadSavedLogRequest(
                namespace=namespace, pod=fields.get("pod", ""), node_name=node, id=log_id, timestamps=True
            )
        )
        items = [{**_document(read.log, namespace), "text": read.data.decode(errors="replace")}]
    elif not namespace:
        try:
            await request.client.find_saved_logs(FindSavedLogsRequest())
        except InvalidError as error:
            # Logs cannot be listed without a namespace, so this call is made only to check the permission.
            # InvalidError means that the user has it, and says that the namespace is missing. That becomes a
            # warning, so that tools which list every resource do not fail here.
            request.warnings.append(error.message)
        items = []
    else:
        matches = metadata_filter(request, _FIELDS, own_labels=True)
        found = await request.client.find_saved_logs(
            FindSavedLogsRequest(
                namespace=namespace,
                pod=fields.get("pod", ""),
                owner=fields.get("owner", ""),
                label_selector=request.query.get("labelSelector", ""),
                since_ms=since,
                until_ms=until,
            )
        )
        request.warnings += gaps(found)
        items = list(filter(matches, (_document(each, namespace) for each in found.logs)))
    return await send_items(request, items, columns=_COLUMNS, rows=_rows)


def _milliseconds(request: ApiRequest, fields: dict[str, str], name: str) -> int:
    """Return the time that a field selector names, or 0 if it is not given. Raises StatusError."""
    if name not in fields:
        return 0
    try:
        return int(1000 * parse_time(fields[name], now=request.client.clock.wall(), may_be_ahead=True))
    except UsageError as error:
        raise bad_request(f"the field selector {name}: {error.message}") from error


def _document(log: SavedLog, namespace: str) -> Document:
    return {
        "metadata": {"name": f"{log.id}.{log.node_name}", "namespace": namespace},
        "nodeName": log.node_name,
        "pod": log.pod,
        "podUID": log.pod_uid,
        "container": log.container,
        "attempt": log.attempt,
        "owners": list(log.owners),
        "startedAt": format_time(log.started_ms // 1000),
        "endedAt": format_time(log.ended_ms // 1000),
        "exitCode": log.exit_code,
        "stopped": log.was_stopped,
        "truncated": log.is_truncated,
    }


def _rows(item: Document) -> list[Row]:
    cells = (item[key] for key in ("pod", "container", "exitCode", "endedAt"))
    return [Row(item, [item["metadata"]["name"], *map(str, cells)])]
