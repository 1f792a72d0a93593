/// <reference lib="esnext.disposable" preserve="true" />

import { Client } from "./client.js";

export { Client };
export * from "./errors.js";
export type * from "./recipe-types.js";
export type * from "./types.js";

/** The default client. It reads the same configuration as the `lockstep` CLI. */
export const client = new Client();

/**
 * Calls `lock` on the default client.
 *
 * @example
 * await lock("/orders/42", async (grant) => store.write(order, grant.token, grant.floor));
 */
export const lock: Client["lock"] = client.lock.bind(client);

/** Calls `tryLock` on the default client. */
export const tryLock: Client["tryLock"] = client.tryLock.bind(client);
