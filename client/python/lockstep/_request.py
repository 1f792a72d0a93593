"""Sessionless requests for rate limits and run records."""

from collections.abc import Sequence

from ._clock import now
from ._core import BackgroundCall, ClientCore
from ._errors import Rejected
from ._http import Json
from ._link import ClusterLink, WantedCheck
from ._lock_call import LockCall
from ._lock_spec import LockSpec
from ._router import RouteTarget


class RoutedRequest(BackgroundCall[Json]):
    """Sends an idempotent request to the cluster that owns its path."""

    def __init__(self, core: ClientCore, method: str, body: Json, *, pin_once_sent: bool = False) -> None:
        super().__init__(core, RouteTarget(core.router, body["path"]))
        self.start(
            lambda is_wanted: self.target.call(lambda link, here: link.call(method, body, here), is_wanted, pin_once_sent=pin_once_sent)
        )


class WaitingRequest(LockCall):
    """Like RoutedRequest, but handles outages and moves the same way as a lock request."""

    response: Json
    pin_once_sent = False

    def __init__(self, core: ClientCore, method: str, body: Json, wait: float) -> None:
        super().__init__(core, LockSpec((body["path"],), {}, wait))
        self.method, self.body = method, body

    async def send(self, enclosing: Sequence[LockCall] = ()) -> Json:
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

    async def _send_to(self, link: ClusterLink, is_wanted: WantedCheck) -> Json:
        try:
            return await link.call(self.method, self.body, is_wanted)
        except Rejected:
            link.progress_at = now()  # a move is not an outage
            raise
