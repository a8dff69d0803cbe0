import assert from "node:assert/strict";
import { it } from "node:test";
import { arrange } from "../../src/screens/sources/arrangement";

const graphOf = (kinds, edges) => ({
  vertices: Object.entries(kinds).map(([id, kind]) => ({ id, kind })),
  edges: edges.map(([from, kind, to]) => ({ from, kind, to })),
});

it("leads from sources over services to nodes, each beside what leads to it", () => {
  const graph = graphOf(
    { node: "Place", a: "Service", b: "Service", report: "Service", lower: "Source", upper: "Source" },
    [
      ["upper", "Feeds", "a"],
      ["lower", "Feeds", "b"],
      ["a", "ReleasedChannel", "report"],
      ["report", "RunsOn", "node"],
    ],
  );
  assert.deepEqual(Object.fromEntries(arrange(graph)), {
    upper: { column: 0, row: 0 },
    lower: { column: 0, row: 1 },
    a: { column: 1, row: 0 },
    b: { column: 1, row: 1 },
    report: { column: 2, row: 0 },
    node: { column: 3, row: 0 },
  });
});

it("leaves no empty column in a fleet without sources, and ends on a cycle of channels", () => {
  const graph = graphOf({ a: "Service", b: "Service" }, [
    ["a", "Channel", "b"],
    ["b", "Channel", "a"],
  ]);
  assert.deepEqual(Object.fromEntries(arrange(graph)), {
    a: { column: 0, row: 0 },
    b: { column: 1, row: 0 },
  });
});
