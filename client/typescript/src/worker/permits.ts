// Requests for the permits of a rate. Each takes a connection, so only the first few of a path go to the service.

import { now } from "../clock.js";
import { NotAcquiredError } from "../errors.js";
import { CONNECTIONS } from "./http.js";
import { LeaseRequest } from "./lease.js";

export class PermitRequest extends LeaseRequest {
  #queue = new Set<PermitRequest>();

  protected override heardAt(): number {
    const [first = this] = this.#queue;
    return Math.max(this.heard, first.heard);
  }

  protected override async obtain(): Promise<void> {
    const queues = this.core.permitQueues;
    const key = this.terms.waitMs ? this.terms.paths[0]! : this.target.choose(); // the tries at one cluster share a queue
    this.#queue = queues.get(key) ?? this.#queue;
    queues.set(key, this.#queue.add(this));
    try {
      await this.#awaitTurn();
      await super.obtain();
      if (this.wanted()) this.heard = now();
    } finally {
      this.#queue.delete(this);
      if (!this.#queue.size) queues.delete(key);
      for (const next of this.#front()) {
        next.heard = Math.max(next.heard, this.heard);
        next.holding.changed.notify();
      }
    }
  }

  async #awaitTurn(): Promise<void> {
    const end = this.began + (this.terms.waitMs || Infinity);
    while (this.wanted() && !this.#front().includes(this)) {
      if (now() >= end) throw new NotAcquiredError("the wait is over, and earlier calls of this process still wait", "timed_out");
      await this.holding.changed.wait(end - now());
    }
  }

  #front(): PermitRequest[] {
    const front = [];
    for (const request of this.#queue) {
      if (front.length === CONNECTIONS) break;
      front.push(request);
    }
    return front;
  }
}
