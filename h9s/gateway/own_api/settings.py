"""`settinggroups`: what `howbectl cluster settings` shows, from what the user may read."""

from __future__ import annotations

import json

from aiohttp import web

from h9s.concurrency.imports import load_modules
from h9s.gateway.own_api.answers import Document, Row, metadata_filter, send_items
from h9s.gateway.request import ApiRequest


async def serve(request: ApiRequest) -> web.StreamResponse:
    """List the sections of the cluster's settings. No credential leaves the gateway."""
    await load_modules("h9s.client.cluster.settings")
    from h9s.client.cluster.settings import read_settings
    from h9s.settings.document import sections

    matches = metadata_filter(request)
    items = [
        {
            "metadata": {"name": section.name},
            "description": section.about,
            "source": section.source,
            "problem": section.problem,
            "settings": [
                {
                    "name": ".".join(row.path[1:]),
                    "value": row.value if isinstance(row.value, str) else json.dumps(row.value),
                    "description": row.meaning,
                    "default": row.is_default,
                    "fixed": row.is_fixed,
                }
                for row in section.rows
            ],
        }
        for section in sections(await read_settings(request.client))
    ]
    columns = ("Name", "Setting", "Value")
    return await send_items(request, list(filter(matches, items)), columns=columns, rows=_rows)


def _rows(item: Document) -> list[Row]:
    cells = [(each["name"], each["value"]) for each in item["settings"]] or [("<none>", item["problem"])]
    return [Row(item, [item["metadata"]["name"], *each]) for each in cells]
