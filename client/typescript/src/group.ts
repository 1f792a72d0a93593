// Group membership. See "Recipes" in docs/internals/protocol.md.

import type { WorkerChannel } from "./channel.js";
import type { Follow } from "./follow.js";
import { FollowedGroup, isValidMemberName, parseMember, sortMembers } from "./group-view.js";
import { encodeMemberData, joinGroup } from "./membership.js";
import * as check from "./options.js";
import type { FreezeOptions, FreezeWork, Group, JoinOptions, Member, Membership } from "./recipe-types.js";
import type { LockOptions, Work } from "./types.js";

/** Allows for a session with the default TTL to expire, plus a leader change. */
const DEFAULT_NAME_WAIT_MS = 40_000;

const { waitMs, holdMs, marginMs, priority, lockDelayMs, link, within, reentrant, signal } = check.LOCK_OPTIONS;
const JOIN_CHECKS = { strict: check.flag, waitMs, onStatus: check.callback, marginMs, priority, lockDelayMs, link, signal };
const FREEZE_CHECKS = { waitMs, holdMs, marginMs, priority, lockDelayMs, link, within, reentrant, signal };

/** The parts of a client that groups use. */
export interface GroupClient {
  readonly ttlMs: number | undefined;
  follow: Follow;
  getChannel(): WorkerChannel;
  lock<T>(path: string, options: LockOptions, work: Work<T>): Promise<T>;
}

export function newGroup(client: GroupClient, path: string): Group {
  check.text(path, "a path");
  const gatePath = `${path}/.gate`;

  async function join(name: string, data: string | Uint8Array, options: JoinOptions = {}): Promise<Membership> {
    check.text(name, "a member name");
    if (!isValidMemberName(name)) throw new RangeError("a member name must be one path segment without a leading dot");
    const { strict = false, waitMs } = check.checkOptions(options, JOIN_CHECKS);
    const spec = check.buildLockSpec(`${path}/${name}`, { ...options, waitMs: waitMs ?? DEFAULT_NAME_WAIT_MS }, { ttlMs: client.ttlMs });
    const request = { spec, gatePath, data: encodeMemberData(data), isStrict: strict, totalWaitMs: waitMs ?? Infinity };
    return await joinGroup(client.getChannel(), name, request, options);
  }

  async function members(): Promise<Member[]> {
    const values = await client.getChannel().call("listValues", path);
    return sortMembers(values.flatMap((lock) => parseMember(path, lock.path, lock.value) ?? []));
  }

  async function freeze(...args: unknown[]): Promise<unknown> {
    const [options, work] = check.splitOptionsAndWork<FreezeOptions, FreezeWork<unknown>>(args, FREEZE_CHECKS);
    if (!work) throw new TypeError("freeze requires a callback");
    return await client.lock(gatePath, options, async (grant) => {
      const frozen = await members();
      grant.check(); // the list may have taken an outage to arrive
      return work(frozen, grant);
    });
  }

  return {
    join: join as Group["join"],
    members,
    watch: (options = {}) => client.follow(path, { ...check.checkOptions(options, { signal }), recursive: true }, new FollowedGroup(path)),
    freeze: freeze as Group["freeze"],
  };
}
