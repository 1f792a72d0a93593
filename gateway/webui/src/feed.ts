import { type Api, asFailure, Failure, inTurn, othersWait, sleep } from "./api";
import { second } from "./format";
import { whenVisible } from "./poll";
import type * as v1 from "./v1";

const maxEvents = 200;
/** How often the node proves that the watch is current. A stream is dead after five of these without a frame. */
const pulse = second;

/**
 * Feed follows the events below a prefix, and resumes where it was after an interruption.
 *
 * A hidden tab has no stream, and visible tabs take turns.
 */
export class Feed {
  /** The latest events, newest first. */
  events: v1.EventJson[] = [];
  /** Whether the node has proved that no event is missing. */
  live = false;
  /** Why it has not. */
  failure?: Failure;
  /** When events were last skipped, in Unix milliseconds. */
  gap?: number;

  private after?: v1.PositionJson;
  private closed = false;

  constructor(
    private readonly api: Api,
    private readonly prefix: string,
  ) {}

  /** run returns after close, or after a failure that repeating cannot mend. */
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

  private async stream(): Promise<void> {
    const stop = new AbortController();
    const watchdog = () => setTimeout(() => stop.abort(), 5 * pulse);
    const turnEnds = performance.now() + pulse / 2;
    let timer = watchdog();
    try {
      for await (const frame of this.api.watch({ watches: [{ prefix: this.prefix, after: this.after }], confirmMs: pulse }, stop.signal)) {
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
    this.after = events?.through ?? this.after ?? started?.position;
    if (events?.events) {
      this.events = [...events.events.filter((event) => event.kind !== "EVENT_KIND_SESSION_GONE").reverse(), ...this.events].slice(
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
      throw new Failure(final ? "failed_precondition" : "unavailable", "", ended.detail ?? "the watch has ended");
    }
  }
}
