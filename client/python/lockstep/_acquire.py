"""Acquires locks in a session, and enforces the nesting rules. This runs in the background thread."""

from __future__ import annotations

import math
from contextlib import suppress

from . import _reads
from ._claim import Claim
from ._clock import HOLD_FACTOR, Span, now
from ._core import Core
from ._errors import Deadlock, Error, NotAcquired, Rejected, Unavailable, copy_error
from ._holding import Holding
from ._http import Json
from ._link import Link, Wanted
from ._loop import Signal
from ._router import MOVES
from ._session import Session
from ._terms import Terms

_FIRST_REPORT = 10.0
_POLL = 0.05


class _Owner:
    """The server never makes an owner wait for itself, so its claims must be strictly nested."""

    def __init__(self, number: int, lease: Claim | None) -> None:
        self.number, self.lease = number, lease
        self.claims: list[SessionClaim] = []  # outermost first
        self.releasing: list[Link] = []  # one entry for each release or withdrawal in flight

    def is_settled(self, link: Link) -> bool:
        return link not in self.releasing and not any(claim.stopped and claim.target.link is link for claim in self.claims)


class SessionClaim(Claim):
    def __init__(self, core: Core, terms: Terms, outer: Claim | None) -> None:
        super().__init__(core, terms, outer)
        self.margin = min(core.ttl, terms.hold or math.inf) / 6 if terms.margin is None else terms.margin
        self._owner: _Owner = outer._owner if isinstance(outer, SessionClaim) else _Owner(self.number + 1, outer)
        self._session: Session | None = None
        self._report_at = math.inf if terms.campaign else self.began + _FIRST_REPORT

    def stack(self) -> list[Claim]:
        lease = self._owner.lease
        return [*(lease.stack() if lease else ()), *self._owner.claims]

    def heard_at(self) -> float:
        session = self._session
        return session.heard_at if session and self.holding.queued else super().heard_at()

    async def acquire(self) -> None:
        self._push()
        enclosing = self._enclosing()
        if loss := next(filter(None, map(Claim.loss, enclosing)), None):
            raise loss
        if self._reenter():
            return
        self.check_breaker()
        for claim in enclosing:
            claim.nested_waiters.add(self)
        try:
            # Requeue the request if its session or grant expires before the caller can use it.
            while not self.stopped and not await self._attempt():
                self.target.link.progress_at = now()
                self._discard_attempt()
        except NotAcquired as error:
            self.core.unqueued.leave(self)
            if isinstance(error, Deadlock) or not self.core.may_explain():
                raise
            raise NotAcquired(f"{error}{await self._name_holders(0.25)}", error.reason) from None
        finally:
            for claim in enclosing:
                claim.nested_waiters.remove(self)

    async def release(self) -> bool:
        self.outer = None  # otherwise hand-over-hand locking would retain every earlier claim
        if self in self._owner.claims:
            self._owner.claims.remove(self)
        return await self._free(self._session, self.holding)

    async def extend(self, seconds: float, wanted: Wanted) -> None:
        assert self._session
        holding, hold = self.holding, Span(seconds * HOLD_FACTOR)
        for path in holding.fences:
            await self._session.send("LockService/Extend", {**holding.identify(path), "holdNs": round(seconds * 1e9)}, wanted)
        if hold.left() > holding.hold_left():
            holding.hold = hold

    def _enclosing(self) -> list[Claim]:
        return [claim for claim in self.stack() if claim is not self and not claim.stopped]

    def _push(self) -> None:
        """Pushes this claim onto its owner's stack."""
        outer, claims = self.outer, self._owner.claims
        if isinstance(outer, SessionClaim):
            if outer not in claims:
                raise outer.loss() or Rejected(f"the outer grant {outer.terms.paths[0]} was released", "invalid")
            if child := next((claim for claim in claims[claims.index(outer) + 1 :] if not claim.stopped), None):
                raise Rejected(
                    f"the outer grant {outer.terms.paths[0]} already has a nested call, for {child.terms.paths[0]}: acquire both in one "
                    "request with lock(a, b), nest this call in the inner grant with within=, or make it independent with detached=True",
                    "second_child",
                )
        claims.append(self)

    def _reenter(self) -> bool:
        """Shares an enclosing grant of the same lock, or rejects a request that would wait for its caller."""
        terms = self.terms
        for claim in self._enclosing():
            held = claim.holding.terms
            if not isinstance(claim, SessionClaim) or claim._owner is not self._owner:
                if held.overlaps(terms):
                    raise _self_wait(held, "an adopted lease does not share its owner with other calls")
            elif set(held.paths) & set(terms.paths):
                if not held.covers(terms):
                    raise _self_wait(held, "that grant does not cover this request, so release it first")
                if not terms.reentrant and not held.shared:
                    raise _self_wait(held, "pass reentrant=True to share that grant, or detached=True to wait for it")
                if (terms.margin or 0) > claim.margin:
                    raise Rejected(f"the outer grant has a margin of only {claim.margin:g} s: set the margin there", "invalid")
                self._session, self.holding, self.margin = claim._session, claim.holding, claim.margin
                self.target.link = claim.target.link
                self.holding.users += 1
                return True
        return False

    async def _choose_cluster(self) -> Link:
        """Rejects an unlimited wait while holding a lock in another cluster, because a deadlock would go undetected."""

        def foreign() -> Claim | None:
            link = self.target.choose()
            return next((claim for claim in self._enclosing() if claim.target.link is not link), None)

        outer = foreign()
        if outer and self.terms.wait == math.inf:
            await self.core.router.fetch(outer.target.link)  # the routes may be outdated
            if outer := foreign():
                where = f"this call runs under {outer.terms.paths[0]} of cluster {outer.target.link.cluster}"
                why = f"a deadlock with cluster {self.target.link.cluster} cannot be detected"
                raise Rejected(f"{where}, and {why}: set a timeout with `wait`", "cross_shard")
        return self.target.link

    async def _attempt(self) -> bool:
        """Sends the request once, and returns whether the application may start its work."""
        await self.wait_for_turn()
        link = await self._choose_cluster()
        while not self.stopped and not self._owner.is_settled(link):
            await self._wait(_POLL)
        if self.stopped:
            return False
        session = self._session = self.core.session(link)
        holding = self.holding = session.acquire(self.terms, self._owner.number, self.began + self.terms.wait, self.margin)
        while not self.stopped and not holding.settled and not holding.error:
            if holding.queued:
                self.core.unqueued.leave(self)
            elif self.target.is_outdated():
                return False
            await self._wait(math.inf)
        if holding.error and holding.error.reason in MOVES:
            await self.target.redirect(holding.error)
            return False
        if holding.error:
            raise copy_error(holding.error)
        if self.stopped or not holding.is_complete():
            return False
        self.core.unqueued.leave(self)
        return await self._confirm(session)

    def _discard_attempt(self) -> None:
        """Withdraws the last request in the background, because its cluster may never respond."""
        if not self.stopped:
            self.core.loop.spawn(self._free(self._session, self.holding))
            self._session, self.holding = None, Holding(self.terms)

    async def _free(self, session: Session | None, holding: Holding) -> bool:
        holding.users -= 1
        if holding.users or not session:
            return True
        self._owner.releasing.append(session.link)
        intact = await session.free(holding)
        self._owner.releasing.remove(session.link)
        return intact

    async def _confirm(self, session: Session) -> bool:
        """Makes sure that a new grant is valid for longer than its margin."""
        holding = self.holding
        try:
            if self.terms.hold and not holding.hold:  # the grant event may have been delayed arbitrarily
                hold = Span()
                request: Json = {**holding.identify(self.terms.paths[0]), "forHoldTime": True}
                response = await session.call("LockService/Validate", request, self.wanted)
                hold.length = int(response["validated"].get("holdRemainingNs", 0)) / 1e9 * HOLD_FACTOR
                holding.hold = hold
            if self.terms.value:
                await self.set_value(self.terms.value, self.wanted, until_released=True)
        except Error as error:
            if not isinstance(error, Unavailable) and error.reason not in ("not_holder", "revoked"):
                raise
            return False
        while not self.stopped and not holding.must_stop and holding.validity() <= self.margin + session.ttl / 6:
            await holding.changed.wait(_POLL)
        return not holding.must_stop and holding.hold_left() > self.margin

    async def _wait(self, seconds: float) -> None:
        if now() >= self._report_at:
            self._report_at = now() + 2 * (now() - self.began)
            if self.core.may_explain():
                self.core.loop.spawn(self._report_wait())
        await self.holding.changed.wait(min(seconds, self._report_at - now()))

    async def _report_wait(self) -> None:
        moving = self.target.rejection and not self.holding.queued
        holders = f"; {self.target.unavailable()}" if moving else await self._name_holders(2)
        if holders.endswith(self.core.label):
            holders += "; if this call runs under that grant, pass it as within="
        self.core.warn(self.host, f"still waiting for {', '.join(self.terms.paths)} after {now() - self.began:.0f} s{holders}")

    async def _name_holders(self, seconds: float) -> str:
        """Returns a clause that names a blocking holder, or "" if the server does not respond in time."""
        found, done, end = [""], Signal(), now() + seconds

        async def ask() -> None:
            with suppress(Error):
                found[0] = await _reads.name_holders(self.target.link, self.terms.paths, lambda: now() < end)
            done.notify()

        self.core.loop.spawn(ask())
        await done.wait(seconds)
        return found[0]


def _self_wait(held: Terms, advice: str) -> Deadlock:
    return Deadlock(f"this call is nested in {held.paths[0]} and would wait for itself: {advice}", "deadlock")
