"""Leases, which one process takes and another one adopts."""

from __future__ import annotations

import math
import os
from collections.abc import Callable
from dataclasses import dataclass, field

from ._claim import Claim
from ._clock import Span, now
from ._core import Core
from ._errors import Error, LockLost, Rejected, Unavailable
from ._holding import Holding
from ._http import Json
from ._link import RPC_TIMEOUT, Link
from ._loop import sleep
from ._owners import current_actor
from ._router import MOVES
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


async def _release(core: Core, link: Link, secret: str) -> bool:
    """Returns False if the lease had ended."""
    end = now() + core.timeout
    try:
        await link.call("LeaseService/Release", {"secret": secret}, lambda: now() < end)
    except Error as error:
        return error.reason not in _ENDED
    return True


class LeaseRequest(Claim):
    """Takes a lease, and releases it unless the caller takes it over by setting `kept`."""

    def __init__(self, core: Core, terms: Terms, locks: list[Json] | None = None) -> None:
        super().__init__(core, terms)
        core.reject_in_outage(self.target.link, terms.wait)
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
        request = {**first, "and": others, "link": terms.link, "ttlMs": round((terms.ttl or 0) * 1000)}
        request.update(label=self.core.label, host=self.core.hostname)
        while not self.given_up:
            left = min(self.began + terms.wait - now(), 2e6)
            wait_ms = -1 if terms.wait == math.inf else max(round(left * 1000), 1) if terms.wait else 0
            link = self._choose_cluster()
            # A short wait must notice a silent cluster in time to ask the others for their routes.
            timeout = RPC_TIMEOUT if link.federated and terms.wait < RPC_TIMEOUT else 4
            sent, self._sent = now(), True
            try:
                # The service keeps its place for 6 s after a request has ended.
                body = {**request, "secret": self.secret, "waitMs": wait_ms}
                answer = await link.attempt("LeaseService/Acquire", body, terms.trace_header, timeout)
                self.holding.add(answer)
                return
            except Unavailable:
                if now() - sent >= 4 and link.answered_at > sent:  # that silence was a wait in the queue
                    self._heard_at = now()
                tries += 1
                await link.back_off(tries)
            except Rejected as error:
                if error.reason in MOVES:
                    self._heard_at = now()
                    self._sent = tries > 0  # a copy without an answer may still arrive
                    await self.target.redirect(error)
                elif error.reason == "lease_ended":
                    self.secret = os.urandom(16).hex()  # it has lost its place
                else:
                    raise

    def _choose_cluster(self) -> Link:
        """A request that leaves a cluster is withdrawn there, and gets a new secret. So no secret has two leases."""
        if self._sent and self.target.is_outdated():
            self.core.loop.spawn(_release(self.core, self.target.link, self.secret))
            self.secret = os.urandom(16).hex()
        return self.target.choose()

    def give_up(self) -> None:
        waiting = not self.given_up and not self.granted
        super().give_up()
        if waiting:  # the request may be at a node
            self.core.loop.call(lambda: self.core.loop.spawn(self.give_back()))

    async def give_back(self) -> bool:
        return self.kept or not self._sent or await _release(self.core, self.target.link, self.secret)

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
            answer = await self._find()
        except Rejected as error:
            raise LockLost(str(error), error.reason) if error.reason in _ENDED else error from None
        for grant in answer, *answer.get("and", ()):
            self.holding.add(grant)
        self.holding.paths = tuple(self.holding.fences)
        self.terms = self.terms._replace(paths=self.holding.paths)
        self._request["token"] = answer["token"]
        self._scope.leases.add(self)
        self.core.loop.spawn(self._renew())

    async def _find(self) -> Json:
        """A secret does not name its cluster, so this extends the lease at all of them. It is unknown only if all say so."""
        outcomes: dict[Link, tuple[Json, Span] | Error | None] = {}
        router, searching = self.core.router, True

        async def ask(link: Link) -> None:
            try:
                outcomes[link] = await self._extend(link, lambda: searching and not link.removed)
            except Error as error:
                while searching and error.reason == "lease_unknown" and await link.is_federated() and not await router.fetch(link):
                    await sleep(_TICK)  # its table may have further clusters
                outcomes[link] = error
            self.holding.changed.notify()

        try:
            while not self.given_up:
                links, errors = router.links(), []
                for link in links:
                    if link not in outcomes:
                        outcomes[link] = None
                        self.core.loop.spawn(ask(link))
                    outcome = outcomes[link]
                    if isinstance(outcome, Error):
                        errors.append(outcome)
                        continue
                    self.target.link = link  # it has the lease, or has not answered
                    if outcome:
                        answer, self._validity = outcome
                        return answer
                telling = [error for error in errors if error.reason != "lease_unknown"]
                if len(errors) == len(links) or any(error.reason in _ENDED for error in telling):
                    raise (telling or errors)[0]
                await self.holding.changed.wait(_TICK)
        finally:
            searching = False
        raise self.target.unavailable()

    async def _extend(self, link: Link, wanted: Callable[[], bool]) -> tuple[Json, Span]:
        sent = Span()
        answer = await link.call("LeaseService/Extend", self._request, wanted)
        sent.length = answer.get("validForMs", math.inf) / 1000
        return answer, sent

    async def _renew(self) -> None:
        due = Span(self.core.ttl / 6)
        while not self.problem():
            await self.holding.changed.wait(_TICK)
            try:
                if not due.left():
                    due = Span(due.length)
                    _, self._validity = await self._extend(self.target.link, lambda: not self.given_up and not self.loss())
            except Error as error:
                if error.reason == "revoked":
                    self.holding.revoke(str(error))
                elif error.reason in _ENDED:
                    self.holding.end(str(error), error.reason)

    async def give_back(self) -> bool:
        self._scope.leases.discard(self)
        # After a failure, the program may try again.
        return not self.granted or await _release(self.core, self.target.link, self._request["secret"])
