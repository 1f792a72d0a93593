import { useEffect, useMemo, useState } from "preact/hooks";
import type { Api } from "../api";
import { Badge, EmptyState, Heading, LockLink, normalizePrefix, Notice, PrefixFilter, Table, renderMessage } from "../components";
import { ClusterName, UnreachableNotice, useTargets } from "../federation";
import { EventFeed, maxEvents } from "../feed";
import { formatCommand, formatEnum, formatMode, nsToMs, timeOfDay } from "../format";
import { usePoll } from "../poll";
import { clusterColumn, mergeSorted } from "../results";
import type { ViewProps } from "../route";
import { formatClientName } from "../snapshot";
import type * as v1 from "../v1";
import { GrantRunOutcome, type GrantRuns, GrantRunsFailure, useGrantRuns } from "./runs";

type ClusterEvent = v1.EventJson & { source: string };

const endsGrant = (event: ClusterEvent) => event.kind === "EVENT_KIND_GRANT_ENDED" && Boolean(event.path);
const grantOf = ({ source, path, token }: ClusterEvent) => ({ cluster: source, path, token });

export function EventsView({ query }: ViewProps) {
  const prefix = normalizePrefix(query.prefix);
  const targets = useTargets();
  const running = useMemo(() => new Set<EventFeed>(), []);
  const [paused, setPaused] = useState<ClusterEvent[]>();
  useEffect(() => setPaused(undefined), [prefix]);
  usePoll(async () => {}, 400); // render at a fixed rate, no matter how fast events arrive
  const feeds = [...running];
  const owners = feeds.filter((feed) => feed.failure?.reason !== "moved");
  const relevant = owners.length ? owners : feeds;
  const events = paused ?? latestEvents(feeds);
  const runs = useGrantRuns(events.filter(endsGrant).map(grantOf), 400);
  return (
    <>
      <Heading title="Live events" line={formatCommand("watch", prefix)} supportsStale={false} />
      <div class="filters">
        <PrefixFilter />
        <button onClick={() => setPaused(paused ? undefined : events)}>{paused ? "Resume" : "Pause"}</button>
        <p class="totals">{paused ? <Badge>paused</Badge> : <FeedStateBadge feeds={relevant} />}</p>
      </div>
      {targets.map((target) =>
        target.skipped ? (
          <UnreachableNotice key={target.name} member={target} />
        ) : (
          <FeedSubscription key={target.api} api={target.api} prefix={prefix} running={running} />
        ),
      )}
      {relevant.map(({ api, failure, lastGapAt }) => (
        <>
          {failure && (
            <Notice tone="warn">
              <ClusterName api={api} />
              {renderMessage(failure.message)} {failure.isTransient && "Retrying…"}
            </Notice>
          )}
          {lastGapAt && (
            <p class="muted">
              <ClusterName api={api} />
              Some events before {timeOfDay(lastGapAt)} were skipped.
            </p>
          )}
        </>
      ))}
      <GrantRunsFailure runs={runs} />
      {events.length ? (
        <EventTable events={events} runs={runs} />
      ) : (
        <EmptyState title={`No events yet${prefix === "/" ? "" : ` under ${prefix}`}`}>
          Events appear here as they happen, newest first.
        </EmptyState>
      )}
      {events.length === maxEvents && <p class="muted">Only the latest {maxEvents} events are shown.</p>}
    </>
  );
}

/** FeedSubscription keeps a feed in the running set for as long as it is mounted. */
function FeedSubscription({ api, prefix, running }: { api: Api; prefix: string; running: Set<EventFeed> }) {
  useEffect(() => {
    const feed = new EventFeed(api, prefix);
    running.add(feed);
    void feed.run();
    return () => {
      running.delete(feed);
      feed.close();
    };
  }, [api, prefix]);
  return null;
}

function latestEvents(feeds: EventFeed[]): ClusterEvent[] {
  const lists = feeds.map((feed) => feed.events.map((event) => ({ ...event, source: feed.api.cluster })));
  return mergeSorted(lists, (a, b) => nsToMs(b.wallTimeNs) - nsToMs(a.wallTimeNs)).slice(0, maxEvents);
}

function FeedStateBadge({ feeds }: { feeds: EventFeed[] }) {
  if (feeds.some((feed) => feed.failure)) return <Badge tone="bad">interrupted</Badge>;
  return feeds.length && feeds.every((feed) => feed.isLive) ? <Badge tone="good">live</Badge> : <Badge>connecting</Badge>;
}

const normalEndReasons: (v1.EndReasonJson | undefined)[] = [
  undefined,
  "END_REASON_RELEASED",
  "END_REASON_SESSION_ENDED",
  "END_REASON_CANCELLED",
];

function EventKindLabel({ event: { kind, reason } }: { event: v1.EventJson }) {
  const text =
    kind === "EVENT_KIND_GRANT_ENDED" && reason === "END_REASON_RELEASED"
      ? "released"
      : [kind, reason].filter(Boolean).map(formatEnum).join(": ");
  return normalEndReasons.includes(reason) ? <>{text}</> : <Badge tone="warn">{text}</Badge>;
}

const EventTable = ({ events, runs }: { events: ClusterEvent[]; runs: GrantRuns }) => (
  <div class="events">
    <Table
      rows={events}
      keyOf={(event) => `${event.source} ${event.position?.index}.${event.position?.ordinal}`}
      columns={{
        Time: (event) => event.wallTimeNs && timeOfDay(nsToMs(event.wallTimeNs)),
        Event: (event) => (
          <>
            <EventKindLabel event={event} />
            {endsGrant(event) && <GrantRunOutcome runs={runs} grant={grantOf(event)} />}
          </>
        ),
        Lock: (event) => event.path && <LockLink path={event.path} />,
        ...clusterColumn((event: ClusterEvent) => event.source),
        Client: (event) => event.session && formatClientName(event),
        Mode: (event) => event.mode && formatMode(event),
        Token: (event) => event.token,
      }}
    />
  </div>
);
