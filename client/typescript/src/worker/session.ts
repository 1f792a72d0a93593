// Manages a session's heartbeats, sequenced requests and grants. See docs/internals/protocol.md.

import { randomBytes } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { HOLD_FACTOR, left, now, type Span, span } from "../clock.js";
import { ConfigError, DeadlockError, DeniedError, LockstepError, NotAcquiredError, RejectedError, UnavailableError } from "../errors.js";
import type { Message, Settings } from "../protocol.js";
import type { Holding } from "./holding.js";
import { CONNECTIONS, type Json, nanoseconds, ordinal, word } from "./http.js";
import { type Link, reasonOf, RPC_TIMEOUT_MS, type Wanted } from "./link.js";
import { Semaphore, Signal } from "./signal.js";

const WINDOW = 64;
const GRACE = 0.05; // fraction of the TTL; 1% clock drift requires at least 2%
const KEEPALIVE_MS = 500;
const MAX_HEARTBEAT_INTERVAL_MS = 10_000;
const TICK_MS = 250; // timers don't account for system suspend
const IDLE_LASTS_MS = 60_000;
const GONE = ["session_unknown", "session_expired", "wrong_credential"];
export const TIMED_OUT = new NotAcquiredError("timed out waiting for the lock", "timed_out");
const WAIT_ERRORS: Record<string, Error> = {
  wait_timed_out: TIMED_OUT,
  deadlock: new DeadlockError("deadlock detected: release your locks, then try again; see `lockstep deadlocks`", "deadlock"),
  wounded: new DeadlockError("an older request needs the lock first: release your locks, then try again", "deadlock"),
  forbidden: new DeniedError("permission denied: access was removed or revoked while waiting", "forbidden"),
  moved: new RejectedError("the lock is moving to another cluster", "moving"), // the retry is redirected to the new owner
};

/** Urgent requests keep or release locks, and do not wait behind the others. */
type Turn = "ordinary" | "urgent";

const always = () => true;

let sessions = 0;

export class Session {
  readonly number = ++sessions;
  readonly ttlMs: number;
  /** The ID that the cluster assigned, or "" until the session is open. */
  id = "";
  validity = span();
  heardAt = -Infinity;
  #over = false;
  #ended?: Promise<void>;
  #usedAt = now();
  #writes = 0;
  readonly #holdings = new Set<Holding>();
  /** The releases and withdrawals in flight, by owner. */
  readonly #freeing = new Map<number, Promise<unknown>>();
  readonly #changed = new Signal();
  readonly #unanswered = new Set<number>();
  readonly #turns = { ordinary: new Semaphore(CONNECTIONS), urgent: new Semaphore(CONNECTIONS) };
  /** By sequence number. */
  readonly #asking = new Map<number, Holding>();
  /** By token. */
  readonly #grants = new Map<string, Holding>();
  #rejection?: unknown;
  #header = "";
  #stream = new AbortController();
  #position: Json = {};
  /** Acknowledged, but ahead of the events. */
  #heartbeat?: { needs: bigint; validity: Span };
  #sequence = 0;

  constructor(
    readonly link: Link,
    settings: Settings,
    readonly announce: (message: Message) => void,
  ) {
    this.ttlMs = settings.ttlMs;
    void this.#run(settings);
  }

  /** An idle session that may have expired is replaced, because a write in it would have an unknown outcome. */
  isUsable(): boolean {
    return !this.#over && (this.#isBusy() || left(this.validity) > 0);
  }

