// Lease support for locktrace.mjs. LockEngine treats a lease as a single-owner session that never
// expires. LockTrace also checks lease responses and why each lease ended.

import { contentionReasons, mustLookUp, ignoredRejections } from './projection.mjs';

// These are engine.ClaimTimeout and engine.ReceiptRetention in nanoseconds.
export const claimWithin = 10e9;
const receiptsKept = 30e9;

// unknownLease is a placeholder ID, because rejections do not include the lease ID.
const unknownLease = -1;

// LeaseTracker tracks the leases in one log.
export class LeaseTracker {
  #requests = new Map(); // by lease ID: the command that created it
  #rejectedAtBySecret = new Map();  // by secret: the log time of its rejection due to contention
  #nonces = new Set();

  // requestOf returns the command that created a lease, or undefined for a session.
  requestOf(session) {
    return this.#requests.get(session);
  }

  // holdOf returns the hold time requested by an extension.
  holdOf(command, session) {
    return command.hold_ns ?? this.requestOf(session)?.hold_ns ?? 0;
  }

  // responseStep returns the step for the response to acquire-lease or extend-lease, or null.
  responseStep(command, result, now) {
    if (result.kind === 'rejected') return this.#rejectionStep(command, result, now);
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

  #rejectionStep(command, result, now) {
    if (!contentionReasons.has(result.reason)) return mustLookUp(ignoredRejections, result.reason, 'the rejection') && null;
    if (now < (this.#rejectedAtBySecret.get(command.secret_hash) ?? -Infinity) + receiptsKept) return null; // a cached response
    this.#rejectedAtBySecret.set(command.secret_hash, now);
    return { about: { ...command, session: unknownLease, owner: 1 }, action: 'AcquireRejected' };
  }

  // causeStep returns the step that must precede the end of a grant or a wait, or null.
  causeStep(change, entry) {
    const secrets = (kind, resultKind) => new Set((entry.commands ?? [])
      .filter((c, i) => c.kind === kind && entry.results[i].kind === resultKind).map((c) => c.secret_hash));
    if (change.reason === 'abandoned') return { action: 'LeaseAbandoned', more: { secrets: secrets('acquire-lease', 'rejected') } };
    if (!this.#requests.has(change.session) || !['released', 'cancelled'].includes(change.reason)) return null;
    return { action: 'LeaseReleased', more: { secrets: secrets('release-lease', 'done') } };
  }
}
