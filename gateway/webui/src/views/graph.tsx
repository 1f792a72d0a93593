import { command, counted } from "../format";
import { Badge, ClusterBadge, Empty, Heading, PrefixFilter, prefixOf } from "../parts";
import { Results } from "../results";
import type { ViewProps } from "../route";
import { nothingBlocked, omittedRoots, rootKey, rootsOf, useWaitGraphs } from "../wait-graph";
import { arrowsOf } from "./arrows";
import { Drawing } from "./drawing";

export function Graph({ query }: ViewProps) {
  const prefix = prefixOf(query.prefix);
  const polls = useWaitGraphs(prefix, 8);
  return (
    <>
      <Heading title="Wait graph" line={command("waiters", query.prefix && prefix, { tree: true })} />
      <div class="filters">
        <PrefixFilter />
        <p class="totals">Rectangles are locks and rounded boxes are clients. Follow the arrows to find the root blocker.</p>
      </div>
      <Results from={polls}>
        {(graphs, complete) => {
          const roots = rootsOf(graphs);
          const omitted = omittedRoots(graphs);
          return (
            <>
              {complete && !roots.length && (
                <Empty title={nothingBlocked(prefix)}>The graph appears when a client is waiting for a lock.</Empty>
              )}
              <div class="gallery">
                {roots.map((root) => (
                  <div key={rootKey(root)} class="card">
                    <ClusterBadge at={root.at} />
                    {root.item.stuck && <Badge tone="warn">stuck</Badge>}
                    {root.item.longWaitExpected && <Badge>expected wait</Badge>}
                    <Drawing arrows={arrowsOf(root.at, root.item)} direction="BT" />
                  </div>
                ))}
              </div>
              {omitted > 0 && <p class="muted">{counted(omitted, "more contended lock")} not shown.</p>}
            </>
          );
        }}
      </Results>
    </>
  );
}
