// Gates and double barriers. See "Recipes" in docs/internals/protocol.md.

import { addAbortListener } from "node:events";
import { Arrivals, newClosedError, type Round } from "./barrier-arrivals.js";
import type { WorkerChannel } from "./channel.js";
import { LockLostError, LockstepError, UnavailableError, ValueChangedError } from "./errors.js";
import { type Follow, type FollowedState, FollowedValue } from "./follow.js";
import { hideDisposer, ignoreLoss } from "./grant.js";
import * as check from "./options.js";
import { MIN_DEADLINE_MS } from "./protocol.js";
import type { DoubleBarrier, Gate, Participant, WaitOptions } from "./recipe-types.js";
import type { Grant, LockEvent, LockOptions } from "./types.js";
import { WaitLimit } from "./wait-limit.js";

const GATE_CLOSED_VALUE = "closed";
const MAX_REDIRECTS = 10;

const { waitMs, marginMs, signal } = check.LOCK_OPTIONS;

/** The parts of a client that barriers use. */
export interface BarrierClient {
  getChannel(): WorkerChannel;
  follow: Follow;
  watch(path: string, options: { signal: AbortSignal }): AsyncGenerator<LockEvent, void>;
  setValue(path: string, value: string, options?: { ifVersion: bigint }): Promise<bigint>;
  /** Fails with the reason "moved" instead of following the path to another cluster. */
  lockUnlessMoved(path: string, options: LockOptions): Promise<Grant>;
}

const arrivalsByChannel = new WeakMap<WorkerChannel, Map<string, Arrivals>>();

export function newGate(client: BarrierClient, path: string): Gate {
  check.text(path, "a path");
  return {
    async close() {
      await client.setValue(path, GATE_CLOSED_VALUE, { ifVersion: 0n }).catch((error) => {
        if (!(error instanceof ValueChangedError)) throw error;
      });
    },
    async open() {
      await client.setValue(path, "");
    },
    async wait(options = {}) {
      using limit = new WaitLimit(`${path}: timed out waiting for the gate to open`, check.checkOptions(options, { waitMs, signal }));
      for await (const { version } of client.follow(path, { signal: limit.signal }, new FollowedValue())) {
        if (!version) return;
        limit.markWaiting();
      }
      throw newClosedError();
    },
  };
}

export function newDoubleBarrier(client: BarrierClient, path: string, count: number): DoubleBarrier {
  check.text(path, "a path");
  check.integerBetween(1, Number.MAX_SAFE_INTEGER)(count, "the participant count");
  return {
    async enter(options = {}) {
      check.checkOptions(options, { waitMs, marginMs, signal });
      using limit = new WaitLimit(`${path}: timed out waiting for ${count} participants`, options);
      for (let tries = 1; ; tries++) {
        try {
          return await enterOnCluster(client, path, count, limit, options);
        } catch (error) {
          if (error instanceof LockLostError) throw error.reason === "closed" ? newClosedError() : error;
          if (!(error instanceof LockstepError && error.reason === "moved") || tries > MAX_REDIRECTS) throw error;
        }
      }
    },
  };
}

/** Starts watching before it acquires the lock, so that it cannot miss the last arrival. */
async function enterOnCluster(client: BarrierClient, path: string, count: number, limit: WaitLimit, options: LockOptions) {
  const shared = arrivalsByChannel.getOrInsertComputed(client.getChannel(), () => new Map());
  using arrivals = Arrivals.retain(shared, path, count, (signal) => client.watch(path, { signal }));
  let grant: Grant | undefined;
  try {
    await arrivals.waitUntil(() => arrivals.isListed, limit.signal);
    grant = await client.lockUnlessMoved(path, { ...options, shared: true, waitMs: limit.remainingMs });
    const { token } = grant;
    const signal = AbortSignal.any([limit.signal, grant.signal]);
    await arrivals.waitUntil(() => arrivals.tokens.has(token), signal, token);
    limit.markWaiting();
    await arrivals.waitUntil(() => arrivals.roundsByToken.has(token), signal);
    const round = arrivals.roundsByToken.get(token);
    grant.check();
    if (round?.tokens) return newParticipant(client, grant, round);
    throw new UnavailableError(`${path}: the client missed events, and cannot tell whether the barrier opened`, "compacted");
  } catch (error) {
    if (error instanceof LockstepError && error.reason === "moved") arrivals.unshare(); // it may be watching the old cluster
    await grant?.release().catch(ignoreLoss);
    throw error;
  }
}

/** A round's participants take turns, so that only one of them watches at a time. */
async function waitForDepartures(client: BarrierClient, path: string, round: Round, limit: WaitLimit): Promise<void> {
  using stack = new DisposableStack();
  if (limit.remainingMs >= MIN_DEADLINE_MS) { // a shorter wait needs its own read
    const [turn, { promise, resolve }] = [round.watcherTurn, Promise.withResolvers<void>()];
    round.watcherTurn = Promise.all([turn, promise]).then(() => {});
    stack.defer(resolve);
    limit.signal.throwIfAborted();
    await Promise.race([turn, new Promise((onAbort) => stack.use(addAbortListener(limit.signal, onAbort)))]);
    limit.signal.throwIfAborted();
  }
  if (round.haveAllLeft) return;
  for await (const remaining of client.follow(path, { signal: limit.signal }, new HolderTokens(round.tokens!))) {
    round.haveAllLeft ||= !remaining;
    if (round.haveAllLeft) return;
    limit.markWaiting();
  }
  throw newClosedError();
}

function newParticipant(client: BarrierClient, grant: Grant, round: Round): Participant {
  return hideDisposer<Participant>({
    grant,
    async leave(options: WaitOptions = {}) {
      check.checkOptions(options, { waitMs, signal });
      using limit = new WaitLimit(`${grant.path}: timed out waiting for the other participants to leave`, options);
      await grant.release().catch(ignoreLoss);
      await waitForDepartures(client, grant.path, round, limit);
    },
    // Reading the grant's disposer opens a block, which keeps the lock until it exits.
    get [Symbol.asyncDispose]() {
      const exitBlock = grant[Symbol.asyncDispose];
      return () => Promise.resolve(exitBlock()).catch(ignoreLoss);
    },
  });
}

/** Tracks the holders of one lock that are in `filter`. Its update is their number. */
class HolderTokens implements FollowedState<number> {
  readonly tokens = new Set<bigint>();

  constructor(readonly filter: ReadonlySet<bigint>) {}

  apply({ kind, token, holderTokens = [] }: LockEvent): void {
    if (kind === "reset") this.tokens.clear();
    if (kind === "grant_ended") this.tokens.delete(token);
    for (const added of kind === "granted" ? [token] : holderTokens) if (this.filter.has(added)) this.tokens.add(added);
  }

  takeUpdate(): number {
    return this.tokens.size;
  }
}
