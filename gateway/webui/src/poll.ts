import { useEffect, useMemo, useRef, useState } from "preact/hooks";
import { type ApiError, sleep, toApiError } from "./api";

export interface Polled<T> {
  /** The last result. It is kept after a transient failure. */
  data?: T;
  /** When the result arrived, in Unix milliseconds. */
  receivedAt?: number;
  /** Set if the last attempt failed. */
  failure?: ApiError;
}

export async function whenVisible(): Promise<void> {
  while (document.hidden) {
    await new Promise((resolve) => document.addEventListener("visibilitychange", resolve, { once: true }));
  }
}

/**
 * poll calls load repeatedly while the tab is visible, and returns a function that stops it. It
 * also stops on a permanent error. A missing permission is not permanent (see Api.skipWhileDenied).
 */
export function poll<T>(
  load: () => Promise<T>,
  intervalMs: number,
  setState: (update: (before: Polled<T>) => Polled<T>) => void,
): () => void {
  let active = true;
  async function run(): Promise<void> {
    while (active) {
      const startedAt = performance.now();
      try {
        const data = await load();
        if (active) {
          setState(() => ({ data, receivedAt: Date.now() }));
        }
      } catch (error) {
        const failure = toApiError(error);
        if (active) {
          setState((before) => (failure.isTransient && failure.reason !== "moved" ? { ...before, failure } : { failure }));
        }
        if (!failure.isTransient && !failure.isDenied) {
          return;
        }
      }
      await sleep(Math.max(intervalMs, performance.now() - startedAt)); // back off in case the server is throttling this principal
      await whenVisible();
    }
  }
  void run();
  return () => void (active = false);
}

/** useKeyedState is like useState, but resets when the key changes, so that one request's result is never shown for another. */
export function useKeyedState<T>(initial: T, key: string): [T, (update: (before: T) => T) => void] {
  const cell = useMemo(() => ({ value: initial }), [key]);
  const [, render] = useState(initial);
  function set(update: (before: T) => T): void {
    cell.value = update(cell.value);
    render(cell.value);
  }
  return [cell.value, set];
}

/** usePoll polls while the component is mounted, and starts over when the key changes. */
export function usePoll<T>(load: () => Promise<T>, intervalMs: number, key = ""): Polled<T> {
  const [state, setState] = useKeyedState<Polled<T>>({}, key);
  const latest = useRef(load);
  latest.current = load;
  useEffect(() => poll(() => latest.current(), intervalMs, setState), [key]);
  return state;
}
