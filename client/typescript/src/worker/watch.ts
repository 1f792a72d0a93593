// Follows the changes of locks, through changes of the node. It reads only when the program asks, so a slow program uses no memory.

import { UnavailableError } from "../errors.js";
import type { LockEvent } from "../types.js";
import { errorFor, type Json } from "./http.js";
import type { Link } from "./link.js";
import { valueOf } from "./reads.js";
import { word } from "./session.js";

const REOPEN_AFTER_MS = 30_000; // an idle watch is as silent as a dead connection
const REFUSALS: Record<string, string> = { invalid: "invalid_argument", forbidden: "permission_denied", quota: "resource_exhausted" };

function eventOf(kind: string, of: Json): LockEvent {
  return { kind, path: of.path ?? "", token: BigInt(of.token ?? of.holders?.[0].token ?? 0), value: valueOf(of), reason: word(of.reason) };
}

export async function* watch(link: Link, path: string, recursive: boolean, signal: AbortSignal): AsyncGenerator<LockEvent[], void> {
  let after: Json;
  let epoch = "";
  for (let tries = 0; !signal.aborted; await link.backOff(++tries)) {
    const body = { prefix: path, exact: !recursive, after, withListing: !after };
    const listed: LockEvent[] = [];
    let started: Json;
    try {
      for await (const frame of link.stream({ method: "LockService/Watch", body, timeoutMs: REOPEN_AFTER_MS, signal })) {
        const reason = frame.ended?.reason.slice("REASON_".length).toLowerCase();
        // Positions mean nothing after a restore.
        if (reason === "history_gone" || (after && epoch !== link.epoch)) {
          after = undefined;
          break;
        }
        if (reason) throw errorFor(REFUSALS[reason], frame.ended.detail, reason);
        started ??= frame.started?.position;
        for (const lock of frame.listing?.locks ?? []) if (listed.at(-1)?.path !== lock.path) listed.push(eventOf("listed", lock));
        if (frame.listing && !frame.listing.more) {
          [after, epoch] = [started ?? {}, link.epoch];
          yield [eventOf("reset", { path }), ...listed.splice(0), eventOf("current", { path })];
        }
        after = frame.events?.through ?? after;
        if (frame.events?.events) yield frame.events.events.map((event: Json) => eventOf(word(event.kind), event));
      }
    } catch (error) {
      if (!(error instanceof UnavailableError)) throw error;
    }
  }
}
