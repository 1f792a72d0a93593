"""Leases that are acquired by one process and adopted by another."""

from __future__ import annotations

import math
import os
from contextlib import suppress
from dataclasses import dataclass, field

from ._claim import Claim
from ._clock import Span, now
from ._core import Core
from ._errors import Error, LockLost, Rejected, Unavailable
from ._http import Json
from ._link import CONNECTIONS, Link, Wanted
from ._loop import sleep
from ._router import MOVES
from ._terms import Terms

_ENDED = ("lease_ended", "lease_unknown", "not_holder", "revoked")
_TICK = 0.25
# The server keeps a waiting lease queued for 6 s after its last request.
_BLOCK_FOR = 4.0
_MAX_POLL_INTERVAL = 1.0


@dataclass(frozen=True)
class Lease:
    """Locks that are controlled by a secret instead of a session. They are not renewed until a process adopts them."""

    path: str
    token: int
    floor: int
    secret: str = field(repr=False)


async def _release(core: Core, link: Link, credentials: Json) -> bool:
    """Returns False if the lease had ended."""
    end = now() + core.timeout
    try:
        await link.call("LeaseService/Release", credentials, lambda: now() < end)
    except Error as error:
        return error.reason not in _ENDED
    return True


class LeaseRequest(Claim):
    """Starts acquiring a lease, and releases it again unless the caller calls `keep`."""

    def __init__(self, core: Core, terms: Terms, ttl: float) -> None:
        super().__init__(core, terms)
        self.check_breaker()
        first, *others = [{"path": path} for path in terms.paths]
        self._request = {
            **first, "additionalLocks": others, "link": terms.link, "ttlMs": round(ttl * 1000), "label": core.label, "host": core.hostname,
        }
        self._ttl, self._secret = ttl, ""
        self._kept = False
        core.submit(self, self.run)

    async def acquire(self) -> None:
        while not self.stopped and not self.holding.fences:
            # Use a new secret for each attempt, so that two clusters never have leases with the same secret.
            self.core.loop.spawn(self.release())
            self._secret, self.holding.queued = "", False
            await self.wait_for_turn()
            try:
                await self._attempt(self.target.choose())
            except Error as error:
                if error.reason in MOVES:
                    self.target.link.progress_at = now()
                    await self.target.redirect(error)
                elif not isinstance(error, Unavailable) and error.reason != "lease_ended":
                    raise

    async def _attempt(self, link: Link) -> None:
        def wanted_here() -> bool:
            return not self.stopped and not self.target.is_outdated()

        self._secret = os.urandom(16).hex()
        while not self.holding.fences:
            response = await link.call("LeaseService/Acquire", self._body(poll=True), wanted_here, self.terms.trace_header)
            link.progress_at = now()
            self.core.unqueued.leave(self)
            if not response.get("queued"):
                self.holding.add(response)
            elif not self.stopped:
                self.holding.queued = True
                await self._wait_in_queue(link)

    async def _wait_in_queue(self, link: Link) -> None:
        """Long polling detects the grant sooner but ties up a connection, so only a few waiters use it."""
        if link.blocking_waits >= CONNECTIONS:
            await self.holding.changed.wait(min((now() - self.began) / 4, self._ttl / 4, _MAX_POLL_INTERVAL))
            return
        link.blocking_waits += 1
        retry_at = now() + _TICK
        try:
            with suppress(Unavailable):
                self.holding.add(await link.attempt("LeaseService/Acquire", self._body(poll=False), self.terms.trace_header, _BLOCK_FOR))
                return
            await sleep(retry_at - now())
        finally:
            link.blocking_waits -= 1

    def _body(self, *, poll: bool) -> Json:
        wait_ms = -1 if self.terms.wait else 0
        if 0 < self.terms.wait < math.inf:
            wait_ms = max(round(min(self.began + self.terms.wait - now(), 2e6) * 1000), 1)
        return {**self._request, "secret": self._secret, "waitMs": wait_ms, "poll": poll}

    def stop(self) -> None:
        if not self.stopped and not self.granted and self.holding.queued:  # this ends a blocking request
            self.core.post(lambda: self.core.loop.spawn(self.release()))
        super().stop()

    async def release(self) -> bool:
        return self._kept or not self._secret or await _release(self.core, self.target.link, {"secret": self._secret})

    def keep(self) -> Lease:
        self._kept = True
        self.stop()
        if loss := self.loss():
            raise loss
        return Lease(self.terms.paths[0], *self.holding.fences[self.terms.paths[0]], self._secret)


