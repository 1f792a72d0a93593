const MAX_TIMER_MS = 2 ** 31 - 1;

/** A condition variable. */
export class Signal {
  readonly #waits = new Set<() => void>();

  /** Returns at the next notification, or after `ms`. */
  wait(ms = Infinity): Promise<void> {
    return new Promise((resolve) => {
      const end = () => {
        clearTimeout(timer);
        this.#waits.delete(end);
        resolve();
      };
      const timer = ms < Infinity ? setTimeout(end, Math.min(Math.max(ms, 1), MAX_TIMER_MS)) : undefined;
      this.#waits.add(end);
    });
  }

  notify(): void {
    for (const end of this.#waits) end();
  }
}

/** Admits tasks in arrival order. */
export class Semaphore {
  readonly #queue: (() => void)[] = [];
  #free: number;

  constructor(size: number) {
    this.#free = size;
  }

  async run<T>(task: () => Promise<T>): Promise<T> {
    if (this.#free) this.#free--;
    else await new Promise<void>((resolve) => this.#queue.push(resolve));
    try {
      return await task();
    } finally {
      const next = this.#queue.shift();
      if (next) next();
      else this.#free++;
    }
  }
}

/** Returns the result of a promise, or `otherwise` after `ms`. */
export async function within<T>(ms: number, promise: Promise<T>, otherwise: T): Promise<T> {
  const timer = new Signal();
  return Promise.race([promise, timer.wait(ms).then(() => otherwise)]).finally(() => timer.notify());
}
