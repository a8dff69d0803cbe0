import assert from "node:assert/strict";
import { test } from "node:test";
import { LogReader, PARTS } from "../../src/screens/app/logReader";

const readerOf = (value) => new LogReader(PARTS.find((part) => part.value === value));

/** Routes that give these pages in turn, and throw those that are errors. */
function routesOf(...pages) {
  const asked = [];
  async function page(query) {
    const answer = pages[asked.push(query) - 1];
    if (answer instanceof Error) throw answer;
    return { next: `after-${asked.length}`, ...answer, text: Buffer.from(answer.text).toString("base64") };
  }
  return { asked, page };
}

test("a time is read page by page and then followed, and a failed request loses no line", async () => {
  const routes = routesOf({ text: "grün\nt", more: true }, new Error("cut"), {
    text: "wo\n",
    notes: ["a gap"],
  });
  const reader = readerOf("1h");
  const lines = [];
  await assert.rejects(reader.read(routes, lines), /cut/);
  await reader.read(routes, lines);
  assert.deepEqual(lines, ["grün", "two"]);
  assert.deepEqual([...reader.notes], ["a gap"]);
  assert.equal(routes.asked[0].sinceSeconds, 3_600);
  assert.deepEqual(
    routes.asked.map(({ after }) => after),
    [undefined, "after-1", "after-1"],
  );
});

test("the run before is read once and to its last byte, and its absence is told", async () => {
  const routes = routesOf({ text: "one\n", more: true, previous: { sameCopy: true } }, { text: "panic" });
  const reader = readerOf("previous");
  const lines = [];
  await reader.read(routes, lines);
  await reader.read(routes, lines);
  assert.deepEqual([lines, routes.asked.length, reader.notes.size], [["one", "panic"], 2, 0]);

  const first = readerOf("previous");
  await first.read(routesOf({ text: "" }), []);
  assert.deepEqual([...first.notes], ["its node has no earlier run"]);
});