class Adoption(Claim):
    """Adopts a lease and extends it until the application releases it."""

    def __init__(self, core: Core, terms: Terms, outer: Claim | None) -> None:
        super().__init__(core, terms, outer)
        self._credentials = {"secret": terms.secret, "adopter": os.urandom(16).hex()}
        self.margin = core.ttl / 6 if terms.margin is None else terms.margin

    async def acquire(self) -> None:
        try:
            response = await self._find()
        except Rejected as error:
            raise LockLost(str(error), error.reason) if error.reason in _ENDED else error from None
        for grant in response, *response.get("additionalGrants", ()):
            self.holding.add(grant)
        self.terms = self.holding.terms = self.terms._replace(paths=tuple(self.holding.fences))
        self.core.loop.spawn(self._renew())

    async def _find(self) -> Json:
        """Tries every cluster, since the secret does not identify one."""
        outcomes: dict[Link, Json | Error | None] = {}
        router, searching = self.core.router, True

        async def ask(link: Link) -> None:
            try:
                outcomes[link] = await self._extend("Adopt", link, lambda: searching and not link.removed)
                if self.stopped and not self.granted:  # no other process can adopt it now
                    await _release(self.core, link, self._credentials)
            except Error as error:
                while searching and error.reason == "lease_unknown" and await link.is_federated() and not await router.fetch(link):
                    await sleep(_TICK)  # its routing table may list more clusters
                outcomes[link] = error
            self.holding.changed.notify()

        try:
            while not self.stopped:
                links, errors = router.links(), []
                for link in links:
                    if link not in outcomes:
                        outcomes[link] = None
                        self.core.loop.spawn(ask(link))
                    outcome = outcomes[link]
                    if isinstance(outcome, Error):
                        errors.append(outcome)
                        continue
                    self.target.link = link  # this cluster has the lease or has not responded
                    if outcome:
                        return outcome
                telling = [error for error in errors if error.reason != "lease_unknown"]
                if len(errors) == len(links) or any(error.reason in (*_ENDED, "adopted") for error in telling):
                    raise (telling or errors)[0]
                await self.holding.changed.wait(_TICK)
        finally:
            searching = False
        raise self.target.unavailable()

    async def _extend(self, method: str, link: Link, wanted: Wanted) -> Json:
        validity = Span()

        def before_attempt() -> bool:
            nonlocal validity
            validity = Span()
            return wanted()

        response = await link.call("LeaseService/" + method, {**self._credentials, "ttlMs": round(self.core.ttl * 1000)}, before_attempt)
        validity.length = response.get("validForMs", 0) / 1000
        self.holding.validity = validity.left
        return response

    async def _renew(self) -> None:
        """Continues after a loss or a close, because the server may still have the lease and the work may still be running."""
        due = Span(self.core.ttl / 6)
        while not self.stopped and not self.holding.ended:
            await self.holding.changed.wait(_TICK)
            try:
                if not due.left():
                    due = Span(due.length)
                    await self._extend("Extend", self.target.link, self.wanted)
            except Error as error:
                if error.reason == "revoked":
                    self.holding.revoke(str(error))
                    await sleep(self.margin)
                    self.stop()
                elif error.reason in _ENDED:
                    self.holding.end(str(error), error.reason)

    async def release(self) -> bool:
        return not self.holding.fences or await _release(self.core, self.target.link, self._credentials)
