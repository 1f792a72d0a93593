"""Sessionless requests for rate limits and run records."""

from collections.abc import Sequence
from typing import TYPE_CHECKING

from ._clock import now
from ._core import BackgroundCall, ClientCore
from ._errors import Rejected
from ._link import ClusterLink, WantedCheck
from ._lock_call import LockCall
from ._lock_spec import LockSpec
from ._router import RouteTarget

if TYPE_CHECKING:
    from ._messages import ClientFrame, NodeFrame


class RoutedRequest(BackgroundCall["NodeFrame"]):
    """Sends an idempotent request to the cluster that owns its path."""

    def __init__(self, core: ClientCore, path: str, request: ClientFrame, *, pin_once_sent: bool = False) -> None:
        super().__init__(core, RouteTarget(core.router, path))
        self._request, self._pin_once_sent = request, pin_once_sent
        self.start(self._send)

    async def _send(self, is_wanted: WantedCheck) -> NodeFrame:
        return await self.target.call(lambda link, here: link.call(self._request, here), is_wanted, pin_once_sent=self._pin_once_sent)


class WaitingRequest(LockCall):
    """Like RoutedRequest, but handles outages and moves the same way as a lock request."""

    response: NodeFrame
    pin_once_sent = False

    def __init__(self, core: ClientCore, path: str, request: ClientFrame, wait: float) -> None:
        super().__init__(core, LockSpec((path,), {}, wait))
        self.request = request

    async def send(self, enclosing: Sequence[LockCall] = ()) -> NodeFrame:
        """Waits in the application's thread or task. The loss of an enclosing lock ends the wait."""
        self.check_breaker()
        try:
            for call in enclosing:
                call.nested_waiters.add(self)
            await self.start(lambda _: self.acquire()).wait()
        finally:
            for call in enclosing:
                call.nested_waiters.discard(self)
        return self.response

    async def acquire(self) -> None:
        self.response = await self.target.call(self._send_to, self.is_wanted, pin_once_sent=self.pin_once_sent)

    async def _send_to(self, link: ClusterLink, is_wanted: WantedCheck) -> NodeFrame:
        try:
            return await link.call(self.request, is_wanted)
        except Rejected:
            link.progress_at = now()  # a move is not an outage
            raise
