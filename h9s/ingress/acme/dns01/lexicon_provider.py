"""Changes records through dns-lexicon, which knows the providers' APIs.

It runs in a process of its own, `lexicon_call`: its requests have no time limit, and it prints and logs what
it sends. The credentials go there through a pipe.
"""

from __future__ import annotations

import json
import sys
from collections.abc import Sequence

from h9s.api.ingress.acme_dns import DnsError, DnsSettings
from h9s.ingress.acme.dns01.zones import Record
from h9s.programs.runner import run_program

_SECONDS, _SECONDS_FOR_RECORD = 60, 5


async def change(settings: DnsSettings, zone: str, records: Sequence[Record], *, remove: bool) -> None:
    """Add or remove the records, one by one. Raises DnsError."""
    seconds = _SECONDS + _SECONDS_FOR_RECORD * len(records)
    request = {
        "provider": settings.provider,
        "options": dict(settings.options),
        "ttl": settings.ttl,
        "zone": zone,
        "records": records,
        "remove": remove,
    }
    command = (sys.executable, "-P", "-m", f"{__package__}.lexicon_call", str(seconds + 1))
    try:
        done = await run_program(command, seconds=seconds, data=json.dumps(request).encode())
    except TimeoutError:
        raise DnsError(f"the provider did not respond within {seconds} s") from None
    except OSError as error:
        raise DnsError(f"cannot start Lexicon: {error.strerror}") from None
    if done.code:
        # Its standard error may contain credentials.
        raise DnsError(done.output or f"Lexicon exited with {done.code}")
