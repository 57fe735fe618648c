"""`howbectl certificate`."""

from __future__ import annotations

from typing import TYPE_CHECKING

import click

from h9s._pb.certificates_pb2 import CertificateSigningRequest
from h9s.api import conditions
from h9s.api.kinds import ApiObject
from h9s.cli.options import HowbectlCommand, HowbectlGroup, command, pass_session
from h9s.cli.printers.objects import print_reports
from h9s.cli.resources.write import update_objects
from h9s.cli.session import Session
from h9s.client.objects.served_objects import get_object
from h9s.concurrency.bounded import gather_bounded

if TYPE_CHECKING:
    from h9s.client.client import Client


def _deciding(name: str, decision: str, *, help: str) -> HowbectlCommand:  # noqa: A002
    """Make the command `name`, which adds the condition `decision` to CertificateSigningRequests."""

    @command(name, help=help)
    @click.argument("names", nargs=-1, required=True)
    @pass_session
    def run(session: Session, names: tuple[str, ...]) -> None:
        def change(request: CertificateSigningRequest) -> None:
            if conditions.get(request.status.conditions, decision) is None:
                request.status.conditions.add(type=decision, status="True", reason=f"Howbectl{name.title()}")

        async def work(client: Client) -> list[tuple[ApiObject, str]]:
            found = await gather_bounded(
                # An argument is NAME or KIND/NAME.
                get_object(client, CertificateSigningRequest, each.rpartition("/")[2], "")
                for each in names
            )
            return await update_objects(
                client, found, change, session=session, done=decision.lower(), subresource="approval"
            )

        print_reports(session.run(work))

    return run


certificate_command = HowbectlGroup(
    "certificate",
    help="Approve or deny CertificateSigningRequests.",
    commands=[
        _deciding(
            "approve",
            "Approved",
            help="Approve these requests, so that the signer issues their certificates.",
        ),
        _deciding("deny", "Denied", help="Deny these requests. This cannot be undone."),
    ],
)
