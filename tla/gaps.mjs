// A namespace that was left out because of a request is replayed again once it is empty. The engine
// then has no record of its locks, so a new trace can begin.

// Gaps knows which namespaces of a log are left out. "/" stands for all of them.
export class Gaps {
  #out = new Map();       // by namespace: whether it is left out forever
  #resumed = new Map();   // by namespace: the index of the entry after which its current trace began
  #occupants = new Map(); // the namespaces of each grant, lock delay and waiter

  begin(namespace, forever) {
    this.#out.set(namespace, forever || this.#out.get(namespace));
  }

  has(namespace) {
    return this.#out.has('/') || this.#out.has(namespace);
  }

  // traceOf returns the name of the current trace of a namespace.
  traceOf(namespace) {
    return this.#resumed.has(namespace) ? `${namespace} after entry ${this.#resumed.get(namespace)}` : namespace;
  }

  // follow notes a change that concerns these namespaces.
  follow(c, namespaces) {
    const all = this.#occupants;
    if (c.kind === 'queued') all.set(`waiter ${c.waiter}`, namespaces);
    if (['granted', 'converted', 'wait-ended'].includes(c.kind)) all.delete(`waiter ${c.waiter}`);
    if (c.kind === 'converted') all.delete(`token ${c.previous}`);
    if (['granted', 'converted', 'closed'].includes(c.kind)) all.set(`token ${c.token}`, namespaces);
    if (['grant-ended', 'reopened'].includes(c.kind)) all.delete(`token ${c.token}`);
  }

  // resume ends the gaps of the namespaces that are empty after an entry.
  resume(index) {
    if (this.#out.has('/')) return;
    for (const [namespace, forever] of this.#out) {
      if (forever || [...this.#occupants.values()].some((of) => of.includes(namespace))) continue;
      this.#out.delete(namespace);
      this.#resumed.set(namespace, index);
    }
  }
}
