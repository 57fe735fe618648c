"""How the daemons of an installed machine say which machine they run on.

A clone has the certificates of its original, so only its address tells it apart. The daemons put name and
address into their user agent, and apiservers refuse them while that name answers at another address.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import NamedTuple

from h9s.errors import H9sError, UnavailableError

_PREFIX = " h9s-machine/"
#: The key of a refusal's details that repeats the nonce.
_REFUSED = "refusedMachine"


class Claimant(NamedTuple):
    """A machine that uses a name.

    An apiserver repeats the random `nonce` when it refuses the machine. Only apiservers see it, so an error
    that they merely pass on from a node or a webhook cannot be mistaken for a refusal.
    """

    name: str
    address: str
    nonce: str

    @classmethod
    def of_agent(cls, agent: str) -> Claimant | None:
        """Return the machine that a user agent names, if it names one."""
        after_prefix = agent.partition(_PREFIX)[2]
        parts = after_prefix.partition(" ")[0].split("/")
        return cls(*parts) if len(parts) == len(cls._fields) else None

    def refusal(self, first: str) -> UnavailableError:
        """Return the error that says that the machine at the address `first` has this name."""
        error = UnavailableError(f"the machine at {first} is already {self.name}")
        error.details = {_REFUSED: self.nonce}
        return error


@dataclass
class OwnMachine:
    """The machine of this process. `on_refusal` gets the message of each refusal."""

    claimant: Claimant | None = None
    on_refusal: Callable[[str], None] = lambda _: None

    @property
    def agent(self) -> str:
        """The text that is appended to the user agent."""
        return _PREFIX + "/".join(self.claimant) if self.claimant else ""

    def notice(self, error: BaseException) -> None:
        """Call `on_refusal` if this error of a call is a refusal of this machine."""
        if (
            self.claimant
            and isinstance(error, H9sError)
            and error.details.get(_REFUSED) == self.claimant.nonce
        ):
            self.on_refusal(error.message)


#: A supervisor fills this in before it forks its daemons, so that it holds for all of their clients.
OWN = OwnMachine()
