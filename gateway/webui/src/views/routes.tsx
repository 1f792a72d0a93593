// Each cluster is authoritative for its ranges. If it is unreachable, another cluster's routing table is used instead.
import { Health, type Member, stateOf, useMembers } from "../federation";
import { command } from "../format";
import { Badge, Empty, Heading, Notice, Table } from "../parts";
import type * as v1 from "../v1";

const routesOf = (member?: Member) => member?.routes?.table?.routes ?? [];

function nameOf({ prefix, firstSlot: first = 0, slotCount: slots }: v1.RangeJson = {}): string {
  if (prefix === "/") return "/ (all namespaces without a route)";
  if (!slots) return prefix ?? "";
  return slots === 1 ? `${prefix} (slot ${first})` : `${prefix} (slots ${first}-${first + slots - 1})`;
}

/** joined returns the routes' ranges, with adjacent slots merged. */
function joined(routes: v1.RouteJson[]): v1.RangeJson[] {
  const ranges: v1.RangeJson[] = [];
  for (const { range = {} } of routes) {
    const last = ranges.at(-1);
    if (last?.slotCount && last.prefix === range.prefix && (last.firstSlot ?? 0) + last.slotCount === range.firstSlot) {
      last.slotCount += range.slotCount ?? 0;
    } else {
      ranges.push({ ...range });
    }
  }
  return ranges;
}

export function Routes() {
  const members = useMembers();
  const known = members.find((member) => member.routes?.table?.active);
  return (
    <>
      <Heading title="Routes" line={command("routes")} listing={false} />
      {members.length === 1 && !known ? (
        <Empty title="No routes">Routes assign lock paths to the clusters in a federation.</Empty>
      ) : (
        <Table
          rows={members}
          keyOf={(member) => member.name}
          columns={{
            Cluster: (member) => <b>{member.name}</b>,
            State: ({ api, status, entry }) => (
              <>
                {api ? <Health status={status} /> : <Badge>not checked</Badge>}{" "}
                {stateOf(entry) !== "active" && <Badge>{stateOf(entry)}</Badge>}
              </>
            ),
            Paths: (member) => <Ranges of={member} source={member.routes ? member : known} />,
            Nodes: ({ entry }) => entry?.addresses?.map((address) => <p>{address}</p>),
          }}
        />
      )}
    </>
  );
}

function Ranges({ of, source }: { of: Member; source?: Member }) {
  if (!source?.routes?.table?.active) {
    return <em>{source ? "none (not activated)" : "unknown"}</em>;
  }
  const own = routesOf(source).filter((route) => route.cluster === of.name);
  const draining = of.routes?.activeDrain;
  return (
    <>
      {joined(own).map((range) => (
        <p class="path">{nameOf(range)}</p>
      ))}
      {!own.length && <em>none</em>}
      {source !== of && <p class="muted">reported by cluster {source.name}</p>}
      {draining && (
        <Badge tone="warn">
          {nameOf(draining.range)} is moving to {draining.targetCluster}
        </Badge>
      )}
    </>
  );
}

/** Unowned warns about a range whose new owner has not received the route yet. Its locks appear in no list. */
export function Unowned() {
  const members = useMembers();
  const lost = members.flatMap(routesOf).find(({ range = {}, cluster, version: number = 0 }) => {
    const own = routesOf(members.find((member) => member.name === cluster));
    const same =
      own.findLast((route) => route.range?.prefix === range.prefix && (route.range?.firstSlot ?? 0) <= (range.firstSlot ?? 0)) ?? own[0];
    return same && (same.sourceCluster || Number(same.version ?? 0) < Number(number));
  });
  return lost ? (
    <Notice tone="warn">
      {nameOf(lost.range)} is unavailable while it moves to cluster {lost.cluster}. If this message persists, run{" "}
      <code>lockstep routes sync</code>.
    </Notice>
  ) : null;
}
