import { bytes, counted, whole } from "../format";
import { Heading, Panel } from "../ui/Layout";
import { Notice } from "../ui/Notice";
import { Table } from "../ui/Table";
import { Command } from "../ui/Text";
import type { Tone } from "../ui/tone";
import { Breach, Invariants, Kpis } from "./Checks";
import { brokenInvariant, type Report, type Run, seconds } from "./data";
import { Faults } from "./Faults";
import { Runs } from "./Runs";
import { Tiles } from "./Tiles";
import { TimeLine } from "./TimeLine";

function verdict({ run, range }: Report): { title: string; tone: Tone } {
  const broken = brokenInvariant(run);
  if (broken !== undefined) {
    const what = run.kpis.some(({ standing }) => standing === "broken")
      ? "missed a limit"
      : "violated an invariant";
    return { title: `Seed ${run.seed} ${what} after ${seconds(run.endS)}`, tone: "failed" };
  }
  if (range != null) {
    const title = `Every invariant held in ${counted(range.seeds, "run")}`;
    const isPartial = (range.totals?.missing.length ?? 0) > 0;
    return isPartial
      ? { title: `${title}, but not all was tried`, tone: "warning" }
      : { title, tone: "well" };
  }
  const title =
    run.faults > 0 ? `Every invariant held through ${counted(run.faults, "fault")}` : "Every invariant held";
  return { title, tone: "well" };
}

function fleetOf({ hubs, clusters, nodesPerCluster }: Run): string {
  const sites = `${counted(clusters, "cluster")} of ${counted(nodesPerCluster, "node")}`;
  return `${sites} and ${hubs === 0 ? "no hub" : counted(hubs, "hub")}`;
}

function switchTheme(): void {
  const { dataset } = document.documentElement;
  const system = matchMedia("(prefers-color-scheme: dark)").matches ? "dark" : "light";
  dataset.theme = (dataset.theme ?? system) === "dark" ? "light" : "dark";
}

function Top({ scenario }: { scenario: string }) {
  const icon = document.querySelector<HTMLLinkElement>("link[rel=icon]")?.href;
  return (
    <header class="top">
      <div class="bar">
        <span class="brand">
          <img src={icon} alt="" width={22} height={22} />
          CODECO
        </span>
        <span class="subject muted">
          Simulation of <strong>{scenario}</strong>
        </span>
        <button
          type="button"
          class="quiet round"
          aria-label="Switch between light and dark"
          onClick={switchTheme}
        >
          <svg class="icon" viewBox="0 0 16 16" aria-hidden="true">
            <path d="M13.5 9.5A6 6 0 0 1 6.5 2.5a6 6 0 1 0 7 7" />
          </svg>
        </button>
      </div>
    </header>
  );
}

function Figures({ run }: { run: Run }) {
  return (
    <details class="panel">
      <summary>All counts of this run, and its traffic</summary>
      <div class="halves">
        <Table
          label="Counts"
          rows={run.counts}
          keyOf={({ name }) => name}
          empty="Nothing was counted."
          columns={[
            { title: "Event", kind: "prose", cell: ({ name }) => name },
            { title: "Count", kind: "number", cell: ({ count }) => whole(count) },
          ]}
        />
        <Table
          label="Traffic"
          rows={run.traffic}
          keyOf={({ kind }) => kind}
          empty="Nothing was sent."
          columns={[
            { title: "Traffic", cell: ({ kind }) => kind },
            { title: "Messages", kind: "number", cell: ({ messages }) => whole(messages) },
            { title: "Size", kind: "number", cell: (row) => bytes(row.bytes) },
          ]}
        />
      </div>
    </details>
  );
}

export function Page({ report }: { report: Report }) {
  const { run, range } = report;
  const missing = range?.totals?.missing ?? [];
  const replay = run.breach == null ? report.replay : `${report.replay} --trace`;
  return (
    <>
      <Top scenario={report.scenario} />
      <main>
        <Heading
          {...verdict(report)}
          actions={<Command text={run.breach == null && range ? range.command : replay} />}
        >
          {report.about}{" "}
          <span class="muted">
            {range == null && `Seed ${run.seed}: `}
            {fleetOf(run)}
            {range == null && `, for ${seconds(run.endS)} of virtual time`}.
          </span>
        </Heading>
        {missing.length > 0 && (
          <Notice tone="warning">
            The scenario requires events that no run had, so nothing is shown about them: {missing.join(", ")}
            . Run more seeds.
          </Notice>
        )}
        {range != null && <Runs range={range} run={run} />}
        {range != null && (
          <div class="heading part">
            <div>
              <h2>
                Seed {run.seed}, the first {run.breach == null ? "run" : "that failed"}
              </h2>
            </div>
            {run.breach == null && <Command text={replay} />}
          </div>
        )}
        {run.breach != null && <Breach run={run} breach={run.breach} />}
        <Tiles run={run} />
        <TimeLine run={run} />
        {run.kpis.length > 0 && <Kpis kpis={run.kpis} />}
        <div class="halves lists">
          <Panel title="What happened">
            <Faults run={run} />
          </Panel>
          <Invariants run={run} />
        </div>
        <Figures run={run} />
        <p class="footnote">
          CODECO {report.version} ran its own code for elections, placement and gossip on simulated machines,
          disks, clocks and networks. With this version the same seed gives the same run
          {run.digest != null && `, whose digest is ${run.digest}`}.
        </p>
      </main>
    </>
  );
}
