"""Changes records through dns-lexicon, which knows the providers' APIs.

Lexicon runs in a process of its own, `lexicon_call`, because its requests have no time limit, and it
prints and logs what it sends. The credentials reach that process through a pipe.
"""

from __future__ import annotations

import json
import sys
from collections.abc import Sequence

from h9s.api.ingress.acme_dns import DnsError, DnsSettings
from h9s.ingress.acme.dns01.zones import Record
from h9s.programs.runner import run_program

# The time limit of the process is a fixed part plus a part for each record.
_SECONDS = 60
_SECONDS_FOR_RECORD = 5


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
        # The process's standard error is left out, because it may contain credentials.
        raise DnsError(done.output or f"Lexicon exited with {done.code}")