  /** `wantedHere` only applies until the write is sent. Rerouting it after that could apply it twice. */
  async setValue(body: Json, wanted: Wanted, wantedHere = wanted): Promise<bigint> {
    this.#writes++;
    try {
      while (!this.#over && !this.#header) {
        if (!wantedHere()) throw this.link.unavailable();
        await this.#changed.wait(TICK_MS);
      }
      return BigInt((await this.#send("ordinary", "LockService/SetValue", body, wanted)).valueSet.version ?? 0);
    } finally {
      this.#writes--;
    }
  }

  async extend(holding: Holding, holdMs: number, wanted: Wanted): Promise<void> {
    const hold = span(holdMs * HOLD_FACTOR);
    const holdNs = nanoseconds(holdMs);
    for (const path of holding.paths) await this.#send("urgent", "LockService/Extend", { ...holding.identify(path), holdNs }, wanted);
    if (left(hold) > left(holding.state.hold)) holding.update({ hold });
  }

  /**
   * Sends a request with at-most-once semantics. Throws UnavailableError if the session terminates or the caller
   * gives up. A later request then cancels this one.
   */
  #send(turn: Turn, method: string, body: Json, wanted: Wanted): Promise<Json> {
    return this.#numbered(turn, wanted, (header) => this.call(method, { ...body, header }, wanted));
  }

  async call(method: string, body: Json, wanted: Wanted): Promise<Json> {
    try {
      return await this.link.call(method, body, () => !this.#over && wanted(), this.#header);
    } catch (error) {
      if (!GONE.includes(reasonOf(error))) throw error;
      this.#expire();
      throw new UnavailableError("the session has ended");
    }
  }

  /** Requests locks and records the outcome in `holding`. */
  async acquire(holding: Holding, body: () => Json): Promise<void> {
    const wanted = () => !holding.settled;
    this.#holdings.add(holding);
    await this.#freeing.get(holding.owner); // otherwise the request could re-enter a grant that is being released
    try {
      await this.#numbered("ordinary", wanted, (header) => this.#ask(holding, { ...body(), header }));
    } catch (error) {
      this.#settle(holding, error instanceof UnavailableError ? undefined : error);
    }
  }

  /** Withdraws a request or releases its grants, and returns whether the grants were all still held. */
  async free(holding: Holding): Promise<boolean> {
    const freed = Promise.all([this.#free(holding), this.#freeing.get(holding.owner)]);
    this.#freeing.set(holding.owner, freed);
    const [intact] = await freed;
    if (this.#freeing.get(holding.owner) === freed) this.#freeing.delete(holding.owner);
    return intact;
  }

  async #free(holding: Holding): Promise<boolean> {
    let intact = true;
    if (!holding.sequence) holding.settle(); // it was never sent
    while (!holding.settled && !holding.queued) await holding.changed.wait();
    if (!holding.settled) {
      const response = await this.#insist("LockService/Cancel", { targetSequence: holding.sequence });
      if (response?.cancelled?.outcome === "OUTCOME_WITHDRAWN") this.#settle(holding); // otherwise the event stream has the outcome
    }
    while (!holding.settled) await holding.changed.wait();
    for (const path of holding.fences.keys()) if (!(await this.#release(holding, path))) intact = false;
    this.#holdings.delete(holding);
    return intact;
  }

  #release(holding: Holding, path: string): Promise<Json> {
    this.#grants.delete(holding.identify(path).token);
    return this.#insist("LockService/Release", holding.identify(path));
  }

  /** Only the revoked lock is released after the margin. An open block keeps its other locks. */
  #revoke({ path, token }: Json, why: string): void {
    const holding = this.#grants.get(token);
    holding?.revoke(why, () => this.#grants.has(token) && this.#release(holding, path));
  }

  /** Closes the session and releases its locks, which must no longer be in use. Retries through outages, which pause expiry. */
  end = () => (this.#ended ??= this.#end());

  async #end(): Promise<void> {
    if (this.#over) return;
    const header = { sequence: this.#sequence + 1, ackedThrough: this.#sequence };
    this.#expire();
    if (this.#header) await this.link.call("SessionService/EndSession", { header }, () => !this.link.removed, this.#header).catch(() => {});
  }

  #isBusy(): boolean {
    return this.#holdings.size > 0 || this.#writes > 0;
  }

  readonly #isNeeded = () => this.#isBusy() || now() - this.#usedAt < IDLE_LASTS_MS;

  #numbered<T>(turn: Turn, wanted: Wanted, send: (header: Json) => Promise<T>): Promise<T> {
    return this.#turns[turn].run(async () => {
      while (!this.#over && (!this.#header || this.#sequence - this.#acknowledged() >= WINDOW)) await this.#changed.wait();
      if (this.#over) throw this.#rejection ?? new UnavailableError("the session has ended");
      if (!wanted()) throw this.link.unavailable();
      const sequence = ++this.#sequence;
      this.#unanswered.add(sequence);
      try {
        return await send({ sequence, ackedThrough: this.#acknowledged(), eventsSeenThrough: this.#position });
      } finally {
        this.#answered(sequence);
      }
    });
  }

  /** Sends an idempotent request, retrying even after authentication errors. Returns null if it is rejected. */
  async #insist(method: string, body: Json): Promise<Json> {
    while (!this.#over) {
      try {
        return await this.#send("urgent", method, body, always);
      } catch (error) {
        if (error instanceof RejectedError && !(error instanceof DeniedError)) return null;
        if (!this.#over) await sleep(1000);
      }
    }
    return {};
  }

  /** Retries a lock request until its outcome is known, so that no grant is leaked. */
  async #ask(holding: Holding, body: Json): Promise<void> {
    const open = () => this.#unanswered.has(holding.sequence);
    holding.sequence = body.header.sequence;
    holding.sent = span();
    this.#asking.set(holding.sequence, holding);
    while (open()) {
      try {
        await this.call("LockService/Acquire", body, open);
        while (open()) await this.#changed.wait(); // successes are applied in event stream order
      } catch (error) {
        if (!open()) break;
        if (!(error instanceof ConfigError) && reasonOf(error) !== "unauthenticated") throw error;
        holding.reject(error); // an earlier attempt may still have succeeded
        await sleep(1000);
      }
    }
  }

  #acknowledged(): number {
    return (this.#unanswered.values().next().value ?? this.#sequence + 1) - 1;
  }

  #answered(sequence: number): void {
    if (!this.#unanswered.delete(sequence)) return;
    this.#usedAt = now();
    this.link.decidedAt = now();
    this.#changed.notify();
  }

  #settle(holding: Holding, error?: unknown): void {
    this.#asking.delete(holding.sequence);
    holding.settle(error);
  }

  #expire(): void {
    if (this.#over) return;
    this.#over = true;
    for (const holding of this.#holdings) {
      holding.end("its session has ended", "session_expired");
      this.#settle(holding, this.#rejection);
    }
    this.#heartbeat = undefined;
    this.validity = span();
    this.announce({ kind: "session", id: this.number });
    this.#unanswered.clear();
    this.#stream.abort();
    this.#changed.notify();
  }

  #validate(validity: Span): void {
    this.validity = validity;
    this.announce({ kind: "session", id: this.number, validity, suspect: left(validity) <= this.ttlMs / 2 });
  }

  async #run({ label, host }: Settings): Promise<void> {
    const [secret, sent] = [randomBytes(18), span(this.ttlMs * (1 - GRACE))];
    const body = { secret: secret.toString("base64"), ttlNs: nanoseconds(this.ttlMs), graceNs: nanoseconds(this.ttlMs * GRACE) };
    try {
      const { session } = (await this.call("SessionService/OpenSession", { ...body, label, host }, this.#isNeeded)).sessionOpened;
      this.id = session;
      this.link.log("debug", `opened session ${session} with a TTL of ${this.ttlMs} ms`);
      this.#header = `${session}.${secret.toString("hex")}`;
    } catch (error) {
      if (!(error instanceof UnavailableError)) this.#rejection = error;
      this.#expire();
    }
    if (this.#over) return;
    this.#validate(sent);
    this.#changed.notify();
    await Promise.all([this.#follow(), this.#sendHeartbeats(sent)]);
  }

  async #sendHeartbeats(sent: Span): Promise<void> {
    const interval = Math.min(this.ttlMs / 6, MAX_HEARTBEAT_INTERVAL_MS);
    for (let tries = 0; !this.#over; ) {
      if (!this.#isNeeded()) return this.end();
      const dueIn = interval - (sent.length - left(sent));
      if (dueIn > 0) {
        await sleep(Math.min(dueIn, TICK_MS));
        continue;
      }
      if (!tries && left(this.validity) <= this.ttlMs / 2) this.#validate(this.validity); // the machine may have been suspended
      const next = span(sent.length);
      if (await this.#sendHeartbeat(next).catch((error) => this.#handle(error))) [sent, tries] = [next, 0];
      else await this.link.backOff(++tries);
    }
  }

  async #sendHeartbeat(validity: Span): Promise<boolean> {
    const timeoutMs = Math.min(Math.max(this.ttlMs / 5, 1000), RPC_TIMEOUT_MS);
    const [result] = (await this.link.attempt("SessionService/SendHeartbeats", {}, this.#header, timeoutMs)).heartbeatReply.results;
    if (result.state === "STATE_GONE") this.#expire();
    if (result.state === "STATE_NOT_BOUND") this.#stream.abort(); // reconnect to rebind the session or get the error
    if (result.state !== "STATE_ALIVE" || this.#over) return false;
    this.#heartbeat = { needs: ordinal(result.lastGrantChange), validity };
    this.#advance(this.#position);
    return true;
  }

  #handle(error: unknown): void {
    if (!(error instanceof LockstepError)) throw error;
    if (GONE.includes(error.reason)) this.#expire();
    else if (error instanceof ConfigError || error instanceof DeniedError) for (const holding of this.#holdings) holding.reject(error);
  }

  /** Applies a heartbeat only after all earlier grant events have been received. */
  #advance(position: Json): void {
    if (ordinal(position) > ordinal(this.#position)) this.#position = position;
    if (!this.#heartbeat || this.#heartbeat.needs > ordinal(this.#position)) return;
    this.#validate(this.#heartbeat.validity);
    this.#heartbeat = undefined;
  }

  async #follow(): Promise<void> {
    const request = { method: "SessionService/Follow", body: { keepaliveMs: KEEPALIVE_MS }, session: this.#header };
    for (let tries = 0; !this.#over; await this.link.backOff(++tries)) {
      this.#stream = new AbortController();
      try {
        for await (const message of this.link.stream({ ...request, timeoutMs: RPC_TIMEOUT_MS, signal: this.#stream.signal })) {
          this.#apply(message);
          [this.heardAt, tries] = [now(), 0];
        }
      } catch (error) {
        this.#handle(error);
      }
    }
  }

  #apply({ response, sessionState, sessionEvents }: Json): void {
    if (response) {
      this.#applyResponse(response);
      this.#advance(Object.values<Json>(response).find((body) => body.position)?.position);
    }
    if (sessionState) {
      this.#applyState(sessionState);
      this.#advance(sessionState.position);
    }
    for (const event of sessionEvents?.events ?? []) {
      this.#applyEvent(event);
      this.#advance(event.position);
    }
  }

  #applyResponse({ sequence, rejection, granted }: Json): void {
    const holding = this.#asking.get(Number(sequence));
    if (!holding || rejection) return; // rejections are handled by the request's caller
    this.#answered(holding.sequence);
    if (!granted) {
      holding.queued = true;
      holding.changed.notify();
      return;
    }
    if (granted.holdRemainingNs) holding.update({ hold: { ...holding.sent!, length: (granted.holdRemainingNs / 1e6) * HOLD_FACTOR } });
    for (const grant of [granted.grant, ...(granted.additionalGrants ?? [])]) this.#grant(holding, grant);
  }

  #grant(holding: Holding, grant: Json): void {
    holding.add(grant);
    this.#grants.set(grant.token, holding);
    if (holding.fences.size === holding.paths.length) this.#settle(holding);
  }

  #applyEvent(event: Json): void {
    const [kind, asking, held] = [word(event.kind), this.#asking.get(Number(event.sequence)), this.#grants.get(event.token)];
    if (kind === "granted" && asking) this.#grant(asking, event);
    else if (kind === "wait_ended" && asking) this.#settle(asking, WAIT_ERRORS[word(event.reason)]);
    else if (kind === "revoking") this.#revoke(event, why(event));
    else if (kind === "grant_ended") held?.end(why(event), word(event.reason));
    else if (["session_expired", "session_ended", "session_deleted"].includes(kind)) this.#expire();
  }

  /** Applies a session snapshot to catch up on events missed while disconnected. */
  #applyState(state: Json): void {
    if (state.session.state === "SESSION_STATE_KIND_EXPIRED") return this.#expire();
    for (const response of state.responses ?? []) this.#applyResponse(response);
    const grants = new Map<string, Json>(state.grants?.map(({ grant }: Json) => [grant.token, grant]));
    for (const outcome of state.waitOutcomes ?? []) {
      const holding = this.#asking.get(Number(outcome.sequence));
      if (!holding) continue;
      for (let i = 0n; outcome.token && i < holding.paths.length; i++) {
        const grant = grants.get(String(BigInt(outcome.token) + i));
        if (grant) this.#grant(holding, grant);
      }
      this.#settle(holding, WAIT_ERRORS[word(outcome.reason)]);
    }
    for (const [token, holding] of this.#grants) {
      if (!grants.has(token)) holding.end("it was lost while the client was disconnected", "not_holder");
      else if (grants.get(token).revocationNumber) this.#revoke(grants.get(token), "it is being revoked");
    }
  }
}

function why({ revoker, reason }: Json): string {
  if (revoker) return `it was revoked by ${revoker.principal} (${revoker.reason ?? "no reason given"})`;
  return `it was released by the server: ${word(reason).replaceAll("_", " ")}`;
}
