// The part of locktrace.mjs that concerns leases. To LockEngine, a lease is a session with one owner
// that never ends. LockTrace also checks the answers to its secret, and who has ended it.

import { blockers, of, rejections } from './projection.mjs';

// These are engine.ClaimWithin and engine.ReceiptsKept in nanoseconds.
export const claimWithin = 10e9;
const receiptsKept = 30e9;

// unknownLease stands for the number of a rejected lease, which no answer has.
const unknownLease = -1;

// Leases follows the leases of one log.
export class Leases {
  #requests = new Map(); // the command that began each lease, by its number
  #rejected = new Map();  // the log time at which a secret found others in its way
  #nonces = new Set();

  // requestOf returns the command that began a lease, or undefined for a session.
  requestOf(session) {
    return this.#requests.get(session);
  }

  // holdOf returns the hold that an extension asks for.
  holdOf(command, session) {
    return command.hold_ns ?? this.requestOf(session)?.hold_ns ?? 0;
  }

  // answer returns the step for the answer to acquire-lease or extend-lease, or null.
  answer(command, result, now) {
    if (result.kind === 'rejected') return this.#rejection(command, result, now);
    const { session } = result;
    if (!this.#requests.has(session)) this.#requests.set(session, command);
    const about = { ...this.requestOf(session), session, owner: 1 };
    const secret = command.secret_hash;
    if (result.waiter) return { about, action: 'LeaseWaits', more: { secret } };
    const more = { secret, token: Number(result.grant.token), remaining: result.hold_remaining_ns ?? 0 };
    if (command.kind === 'acquire-lease') return { about, action: 'LeaseClaimed', more };
    const nonce = `${secret} ${command.nonce}`;
    const hold = this.#nonces.has(nonce) ? 0 : this.holdOf(command, session);
    if (command.nonce) this.#nonces.add(nonce);
    return { about, action: 'LeaseExtended', more: { ...more, hold } };
  }

  #rejection(command, result, now) {
    if (!blockers.has(result.reason)) return of(rejections, result.reason, 'the rejection') && null;
    if (now < (this.#rejected.get(command.secret_hash) ?? -Infinity) + receiptsKept) return null; // a receipt has answered
    this.#rejected.set(command.secret_hash, now);
    return { about: { ...command, session: unknownLease, owner: 1 }, action: 'AcquireRejected' };
  }

  // cause returns the step that must precede the end of a grant or a wait, or null.
  cause(change, entry) {
    const secrets = (kind, answer) => new Set((entry.commands ?? [])
      .filter((c, i) => c.kind === kind && entry.results[i].kind === answer).map((c) => c.secret_hash));
    if (change.reason === 'abandoned') return { action: 'LeaseAbandoned', more: { secrets: secrets('acquire-lease', 'rejected') } };
    if (!this.#requests.has(change.session) || !['released', 'cancelled'].includes(change.reason)) return null;
    return { action: 'LeaseReleased', more: { secrets: secrets('release-lease', 'done') } };
  }
}
