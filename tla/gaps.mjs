// A namespace that was skipped because of an unsupported request can start a new trace once it is
// empty, because the engine then has no state for its locks.

// In SkippedNamespaces, "/" means all namespaces.
export class SkippedNamespaces {
  #skipped = new Map();       // by namespace: whether it is skipped forever
  #resumedAfterIndex = new Map();   // by namespace: the log index just before its current trace
  #occupants = new Map(); // the namespaces of each grant, lock delay and waiter

  skip(namespace, forever) {
    this.#skipped.set(namespace, forever || this.#skipped.get(namespace));
  }

  has(namespace) {
    return this.#skipped.has('/') || this.#skipped.has(namespace);
  }

  // traceOf returns the name of a namespace's current trace.
  traceOf(namespace) {
    return this.#resumedAfterIndex.has(namespace) ? `${namespace} after entry ${this.#resumedAfterIndex.get(namespace)}` : namespace;
  }

  // trackChange records a change that affects the given namespaces.
  trackChange(c, namespaces) {
    const all = this.#occupants;
    if (c.kind === 'queued') all.set(`waiter ${c.waiter}`, namespaces);
    if (['granted', 'converted', 'wait-ended'].includes(c.kind)) all.delete(`waiter ${c.waiter}`);
    if (c.kind === 'converted') all.delete(`token ${c.previous_token}`);
    if (['granted', 'converted', 'delay-started'].includes(c.kind)) all.set(`token ${c.token}`, namespaces);
    if (['grant-ended', 'delay-ended'].includes(c.kind)) all.delete(`token ${c.token}`);
  }

  // resume restarts tracing for namespaces that are empty after an entry.
  resume(index) {
    if (this.#skipped.has('/')) return;
    for (const [namespace, forever] of this.#skipped) {
      if (forever || [...this.#occupants.values()].some((of) => of.includes(namespace))) continue;
      this.#skipped.delete(namespace);
      this.#resumedAfterIndex.set(namespace, index);
    }
  }
}
