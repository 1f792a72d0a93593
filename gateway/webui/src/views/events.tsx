import { useEffect, useMemo, useState } from "preact/hooks";
import { useApi } from "../api";
import type { ViewProps } from "../app";
import { EachCluster, useMembers } from "../federation";
import { Feed } from "../feed";
import { command, modeOf, ms, sentence, timeOfDay, words } from "../format";
import { Badge, Elsewhere, Empty, Heading, Notice, Path, PrefixFilter, prefixOf, Table } from "../parts";
import { usePoll } from "../poll";
import { nameOf } from "../snapshot";
import type * as v1 from "../v1";

export function Events({ query }: ViewProps) {
  const prefix = prefixOf(query.prefix);
  const alone = useMembers().length === 1;
  return (
    <>
      <Heading title="Live events" line={command("watch", prefix)} listing={false} />
      {!alone && (
        <div class="filters">
          <PrefixFilter />
        </div>
      )}
      <EachCluster>
        <Stream prefix={prefix} withFilter={alone} />
      </EachCluster>
    </>
  );
}

function Stream({ prefix, withFilter }: { prefix: string; withFilter: boolean }) {
  const api = useApi();
  const feed = useMemo(() => new Feed(api, prefix), [prefix]);
  const [paused, setPaused] = useState<v1.EventJson[]>();
  useEffect(() => {
    setPaused(undefined);
    void feed.run();
    return () => feed.close();
  }, [feed]);
  usePoll(async () => {}, 400); // draws at its own pace, however fast events come
  const events = paused ?? feed.events;
  if (feed.failure?.reason === "moved" && !events.length) {
    return <Elsewhere failure={feed.failure} />;
  }
  return (
    <>
      <div class="filters">
        {withFilter && <PrefixFilter />}
        <button onClick={() => setPaused(paused ? undefined : feed.events)}>{paused ? "Resume" : "Pause"}</button>
        <p class="totals">{paused ? <Badge>paused</Badge> : <State feed={feed} />}</p>
      </div>
      {feed.failure && (
        <Notice tone="warn">
          {sentence(feed.failure.message)} {feed.failure.transient && "The page keeps trying."}
        </Notice>
      )}
      {feed.gap && <p class="muted">Some events before {timeOfDay(feed.gap)} were skipped.</p>}
      {events.length ? (
        <EventTable events={events} />
      ) : (
        <Empty title="No events yet">They appear here as they happen, the newest first.</Empty>
      )}
    </>
  );
}

function State({ feed }: { feed: Feed }) {
  if (feed.live) return <Badge tone="good">live</Badge>;
  return feed.failure ? <Badge tone="bad">interrupted</Badge> : <Badge>connecting</Badge>;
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

const EventTable = ({ events }: { events: v1.EventJson[] }) => (
  <div class="events">
    <Table
      rows={events}
      keyOf={(event) => `${event.position?.index}.${event.position?.n}`}
      columns={{
        Time: (event) => event.clockNs && timeOfDay(ms(event.clockNs)),
        Event: (event) => <Kind event={event} />,
        Lock: (event) => event.path && <Path path={event.path} />,
        Client: (event) => event.session && nameOf(event),
        Mode: (event) => event.mode && modeOf(event),
        Token: (event) => event.token,
      }}
    />
  </div>
);
