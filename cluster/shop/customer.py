"""A client that places numbered orders in the shop, and records each one that is confirmed."""

from __future__ import annotations

import http.client
import socket

from cluster.lab.bare.commits import ApplicationError, CommitRecorder
from cluster.lab.machines import Machine


class Customer(CommitRecorder):
    """Keeps its connection until a request fails, as a browser or a proxy does."""

    def __init__(self, client: Machine | None, address: tuple[str, int]) -> None:
        super().__init__(client, address, lambda connection: _Session(self, connection))
        #: The version of the application that has confirmed the last order.
        self.version = ""


class _Session:
    """A table is the name of a customer, and a row is the number of an order."""

    def __init__(self, customer: Customer, connection: socket.socket) -> None:
        self._customer = customer
        self._http = http.client.HTTPConnection("shop.test")
        self._http.sock, self._http.auto_open = connection, 0

    def create(self, table: str) -> None:
        """A customer needs no account."""

    def insert(self, table: str, row: int) -> None:
        self._customer.version = self._ask("POST", f"/orders/{table}/{row}")

    def rows(self, table: str) -> set[int]:
        return set(map(int, self._ask("GET", f"/orders/{table}").split()))

    def _ask(self, method: str, path: str) -> str:
        try:
            self._http.request(method, path)
            answer = self._http.getresponse()
            text = answer.read().decode()
        except http.client.HTTPException as error:
            raise ApplicationError(repr(error)) from error
        if answer.status != 200:
            raise ApplicationError(f"the shop answers {answer.status}")
        return text
