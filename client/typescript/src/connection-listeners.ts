import type { ConnectionState } from "./types.js";

type Listener = (state: ConnectionState) => unknown;

/** Delivers a client's connection states to its listeners, in order. */
export class ConnectionListeners {
  /** Each registration remembers the last state that was queued for it. */
  readonly #registrations = new Set<{ listener: Listener; state?: ConnectionState }>();

  constructor(readonly onError: (error: unknown) => void) {}

  get size(): number {
    return this.#registrations.size;
  }

  add(listener: Listener, current: ConnectionState): Disposable {
    const registration = { listener };
    this.#registrations.add(registration);
    this.publish(current);
    return { [Symbol.dispose]: () => void this.#registrations.delete(registration) };
  }

  /** Listeners run in microtasks, so they never interrupt the code that has noticed the change. */
  publish(state: ConnectionState): void {
    for (const registration of this.#registrations) {
      if (registration.state === state) continue;
      registration.state = state;
      Promise.resolve()
        .then(() => this.#registrations.has(registration) && registration.listener(state))
        .catch(this.onError);
    }
  }
}
