import assert from "node:assert/strict";
import { test } from "node:test";
import { evenly } from "../../src/screens/actors/windows";
import { differences, objectChanges, splitContents } from "../../src/screens/app/differences";
import { layersOf } from "../../src/screens/app/layers";
import { pinsOf } from "../../src/screens/app/pins";

const edges = (text) => text.split(" ").map(([from, to]) => ({ from, to }));

test("a service lies behind all that send to it, and a cycle begins at its first service", () => {
  assert.deepEqual(Object.fromEntries(layersOf([..."cabd"], edges("ab bc ac"))), { a: 0, b: 1, c: 2, d: 0 });
  assert.deepEqual(Object.fromEntries(layersOf([..."abc"], edges("ab bc ca bb"))), { a: 0, b: 1, c: 2 });
});

test("differences name list items, and only the order of lists counts", () => {
  const manifest = (image) => ({ spec: { containers: [{ name: "main", image }] } });
  assert.deepEqual(differences(manifest("a"), manifest("b")), [
    { field: "spec.containers[main].image", from: "a", to: "b" },
  ]);
  assert.deepEqual(differences({ a: 1, b: 2 }, { b: 2, a: 1 }), []);
  const items = [{ name: "x" }, { name: "y" }];
  assert.deepEqual(
    differences({ items }, { items: items.toReversed() }).map(({ field }) => field),
    ["items"],
  );
});

test("changes of propagated objects are told in words, and apart from the other fields", () => {
  const entry = (kind, digest) => ({ kind, name: "db", digest });
  const bare = splitContents({ spec: {} });
  const first = splitContents({ spec: { contents: [entry("ConfigMap", "a"), entry("Secret", "b")] } });
  const second = splitContents({ spec: { contents: [entry("ConfigMap", "a"), entry("Secret", "c")] } });
  const told = (from, to) => objectChanges(from.digests, to.digests).map((it) => `${it.object} ${it.change}`);
  assert.deepEqual(told(bare, first), ["ConfigMap/db now propagated", "Secret/db now propagated"]);
  assert.deepEqual(told(first, second), ["Secret/db content changed"]);
  assert.deepEqual(told(second, bare), [
    "ConfigMap/db no longer propagated",
    "Secret/db no longer propagated",
  ]);
  assert.deepEqual(differences(bare.rest, first.rest), []);
});

test("windows without messages count as zero, and those before the plot are left out", () => {
  const windows = [10, 70, 100].map((at) => ({ at, handled: at }));
  assert.deepEqual(
    evenly(windows, { at: 105, windowMs: 10 }, 5, ({ handled }) => handled),
    [0, 70, 0, 0, 100],
  );
});

test("pins are found among the intents, also a tag that has none", () => {
  const intent = (field, value) => ({ field, value, effect: "" });
  const intents = [
    intent("qosClass", "Gold"),
    intent("image web:1", `sha256:${"ab".repeat(32)}`),
    intent("image db", "not pinned"),
  ];
  assert.deepEqual(
    pinsOf(intents).map(({ image, short }) => `${image} ${short}`),
    ["web:1 sha256:abababababab", "db not pinned"],
  );
});
