import type { Api } from "./api";
import { nsToMs } from "./format";
import type * as v1 from "./v1";

export interface ReadResponse {
  readInfo?: v1.ReadInfoJson;
  sessions?: v1.SessionInfoJson[];
}

/** Snapshot resolves the log times and session IDs in one response. It does not depend on the browser's clock. */
export class Snapshot {
  private readonly info: v1.ReadInfoJson;
  private readonly sessions: Map<string | undefined, v1.SessionInfoJson>;

  constructor(
    response: ReadResponse,
    readonly api: Api,
  ) {
    this.info = response.readInfo ?? {};
    this.sessions = new Map(response.sessions?.map((s) => [s.session, s]));
  }

  get cluster(): string {
    return this.api.cluster;
  }

  /** toWallTime converts a log time to Unix milliseconds. It returns 0 if the response has no clock information. */
  toWallTime(logTime?: string): number {
    const mark = this.info.clockMarks?.findLast((m) => nsToMs(m.logTimeNs) < nsToMs(logTime)) ?? this.info.clockMarks?.[0];
    return mark ? nsToMs(mark.wallTimeNs) + nsToMs(logTime) - nsToMs(mark.logTimeNs) : 0;
  }

  get now(): number {
    return this.toWallTime(this.info.nowNs);
  }

  /** age returns the real time elapsed since a log time. This includes outages, when log time is paused. */
  age(logTime?: string): number {
    return Math.max(-this.timeUntil(logTime), this.now - this.toWallTime(logTime));
  }

  timeUntil(logTime?: string): number {
    return nsToMs(logTime) - nsToMs(this.info.nowNs);
  }

  session(id?: string): v1.SessionInfoJson | undefined {
    return this.sessions.get(id);
  }

  clientName(id?: string): string {
    return formatClientName(this.session(id) ?? { session: id });
  }
}

/** formatProcessName identifies the process behind a client name, for a user who has to stop it. */
export const formatProcessName = (client: string, host = "") => (client.includes(host) ? client : `${client} on ${host}`);

export function formatClientName(s: { session?: string; label?: string; isLease?: boolean }): string {
  if (!s.session) {
    return "a closed session";
  }
  return s.label || `${s.isLease ? "lease" : "session"} ${s.session}`;
}
