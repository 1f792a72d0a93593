// Each cluster is authoritative for its ranges. If it is unreachable, another cluster's routing table is used instead.
import { Badge, EmptyState, Heading, Notice, Table } from "../components";
import { type FederationMember, HealthBadge, membershipState, useMembers } from "../federation";
import { formatCommand } from "../format";
import type * as v1 from "../v1";

const routesOf = (member?: FederationMember) => member?.routes?.table?.routes ?? [];

function formatRange({ prefix, firstSlot: first = 0, slotCount: slots }: v1.RangeJson = {}): string {
  if (prefix === "/") return "/ (all namespaces without a route)";
  if (!slots) return prefix ?? "";
  return slots === 1 ? `${prefix} (slot ${first})` : `${prefix} (slots ${first}-${first + slots - 1})`;
}

function mergeAdjacentRanges(routes: v1.RouteJson[]): v1.RangeJson[] {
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

export function RoutesView() {
  const members = useMembers();
  const known = members.find((member) => member.routes?.table?.active);
  return (
    <>
      <Heading title="Routes" line={formatCommand("routes")} supportsStale={false} />
      {members.length === 1 && !known ? (
        <EmptyState title="No routes">Routes assign lock paths to the clusters in a federation.</EmptyState>
      ) : (
        <Table
          rows={members}
          keyOf={(member) => member.name}
          columns={{
            Cluster: (member) => <b>{member.name}</b>,
            State: ({ api, status, entry }) => (
              <>
                {api ? <HealthBadge status={status} /> : <Badge>not checked</Badge>}{" "}
                {membershipState(entry) !== "active" && <Badge>{membershipState(entry)}</Badge>}
              </>
            ),
            Paths: (member) => <OwnedRanges member={member} source={member.routes ? member : known} />,
            Nodes: ({ entry }) => entry?.addresses?.map((address) => <p>{address}</p>),
          }}
        />
      )}
    </>
  );
}

function OwnedRanges({ member, source }: { member: FederationMember; source?: FederationMember }) {
  if (!source?.routes?.table?.active) {
    return <em>{source ? "none (not activated)" : "unknown"}</em>;
  }
  const own = routesOf(source).filter((route) => route.cluster === member.name);
  const draining = member.routes?.activeDrain;
  return (
    <>
      {mergeAdjacentRanges(own).map((range) => (
        <p class="path">{formatRange(range)}</p>
      ))}
      {!own.length && <em>none</em>}
      {source !== member && <p class="muted">reported by cluster {source.name}</p>}
      {draining && (
        <Badge tone="warn">
          {formatRange(draining.range)} is moving to {draining.targetCluster}
        </Badge>
      )}
    </>
  );
}

/** UnownedRangeNotice warns about a range whose new owner has not received the route yet. Its locks appear in no list. */
export function UnownedRangeNotice() {
  const members = useMembers();
  const unowned = members.flatMap(routesOf).find(({ range = {}, cluster, version: version = 0 }) => {
    const own = routesOf(members.find((member) => member.name === cluster));
    const same =
      own.findLast((route) => route.range?.prefix === range.prefix && (route.range?.firstSlot ?? 0) <= (range.firstSlot ?? 0)) ?? own[0];
    return same && (same.sourceCluster || Number(same.version ?? 0) < Number(version));
  });
  return unowned ? (
    <Notice tone="warn">
      {formatRange(unowned.range)} is unavailable while it moves to cluster {unowned.cluster}. If this message persists, run{" "}
      <code>lockstep routes sync</code>.
    </Notice>
  ) : null;
}
