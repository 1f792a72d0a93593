// One acquisition of a group member's name, and the data that is written with its token.

import { now } from "../clock.js";
import { LockLostError, RejectedError } from "../errors.js";
import { type JoinRequest, MIN_DEADLINE_MS } from "../protocol.js";
import { SessionLockCall } from "./acquire.js";
import { reasonOf } from "./frames.js";
import { GroupGate, MEMBER_POLL_INTERVAL_MS } from "./group-gate.js";
import type { WantedCheck } from "./link.js";
import type { CallContext } from "./lock-call.js";
import { resultOrTimeout, Semaphore } from "./sync.js";

export class MemberName extends SessionLockCall {
  /** Set once the name is granted. */
  gate!: GroupGate;
  /** The last data that the cluster has accepted. It is undefined until the member is listed. */
  writtenData?: string;
  /** The cluster may reorder concurrent writes. */
  readonly #writeTurn = new Semaphore(1);

  constructor(
    context: CallContext,
    readonly request: JoinRequest,
    waitMs: number,
  ) {
    super(context, { ...request.spec, waitMs }, request.owner, () => []);
  }

  get path(): string {
    return this.spec.paths[0]!;
  }

  get token(): string {
    return this.record.grantFor(this.path).token;
  }

  /** Unlike other locks, the name counts as held for as long as the server has not ended the grant. */
  get isHeld(): boolean {
    return this.granted && this.isWanted() && !this.record.state.stopCause;
  }

  get isListed(): boolean {
    return this.isHeld && !!this.writtenData;
  }

  get isValid(): boolean {
    return this.isHeld && this.validMs() > this.spec.marginMs;
  }

  override async begin(): Promise<void> {
    await super.begin().catch((error) => {
      void this.end();
      throw error;
    });
    this.gate = new GroupGate(this.session!, this.request.gatePath, this.request.gateOwner, this.changed);
  }

  /** Writes the data while holding the gate. It reads the data only then, because a freeze can take any length of time. */
  async publish(getData: () => string, deadline: number, isWanted: WantedCheck): Promise<void> {
    const responseDeadline = Math.max(deadline, now()) + MIN_DEADLINE_MS;
    const isInTime = () => this.isHeld && now() < responseDeadline;
    try {
      await this.gate.acquire(deadline, () => isWanted() && isInTime());
      const writeDeadline = now() + this.context.settings.timeoutMs;
      await this.write(getData(), () => isInTime() && now() < writeDeadline);
    } catch (error) {
      if (this.record.state.stopCause) throw this.lossError();
      if (reasonOf(error) !== "moved") throw error;
      const advice = "the group is a spread namespace, but its members must be in one cluster: use a path below it as the group";
      throw new RejectedError(`${this.path}: ${advice}`, "cross_shard"); // a held lock never moves
    } finally {
      await resultOrTimeout(MEMBER_POLL_INTERVAL_MS, this.gate.release(), undefined);
    }
  }

  /** Retries until the outcome is known or the name is released, so that a write cannot land after a later one. */
  async write(data: string, isWanted = this.isWanted): Promise<void> {
    await this.#writeTurn.acquire();
    try {
      await this.session!.setValue({ path: this.path, token: this.token, data, ephemeral: !!data }, isWanted);
      this.writtenData = data;
    } finally {
      this.#writeTurn.release();
    }
  }

  /** Waits until the name is lost or released. `onValidity` is told whether the session's heartbeats are succeeding. */
  async awaitLoss(onValidity: (isValid: boolean) => void): Promise<void> {
    while (this.isHeld) {
      const validMs = this.validMs() - this.spec.marginMs;
      // The session may have expired, and the group moved, while its cluster is unreachable.
      if (validMs <= 0 && this.target.isOutdated()) return this.record.markEnded("the group has moved to another cluster", "moved");
      onValidity(validMs > 0);
      await this.changed.wait(Math.max(validMs, MEMBER_POLL_INTERVAL_MS));
    }
  }

  lossError(): LockLostError {
    const [detail, reason] = this.record.state.stopCause ?? ["it was released", "released"];
    return new LockLostError(`member ${this.path} has lost its name: ${detail}`, reason);
  }

  /** Tells a deliberate removal from an expiry, a restore or a move. */
  async wasRevoked(): Promise<boolean> {
    const { revoker, state } = this.record;
    if (!this.granted) return false;
    if (revoker) return !revoker.forMove;
    if (!state.stopCause || state.stopCause[1] === "moved") return false;
    // The cause may have been missed while disconnected. A request in the session shows whether it is alive.
    const { error } = await this.gate.request(0, this.isWanted);
    void this.gate.release();
    if (["moving", "moved"].includes(reasonOf(error))) return false;
    return !error || reasonOf(error) === "held" || state.stopCause[1] === "revoked";
  }

  /** The gate outlasts the name, so that a freeze cannot start before the member has left. */
  protected override async release(): Promise<boolean> {
    const intact = await super.release();
    if (this.granted) await this.gate.release();
    return intact;
  }
}
