import { type Api, asFailure, Failure, inTurn, othersWait, sleep } from "./api";
import { second } from "./format";
import { whenVisible } from "./poll";
import type * as v1 from "./v1";

export const maxEvents = 200;
/** The interval between watch confirmations. The stream times out after five intervals without a frame. */
const pulse = second;

/**
 * Feed watches the events under a prefix, and resumes from its last position after an interruption.
 *
 * Hidden tabs close their streams, and visible tabs take turns using one connection.
 */
export class Feed {
  /** The latest events, newest first. */
  events: v1.EventJson[] = [];
  /** True if the node has confirmed that the feed is up to date. */
  live = false;
  /** The error that interrupted the feed, if any. */
  failure?: Failure;
  /** When events were last skipped, in Unix milliseconds. */
  gap?: number;

  private after?: v1.PositionJson;
  private epoch?: string;
  private closed = false;

  constructor(
    readonly api: Api,
    private readonly prefix: string,
  ) {}

  /** run streams events until the feed is closed or a permanent error occurs. */
  async run(): Promise<void> {
    while (!this.closed && (this.failure?.transient ?? true)) {
      await whenVisible();
      try {
        await inTurn("watch", () => this.stream());
      } catch (error) {
        this.live = false;
        this.failure = asFailure(error);
        await sleep(pulse);
      }
    }
  }

  close(): void {
    this.closed = true;
  }

  /** checkEpoch discards the position after a restore, because the restored cluster reuses log indexes. */
  private async checkEpoch(): Promise<void> {
    const { status } = await this.api.call("ClusterService/GetStatus", {});
    if (this.after && status?.epoch !== this.epoch) {
      this.after = undefined;
      this.gap = Date.now();
    }
    this.epoch = status?.epoch;
  }

  private async stream(): Promise<void> {
    await this.checkEpoch();
    const stop = new AbortController();
    const watchdog = () => setTimeout(() => stop.abort(), 5 * pulse);
    const turnEnds = performance.now() + pulse / 2;
    let timer = watchdog();
    try {
      for await (const frame of this.api.watch(
        { watches: [{ prefix: this.prefix, afterPosition: this.after }], confirmIntervalMs: pulse },
        stop.signal,
      )) {
        clearTimeout(timer);
        timer = watchdog();
        this.apply(frame);
        const yields = frame.confirmed && performance.now() > turnEnds && (await othersWait("watch"));
        if (frame.ended || this.closed || document.hidden || yields) {
          return;
        }
      }
    } finally {
      clearTimeout(timer);
      stop.abort();
    }
  }

  private apply({ started, events, confirmed, unconfirmed, ended }: v1.WatchFrameJson): void {
    this.after = events?.throughPosition ?? this.after ?? started?.position;
    if (events?.events) {
      this.events = [...events.events.filter((event) => event.kind !== "EVENT_KIND_SESSION_DELETED").reverse(), ...this.events].slice(
        0,
        maxEvents,
      );
    } else if (confirmed) {
      this.live = true;
      this.failure = undefined;
    } else if (unconfirmed) {
      throw new Failure("unavailable", "", unconfirmed.detail ?? "the node has no quorum");
    } else if (ended?.reason === "REASON_HISTORY_GONE" || ended?.reason === "REASON_TOO_SLOW") {
      this.after = undefined;
      this.gap = Date.now();
    } else if (ended?.reason === "REASON_MOVED") {
      this.after = undefined;
      this.gap = Date.now();
      throw new Failure("unavailable", ended.cluster ? "moved" : "moving", ended.detail ?? "the paths have moved");
    } else if (ended) {
      const final = ended.reason === "REASON_INVALID" || ended.reason === "REASON_FORBIDDEN";
      throw new Failure(final ? "failed_precondition" : "unavailable", "", ended.detail ?? "the watch was closed");
    }
  }
}
