// Keeps a copy of server state up to date from a watch. See "Recipes" in docs/internals/protocol.md.

import type { LockEvent, Value } from "./types.js";

/** State that is built from a watch's listing and events. */
export interface FollowedState<T> {
  /** Applies any event, including the "reset" that precedes each listing. */
  apply(event: LockEvent): void;
  /** Returns what the application has not seen yet, if anything. */
  takeUpdate(): T | undefined;
}

/** Yields the updates of a state that follows a path. */
export type Follow = <T>(
  path: string,
  options: { recursive?: boolean; signal?: AbortSignal },
  state: FollowedState<T>,
) => AsyncGenerator<T, void>;

/** Turns events into updates. A listing can come from a lagging node, so there are none until it is confirmed. */
export function selectConfirmedUpdates<T>(state: FollowedState<T>): (event: LockEvent) => T[] {
  let phase: "listing" | "listed" | "confirmed" = "listing";
  return (event) => {
    state.apply(event);
    if (event.kind === "reset") phase = "listing";
    else if (event.kind === "current") phase = "listed";
    else if (event.kind === "confirmed" && phase === "listed") phase = "confirmed";
    const update = phase === "confirmed" ? state.takeUpdate() : undefined;
    return update === undefined ? [] : [update];
  };
}

/** The events whose `value` replaces the value of their path. It is empty after a reset or a clear. */
export const VALUE_EVENT_KINDS = ["reset", "listed", "value_set", "value_cleared"];

export class FollowedValue implements FollowedState<Value> {
  #current?: Value;
  #reported?: Value;

  apply({ kind, value }: LockEvent): void {
    if (VALUE_EVENT_KINDS.includes(kind)) this.#current = value;
  }

  takeUpdate(): Value | undefined {
    if (this.#reported?.version === this.#current?.version) return undefined; // versions are never reused
    this.#reported = this.#current;
    return this.#current;
  }
}
