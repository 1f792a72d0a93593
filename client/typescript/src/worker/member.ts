// A group member. It runs in the worker thread, so it stays listed and rejoins while the event loop is blocked.
// See "Recipes" in docs/internals/protocol.md.

import { setImmediate as nextTurn, setTimeout as sleep } from "node:timers/promises";
import { now } from "../clock.js";
import { ExhaustedError, LockLostError, LockstepError, NotAcquiredError, RejectedError, UnavailableError } from "../errors.js";
import type { JoinRequest, MemberStatus } from "../protocol.js";
import { isOutage } from "../unknown-outcome.js";
import { reasonOf } from "./frames.js";
import { MEMBER_POLL_INTERVAL_MS } from "./group-gate.js";
import type { CallContext } from "./lock-call.js";
import { MemberName } from "./member-name.js";
import { getValue } from "./reads.js";
import { backOff, isMoveError, RouteTarget } from "./router.js";

const RECLAIM_WAIT_MS = 5000; // then the member checks again whether another process has taken its name

const isGrantGone = (error: unknown) => ["not_holder", "revoked", "moved"].includes(reasonOf(error));
const isTemporary = (error: unknown) => isOutage(error) || reasonOf(error) === "moving";

export class GroupMember {
  /** The latest acquisition, which may be pending or lost. */
  name!: MemberName;
  #lastToken = 0n;
  /** The latest data, which a rejoin publishes. */
  #data: string;
  /** Changes that arrive during a write share the next one. */
  #nextWrite?: Promise<void>;
  #lastWrite = Promise.resolve();
  #mayAcquire = true;
  #isWithdrawn = false;
  #isEnded = false;
  #reportedProblem?: string;

  constructor(
    readonly context: CallContext,
    readonly request: JoinRequest,
    readonly onStatus: (status: MemberStatus) => void,
  ) {
    this.#data = request.data;
  }

  get granted(): boolean {
    return this.name.granted;
  }

