// Lanes and plots on one axis of time. A cursor reads all of them at one moment, by pointer or by keys.
import { useMemo, useState } from "preact/hooks";
import { counted, short, whole } from "../format";
import { Panel } from "../ui/Layout";
import { length } from "../ui/Plots";
import { FURTHER_CURVES, MAIN_CURVES, Plot } from "./Curves";
import { endOf, type Harm, type Incident, type Run, seconds } from "./data";
import { Harmed } from "./Faults";
import { ClusterCourse, FleetLanes, leadAt, Row } from "./Lanes";

const TICKS_MAX = 8;
const STEPS = 200;
const READOUT_MAX = 6;

const has = (harm: Harm) => (run: Run) => run.incidents.some((incident) => incident.harm === harm);
const hasBrake = (run: Run) => run.lanes.some(({ tenures }) => tenures.some(({ lead }) => lead?.isBraked));

const LEGEND = [
  { key: "led elected", name: "leader, from its election" },
  { key: "vacant", name: "no leader" },
  { key: "braked", name: "leader with an open circuit breaker", occursIn: hasBrake },
  { key: "down", name: "killed or off", occursIn: has("down") },
  { key: "cut", name: "cut off", occursIn: has("cut") },
  { key: "impaired", name: "slow, lossy or wrong", occursIn: has("impaired") },
  { key: "order moment", name: "order", occursIn: has("order") },
  { key: "lack", name: "missing, in a plot" },
];

interface Cursor {
  atS: number;
  /** The pointer's height in the chart. */
  topPx: number;
}

/** Returns round times from zero to shortly before the end. */
function ticks(endS: number): number[] {
  const power = 10 ** Math.floor(Math.log10(endS / TICKS_MAX));
  const step = ([1, 2, 5].find((factor) => factor * power * TICKS_MAX >= endS) ?? 10) * power;
  return Array.from({ length: Math.ceil((0.93 * endS) / step) }, (_, index) => index * step);
}

function inForce(run: Run, atS: number): Incident[] {
  // A mark without a duration could not be hit otherwise.
  const slackS = run.endS / STEPS;
  const incidents = run.incidents.filter((incident) => {
    const endS = endOf(incident, run);
    const marginS = endS - incident.atS < slackS ? slackS : 0;
    return incident.atS - marginS <= atS && atS <= endS + marginS;
  });
  return incidents.reverse();
}

function Readout({ run, cursor }: { run: Run; cursor: Cursor }) {
  const incidents = inForce(run, cursor.atS);
  const share = cursor.atS / run.endS;
  return (
    <>
      <div class="cursor" style={{ left: length(share) }} />
      <div
        class={`readout ${share > 0.5 ? "left" : "right"}`}
        style={{ "--at": length(share), top: `${cursor.topPx}px` }}
      >
        <strong>{seconds(cursor.atS)}</strong>
        {incidents.length === 0 && <span class="muted">No fault</span>}
        {incidents.slice(0, READOUT_MAX).map((incident, index) => (
          <Harmed key={index} incident={incident} />
        ))}
        {incidents.length > READOUT_MAX && (
          <span class="muted">and {whole(incidents.length - READOUT_MAX)} more</span>
        )}
      </div>
    </>
  );
}

/** The end of the faults, and the time at which the fleet has settled or the run has stopped. */
function Milestones({ run }: { run: Run }) {
  const { faultsEndS, settledS, endS } = run;
  const healingS = settledS?.all ?? endS - (faultsEndS ?? endS);
  // A label needs room, on one side of its line or the other.
  const roomS = endS / 22;
  const side =
    endS - (faultsEndS ?? 0) - healingS > roomS ? "outside" : healingS > roomS ? "inside" : undefined;
  return (
    <>
      {faultsEndS != null && (
        <div class="healing" style={{ left: length(faultsEndS / endS), width: length(healingS / endS) }}>
          {faultsEndS > endS / 4 && (run.breach == null || healingS > 3 * roomS) && (
            <span class="before">no new faults</span>
          )}
          {settledS != null && side && <span class={`after ${side}`}>settled</span>}
        </div>
      )}
      {run.breach != null && (
        <div class="stop">
          <span>broken</span>
        </div>
      )}
    </>
  );
}

