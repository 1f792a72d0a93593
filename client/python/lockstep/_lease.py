"""Leases, which one process takes and another one adopts."""

from __future__ import annotations

import math
import os
from dataclasses import dataclass, field

from ._claim import Claim
from ._clock import Span, now
from ._core import Core
from ._errors import Error, LockLost, Refused, Unavailable
from ._holding import Holding
from ._http import Json
from ._owners import current_actor
from ._terms import Terms

_ENDED = ("lease_ended", "lease_unknown", "not_holder", "revoked")
_TICK = 0.25


@dataclass(frozen=True)
class Lease:
    """Locks that belong to whoever knows the secret. Nothing extends them until a process adopts them."""

    path: str
    token: int
    floor: int
    secret: str = field(repr=False)


async def _release(core: Core, secret: str) -> bool:
    """Returns False if the lease had ended."""
    end = now() + core.timeout
    try:
        await core.link.call("LeaseService/Release", {"secret": secret}, lambda: now() < end)
    except Error as error:
        return error.reason not in _ENDED
    return True


class LeaseRequest(Claim):
    """Takes a lease, and releases it unless the caller takes it over by setting `kept`."""

    def __init__(self, core: Core, terms: Terms, locks: list[Json] | None = None) -> None:
        core.refuse_in_outage(terms.wait)
        super().__init__(core, terms)
        self._locks = locks or [{"path": path, **terms.mode} for path in terms.paths]
        self.secret, self.kept = os.urandom(16).hex(), False
        self._sent = False
        self.holding.validity = lambda: math.inf
        self._heard_at = -math.inf

    def heard_at(self) -> float:
        return self._heard_at

    async def obtain(self) -> None:
        terms, tries = self.terms, 0
        first, *others = self._locks
        request = {**first, "and": others, "label": self.core.label, "link": terms.link, "ttlMs": round((terms.ttl or 0) * 1000)}
        while not self.given_up:
            left = min(self.began + terms.wait - now(), 2e6)
            wait_ms = -1 if terms.wait == math.inf else max(round(left * 1000), 1) if terms.wait else 0
            sent, self._sent = now(), True
            try:
                # The service keeps its place for 6 s after a request has ended.
                body = {**request, "secret": self.secret, "waitMs": wait_ms}
                answer = await self.core.link.attempt("LeaseService/Acquire", body, terms.trace_header, 4)
                self.holding.add(answer)
                return
            except Unavailable:
                if now() - sent >= 4 and self.core.link.answered_at > sent:  # that silence was a wait in the queue
                    self._heard_at = now()
                tries += 1
                await self.core.link.back_off(tries)
            except Refused as error:
                if error.reason != "lease_ended":
                    raise
                self.secret = os.urandom(16).hex()  # it has lost its place

    def give_up(self) -> None:
        waiting = not self.given_up and not self.granted
        super().give_up()
        if waiting:  # the request may be at a node
            self.core.loop.call(lambda: self.core.loop.spawn(self.give_back()))

    async def give_back(self) -> bool:
        return self.kept or not self._sent or await _release(self.core, self.secret)

    def keep(self) -> Lease:
        self.kept = True
        self.give_up()
        if loss := self.loss():
            raise loss
        return Lease(self.terms.paths[0], *self.holding.fences[self.terms.paths[0]], self.secret)


class Adoption(Claim):
    """Extends a lease until the program releases it."""

    def __init__(self, core: Core, terms: Terms, secret: str) -> None:
        super().__init__(core, terms)
        self._request: Json = {"secret": secret, "ttlMs": round(core.ttl * 1000)}
        self._validity = Span()
        self._scope = current_actor().scopes(core)[0]
        self.holding = Holding(terms.paths, 0, lambda: self._validity.left())
        self.margin = core.ttl / 6 if terms.margin is None else terms.margin

    async def obtain(self) -> None:
        try:
            answer = await self._extend()
        except Refused as error:
            raise LockLost(str(error), error.reason) if error.reason in _ENDED else error from None
        for grant in answer, *answer.get("and", ()):
            self.holding.add(grant)
        self.holding.paths = tuple(self.holding.fences)
        self.terms = self.terms._replace(paths=self.holding.paths)
        self._request["token"] = answer["token"]
        self._scope.leases.add(self)
        self.core.loop.spawn(self._renew())

    async def _extend(self) -> Json:
        sent = Span()
        answer = await self.core.link.call("LeaseService/Extend", self._request, lambda: not self.given_up and not self.loss())
        sent.length = answer.get("validForMs", math.inf) / 1000
        self._validity = sent
        return answer

    async def _renew(self) -> None:
        due = Span(self.core.ttl / 6)
        while not self.problem():
            await self.holding.changed.wait(_TICK)
            try:
                if not due.left():
                    due = Span(due.length)
                    await self._extend()
            except Error as error:
                if error.reason == "revoked":
                    self.holding.revoke(str(error))
                elif error.reason in _ENDED:
                    self.holding.end(str(error), error.reason)

    async def give_back(self) -> bool:
        self._scope.leases.discard(self)
        return not self.granted or await _release(self.core, self._request["secret"])  # after a failure, the program may try again
