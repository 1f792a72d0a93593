import { useEffect, useRef, useState } from "preact/hooks";
import { asFailure, type Failure, sleep } from "./api";

export interface Polled<T> {
  /** The last result. It outlasts a transient failure. */
  data?: T;
  /** When that arrived, in Unix milliseconds. */
  at?: number;
  /** Set if the last attempt failed. */
  failure?: Failure;
}

export async function whenVisible(): Promise<void> {
  while (document.hidden) {
    await new Promise((resolve) => document.addEventListener("visibilitychange", resolve, { once: true }));
  }
}

/**
 * usePoll calls load again and again while the tab is visible, with a pause in milliseconds. It begins anew when the key changes.
 * It stops at a failure that repeating cannot mend, because each rejection is a line in the audit log.
 */
export function usePoll<T>(load: () => Promise<T>, pause: number, key = ""): Polled<T> {
  const [state, setState] = useState<Polled<T>>({});
  const latest = useRef(load);
  latest.current = load;
  useEffect(() => {
    let active = true;
    async function run(): Promise<void> {
      while (active) {
        const began = performance.now();
        try {
          const data = await latest.current();
          if (active) {
            setState({ data, at: Date.now() });
          }
        } catch (error) {
          const failure = asFailure(error);
          if (active) {
            setState((before) => (failure.transient && failure.reason !== "moved" ? { ...before, failure } : { failure }));
          }
          if (!failure.transient) {
            return;
          }
        }
        await sleep(Math.max(pause, performance.now() - began)); // a slow answer may mean that the principal has used up its share
        await whenVisible();
      }
    }
    void run();
    return () => void (active = false);
  }, [key]);
  return state;
}
