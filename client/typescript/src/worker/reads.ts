// Values, holders and waiters.

import type { Grant, Lock, Waiter } from "../messages.js";
import type { LockState, Party, Value } from "../types.js";
import type { ClusterLink, WantedCheck } from "./link.js";

export function parseValue({ value }: Pick<Lock, "value"> = {}): Value {
  const data = Buffer.from(value?.data ?? "", "base64");
  // Copy the data to avoid exposing the rest of Node's buffer pool.
  return { data: new Uint8Array(data), text: data.toString(), version: BigInt(value?.version ?? 0), token: BigInt(value?.grantToken ?? 0) };
}

export async function fetchExplanation(link: ClusterLink, path: string, limit: number, isWanted: WantedCheck) {
  const { lock = {}, waiters = [], sessions = [], rules } = (await link.call({ explain: { path, limit } }, isWanted)).explanation!;
  const sessionsByID = new Map(sessions.map((item) => [item.session, item]));
  const party = (message: Grant & Waiter): Party => {
    const { label = "", principal = "" } = sessionsByID.get(message.session) ?? {};
    const ms = Math.max(Number(lock.nowNs ?? 0) - Number(message.grantedAtNs ?? message.queuedAtNs ?? 0), 0) / 1e6;
    return {
      label,
      principal,
      mode: message.mode!.slice("MODE_".length).toLowerCase(),
      ms,
      token: BigInt(message.token ?? 0),
      link: message.link ?? "",
    };
  };
  return { lock, waiters, party, hasHierarchy: !!rules?.hierarchy };
}

export async function explain(link: ClusterLink, path: string, isWanted: WantedCheck): Promise<LockState> {
  const { lock, waiters, party } = await fetchExplanation(link, path, 100, isWanted);
  return { holders: (lock.holders ?? []).map(party), waiters: waiters.map((item) => party(item.waiter!)), value: parseValue(lock) };
}

export async function getValue(link: ClusterLink, path: string, isWanted: WantedCheck): Promise<Value> {
  return parseValue((await link.call({ getLock: { path } }, isWanted)).lockInfo!.lock);
}
