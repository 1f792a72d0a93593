/// <reference lib="esnext.disposable" preserve="true" />

import { type ClientOptions, type Config, find } from "./config.js";
import type { Grant, LockOptions } from "./grant.js";
import { Lease } from "./lease.js";
import { Nodes } from "./nodes.js";

export type { ClientOptions, Config } from "./config.js";
export * from "./errors.js";
export type { Fence, Grant, LockOptions } from "./grant.js";

/** Keeps connections to one cluster. Idle ones close by themselves, and do not keep the process alive. */
export class Client {
  readonly #options: ClientOptions;
  #config?: Config;
  #nodes?: Nodes;

  /** At its first use, the client looks for missing options in variables and files, as the command `lockstep` does. */
  constructor(options: ClientOptions = {}) {
    this.#options = { ...options };
  }

  /** What the client has found. It throws a ConfigError. */
  get config(): Config {
    return (this.#config ??= find(this.#options));
  }

  /** Takes all of the locks or none, and keeps them alive until the grant is released. */
  async lock(paths: string | readonly string[], options: LockOptions = {}): Promise<Grant> {
    this.#nodes ??= new Nodes(this.config, this.#options.timeoutMs ?? 30_000);
    return new Lease(this.#nodes, [paths].flat(), options).begin();
  }
}

const usual = new Client();

/**
 * Takes locks in the cluster that the command `lockstep` would use.
 *
 * @example
 * await using grant = await lock("/orders/42");
 */
export function lock(paths: string | readonly string[], options?: LockOptions): Promise<Grant> {
  return usual.lock(paths, options);
}
