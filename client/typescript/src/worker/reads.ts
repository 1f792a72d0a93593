// Values, holders and waiters.

import type { LockState, Party, Value } from "../types.js";
import type { Json } from "./http.js";
import type { Link, Wanted } from "./link.js";

export function valueOf({ value }: Json = {}): Value {
  const data = Buffer.from(value?.data ?? "", "base64");
  // Copy the data to avoid exposing the rest of Node's buffer pool.
  return { data: new Uint8Array(data), text: data.toString(), version: BigInt(value?.version ?? 0), token: BigInt(value?.grantToken ?? 0) };
}

async function explanation(link: Link, path: string, limit: number, wanted: Wanted) {
  const { lock, waiters = [], sessions = [] } = (await link.call("LockService/Explain", { path, limit }, wanted)).explanation;
  const byNumber = new Map<string, Json>(sessions.map((one: Json) => [one.session, one]));
  const party = (of: Json): Party => {
    const { label = "", principal = "" } = byNumber.get(of.session) ?? {};
    const ms = Math.max((lock.nowNs ?? 0) - (of.grantedAtNs ?? of.queuedAtNs ?? 0), 0) / 1e6;
    return { label, principal, mode: of.mode.slice("MODE_".length).toLowerCase(), ms, token: BigInt(of.token ?? 0), link: of.link ?? "" };
  };
  return { lock, waiters: waiters as Json[], party };
}

export async function explain(link: Link, path: string, wanted: Wanted): Promise<LockState> {
  const { lock, waiters, party } = await explanation(link, path, 100, wanted);
  return { holders: (lock.holders ?? []).map(party), waiters: waiters.map((one) => party(one.waiter)), value: valueOf(lock) };
}

/** Returns an error message suffix describing the first blocking holder, if any. */
export async function nameHolders(link: Link, paths: string[], ownSession: string | undefined, wanted: Wanted): Promise<string> {
  for (const path of [...paths.slice(0, 4), paths[0]!.replace(/\/[^/]*$/, "")]) {
    const { lock, waiters, party } = await explanation(link, path, 1, wanted);
    const grant = lock.holders?.[0] ?? waiters[0]?.blockers?.find((one: Json) => one.holder)?.holder;
    if (!grant) continue;
    const { ms, label } = party(grant);
    const own = ownSession && grant.session === ownSession ? ", which is this process" : "";
    return `; ${grant.path ?? path} has been held for ${Math.round(ms / 1000)} s by ${label || "a closed session"}${own}`;
  }
  return "";
}

export async function getValue(link: Link, path: string, wanted: Wanted): Promise<Value> {
  return valueOf((await link.call("LockService/GetLock", { path }, wanted)).lockInfo.lock);
}
