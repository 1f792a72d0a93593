import { ms } from "./format";
import type * as v1 from "./v1";

export interface Answer {
  info?: v1.ReadInfoJson;
  sessions?: v1.SessionInfoJson[];
}

/** Snapshot resolves the log times and session numbers of one answer. It never reads the browser's clock. */
export class Snapshot {
  private readonly info: v1.ReadInfoJson;
  private readonly sessions: Map<string | undefined, v1.SessionInfoJson>;

  /** The cluster is that of Api.cluster. */
  constructor(
    answer: Answer,
    readonly cluster: string,
  ) {
    this.info = answer.info ?? {};
    this.sessions = new Map(answer.sessions?.map((s) => [s.session, s]));
  }

  /** at returns the Unix time of a log time, or 0 if the node does not know it. */
  at(logTime?: string): number {
    const mark = this.info.clocks?.findLast((m) => ms(m.logTimeNs) < ms(logTime)) ?? this.info.clocks?.[0];
    return mark ? ms(mark.clockNs) + ms(logTime) - ms(mark.logTimeNs) : 0;
  }

  get now(): number {
    return this.at(this.info.nowNs);
  }

  /** age returns the time since a log time, including outages, during which log time stands still. */
  age(logTime?: string): number {
    return Math.max(-this.until(logTime), this.now - this.at(logTime));
  }

  until(logTime?: string): number {
    return ms(logTime) - ms(this.info.nowNs);
  }

  session(id?: string): v1.SessionInfoJson | undefined {
    return this.sessions.get(id);
  }

  name(id?: string): string {
    return nameOf(this.session(id) ?? { session: id });
  }
}

export function nameOf(s: { session?: string; label?: string; lease?: boolean }): string {
  if (!s.session) {
    return "a session that has ended";
  }
  return s.label || `${s.lease ? "lease" : "session"} ${s.session}`;
}
