import { useEffect, useRef, useState } from "preact/hooks";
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
 * also stops on a permanent error, because every denied request adds an entry to the audit log.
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
        if (!failure.isTransient) {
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

/** usePoll polls while the component is mounted, and restarts when the key changes. */
export function usePoll<T>(load: () => Promise<T>, intervalMs: number, key = ""): Polled<T> {
  const [state, setState] = useState<Polled<T>>({});
  const latest = useRef(load);
  latest.current = load;
  useEffect(() => poll(() => latest.current(), intervalMs, setState), [key]);
  return state;
}
