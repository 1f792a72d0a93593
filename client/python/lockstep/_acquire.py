"""Obtains locks in a session."""

from __future__ import annotations

import math
from collections.abc import Callable
from contextlib import suppress
from itertools import takewhile
from typing import TYPE_CHECKING

from . import _native, _reads
from ._claim import Claim
from ._clock import HOLD_FACTOR, Span, now
from ._errors import Deadlock, Error, NotAcquired, Rejected, Unavailable
from ._holding import Holding
from ._host import current_task
from ._http import Json
from ._loop import Signal
from ._owners import Claims, Owner, overlap
from ._router import MOVES
from ._session import Session
from ._terms import Terms

if TYPE_CHECKING:
    from ._core import Core

_FIRST_REPORT = 10.0
_POLL = 0.05
_REJOIN_AFTER = 3.0
_REJOIN_EVERY = 0.25


class SessionClaim(Claim):
    """`scopes` has what the caller holds, and then what encloses the caller."""

    def __init__(self, core: Core, terms: Terms, scopes: list[Claims], within: SessionClaim | None, *, blocking: bool) -> None:
        super().__init__(core, terms)
        self.scopes, self._within = scopes, within
        self.owner: Owner | None = None
        self._loop_thread = _native.thread_id() if current_task() else None
        self._blocks_loop = blocking and self._loop_thread is not None
        self._report_at = math.inf if terms.campaign else self.began + _FIRST_REPORT
        self._in_line = False
        self._attempt_began = self.began

    def heard_at(self) -> float:
        owner = self.owner
        if self._in_line:
            return now()
        if not owner:
            return self._attempt_began
        return max(self._attempt_began, owner.session.heard_at if self.holding.queued else owner.session.answered_at)

    def wait_deadline(self) -> float:
        deadline, owner = super().wait_deadline(), self.owner
        if owner and not self.holding.queued and not self.target.rejection:  # it may be behind thousands of other requests of this process
            return max(deadline, min(owner.session.answered_at + 1, deadline + self.core.timeout))
        return deadline

    def overdue(self) -> Error:
        if self.holding.queued and now() - self.heard_at() < 1:  # the service does not count the time of an election
            return NotAcquired(f"{self.terms.paths[0]}: others held the lock until the wait was over", "timed_out")
        return super().overdue()

    def _wanted(self) -> bool:
        return not self.given_up

    async def obtain(self) -> None:
        latest = next(reversed(self.scopes[0].all), None)
        outer = self._within = self._within or (latest._within if latest else None)
        if outer:
            # What the other thread takes after that grant is beside this claim, not around it.
            around = Claims()
            for claim in takewhile(lambda claim: claim is not outer, outer.scopes[0].all if outer in outer.scopes[0].all else ()):
                around.add(claim)
            around.add(outer)
            self.scopes = [*self.scopes, around, *outer.scopes[1:]]
        try:
            # A request that ends with its session, or before the program has heard of its grant, needs a new place in the queue.
            while self._wanted() and not await self._attempt():
                self._attempt_began = now()
                await self.give_back()
        except NotAcquired as error:
            if isinstance(error, Deadlock) or not self.core.may_explain():
                raise
            raise NotAcquired(f"{error}{await self._name_holders(0.25)}", error.reason) from None
        self.scopes[0].add(self)

    async def _attempt(self) -> bool:
        self._check_enclosing()
        related = {claim for scope in self.scopes for claim in scope.overlapping(self.terms.paths) if not claim.problem()}
        if self._reenter(related):
            return True
        if not await self._choose_cluster(related):
            return False
        if self._attempt_began == self.began:
            self.core.reject_in_outage(self.target.link, self.terms.wait)
        self._refuse_to_block_the_holder(related)
        owner = self._choose_owner(related)
        if not self._is_free(owner):
            await self._await_turn(owner)
            return False  # the enclosing claims may have ended meanwhile
        session = owner.session
        if (self.terms.margin or 0) > session.ttl / 2:
            raise Rejected(f"the margin exceeds half of the TTL of the outer lock, which is {session.ttl:g} s: lengthen that", "invalid")
        self._join(owner, Holding(self.terms.paths, owner.number, lambda: session.validity.left()))
        holding = self.holding
        holding.trace_header = self.terms.trace_header
        session.holdings.add(holding)
        owner.asking = self
        session.waiting += 1
        self.core.loop.spawn(session.acquire(holding, self._request(), lambda: self._wanted() and not holding.settled))
        apart = not related and len(owner.claims.all) == 1 and any(scope.all for scope in self.scopes)
        while self._wanted() and not holding.settled and not holding.error:
            if apart and self._may_rejoin():
                return False
            if not related and not holding.queued and len(owner.claims.all) == 1 and self.target.is_outdated():
                self._abandon(owner)
                return False
            await self._wait(_REJOIN_AFTER / 3 if apart else math.inf)
        if holding.error and holding.error.reason in MOVES:
            await self._follow_move(holding.error, related)
            return False
        if holding.error:
            raise type(holding.error)(str(holding.error), holding.error.reason)
        if not self._wanted() or len(holding.fences) < len(holding.paths):
            return False
        self._finish_asking(owner)
        return await self._confirm(owner)

    async def _choose_cluster(self, related: set[SessionClaim]) -> bool:
        """Sets the target, or returns False after it has got other routes."""
        target = self.target
        target.link = next(iter(related)).target.link if related else target.choose()  # a held lock never moves
        if not self.core.router.table or self.terms.wait < math.inf:
            return True
        enclosing = (claim for scope in self.scopes for claim in (*scope.all, *scope.leases))
        outer = next((claim for claim in enclosing if claim.target.link is not target.link and not claim.problem()), None)
        if not outer:
            return True
        await self.core.router.fetch(outer.target.link)
        if not related and target.is_outdated():
            return False
        where = f"this call runs under {outer.terms.paths[0]} of cluster {outer.target.link.cluster}"
        why = f"no cluster would see a deadlock with cluster {target.link.cluster}"
        raise Rejected(f"{where}, and {why}: limit it with `wait`", "cross_shard")

    async def _follow_move(self, rejection: Error, related: set[SessionClaim]) -> None:
        if rejection.reason == "moved" and related and len(self.terms.paths) > 1:
            raise Rejected("the locks belong to different clusters: request them one by one", "cross_shard")
        self._attempt_began = now()
        await self.give_back()
        await self.target.redirect(rejection)

    def _abandon(self, owner: Owner) -> None:
        """Withdraws the request in the background, because its cluster may never answer. Nobody else uses the owner."""
        self.holding.users = 0
        self.core.loop.spawn(owner.session.free(self.holding))
        self.holding = Holding(self.terms.paths, 0, lambda: 0.0)
        self._leave(owner)

    def _check_enclosing(self) -> None:
        paths = self.terms.paths
        for scope in self.scopes:
            for lease in scope.leases:
                if overlap(lease.terms.paths, paths) and not lease.problem():
                    raise self._waits_for_itself(lease, "a lease cannot take further locks, and covers those below it")
            for outer in (*scope.overlapping(paths), *map(scope.lost.get, paths)) if self.terms.reentrant else ():
                loss = outer.problem() if outer and not outer.given_up else None
                if loss and loss.reason != "dropped":  # a new grant would hide that others may have had the lock
                    raise loss

    def _join(self, owner: Owner, holding: Holding) -> None:
        self.owner, self.holding = owner, holding
        self.target.link = owner.session.link
        owner.claims.add(self)
        limit = min(owner.session.ttl, self.terms.hold or math.inf)
        self.margin = limit / 6 if self.terms.margin is None else self.terms.margin

    def _finish_asking(self, owner: Owner) -> None:
        if owner.asking is self:
            owner.asking = None
            owner.session.waiting -= 1
        owner.wake_next()

    def _request(self) -> Json:
        terms = self.terms
        first, *others = ({"path": path, **terms.mode} for path in sorted(terms.paths))
        request: Json = {**first, "owner": self.holding.owner, "waitNs": -1 if terms.wait else 0}
        if 0 < terms.wait < math.inf:
            self.holding.wait_until = self.began + terms.wait
        if others:
            request["and"] = others
        if terms.link:
            request["link"] = terms.link
        if terms.hold:
            request["holdNs"] = round(terms.hold * 1e9)
        return request

    def _reenter(self, related: set[SessionClaim]) -> bool:
        """Shares the grants of an enclosing claim, on request. Shared locks always do: they must not queue behind a waiting writer."""
        terms, shared = self.terms, self.terms.mode["mode"] == "MODE_SHARED"
        for outer in related:
            same = outer.terms.mode == terms.mode
            allowed = (same and shared) or (terms.reentrant and (same or outer.terms.mode["mode"] == "MODE_EXCLUSIVE"))
            if allowed and outer.owner and set(terms.paths) <= set(outer.terms.paths):
                self._join(outer.owner, outer.holding)
                self.holding.users += 1
                self.margin = outer.margin
                return True
        return False

    def _waits_for_itself(self, outer: Claim, advice: str) -> Deadlock:
        message = f"this call runs under {outer.terms.paths[0]}, and would wait for itself: {advice}"
        return Deadlock(message, "deadlock" if self.terms.wait else "held")

    def _refuse_to_block_the_holder(self, related: set[SessionClaim]) -> None:
        if not self._blocks_loop or not self.terms.wait:
            return
        for other in self.core.calls.copy() - related - {self}:
            if isinstance(other, SessionClaim) and other._loop_thread == self._loop_thread and not (other.given_up or other.loss()):
                exclusive = "MODE_EXCLUSIVE" in (self.terms.mode["mode"], other.terms.mode["mode"])
                if exclusive and set(self.terms.paths) & set(other.terms.paths):
                    raise Deadlock("this call would block the event loop of the task that it waits for: use `async with`", "deadlock")

    def _choose_owner(self, related: set[SessionClaim]) -> Owner:
        terms = self.terms
        same = [claim for claim in related if set(terms.paths) & set(claim.terms.paths)]
        if same:
            taken = sum({claim.holding: claim.terms.mode.get("permits", math.inf) for claim in same}.values())
            if len(same) == len(related) and taken + terms.mode.get("permits", 0) <= terms.mode.get("of", 0):
                return Owner(self.core.session(self.target.link, terms.ttl))  # an owner has one grant of a lock
            if terms.reentrant or same[0].terms.mode["mode"] == "MODE_SHARED":
                raise self._waits_for_itself(same[0], "that grant does not cover this request, so release it first")
            raise self._waits_for_itself(same[0], "pass detached=True if that grant is for another thread or task, else reentrant=True")
        owners = {claim.owner for claim in related if claim.owner}
        if len(owners) > 1:
            raise self._waits_for_itself(next(iter(related)), "take the upper lock first")
        return owners.pop() if owners else self._unused_outer_owner() or Owner(self.core.session(self.target.link, terms.ttl))

    def _unused_outer_owner(self) -> Owner | None:
        """Sharing the owner of an unrelated lock only lets the service find deadlocks. So it is not worth a wait."""
        enclosing = (claim for scope in self.scopes for claim in reversed(scope.all))
        inner = next((claim for claim in enclosing if claim.target.link is self.target.link and not claim.problem()), None)
        owner = inner.owner if inner else None
        if not owner or owner.session.ttl != (self.terms.ttl or self.core.ttl):
            return None
        return owner if next(reversed(owner.claims.all)) is inner and self._is_free(owner) else None

    def _may_rejoin(self) -> bool:
        """Reports whether to give up the place in the queue and ask as the outer owner, because the wait may be a hidden deadlock."""
        outer = self._unused_outer_owner() if self.holding.queued and now() - self._attempt_began > _REJOIN_AFTER else None
        if not outer or now() - outer.rejoined_at < _REJOIN_EVERY:
            return False
        outer.rejoined_at = now()
        return True

    def _is_within(self, outer: SessionClaim) -> bool:
        return any(outer in scope.all for scope in self.scopes) and not outer.problem()

    def rivals(self, owner: Owner) -> list[SessionClaim]:
        return [other for other in owner.claims.overlapping(self.terms.paths) if not self._is_within(other)]

    def _is_free(self, owner: Owner) -> bool:
        return not owner.asking and not self.rivals(owner)

    def _closes_cycle(self, owner: Owner) -> bool:
        awaited = self.rivals(owner)
        for rival in awaited:
            for inner in owner.line if rival.granted else ():
                if inner._is_within(rival):
                    awaited += [other for other in inner.rivals(owner) if other not in awaited]
        return any(map(self._is_within, awaited))

    async def _await_turn(self, owner: Owner) -> None:
        """The service lets all requests of one owner in. So those that are not nested in each other must exclude each other here."""
        if self._closes_cycle(owner):
            raise Deadlock("calls within one outer lock would wait for each other: release your locks, then try again", "deadlock")
        end = self.began + self.terms.wait
        owner.line[self], self._in_line = None, True
        try:
            while self._wanted() and not self._is_free(owner):
                briefly = owner.asking and not owner.asking.holding.queued
                if now() >= end and not briefly:
                    raise NotAcquired("another call within the same outer lock is ahead", "timed_out" if self.terms.wait else "held")
                await self._wait(max(end - now(), _POLL))
        finally:
            del owner.line[self]
            self._attempt_began, self._in_line = now(), False
            self.core.loop.call(owner.wake_next)  # in case this claim does not use its turn

    async def _wait(self, seconds: float) -> None:
        if now() >= self._report_at:
            self._report_at = now() + 2 * (now() - self.began)
            if self.core.may_explain():
                self.core.loop.spawn(self._report())
        await self.holding.changed.wait(min(seconds, self._report_at - now()))

    async def _report(self) -> None:
        moving = self.target.rejection and not self.holding.queued
        holders = f"; {self.target.unavailable()}" if moving else await self._name_holders(2)
        self.core.warn(self.host, f"still waiting for {', '.join(self.terms.paths)} after {now() - self.began:.0f} s{holders}")

    async def _name_holders(self, seconds: float) -> str:
        """Returns a clause that says who is in the way, or nothing if the service does not tell in time."""
        found, done, end = [""], Signal(), now() + seconds

        async def ask() -> None:
            with suppress(Error):
                found[0] = await _reads.name_holders(self.target.link, self.terms.paths, lambda: now() < end)
            done.notify()

        self.core.loop.spawn(ask())
        await done.wait(seconds)
        return found[0]

    def _names(self, path: str) -> Json:
        return {"owner": self.holding.owner, "path": path, "token": self.holding.fences[path].token}

    async def _confirm(self, owner: Owner) -> bool:
        """Makes sure that the program can begin to work under the grants."""
        holding, session, path = self.holding, owner.session, self.terms.paths[0]
        try:
            if self.terms.hold and not holding.hold:  # the event of the grant may have been on its way for any time
                hold = Span()
                answer = await session.call("LockService/Validate", {**self._names(path), "forHold": True}, self._wanted)
                hold.length = int(answer["validated"].get("holdRemainingNs", 0)) / 1e9 * HOLD_FACTOR
                holding.hold = hold
            if self.terms.value:
                await self.set_value(self.terms.value, self._wanted, until_released=True)
        except Error as error:
            if not isinstance(error, Unavailable) and error.reason not in ("not_holder", "revoked"):
                raise
            return False
        while self._wanted() and not holding.must_stop and holding.validity() <= self.margin + session.ttl / 6:
            await holding.changed.wait(_POLL)
        return not holding.must_stop and holding.hold_left() > self.margin

    def session(self) -> Session:
        return self.owner.session if self.owner else super().session()

    async def extend(self, seconds: float, wanted: Callable[[], bool]) -> None:
        holding, owner, hold = self.holding, self.owner, Span(seconds * HOLD_FACTOR)
        if not owner:
            raise Rejected("the lock has ended", "not_holder")
        for path in holding.paths:
            await owner.session.send("LockService/Extend", {**self._names(path), "holdNs": round(seconds * 1e9)}, wanted)
        if hold.left() > holding.hold_left():
            holding.hold = hold

    async def give_back(self) -> bool:
        owner, holding = self.owner, self.holding
        self.scopes[0].discard(self)
        if self.granted and not self.given_up:
            self.scopes[0].lost.update(dict.fromkeys(self.terms.paths, self))
        if not owner:
            return True
        holding.users -= 1
        intact = holding.users > 0 or await owner.session.free(holding)
        self._leave(owner)
        return intact

    def _leave(self, owner: Owner) -> None:
        self.owner = None
        owner.claims.discard(self)
        self._finish_asking(owner)
