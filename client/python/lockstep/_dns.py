"""Caches the last successful DNS lookup, because the DNS server may fail at the same time as the leader."""

import math
from typing import Any

from . import _native
from ._clock import now
from ._config_files import split_address
from ._loop import Condition, EventLoop

_CACHE_FALLBACK_DELAY = 0.05
_REFRESH_INTERVAL = 30.0


class CachingResolver:
    """The address of one node."""

    def __init__(self, loop: EventLoop, address: str) -> None:
        host, self._port = split_address(address)
        self._loop, self._host = loop, host.encode()
        self._looked_up_at = -math.inf
        self._pending_lookup: Condition | None = None
        self._error = OSError("DNS lookup timed out")
        try:
            self._cached_addresses, self._is_ip_address = self._resolve(_native.sockets.AI_NUMERICHOST), True
        except OSError:
            self._cached_addresses, self._is_ip_address = [], False

    def prefetch(self) -> None:
        if not self._is_ip_address and now() - self._looked_up_at > _REFRESH_INTERVAL:
            self._start_lookup()

    async def addresses(self, seconds: float) -> list[Any]:
        """Returns getaddrinfo results. A late DNS response is cached for the next call."""
        if not self._is_ip_address:
            await self._start_lookup().wait(_CACHE_FALLBACK_DELAY if self._cached_addresses else seconds)
        if not self._cached_addresses:
            raise OSError(str(self._error))
        return self._cached_addresses

    def _resolve(self, flags: int) -> list[Any]:
        return list(_native.sockets.getaddrinfo(self._host, self._port, 0, _native.sockets.SOCK_STREAM, 0, flags))

    def _start_lookup(self) -> Condition:
        if self._pending_lookup:
            return self._pending_lookup
        pending = self._pending_lookup = Condition()
        self._looked_up_at = now()

        def resolve() -> None:
            try:
                self._cached_addresses = self._resolve(0)
            except OSError as error:
                self._error = error
            self._loop.call_soon(finish)

        def finish() -> None:
            self._pending_lookup = None
            pending.notify()

        try:
            _native.start_thread(resolve, ())
        except RuntimeError:  # interpreter shutdown or thread limit
            resolve()
        return pending
