import { Badge, ClusterBadge, EmptyState, Heading, normalizePrefix, PrefixFilter } from "../components";
import { formatCommand, pluralize } from "../format";
import { Results } from "../results";
import type { ViewProps } from "../route";
import { countOmittedRoots, noBlockedTitle, rootKey, rootsOf, useWaitGraphs } from "../wait-graph";
import { arrowsOf } from "./arrows";
import { GraphDrawing } from "./drawing";

export function GraphView({ query }: ViewProps) {
  const prefix = normalizePrefix(query.prefix);
  const polls = useWaitGraphs(prefix, 8);
  return (
    <>
      <Heading title="Wait graph" line={formatCommand("waiters", query.prefix && prefix, { tree: true })} />
      <div class="filters">
        <PrefixFilter />
        <p class="totals">Rectangles are locks and rounded boxes are clients. Follow the arrows to find the root blocker.</p>
      </div>
      <Results polls={polls}>
        {(graphs, complete) => {
          const roots = rootsOf(graphs);
          const omitted = countOmittedRoots(graphs);
          return (
            <>
              {complete && !roots.length && (
                <EmptyState title={noBlockedTitle(prefix)}>The graph appears when a client is waiting for a lock.</EmptyState>
              )}
              <div class="gallery">
                {roots.map((root) => (
                  <div key={rootKey(root)} class="card">
                    <ClusterBadge snapshot={root.snapshot} />
                    {root.item.stuck && <Badge tone="warn">stuck</Badge>}
                    {root.item.longWaitExpected && <Badge>expected wait</Badge>}
                    <GraphDrawing arrows={arrowsOf(root.snapshot, root.item)} direction="BT" />
                  </div>
                ))}
              </div>
              {omitted > 0 && <p class="muted">{pluralize(omitted, "more contended lock")} not shown.</p>}
            </>
          );
        }}
      </Results>
    </>
  );
}
