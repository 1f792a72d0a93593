import { type Api, ApiError, hasTabLockWaiters, sleep, toApiError, withTabLock } from "./api";
import { second } from "./format";
import { whenVisible } from "./poll";
import type * as v1 from "./v1";

export const maxEvents = 200;
/** The stream times out after five intervals without a frame. */
const confirmIntervalMs = second;

/**
 * EventFeed watches the events under a prefix, and resumes from its last position after an interruption.
 *
 * Hidden tabs close their streams, and visible tabs take turns using one connection.
 */
export class EventFeed {
  /** The latest events, newest first. */
  events: v1.EventJson[] = [];
  /** True if the node has confirmed that the feed is up to date. */
  isLive = false;
  /** The error that interrupted the feed, if any. */
  failure?: ApiError;
  /** When events were last skipped, in Unix milliseconds. */
  lastGapAt?: number;

  private resumeAfter?: v1.PositionJson;
  private epoch?: string;
  private closed = false;

  constructor(
    readonly api: Api,
    private readonly prefix: string,
  ) {}

  /** run streams events until the feed is closed or a permanent error occurs. */
  async run(): Promise<void> {
    const stream = this.api.skipWhileDenied(() => withTabLock("watch", () => this.stream()));
    while (!this.closed && (!this.failure || this.failure.isTransient || this.failure.isDenied)) {
      await whenVisible();
      try {
        await stream();
      } catch (error) {
        this.isLive = false;
        this.failure = toApiError(error);
        await sleep(confirmIntervalMs);
      }
    }
  }

  close(): void {
    this.closed = true;
  }

  /** checkEpoch discards the position after a restore, because the restored cluster reuses log indexes. */
  private async checkEpoch(): Promise<void> {
    const { status } = await this.api.call("ClusterService/GetStatus", {});
    if (this.resumeAfter && status?.epoch !== this.epoch) {
      this.resumeAfter = undefined;
      this.lastGapAt = Date.now();
    }
    this.epoch = status?.epoch;
  }

  private async stream(): Promise<void> {
    await this.checkEpoch();
    const stop = new AbortController();
    const watchdog = () => setTimeout(() => stop.abort(), 5 * confirmIntervalMs);
    const turnEnds = performance.now() + confirmIntervalMs / 2;
    let timer = watchdog();
    try {
      for await (const frame of this.api.watch(
        { watches: [{ prefix: this.prefix, afterPosition: this.resumeAfter }], confirmIntervalMs: confirmIntervalMs },
        stop.signal,
      )) {
        clearTimeout(timer);
        timer = watchdog();
        this.applyFrame(frame);
        const shouldYield = frame.confirmed && performance.now() > turnEnds && (await hasTabLockWaiters("watch"));
        if (frame.ended || this.closed || document.hidden || shouldYield) {
          return;
        }
      }
    } finally {
      clearTimeout(timer);
      stop.abort();
    }
  }

  private applyFrame({ started, events, confirmed, unconfirmed, ended }: v1.WatchFrameJson): void {
    this.resumeAfter = events?.throughPosition ?? this.resumeAfter ?? started?.position;
    if (events?.events) {
      this.events = [...events.events.filter((event) => event.kind !== "EVENT_KIND_SESSION_DELETED").reverse(), ...this.events].slice(
        0,
        maxEvents,
      );
    } else if (confirmed) {
      this.isLive = true;
      this.failure = undefined;
    } else if (unconfirmed) {
      throw new ApiError("unavailable", "", unconfirmed.detail ?? "the node has no quorum");
    } else if (ended?.reason === "REASON_HISTORY_GONE" || ended?.reason === "REASON_TOO_SLOW") {
      this.resumeAfter = undefined;
      this.lastGapAt = Date.now();
    } else if (ended?.reason === "REASON_MOVED") {
      this.resumeAfter = undefined;
      this.lastGapAt = Date.now();
      throw new ApiError("unavailable", ended.cluster ? "moved" : "moving", ended.detail ?? "the paths have moved");
    } else if (ended?.reason === "REASON_FORBIDDEN") {
      throw new ApiError("permission_denied", "forbidden", ended.detail ?? "permission denied");
    } else if (ended) {
      const final = ended.reason === "REASON_INVALID";
      throw new ApiError(final ? "failed_precondition" : "unavailable", "", ended.detail ?? "the watch was closed");
    }
  }
}
