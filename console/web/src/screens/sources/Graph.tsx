// Sources, services and nodes as boxes, and what joins them as arrows.
import { useState } from "preact/hooks";
import type { Edge, EdgeKind, GraphView, Vertex } from "../../api/schema";
import { highest } from "../../collections";
import { whole } from "../../format";
import { appLink, linkHere, nodeLink } from "../../router";
import { Scroller } from "../../ui/Layout";
import { Empty } from "../../ui/Notice";
import { Status } from "../../ui/Status";
import { SOURCE_TONE, type Tone } from "../../ui/tone";
import { arrange, type Cell } from "./arrangement";

const BOX = { width: 204, height: 98 };
const GAP = { x: 58, y: 20 };
/** Maximum number of boxes. Nobody can follow the arrows of more. */
const VERTICES_MAX = 150;

const RELATIONS: Record<EdgeKind, { words: string; look: string }> = {
  Feeds: { words: "feeds", look: "changing assured" },
  NeededBy: { words: "is needed by", look: "warning" },
  Channel: { words: "sends to", look: "changing" },
  ReleasedChannel: { words: "sends, released, to", look: "silent released" },
  RunsOn: { words: "runs on", look: "idle faint" },
};

const FORBIDDEN = { words: "is forbidden to send to", look: "failed" };

const relationOf = ({ kind, forbidden }: Edge) => (forbidden == null ? RELATIONS[kind] : FORBIDDEN);

function toneOf({ kind, state, replicasMissing }: Vertex): Tone {
  if (state != null) return SOURCE_TONE[state];
  if (kind !== "Service") return "idle";
  if (replicasMissing == null) return "unknown";
  return replicasMissing > 0 ? "warning" : "well";
}

function linkOf({ kind, name, namespace, app, cluster, node }: Vertex): string {
  if (namespace != null && app != null) return appLink(namespace, app);
  if (kind === "Place" && cluster != null && node != null) return nodeLink(cluster, node);
  return linkHere({ search: name, page: undefined });
}

const left = ({ column }: Cell) => column * (BOX.width + GAP.x);
const top = ({ row }: Cell) => row * (BOX.height + GAP.y);

/** An arrow that passes other columns runs between two rows, where there is no box. */
function pathOf(from: Cell, to: Cell): string {
  const start = { x: left(from) + BOX.width, y: top(from) + BOX.height / 2 };
  const end = { x: left(to) - 4, y: top(to) + BOX.height / 2 };
  const bend = (fromX: number, fromY: number, toX: number, toY: number) => {
    const middle = (fromX + toX) / 2;
    return `C${middle} ${fromY} ${middle} ${toY} ${toX} ${toY}`;
  };
  if (to.column === from.column + 1) return `M${start.x} ${start.y}${bend(start.x, start.y, end.x, end.y)}`;
  const laneY = top(from) + BOX.height + GAP.y / 2;
  const laneStartX = start.x + GAP.x / 2;
  const laneEndX = end.x - GAP.x / 2;
  if (to.column <= from.column) {
    return `M${start.x} ${start.y}H${laneStartX}V${laneY}H${laneEndX}V${end.y}H${end.x}`;
  }
  const intoLane = bend(start.x, start.y, laneStartX, laneY);
  return `M${start.x} ${start.y}${intoLane}H${laneEndX}${bend(laneEndX, laneY, end.x, end.y)}`;
}

function Box({ vertex, relations }: { vertex: Vertex; relations: string[] }) {
  const { kind, name, summary, app, regions = [] } = vertex;
  const noun = kind === "Place" ? "node" : kind.toLowerCase();
  const border = `${kind === "Place" ? "in" : "stays in"} ${regions.join(" or ")}`;
  return (
    <>
      <a href={linkOf(vertex)} title={name}>
        {app == null ? name : name.slice(app.length + 1)}
      </a>
      <span class="line muted">{app == null ? noun : `${noun} of ${app}`}</span>
      <Status tone={toneOf(vertex)}>{summary}</Status>
      {regions.length > 0 && (
        <span class="line muted" title={border}>
          {border}
        </span>
      )}
      <span class="unseen">{relations.join("; ")}</span>
    </>
  );
}

function Legend({ edges }: { edges: Edge[] }) {
  const relations = [...new Set([...edges].sort((a, b) => a.kind.localeCompare(b.kind)).map(relationOf))];
  return (
    <p class="footnote arrows">
      {relations.map(({ words, look }) => (
        <span key={words}>
          <svg viewBox="0 0 28 8" aria-hidden="true" class={`arrow ${look}`}>
            <path d="M0 4H28" />
          </svg>
          {words}
        </span>
      ))}
    </p>
  );
}

export function Graph({ graph }: { graph: GraphView }) {
  const [pointed, setPointed] = useState<string>();
  const { vertices, edges } = graph;
  if (vertices.length === 0) return <Empty>There is no application and no source.</Empty>;
  if (vertices.length > VERTICES_MAX) {
    return (
      <Empty>
        The graph has {whole(vertices.length)} boxes. Choose an application or a cluster, or draw it with{" "}
        <code>codeco graph -o dot</code>.
      </Empty>
    );
  }
  const cells = arrange(graph);
  const names = new Map(vertices.map(({ id, name }) => [id, name]));
  const relationsOf = (id: string) =>
    edges.filter(({ from }) => from === id).map((edge) => `${relationOf(edge).words} ${names.get(edge.to)}`);
  const width = highest([...cells.values()], left) + BOX.width;
  const height = highest([...cells.values()], top) + BOX.height + GAP.y;
  return (
    <>
      <Scroller label="Sources, services, channels and nodes">
        <div class="drawing graph" style={{ width: `${width}px`, height: `${height}px` }}>
          <svg aria-hidden="true">
            <marker
              id="tip"
              viewBox="0 0 8 8"
              refX="5"
              refY="4"
              markerWidth="5"
              markerHeight="5"
              orient="auto"
            >
              <path d="M0 0 8 4 0 8z" />
            </marker>
            {edges.map((edge) => {
              const { from, to, kind } = edge;
              const [start, end] = [cells.get(from), cells.get(to)];
              if (start === undefined || end === undefined) return null;
              const isAside = pointed !== undefined && pointed !== from && pointed !== to;
              return (
                <g
                  key={`${from} ${to} ${kind}`}
                  class={`arrow ${relationOf(edge).look} ${isAside ? "aside" : ""}`}
                >
                  <path d={pathOf(start, end)} marker-end="url(#tip)" />
                </g>
              );
            })}
          </svg>
          <ul class="vertices">
            {vertices.map((vertex) => {
              const cell = cells.get(vertex.id) ?? { column: 0, row: 0 };
              const place = { left: `${left(cell)}px`, top: `${top(cell)}px` };
              return (
                <li
                  key={vertex.id}
                  class={`box ${vertex.kind.toLowerCase()}-vertex`}
                  style={{ ...place, width: `${BOX.width}px`, height: `${BOX.height}px` }}
                  onPointerEnter={() => setPointed(vertex.id)}
                  onPointerLeave={() => setPointed(undefined)}
                >
                  <Box vertex={vertex} relations={relationsOf(vertex.id)} />
                </li>
              );
            })}
          </ul>
        </div>
      </Scroller>
      <Legend edges={edges} />
      {edges
        .filter(({ forbidden }) => forbidden != null)
        .map(({ from, to, forbidden }) => (
          <p class="footnote" key={`${from} ${to}`}>
            {names.get(from)} {FORBIDDEN.words} {names.get(to)}: {forbidden}
          </p>
        ))}
    </>
  );
}
