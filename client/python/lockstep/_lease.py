"""Leases that are acquired by one process and adopted by another."""

import os
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from ._blocker import EXPLAIN_TIMEOUT, describe_blocker
from ._clock import HOLD_DRIFT_FACTOR, Countdown, now
from ._core import ClientCore
from ._errors import Error, LockLost, NotAcquired, Rejected, Unavailable, is_outage, mark_outcome_unknown
from ._frames import encode_bytes
from ._link import ClusterLink, WantedCheck
from ._lock_call import CallerLocks, LockCall
from ._lock_spec import LockSpec
from ._loop import sleep
from ._router import MOVE_REASONS
from ._self_deadlock import watch_for_self_deadlock

if TYPE_CHECKING:
    from ._messages import AcquireLease, ClientFrame, ExtendLease, Leased, LockRequest, NodeFrame

_LEASE_ENDED_REASONS = ("lease_ended", "lease_unknown", "not_holder", "revoked")
_RETRY_INTERVAL = 0.25
_MAX_POLL_INTERVAL = 1.0


@dataclass(frozen=True)
class Lease:
    """Locks that are controlled by a secret instead of a session. They are not renewed until a process adopts them."""

    path: str
    token: int
    floor: int
    secret: str = field(repr=False)


def _encode_secret(secret: str) -> str:
    return encode_bytes(secret.encode(errors="replace"))


async def _call_despite_limits(link: ClusterLink, request: ClientFrame, is_wanted: WantedCheck) -> NodeFrame:
    """Extends or releases a lease. The server does not record that it had no capacity for these, so a retry can succeed."""
    while True:
        try:
            return await link.call(request, is_wanted)
        except Rejected as error:
            if error.reason != "resource_exhausted":
                raise
        await sleep(_RETRY_INTERVAL)


async def _release_lease(core: ClientCore, link: ClusterLink, secret: str, adopter: int = 0) -> bool:
    """Returns False if the lease had ended."""
    end = now() + core.timeout
    try:
        await _call_despite_limits(link, {"releaseLease": {"secret": _encode_secret(secret), "adopter": adopter}}, lambda: now() < end)
    except Error as error:
        return error.reason not in _LEASE_ENDED_REASONS
    return True


class LeaseAcquireCall(LockCall):
    """Starts acquiring a lease, and releases it again unless the caller calls `detach_lease`."""

    def __init__(self, core: ClientCore, spec: LockSpec, ttl: float, callers: tuple[CallerLocks, ...]) -> None:
        super().__init__(core, spec)
        self.callers = callers
        self.check_breaker()
        others: list[LockRequest] = [{"path": path, "mode": "MODE_EXCLUSIVE"} for path in spec.paths[1:]]
        self._request: AcquireLease = {
            "path": spec.paths[0], "mode": "MODE_EXCLUSIVE", "additionalLocks": others, "link": spec.link, "holdNs": round(ttl * 1e9),
            "label": core.label, "host": core.hostname, "priority": spec.priority, "lockDelayNs": round(spec.lock_delay * 1e9),
        }
        self._secret = ""
        self._is_detached = False
        core.submit(self, self.run)

    async def acquire(self) -> None:
        while not self.stopped and not self.record.fences:
            # Use a new secret for each attempt, so that two clusters never have leases with the same secret.
            self.core.loop.spawn(self.release())
            self._secret, self.record.queued = "", False
            await self.wait_for_turn()
            try:
                await self._try_acquire(self.target.resolve_link())
            except Error as error:
                if error.reason in MOVE_REASONS:
                    self.target.link.progress_at = now()
                    await self.target.follow_move(error)
                elif error.reason == "timed_out" and self.core.may_explain():
                    blocker = await describe_blocker(self.target.link, self.spec, EXPLAIN_TIMEOUT)
                    raise NotAcquired(f"{error}{blocker}", error.reason) from None
                elif not is_outage(error) and error.reason != "lease_ended":
                    # A denial leaves a queued lease in place, except for "forbidden", which means that the cluster dropped it.
                    raise mark_outcome_unknown(error) if self.record.queued and error.reason != "forbidden" else error from None

    async def _try_acquire(self, link: ClusterLink) -> None:
        def is_wanted_here() -> bool:
            return not self.stopped and not self.target.is_outdated()

        self._secret = os.urandom(16).hex()
        secret = _encode_secret(self._secret)
        while not self.record.fences:
            request: AcquireLease = {**self._request, "secret": secret, "waitNs": self.spec.wait_ns(self.started_at + self.spec.wait)}
            lease = (await link.call({"acquireLease": request, "traceContext": self.spec.trace_context}, is_wanted_here))["leased"]
            link.progress_at = now()
            self.core.send_order.dequeue(self)
            if "grant" in lease:
                self.record.add_grant(lease["grant"])
            elif not self.stopped:
                self.record.queued = True
                watch_for_self_deadlock(self)
                await self._wait_in_queue(link, secret)

    async def _wait_in_queue(self, link: ClusterLink, secret: str) -> None:
        """The server responds within seconds even without a grant, in time for the retry that keeps the lease queued."""
        try:
            await link.call_once({"awaitLease": {"secret": secret}})
            link.progress_at = now()
        except Unavailable:  # also if the server has too many of these requests
            await self.record.changed.wait(min(max((now() - self.started_at) / 4, _RETRY_INTERVAL), _MAX_POLL_INTERVAL))

    def stop(self) -> None:
        if not self.stopped and not self.granted and self.record.queued:  # this ends a blocking request
            self.core.post(lambda: self.core.loop.spawn(self.release()))
        super().stop()

    async def release(self) -> bool:
        return self._is_detached or not self._secret or await _release_lease(self.core, self.target.link, self._secret)

    def detach_lease(self) -> Lease:
        self._is_detached = True
        self.stop()
        if loss := self.loss_error():
            raise loss
        return Lease(self.spec.paths[0], *self.record.fences[self.spec.paths[0]], self._secret)


