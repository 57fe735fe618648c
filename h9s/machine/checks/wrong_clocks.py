"""Finds a clock that is so wrong that certificates are rejected, on this machine or on a server.

No call of the API works then, so the time is taken from the header Date of the server's gateway.
"""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import Iterable, Mapping
from email.utils import parsedate_to_datetime

from h9s.api.details import Fault
from h9s.client.access.kubeconfig import GATEWAY_NAME
from h9s.client.http.exchange import get
from h9s.clock import MAX_CLOCK_DIFFERENCE, Clock
from h9s.concurrency.time_limit import time_limit
from h9s.diagnosis.clocks import SET_THE_CLOCK, offset_words
from h9s.diagnosis.verdict import Verdict, fault
from h9s.errors import H9sError
from h9s.machine.server_calls import ServerAnswer
from h9s.monitoring.certificates import date_of, infos

#: OpenSSL's X509_V_FLAG_NO_CHECK_TIME. The certificate must still be one of the cluster's.
_NO_CHECK_TIME = 0x200000
_STEP = f"set the clock ({SET_THE_CLOCK}); h9s then goes on by itself"


async def read_clocks(
    answers: Iterable[ServerAnswer], *, gateway_port: int, authorities: bytes, clock: Clock, timeout: float
) -> dict[str, float]:
    """Return the wrong clocks of the servers that have not answered: by API address, how many seconds each is
    ahead of this machine's."""
    addresses = [answer.address for answer in answers if answer.status is None]
    hosts = [address.rpartition(":")[0].strip("[]") for address in addresses]
    found = await asyncio.gather(
        *(_clock_ahead(host, gateway_port, authorities, clock, timeout) for host in hosts)
    )
    return {
        address: ahead
        for address, ahead in zip(addresses, found, strict=True)
        if ahead is not None and abs(ahead) > MAX_CLOCK_DIFFERENCE
    }


async def _clock_ahead(
    host: str, port: int, authorities: bytes, clock: Clock, timeout: float
) -> float | None:
    """Return how many seconds a gateway's clock is ahead of this machine's, or None if it does not tell."""
    try:
        tls = ssl.create_default_context(cadata=authorities.decode("ascii"))
        tls.verify_flags = ssl.VerifyFlags(_NO_CHECK_TIME)
        request = get(host, port, "/livez", [("Host", host)], ssl=tls, server_hostname=GATEWAY_NAME)
        async with time_limit(timeout), request as exchange:
            headers = dict((await exchange.read_head()).headers)
        return parsedate_to_datetime(headers.get(b"date", b"").decode()).timestamp() - clock.wall()
    except (OSError, TimeoutError, ValueError, H9sError):
        return None


def own_clock_fault(
    answers: Iterable[ServerAnswer], clocks: Mapping[str, float], *, authorities: bytes, now: float
) -> Verdict | None:
    """Return a fault if this machine rejects the cluster's certificates because its own clock is wrong.
    `clocks` is the result of `read_clocks`. Pure."""
    for answer in answers:
        is_untimely = answer.fault in (Fault.CERTIFICATE_EXPIRED, Fault.CERTIFICATE_NOT_YET_VALID)
        if is_untimely and answer.address in clocks:
            offset = offset_words(-clocks[answer.address])
            cause = f"this machine's clock is {offset} that of {answer.address}"
            return fault(f"{cause}, so it rejects the cluster's certificates", _STEP)
    try:
        begin = min(each.not_before for each in infos(authorities))
    except H9sError:
        # The check of the certificates reports that.
        return None
    if now >= begin:
        return None
    return fault(
        f"this machine's clock says {date_of(now)}, but the cluster's certificates are valid only from "
        f"{date_of(begin)}, so it rejects them",
        _STEP,
    )
