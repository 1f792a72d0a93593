"""Keeps the last good addresses of a name, because the DNS server may die together with the leader."""

from __future__ import annotations

import math
import socket
from concurrent.futures import Future, wait
from time import monotonic

from . import _background
from ._files import split_address

_PATIENCE = 0.05
_REFRESH_EVERY = 30.0


class Name:
    """The address of one node."""

    def __init__(self, address: str) -> None:
        self._address = address
        self._good: list[str] = []
        self._asked_at = -math.inf
        self._lookup: Future[None] | None = None

    def prefetch(self) -> None:
        if monotonic() - self._asked_at > _REFRESH_EVERY:
            self._look_up()

    def dial(self, seconds: float) -> socket.socket:
        """Blocks. An answer of the DNS that comes too late counts for the next call."""
        lookup = self._look_up()
        if self._good:
            wait([lookup], _PATIENCE)
        else:
            lookup.result()
        (*others, last), port = self._good, split_address(self._address)[1]
        for host in others:
            try:
                return socket.create_connection((host, port), seconds)
            except OSError:
                continue
        return socket.create_connection((last, port), seconds)

    def _look_up(self) -> Future[None]:
        if self._lookup and not self._lookup.done():
            return self._lookup
        lookup: Future[None] = Future()
        self._lookup, self._asked_at = lookup, monotonic()

        def ask() -> None:
            try:
                found = socket.getaddrinfo(*split_address(self._address), type=socket.SOCK_STREAM)
                self._good = [str(info[4][0]) for info in found]
                lookup.set_result(None)
            except Exception as error:
                lookup.set_exception(error)

        _background.in_thread(ask)
        return lookup
