import { useEffect, useMemo, useState } from "preact/hooks";
import type { Api } from "../api";
import { ClusterName, Unreachable, useTargets } from "../federation";
import { Feed, maxEvents } from "../feed";
import { command, modeOf, ms, sentence, timeOfDay, words } from "../format";
import { Badge, Empty, Heading, Notice, Path, PrefixFilter, prefixOf, Table } from "../parts";
import { usePoll } from "../poll";
import { clusterColumn, merge } from "../results";
import type { ViewProps } from "../route";
import { nameOf } from "../snapshot";
import type * as v1 from "../v1";

type ClusterEvent = v1.EventJson & { source: string };

export function Events({ query }: ViewProps) {
  const prefix = prefixOf(query.prefix);
  const targets = useTargets();
  const running = useMemo(() => new Set<Feed>(), []);
  const [paused, setPaused] = useState<ClusterEvent[]>();
  useEffect(() => setPaused(undefined), [prefix]);
  usePoll(async () => {}, 400); // render at a fixed rate, no matter how fast events arrive
  const feeds = [...running];
  const owners = feeds.filter((feed) => feed.failure?.reason !== "moved");
  const relevant = owners.length ? owners : feeds;
  const events = paused ?? latestEvents(feeds);
  return (
    <>
      <Heading title="Live events" line={command("watch", prefix)} listing={false} />
      <div class="filters">
        <PrefixFilter />
        <button onClick={() => setPaused(paused ? undefined : events)}>{paused ? "Resume" : "Pause"}</button>
        <p class="totals">{paused ? <Badge>paused</Badge> : <State feeds={relevant} />}</p>
      </div>
      {targets.map((target) =>
        target.skipped ? (
          <Unreachable key={target.name} member={target} />
        ) : (
          <Subscription key={target.api} api={target.api} prefix={prefix} running={running} />
        ),
      )}
      {relevant.map(({ api, failure, gap }) => (
        <>
          {failure && (
            <Notice tone="warn">
              <ClusterName api={api} />
              {sentence(failure.message)} {failure.transient && "Retrying…"}
            </Notice>
          )}
          {gap && (
            <p class="muted">
              <ClusterName api={api} />
              Some events before {timeOfDay(gap)} were skipped.
            </p>
          )}
        </>
      ))}
      {events.length ? (
        <EventTable events={events} />
      ) : (
        <Empty title={`No events yet${prefix === "/" ? "" : ` under ${prefix}`}`}>Events appear here as they happen, newest first.</Empty>
      )}
    </>
  );
}

/** Subscription keeps a feed in the running set for as long as it is mounted. */
function Subscription({ api, prefix, running }: { api: Api; prefix: string; running: Set<Feed> }) {
  useEffect(() => {
    const feed = new Feed(api, prefix);
    running.add(feed);
    void feed.run();
    return () => {
      running.delete(feed);
      feed.close();
    };
  }, [api, prefix]);
  return null;
}

function latestEvents(feeds: Feed[]): ClusterEvent[] {
  const lists = feeds.map((feed) => feed.events.map((event) => ({ ...event, source: feed.api.cluster })));
  return merge(lists, (a, b) => ms(b.wallTimeNs) - ms(a.wallTimeNs)).slice(0, maxEvents);
}

function State({ feeds }: { feeds: Feed[] }) {
  if (feeds.some((feed) => feed.failure)) return <Badge tone="bad">interrupted</Badge>;
  return feeds.length && feeds.every((feed) => feed.live) ? <Badge tone="good">live</Badge> : <Badge>connecting</Badge>;
}

const ordinaryEnds: (v1.EndReasonJson | undefined)[] = [
  undefined,
  "END_REASON_RELEASED",
  "END_REASON_SESSION_ENDED",
  "END_REASON_CANCELLED",
];

function Kind({ event: { kind, reason } }: { event: v1.EventJson }) {
  const text =
    kind === "EVENT_KIND_GRANT_ENDED" && reason === "END_REASON_RELEASED"
      ? "released"
      : [kind, reason].filter(Boolean).map(words).join(": ");
  return ordinaryEnds.includes(reason) ? <>{text}</> : <Badge tone="warn">{text}</Badge>;
}

const EventTable = ({ events }: { events: ClusterEvent[] }) => (
  <div class="events">
    <Table
      rows={events}
      keyOf={(event) => `${event.source} ${event.position?.index}.${event.position?.ordinal}`}
      columns={{
        Time: (event) => event.wallTimeNs && timeOfDay(ms(event.wallTimeNs)),
        Event: (event) => <Kind event={event} />,
        Lock: (event) => event.path && <Path path={event.path} />,
        ...clusterColumn((event: ClusterEvent) => event.source),
        Client: (event) => event.session && nameOf(event),
        Mode: (event) => event.mode && modeOf(event),
        Token: (event) => event.token,
      }}
    />
  </div>
);
