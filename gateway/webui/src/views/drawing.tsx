// Draws a graph of clients and locks. Arrows point from a waiter to a lock, and from a lock to its holder.
import { Graph, layout, type Point } from "@dagrejs/dagre";
import { useId } from "preact/hooks";
import { escapeControlChars } from "../format";

export interface Box {
  id: string;
  kind: "lock" | "client" | "more";
  name: string;
  href?: string;
  /** Boxes with a caption are highlighted. */
  caption?: string;
}

export interface Arrow {
  from: Box;
  to: Box;
  label: string;
}

export const narrowScreen = matchMedia("(max-width: 48rem)");

// Sizes are in pixels.
const lineHeight = 16;
const padding = 10;
const labelWidth = 92;
const maxCharacters = 34;

const ruler = document.createElement("canvas").getContext("2d")!;
ruler.font = getComputedStyle(document.documentElement).getPropertyValue("--drawing-font");

/** textWidth measures text, because even a monospace font has wider characters for Japanese and emoji. */
const textWidth = (text = "") => ruler.measureText(text).width;

/** truncateMiddle truncates the middle of a name, because similar names usually differ at the start or end. */
function truncateMiddle(name: string): string {
  const all = [...escapeControlChars(name)];
  const half = maxCharacters / 2;
  return (all.length > maxCharacters ? [...all.slice(0, half - 1), "…", ...all.slice(-half)] : all).join("");
}

/** smoothPath returns a smooth SVG path from the first point to the last. */
function smoothPath(points: Point[]): string {
  const bends = points.slice(1, -1).map((p, i) => {
    const next = points[i + 2];
    return `Q${p.x} ${p.y} ${(p.x + next.x) / 2} ${(p.y + next.y) / 2}`;
  });
  return `M${points[0].x} ${points[0].y}${bends.join("")}L${points.at(-1)!.x} ${points.at(-1)!.y}`;
}

export function GraphDrawing({ arrows, direction }: { arrows: Arrow[]; direction: "BT" | "LR" }) {
  const arrowheadId = useId();
  const graph = new Graph().setGraph({
    rankdir: narrowScreen.matches && direction === "LR" ? "TB" : direction,
    nodesep: 16,
    edgesep: 24,
    ranksep: 36,
    marginx: padding,
    marginy: padding,
  });
  for (const { from, to, label } of arrows) {
    for (const box of [from, to].filter((box) => box.caption || !graph.hasNode(box.id))) {
      const width = Math.max(textWidth(truncateMiddle(box.name)), textWidth(box.caption)) + 3 * padding;
      graph.setNode(box.id, { box, width, height: lineHeight * (box.caption ? 2 : 1) + 2 * padding });
    }
    graph.setEdge(from.id, to.id, { label, waits: to.kind === "lock", width: labelWidth, height: lineHeight, labelpos: "c" });
  }
  layout(graph);
  const { width, height } = graph.graph();
  return (
    <div class="drawing">
      <svg viewBox={`0 0 ${width} ${height}`} width={width} style={{ minWidth: `${0.7 * width}px` }}>
        <marker id={arrowheadId} viewBox="0 0 8 8" refX="8" refY="4" markerWidth="6" markerHeight="6" orient="auto">
          <path d="M0 0l8 4-8 4z" />
        </marker>
        {graph
          .edges()
          .map((id) => graph.edge(id))
          .map((edge) => (
            <g class={edge.waits ? "arrow waits" : "arrow"}>
              <path d={smoothPath(edge.points)} marker-end={`url(#${arrowheadId})`} />
              <text x={edge.x} y={edge.y}>
                {edge.label}
              </text>
            </g>
          ))}
        {graph.nodes().map((id) => (
          <BoxShape key={id} {...graph.node(id)} />
        ))}
      </svg>
    </div>
  );
}

const BoxShape = ({ box, x, y, width, height }: Point & { box: Box; width: number; height: number }) => (
  <a href={box.href} class="box" data-kind={box.kind} data-marked={Boolean(box.caption)}>
    <title>{box.name}</title>
    <rect x={x - width / 2} y={y - height / 2} width={width} height={height} rx={box.kind === "lock" ? 4 : height / 2} />
    <text x={x} y={box.caption ? y - lineHeight / 2 : y}>
      {truncateMiddle(box.name)}
    </text>
    {box.caption && (
      <text class="mark" x={x} y={y + lineHeight / 2 + 1}>
        {box.caption}
      </text>
    )}
  </a>
);