class LeaseAdoptCall(LockCall):
    """Adopts a lease and extends it until the application releases it."""

    def __init__(self, core: ClientCore, spec: LockSpec, outer: LockCall | None) -> None:
        super().__init__(core, spec, outer)
        self._secret, self._adopter = spec.lease_secret or "", int.from_bytes(os.urandom(8)) or 1
        self.margin = core.ttl / 6 if spec.margin is None else spec.margin

    async def acquire(self) -> None:
        try:
            response = await self._adopt_in_any_cluster()
        except Rejected as error:
            raise LockLost(str(error), error.reason) if error.reason in _LEASE_ENDED_REASONS else error from None
        for grant in response["grant"], *response.get("additionalGrants", ()):
            self.record.add_grant(grant)
        self.spec = self.record.spec = self.spec._replace(paths=tuple(self.record.fences))
        self.core.loop.spawn(self._renew_loop())

    async def _adopt_in_any_cluster(self) -> Leased:
        """Tries every cluster, since the secret does not identify one."""
        outcomes: dict[ClusterLink, Leased | Error | None] = {}
        router, searching = self.core.router, True

        async def adopt_in(link: ClusterLink) -> None:
            try:
                outcomes[link] = await self._send_renewal(link, lambda: searching and not link.removed)
                if self.stopped and not self.granted:  # no other process can adopt it now
                    await _release_lease(self.core, link, self._secret, self._adopter)
            except Error as error:
                while searching and error.reason == "lease_unknown" and await link.is_federated() and not await router.fetch_table(link):
                    await sleep(_RETRY_INTERVAL)  # its routing table may list more clusters
                outcomes[link] = error
            self.record.changed.notify()

        try:
            while not self.stopped:
                links, errors = router.active_links(), []
                for link in links:
                    if link not in outcomes:
                        outcomes[link] = None
                        self.core.loop.spawn(adopt_in(link))
                    outcome = outcomes[link]
                    if isinstance(outcome, Error):
                        errors.append(outcome)
                        continue
                    self.target.link = link  # this cluster has the lease or has not responded
                    if outcome:
                        return outcome
                conclusive = [error for error in errors if error.reason != "lease_unknown"]
                if len(errors) == len(links) or any(error.reason in (*_LEASE_ENDED_REASONS, "adopted") for error in conclusive):
                    raise (conclusive or errors)[0]
                await self.record.changed.wait(_RETRY_INTERVAL)
        finally:
            searching = False
        raise self.target.unavailable_error()

    async def _send_renewal(self, link: ClusterLink, is_wanted: WantedCheck) -> Leased:
        validity = Countdown()

        def before_attempt() -> bool:
            nonlocal validity
            validity = Countdown()
            return is_wanted()

        request: ExtendLease = {"secret": _encode_secret(self._secret), "adopter": self._adopter, "holdNs": round(self.core.ttl * 1e9)}
        response = (await _call_despite_limits(link, {"extendLease": request}, before_attempt))["leased"]
        validity.duration = int(response.get("holdRemainingNs", 0)) / 1e9 * HOLD_DRIFT_FACTOR
        self.record.validity = validity.time_left
        return response

    async def _renew_loop(self) -> None:
        """Continues after a loss or a close, because the server may still have the lease and the work may still be running."""
        due = Countdown(self.core.ttl / 6)
        while not self.stopped and not self.record.ended:
            self.target.link.keep_renewal_socket_open()
            await self.record.changed.wait(_RETRY_INTERVAL)
            try:
                if not due.time_left():
                    due = Countdown(due.duration)
                    await self._send_renewal(self.target.link, self.is_wanted)
            except Error as error:
                if error.reason == "revoked":
                    self.record.mark_revoked(str(error))
                    break  # the lease expires unless it is released first
                elif error.reason in _LEASE_ENDED_REASONS:
                    self.record.mark_ended(str(error), error.reason)
        if not self.record.ended or len(self.record.fences) > 1:  # a lease that has lost one lock keeps the others until it expires
            expiry = Countdown(self.record.validity() + self.core.ttl / 6)  # the server expires it after its validity has ended
            while not self.stopped and expiry.time_left():
                await self.record.changed.wait(_RETRY_INTERVAL)
        self.record.held_tokens.clear()
        self.wake()

    async def release(self) -> bool:
        return not self.record.fences or await _release_lease(self.core, self.target.link, self._secret, self._adopter)
