// Lease support for locktrace.mjs. LockEngine treats a lease as a single-owner session that never
// expires. LockTrace also checks lease responses and why each lease ended.

import { adoptionReasons, contentionReasons, mustLookUp, ignoredRejections, ReplayError } from './projection.mjs';

// These are engine.ClaimTimeout and engine.ReceiptRetention in nanoseconds.
export const claimTimeout = 10e9;
const receiptRetention = 30e9;

// unknownLease is a placeholder ID, because rejections do not include the lease ID.
const unknownLease = -1;

const adopterOf = (command) => command.adopter ?? '';

// LeaseTracker tracks the leases in one log.
export class LeaseTracker {
  #requests = new Map(); // by lease ID: the command that created it
  #rejectedAtBySecret = new Map();  // by secret: the log time of its rejection due to contention
  #sessionBySecret = new Map();
  #adoptedTTLs = new Map(); // by lease ID: the TTL that it was adopted with
  #extensions = new Map(); // by successful extend-lease command: see extensionOf
  #nonces = new Set();

  // requestOf returns the command that created a lease, or undefined for a session.
  requestOf(session) {
    return this.#requests.get(session);
  }

  // extensionOf returns the hold time that an extend or extend-lease command requested, and whether the
  // command adopted a lease.
  extensionOf(command) {
    return this.#extensions.get(command) ?? { isAdoption: false, hold: command.hold_ns ?? 0 };
  }

  // responseStep returns the step for the response to a lease command, or null.
  responseStep(command, result, now) {
    if (result.kind === 'rejected' && adoptionReasons.has(result.reason)) return this.#adoptedRejectionStep(command, result);
    if (command.kind === 'release-lease') return null; // see causeStep
    if (result.kind === 'rejected') return this.#rejectionStep(command, result, now);
    const { session } = result;
    if (!this.#requests.has(session)) this.#requests.set(session, command);
    const about = { ...this.requestOf(session), session, owner: 1 };
    const secret = command.secret_hash;
    this.#sessionBySecret.set(secret, session);
    if (result.waiter) return { about, action: 'LeaseWaits', more: { secret } };
    const more = { secret, token: Number(result.grant.token), remaining: result.hold_remaining_ns ?? 0 };
    if (command.kind === 'acquire-lease') return { about, action: 'LeaseClaimed', more };
    const adopter = adopterOf(command);
    const isAdoption = adopter !== '' && !this.#adoptedTTLs.has(session);
    const hold = command.hold_ns ?? this.#adoptedTTLs.get(session) ?? about.hold_ns ?? 0;
    this.#extensions.set(command, { isAdoption, hold });
    if (isAdoption) this.#adoptedTTLs.set(session, hold);
    const nonce = `${secret} ${command.nonce}`;
    const isDuplicate = !isAdoption && this.#nonces.has(nonce);
    if (command.nonce) this.#nonces.add(nonce);
    return { about, action: isAdoption ? 'LeaseAdopted' : 'LeaseExtended', more: { ...more, adopter, hold: isDuplicate ? 0 : hold } };
  }

  #adoptedRejectionStep(command, result) {
    const secret = command.secret_hash;
    const session = this.#sessionBySecret.get(secret);
    if (!session) throw new ReplayError(`the request at ${result.position} was rejected as adopted, but its secret has no lease`);
    const about = { ...this.requestOf(session), session, owner: 1 };
    return { about, action: 'LeaseRejectedAsAdopted', more: { secret, adopter: adopterOf(command) } };
  }

  #rejectionStep(command, result, now) {
    if (!contentionReasons.has(result.reason)) return mustLookUp(ignoredRejections, result.reason, 'the rejection') && null;
    if (now < (this.#rejectedAtBySecret.get(command.secret_hash) ?? -Infinity) + receiptRetention) return null; // a cached response
    this.#rejectedAtBySecret.set(command.secret_hash, now);
    return { about: { ...command, session: unknownLease, owner: 1 }, action: 'AcquireRejected' };
  }

  // causeStep returns the step that must precede the end of a grant or a wait, or null.
  causeStep(change, entry) {
    const commands = (kind, resultKind) => (entry.commands ?? []).filter((c, i) => c.kind === kind && entry.results[i].kind === resultKind);
    if (change.reason === 'abandoned') {
      return { action: 'LeaseAbandoned', more: { rejectedSecrets: new Set(commands('acquire-lease', 'rejected').map((c) => c.secret_hash)) } };
    }
    if (!this.#requests.has(change.session) || !['released', 'cancelled'].includes(change.reason)) return null;
    const releases = commands('release-lease', 'done').map((c) => ({ secret: c.secret_hash, adopter: adopterOf(c) }));
    return { action: 'LeaseReleased', more: { releases: new Set(releases) } };
  }
}
