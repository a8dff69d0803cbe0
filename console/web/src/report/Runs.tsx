// The runs of a range of seeds.
import { useState } from "preact/hooks";
import { highest } from "../collections";
import { counted, whole } from "../format";
import { Panel } from "../ui/Layout";
import { Notice } from "../ui/Notice";
import { Meter } from "../ui/Plots";
import { Status } from "../ui/Status";
import { Table } from "../ui/Table";
import { asSentence, figure, type Run, type RunRow, type SeedRange, seconds } from "./data";

/** Rows before the table is opened, so that the time line stays near. */
const ROWS_AT_FIRST = 10;

function RunTable({ runs }: { runs: RunRow[] }) {
  const [isOpen, setOpen] = useState(false);
  const slowest = highest(runs, ({ settledS }) => settledS);
  const settled = ({ settledS }: RunRow) => (
    <span class="room">
      <Meter share={settledS / slowest} />
      <span>{seconds(settledS)}</span>
    </span>
  );
  return (
    <>
      <Table
        label="Runs"
        rows={isOpen ? runs : runs.slice(0, ROWS_AT_FIRST)}
        keyOf={({ seed }) => seed}
        empty="No run came before it."
        columns={[
          { title: "Seed", cell: ({ seed }) => seed },
          { title: "Invariants", cell: () => <Status tone="well">held</Status> },
          { title: "Settled after", kind: "plot", cell: settled },
          { title: "Length", kind: "number", rank: "minor", cell: ({ simulatedS }) => seconds(simulatedS) },
          { title: "Kills", kind: "number", cell: ({ crashes }) => whole(crashes) },
          {
            title: "New leaders",
            kind: "number",
            rank: "minor",
            cell: ({ successions }) => whole(successions),
          },
          { title: "Moves", kind: "number", rank: "minor", cell: ({ moves }) => whole(moves) },
          { title: "Digest", kind: "number", rank: "minor", cell: ({ digest }) => <code>{digest}</code> },
        ]}
      />
      {!isOpen && runs.length > ROWS_AT_FIRST && (
        <p class="more">
          <button type="button" onClick={() => setOpen(true)}>
            Show more
          </button>
          {ROWS_AT_FIRST} of {whole(runs.length)} are shown.
        </p>
      )}
    </>
  );
}

export function Runs({ range, run }: { range: SeedRange; run: Run }) {
  const { totals, runs, passed, seeds } = range;
  const note =
    totals != null &&
    `settled ${seconds(totals.settledMedianS)} after the faults in the median, and ${seconds(totals.settledWorstS)} at worst (seed ${totals.slowestSeed})`;
  const later = seeds - passed - 1;
  return (
    <Panel title="Runs" note={note}>
      {totals == null && (
        <Notice tone="failed">
          Seed {run.seed} failed{passed > 0 && `, after ${counted(passed, "run")} had passed`}.
          {later > 0 && ` A failure ends the range, so nothing is known of ${counted(later, "later seed")}.`}
        </Notice>
      )}
      {runs.length > 0 && <RunTable runs={runs} />}
      {passed > runs.length && (
        <p class="note">Left out: {counted(passed - runs.length, "later run")}, which passed too.</p>
      )}
      {totals != null && totals.kpis.length > 0 && (
        <Table
          label="Key performance indicators of all runs"
          rows={totals.kpis}
          keyOf={(_, index) => index}
          empty=""
          columns={[
            { title: "KPI, over all runs", kind: "prose", cell: ({ about }) => asSentence(about) },
            { title: "Least", kind: "number", rank: "minor", cell: ({ least, unit }) => figure(least, unit) },
            { title: "Median", kind: "number", cell: ({ median, unit }) => figure(median, unit) },
            { title: "Most", kind: "number", rank: "minor", cell: ({ most, unit }) => figure(most, unit) },
            { title: "Limit", kind: "number", cell: ({ bound }) => bound },
          ]}
        />
      )}
    </Panel>
  );
}
