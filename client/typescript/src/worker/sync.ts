const MAX_TIMER_MS = 2 ** 31 - 1;

export class Condition {
  readonly #waiters = new Set<() => void>();

  /** Returns at the next notification, or after `ms`. */
  wait(ms = Infinity): Promise<void> {
    return new Promise((resolve) => {
      const end = () => {
        clearTimeout(timer);
        this.#waiters.delete(end);
        resolve();
      };
      const timer = ms < Infinity ? setTimeout(end, Math.min(Math.max(ms, 1), MAX_TIMER_MS)) : undefined;
      this.#waiters.add(end);
    });
  }

  notify(): void {
    for (const end of this.#waiters) end();
  }
}

/** Admits tasks in arrival order. */
export class Semaphore {
  readonly #queue: (() => void)[] = [];
  #available: number;

  constructor(size: number) {
    this.#available = size;
  }

  async run<T>(task: () => Promise<T>): Promise<T> {
    if (this.#available) this.#available--;
    else await new Promise<void>((resolve) => this.#queue.push(resolve));
    try {
      return await task();
    } finally {
      const next = this.#queue.shift();
      if (next) next();
      else this.#available++;
    }
  }
}

/** Returns the result of a promise, or `fallback` after `ms`. */
export async function resultOrTimeout<T>(ms: number, promise: Promise<T>, fallback: T): Promise<T> {
  const timer = new Condition();
  return Promise.race([promise, timer.wait(ms).then(() => fallback)]).finally(() => timer.notify());
}
