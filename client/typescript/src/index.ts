/// <reference lib="esnext.disposable" preserve="true" />

import { Client } from "./client.js";

export { Client };
export * from "./errors.js";
export type * from "./types.js";

/** Uses the cluster that the command `lockstep` would use. */
export const client = new Client();

/**
 * The method of `client`.
 *
 * @example
 * await lock("/orders/42", async (grant) => store.write(order, grant.token, grant.floor));
 */
export const lock: Client["lock"] = client.lock.bind(client);

/** The method of `client`. */
export const tryLock: Client["tryLock"] = client.tryLock.bind(client);
