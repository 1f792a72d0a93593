// Finds the lock that blocks a request, for errors and warnings.

import { now } from "../clock.js";
import { escapeControl } from "../errors.js";
import type { Grant } from "../messages.js";
import type { LockSpec } from "../protocol.js";
import type { ClusterLink, WantedCheck } from "./link.js";
import { fetchExplanation } from "./reads.js";
import { resultOrTimeout } from "./sync.js";

const MAX_PATHS = 4;
const MAX_DESCENDANTS = 200;

/** A request that could not be granted. */
export interface BlockedRequest {
  spec: LockSpec;
  /** The owner's locks never block its requests. A lease has neither a session nor an owner. */
  session?: string;
  owner?: number;
  /** The conflicting lock, if a rejection has named it. */
  blockerPath?: string;
}

/** Returns a clause that names a blocking holder, or "" if there is none or the server does not respond in time. */
export function describeBlocker(link: ClusterLink, request: BlockedRequest, ms: number): Promise<string> {
  const end = now() + ms;
  return resultOrTimeout(ms, findBlocker(link, request, () => now() < end).catch(() => ""), "");
}

async function findBlocker(link: ClusterLink, request: BlockedRequest, isWanted: WantedCheck): Promise<string> {
  const { spec, session, owner, blockerPath } = request;
  const isOwn = (grant: Grant) => grant.session === session && Number(grant.owner) === owner;
  const isConflicting = (grant: Grant) => !isOwn(grant) && !(spec.mode.mode === "MODE_SHARED" && grant.mode === "MODE_SHARED");
  /** A request that has no conflict on a path can still be queued behind one that does. */
  const inspect = async (path: string) => {
    const { lock, waiters, party, hasHierarchy } = await fetchExplanation(link, path, 1, isWanted);
    const grant = lock.holders?.find(isConflicting) ?? waiters[0]?.blockers?.find(({ holder }) => holder && !isOwn(holder))?.holder;
    if (!grant) return { clause: "", hasHierarchy };
    const { ms, label } = party(grant);
    const holder = (escapeControl(label) || "a closed session") + (session && grant.session === session ? ", which is this process" : "");
    return { clause: `; ${grant.path ?? path} has been held for ${Math.round(ms / 1000)} s by ${holder}`, hasHierarchy };
  };
  const findDescendant = async (prefix: string) => {
    const { locks = [] } = (await link.call({ listLocks: { prefix, limit: MAX_DESCENDANTS } }, isWanted)).lockList!;
    return locks.find(({ holders }) => holders?.some(isConflicting))?.path;
  };

  for (const path of blockerPath ? [blockerPath] : spec.paths.slice(0, MAX_PATHS)) {
    const { clause, hasHierarchy } = await inspect(path);
    if (clause) return clause;
    if (!hasHierarchy) continue;
    for (const ancestor of ancestorsOf(path)) {
      const found = await inspect(ancestor).catch(() => undefined); // the principal may not be allowed to read it
      if (found?.clause) return found.clause;
    }
    const descendant = await findDescendant(path);
    if (descendant) return (await inspect(descendant)).clause;
  }
  return "";
}

function* ancestorsOf(path: string): Generator<string> {
  for (let end = path.lastIndexOf("/"); end > 0; end = path.lastIndexOf("/", end - 1)) yield path.slice(0, end);
}