function Omissions({ run }: { run: Run }) {
  const others = run.clusters - run.lanes.length;
  const last = run.samples.at(-1);
  const { faultsEndS } = run;
  const outlasts =
    faultsEndS != null && run.incidents.some((it) => it.harm === "down" && endOf(it, run) > faultsEndS);
  const waits = run.breach == null && last !== undefined && last.ready < last.wanted;
  return (
    <p class="footnote">
      {others > 0 &&
        `Left out: the lanes of ${counted(others, "cluster")}. Those shown differ most in what hit them; the plots cover the whole fleet. `}
      {run.incidentsLeftOut > 0 &&
        `Left out: the first ${whole(run.incidentsLeftOut)} of the faults and orders. `}
      {outlasts &&
        "Outages can outlast the time for new faults: machines take a moment to start, and a rolling restart goes on to its last node. "}
      {waits &&
        "The replicas that are missing at the end may rightly wait, for example for a node that fits. "}
      Leaders and plots are sampled every {short(run.intervalS)} s. The figures beside them are those of the
      cursor, or of the end.
    </p>
  );
}

export function TimeLine({ run }: { run: Run }) {
  const [cursor, setCursor] = useState<Cursor>();
  const [showsAll, setShowsAll] = useState(false);
  const atS = cursor?.atS ?? run.endS;
  const sample = run.samples.findLast((sample) => sample.atS <= atS);

  // Preact skips an element that is the same object, so the cursor draws none of these again.
  const drawn = useMemo(
    () => ({
      fleet: <FleetLanes run={run} />,
      lanes: run.lanes.map((lane) => <ClusterCourse key={lane.name} run={run} lane={lane} />),
      plots: [...MAIN_CURVES, ...FURTHER_CURVES].map((curve) => (
        <Plot key={curve.name} run={run} curve={curve} />
      )),
    }),
    [run],
  );
  if (run.endS === 0) return null;

  const point = (event: PointerEvent) => {
    const box = (event.currentTarget as HTMLElement).getBoundingClientRect();
    const share = Math.min(1, Math.max(0, (event.clientX - box.left) / box.width));
    setCursor({ atS: share * run.endS, topPx: event.clientY - box.top + 14 });
  };
  const slide = (event: Event) => {
    setCursor({
      atS: (run.endS * (event.currentTarget as HTMLInputElement).valueAsNumber) / STEPS,
      topPx: 44,
    });
  };
  const curves = showsAll ? [...MAIN_CURVES, ...FURTHER_CURVES] : MAIN_CURVES;
  const spoken = [
    seconds(atS),
    sample && `${sample.ready} of ${counted(sample.wanted, "replica")} ready`,
    ...inForce(run, atS)
      .slice(0, READOUT_MAX)
      .map(({ words }) => words),
  ];
  const tools = (
    <button type="button" class="quiet" onClick={() => setShowsAll(!showsAll)}>
      {showsAll ? "Fewer plots" : "More plots"}
    </button>
  );
  return (
    <Panel title="Time line" tools={tools}>
      <div class="chart">
        <div class="backdrop" aria-hidden="true">
          {ticks(run.endS).map((tick) => (
            <span key={tick} class="tick" style={{ left: length(tick / run.endS) }}>
              {short(tick)} s
            </span>
          ))}
          <Milestones run={run} />
        </div>
        {drawn.fleet}
        {run.lanes.map((lane, index) => (
          <Row key={lane.name} name={lane.name} value={leadAt(lane, atS)}>
            {drawn.lanes[index]}
          </Row>
        ))}
        <div class="curves">
          {curves.map((curve, index) => (
            <Row key={curve.name} name={curve.name} value={sample && curve.text(sample, run)}>
              {drawn.plots[index]}
            </Row>
          ))}
        </div>
        <div
          class="glass"
          onPointerDown={point}
          onPointerMove={point}
          onPointerLeave={({ pointerType }) => pointerType === "mouse" && setCursor(undefined)}
        >
          <input
            type="range"
            class="unseen"
            aria-label="Moment of the run"
            aria-valuetext={spoken.join("; ")}
            max={STEPS}
            value={Math.round((STEPS * atS) / run.endS)}
            onInput={slide}
            onFocus={slide}
            onBlur={() => setCursor(undefined)}
          />
          {cursor !== undefined && <Readout run={run} cursor={cursor} />}
        </div>
      </div>
      <ul class="legend">
        {LEGEND.filter(({ occursIn }) => occursIn?.(run) ?? true).map(({ key, name }) => (
          <li key={key}>
            <span class={`key ${key}`} />
            {name}
          </li>
        ))}
      </ul>
      <Omissions run={run} />
    </Panel>
  );
}
