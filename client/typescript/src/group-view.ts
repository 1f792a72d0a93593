// Builds the views of a group. An update takes constant amortized time unless the application reads `members`.

import type { FollowedState } from "./follow.js";
import type { GroupView, Member } from "./recipe-types.js";
import type { LockEvent, Value } from "./types.js";

export const isValidMemberName = (name: string) => /^[^./][^/]*$/.test(name);

/** Returns the member that a lock represents, if any. */
export function parseMember(group: string, path: string, { data, text, token }: Value): Member | undefined {
  const name = path.slice(group.length + 1);
  return token && isValidMemberName(name) ? Object.freeze({ name, data, text, token }) : undefined;
}

/** Sorts in place by code point, as the other clients do. The < operator would put U+10000 before U+E000. */
export function sortMembers(members: Member[]): Member[] {
  return members.sort(({ name: a }, { name: b }) => {
    let i = 0;
    while (i < a.length && a.charCodeAt(i) === b.charCodeAt(i)) i++;
    return (a.codePointAt(i) ?? -1) - (b.codePointAt(i) ?? -1);
  });
}

/** A snapshot and the changes since. Views share it, and each one knows how many of the changes it includes. */
class ChangeLog {
  readonly changes: [name: string, member: Member | undefined][] = [];
  /** The last list that was built. The next one starts from it, because sorting a nearly sorted list takes linear time. */
  #lastBuilt?: { changeCount: number; members: readonly Member[] };

  constructor(readonly base: readonly Member[]) {}

  buildMembers(changeCount: number): readonly Member[] {
    const last = this.#lastBuilt;
    const from = last && last.changeCount <= changeCount ? last : { changeCount: 0, members: this.base };
    const changed = new Map(this.changes.slice(from.changeCount, changeCount));
    const members = from.members.filter(({ name }) => !changed.has(name));
    for (const member of changed.values()) if (member) members.push(member);
    this.#lastBuilt = { changeCount, members: Object.freeze(sortMembers(members)) };
    return members;
  }
}

type GroupChanges = Pick<GroupView, "joined" | "updated" | "left">;

function newView(size: number, changes: GroupChanges, log: ChangeLog): GroupView {
  const changeCount = log.changes.length;
  let members: readonly Member[] | undefined;
  return Object.freeze({
    size,
    ...changes,
    get members() {
      return (members ??= log.buildMembers(changeCount));
    },
  });
}

export class FollowedGroup implements FollowedState<GroupView> {
  readonly #members = new Map<string, Member>();
  /** The previous view's entry for each name that may have changed since. */
  readonly #previous = new Map<string, Member | undefined>();
  #log?: ChangeLog;

  constructor(readonly path: string) {}

  apply({ kind, path, value }: LockEvent): void {
    if (kind === "reset") for (const name of this.#members.keys()) this.#put(name, undefined);
    if (kind === "listed" || kind === "value_set" || kind === "value_cleared") {
      this.#put(path.slice(this.path.length + 1), parseMember(this.path, path, value));
    }
  }

  takeUpdate(): GroupView | undefined {
    if (this.#log && !this.#previous.size) return undefined;
    const { joined, updated, left } = this.#takeChanges();
    if (this.#log && !joined.length && !updated.length && !left.length) return undefined;
    for (const member of [...joined, ...updated]) this.#log?.changes.push([member.name, member]);
    for (const { name } of left) this.#log?.changes.push([name, undefined]);
    if (!this.#log || this.#log.changes.length > this.#log.base.length) this.#log = new ChangeLog([...this.#members.values()]);
    return newView(this.#members.size, { joined, updated, left }, this.#log);
  }

  #put(name: string, member: Member | undefined): void {
    if (!this.#previous.has(name)) this.#previous.set(name, this.#members.get(name));
    if (member) this.#members.set(name, member);
    else this.#members.delete(name);
  }

  #takeChanges(): GroupChanges {
    const [joined, updated, left]: [Member[], Member[], Member[]] = [[], [], []];
    for (const [name, before] of this.#previous) {
      const after = this.#members.get(name);
      if (before && after && (before.token !== after.token || Buffer.compare(before.data, after.data))) updated.push(after);
      else if (after && !before) joined.push(after);
      else if (before && !after) left.push(before);
    }
    this.#previous.clear();
    for (const list of [joined, updated, left]) Object.freeze(sortMembers(list));
    return { joined, updated, left };
  }
}
