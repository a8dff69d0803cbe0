// The place of each vertex of the graph: sources on the left, services by their channels, nodes on the right.
import type { GraphView, Vertex } from "../../api/schema";
import { groupBy, highest, sum } from "../../collections";
import { layersOf } from "../app/layers";

export interface Cell {
  column: number;
  row: number;
}

function columnsOf({ vertices, edges }: GraphView): (vertex: Vertex) => number {
  const services = vertices.filter(({ kind }) => kind === "Service").map(({ id }) => id);
  const channels = edges.filter(({ kind }) => kind === "Channel" || kind === "ReleasedChannel");
  const layers = layersOf(services, channels);
  const first = vertices.some(({ kind }) => kind === "Source" || kind === "Class") ? 1 : 0;
  const last = first + highest([0, ...layers.values()], (layer) => layer) + 1;
  return ({ id, kind }) => {
    if (kind === "Service") return first + (layers.get(id) ?? 0);
    return kind === "Place" ? last : 0;
  };
}

/** Each vertex goes near the mean row of those that lead to it, so that few arrows cross. Sources are grouped by their service. */
export function arrange(graph: GraphView): Map<string, Cell> {
  const cells = new Map<string, Cell>();
  const incoming = groupBy(graph.edges, ({ to }) => to);
  const wishedRow = ({ id, kind }: Vertex) => {
    const rows = (incoming.get(id) ?? []).flatMap(({ from }) => cells.get(from)?.row ?? []);
    if (rows.length > 0) return sum(rows, (row) => row) / rows.length;
    const fed = kind === "Source" ? graph.edges.find(({ from }) => from === id)?.to : undefined;
    return fed === undefined ? graph.vertices.length : graph.vertices.findIndex((it) => it.id === fed);
  };
  const columns = [...groupBy(graph.vertices, columnsOf(graph))].sort(([left], [right]) => left - right);
  for (const [column, members] of columns) {
    const wishes = members.map((vertex) => ({ id: vertex.id, wish: wishedRow(vertex) }));
    wishes.sort((upper, lower) => upper.wish - lower.wish);
    for (const [row, { id }] of wishes.entries()) cells.set(id, { column, row });
  }
  return cells;
}