  /** The caller must call `end` even if this fails. */
  async join(): Promise<void> {
    const { spec, totalWaitMs, isStrict } = this.request;
    const deadline = now() + totalWaitMs;
    for (let tries = 1; ; await backOff(tries++)) {
      await this.#acquireUnusedName(Math.min(spec.waitMs, Math.max(deadline - now(), 0)));
      try {
        await this.#publish(deadline);
        break;
      } catch (error) {
        const mayRetry = reasonOf(error) === "moving" || (error instanceof LockLostError && !(await this.name.wasRevoked()));
        if (!mayRetry || now() >= deadline) throw error;
        void this.name.end(); // a move waits for the name
      }
    }
    if (this.#isEnded) throw new LockstepError("the request was withdrawn");
    if (!isStrict) void this.#stayListed();
  }

  /** Resolves once this data or newer data is published, which may take a rejoin. */
  setData(data: string): Promise<void> {
    this.#data = data;
    this.#nextWrite ??= this.#lastWrite.then(() => {
      this.#nextWrite = undefined;
      return this.#writeOnceListed();
    });
    this.#lastWrite = this.#nextWrite.catch(() => {});
    return this.#nextWrite;
  }

  async withdraw(): Promise<void> {
    this.#isWithdrawn = true;
    this.#stopAcquiring();
    const { name } = this;
    for (let tries = 1; name.granted && name.isWanted() && !name.record.state.ended; await backOff(tries++)) {
      try {
        return await name.write("");
      } catch (error) {
        if (isGrantGone(error)) return;
        if (!isTemporary(error)) throw error;
      }
    }
  }

  /** Waits until the group is not frozen. A strict member keeps its name and the gate until the application has stopped. */
  async beginLeave(): Promise<void> {
    this.#stopAcquiring();
    const { name } = this;
    const needsGate = () => !this.#isWithdrawn && name.isListed && name.isValid;
    for (let tries = 1; needsGate(); await backOff(tries++)) {
      try {
        await name.gate.acquire(Infinity, needsGate);
        break;
      } catch (error) {
        // A move or a quota may be waiting for this member to leave, so only read the gate.
        const mustRead = error instanceof ExhaustedError || reasonOf(error) === "moving";
        const mayBeFrozen = mustRead ? await name.gate.isInUse(needsGate) : isOutage(error);
        if (!mayBeFrozen) break;
      }
    }
    if (!this.request.isStrict) void this.end();
  }

  /** Releases the name without waiting for a freeze. */
  end(): Promise<boolean> {
    this.#isEnded = true;
    this.#mayAcquire = false;
    return this.name.end();
  }

  #stopAcquiring(): void {
    this.#mayAcquire = false;
    if (!this.name.granted) void this.name.end();
    this.name.changed.notify();
  }

  async #acquireName(waitMs: number): Promise<void> {
    if (!this.#mayAcquire) throw new LockstepError("the request was withdrawn");
    this.name = new MemberName(this.context, this.request, waitMs);
    await this.name.begin();
    this.#lastToken = BigInt(this.name.token);
  }

  async #acquireUnusedName(waitMs: number): Promise<void> {
    try {
      await this.#acquireName(waitMs);
    } catch (error) {
      if (reasonOf(error) === "timed_out" && waitMs) return this.#acquireUnusedName(0); // a timeout does not identify the holder
      if (!(error instanceof NotAcquiredError) || this.name.record.blockerPath !== this.name.path) throw error;
      throw new NotAcquiredError(`the name is in use by another process; use a unique name for each: ${error.message}`, "name_in_use");
    }
  }

  #publish(deadline: number): Promise<void> {
    const [getData, isWanted] = [() => this.#data, () => this.#mayAcquire];
    return this.name.publish(getData, deadline, isWanted);
  }

  async #writeOnceListed(): Promise<void> {
    for (; !this.#isEnded && !this.#isWithdrawn; await sleep(MEMBER_POLL_INTERVAL_MS)) {
      const [name, data] = [this.name, this.#data];
      try {
        if (name.isListed) return await name.write(data);
      } catch (error) {
        if (isGrantGone(error) || isTemporary(error)) continue;
        if (this.#data === data) this.#data = name.writtenData!; // a rejoin would be rejected too
        throw error;
      }
    }
    throw new RejectedError(`${this.name.path}: the member has withdrawn or left, so its data cannot be changed`, "invalid");
  }

  async #stayListed(): Promise<void> {
    await nextTurn(); // the result of the join must reach the application before any status
    while (!this.#isEnded) {
      const { name } = this;
      await name.awaitLoss((isValid) => this.#report(isValid ? undefined : new UnavailableError(`member ${name.path} is disconnected`)));
      if (await name.wasRevoked()) return this.#fail(name.lossError());
      void name.end();
      if (!this.#mayAcquire) return;
      this.#report(name.lossError());
      await this.#rejoin();
    }
  }

  /** Returns once the member is listed, has lost its new grant, or must stop. An ACL mistake must not stop a whole fleet. */
  async #rejoin(): Promise<void> {
    for (let tries = 1; this.#mayAcquire; await backOff(tries++)) {
      try {
        if (!this.name.isWanted()) {
          const taken = await this.#findTakeover();
          if (taken) return this.#fail(taken);
          await this.#acquireName(RECLAIM_WAIT_MS);
        }
        return await this.#publish(Infinity);
      } catch (error) {
        if (!(error instanceof LockstepError)) throw error;
        if (error instanceof LockLostError) return;
        if (error instanceof NotAcquiredError || isMoveError(error)) void this.name.end(); // the gate may be waiting for the name
        this.#report(error);
      }
    }
  }

  /** Only data with a newer token shows a takeover. Any other holder may be an earlier grant of this member. */
  async #findTakeover(): Promise<LockLostError | undefined> {
    const { path } = this.name;
    const target = new RouteTarget(this.context.router, path);
    const { token } = await target.call((link, isWanted) => getValue(link, path, isWanted), () => this.#mayAcquire);
    return token > this.#lastToken ? new LockLostError(`member ${path} has lost its name to another process`, "name_in_use") : undefined;
  }

  #report(error?: LockstepError): void {
    const problem = error && `${error.name} ${error.reason}`;
    if (!this.#mayAcquire || problem === this.#reportedProblem) return;
    this.#reportedProblem = problem;
    this.onStatus({ error: error && { name: error.name, message: error.message, reason: error.reason } });
  }

  #fail({ name, message, reason }: LockLostError): void {
    if (!this.#isEnded) this.onStatus({ error: { name, message, reason }, hasEnded: true });
    void this.end();
  }
}
