// Messages between the application thread and the I/O worker thread.

import type { Countdown } from "./clock.js";
import type { Config, ConnectionState, Logger } from "./types.js";

export const RELEASE_TIMEOUT_MS = 2000;
export const MIN_DEADLINE_MS = 3000; // long enough for a non-blocking request to survive an election

export const isPEM = (value: string) => value.includes("-----BEGIN");

export interface WorkerSettings {
  config: Config;
  /** How to reach the configured clusters that may be in the same federation. */
  otherClusters: Map<string, Pick<Config, "endpoints" | "serverName" | "onlyEndpoints">>;
  label: string;
  host: string;
  ttlMs: number;
  timeoutMs: number;
  circuitBreaker: boolean;
}

export type LockMode = { mode: "MODE_EXCLUSIVE" | "MODE_SHARED" | "MODE_PERMIT"; permits?: number; totalPermits?: number };

export interface LockSpec {
  paths: string[];
  mode: LockMode;
  waitMs: number;
  holdMs?: number;
  marginMs: number;
  /** The margin that the caller asked for, which a reentered grant must also have. */
  minMarginMs?: number;
  priority?: number;
  lockDelayMs?: number;
  /** In base64. */
  value?: string;
  reentrant?: boolean;
  waitsOutOutages?: boolean;
  /** Fails with the reason "moved" instead of following the path to another cluster. */
  failsIfMoved?: boolean;
  link?: string;
  /** The W3C trace context in its binary form, in base64. */
  traceContext?: string;
}

export interface JoinRequest {
  /** The request for the member's name. */
  spec: LockSpec;
  gatePath: string;
  /** In base64. */
  data: string;
  isStrict: boolean;
  /** Limits the waits for the name and for a freeze together. */
  totalWaitMs: number;
  owner: number;
  gateOwner: number;
}

/** A LockstepError, which loses its class between threads. */
export type ErrorFields = { name: string; message: string; reason: string };

/** The status of a member that is not strict. It has no error while the member is in the group. */
export type MemberStatus = { error?: ErrorFields; hasEnded?: boolean };

/** A rate limiter with its settings, and the permits to charge. */
export type LimiterCharge = { path: string; key: string; rate: number; periodMs: number; burst: number; cost: number };

/** The mutable state of a grant. */
export interface GrantState {
  hold?: Countdown;
  /** The validity of an adopted lease. */
  lease?: Countdown;
  /** The message and reason code, if the server has terminated the grant or is revoking it. */
  stopCause?: [why: string, reason: string];
  isRevoked?: boolean;
  ended?: boolean;
}

/** The numbers are in decimal. */
export type GrantedLock = { path: string; token: string; floor: string };

export interface AcquireResult {
  state: GrantState;
  grants: GrantedLock[];
  mode: LockMode;
  marginMs: number;
  lockDelayMs: number;
  /** The ID used in session validity updates, or 0 for a lease. */
  session: number;
}

export type WorkerMessage =
  | { kind: "result"; id: number; result: unknown }
  | ({ kind: "error"; id: number } & ErrorFields)
  | { kind: "member"; id: number; status: MemberStatus }
  | { kind: "grant"; id: number; state: GrantState }
  | { kind: "session"; id: number; validity?: Countdown; suspect?: boolean }
  | { kind: "connection"; state: ConnectionState }
  | { kind: "log"; level: keyof Logger; message: string };
