"""The handler of plans: what the loss of machines would mean."""

from __future__ import annotations

from collections.abc import Iterator

from aiohttp import web

from h9s.gateway.own_api.answers import Document, Row, send_items
from h9s.gateway.request import ApiRequest
from h9s.gateway.status import StatusError
from h9s.presentation import plans

_ANY_NODE, _WITHOUT = "any-node", "without-"


async def serve(request: ApiRequest) -> web.StreamResponse:
    """Get `any-node` or `without-NAME`."""
    name, any_node = request.name, request.name == _ANY_NODE
    if not (any_node or name.startswith(_WITHOUT)):
        raise StatusError(
            404, "NotFound", f"the plans are {_ANY_NODE} and {_WITHOUT}NAME, for a machine's name"
        )
    plan = await request.client.plan(
        any_node=any_node, without_nodes=() if any_node else [name.removeprefix(_WITHOUT)]
    )
    for loss in plan.losses:
        del loss.pods[:]

    def rows(item: Document) -> Iterator[Row]:
        for loss in plan.losses:
            worst = plans.sentence(loss.findings[0]) if loss.findings else "nothing stops or pauses"
            yield Row(
                item, (*loss.nodes, f"{loss.voters_left}/{loss.voters}", len(plans.problems(loss)), worst)
            )

    status = plans.document(plan, any_node=any_node)
    for each in status["losses"]:
        del each["pods"]
    item = {"metadata": {"name": name}, "status": status}
    return await send_items(request, [item], columns=("Without", "Servers", "Problems", "Worst"), rows=rows)
