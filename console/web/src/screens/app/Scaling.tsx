import { useState } from "preact/hooks";
import { api } from "../../api/client";
import type { AppView, ScalerPlot, ScalerView } from "../../api/schema";
import { highest } from "../../collections";
import { bitRate, bytes, clockTime, cores, counted, type Maybe, short, span, UNKNOWN } from "../../format";
import { ofApp } from "../../live/moment";
import { useResource } from "../../live/resource";
import { Fact, Facts, Panel } from "../../ui/Layout";
import { Empty, Loaded, Notice } from "../../ui/Notice";
import { Legend, length } from "../../ui/Plots";
import { Prose } from "../../ui/Text";

const TICKS = 5;
const LINES = [
  { name: "Load", shade: 0 },
  { name: "Forecast", shade: 2 },
  { name: "What the replicas can serve", shade: 1 },
];

function amount(signal: string, load: Maybe<number>): string {
  if (load == null) return UNKNOWN;
  if (signal === "cpu") return cores(load * 1000);
  if (signal === "memory") return bytes(load);
  return signal === "traffic" ? bitRate(load) : short(load);
}

/** Returns steps that begin at `first`, with a gap for each unknown value. */
function steps(values: Maybe<number>[], first: number, top: number): string {
  return values
    .map((value, index) => {
      if (value == null) return "";
      return `${values[index - 1] == null ? `M${first + index} ` : "V"}${(1 - value / top).toFixed(4)}h1`;
    })
    .join("");
}

function Plot({ view, plot }: { view: ScalerView; plot: ScalerPlot }) {
  const [pointed, setPointed] = useState<number>();
  const past = plot.load.length;
  const width = past + plot.forecast.length;
  const capacity = plot.replicas.map((count) => (count == null ? null : count * (view.perReplica ?? 1)));
  const peak = highest([...plot.load, ...plot.forecast, ...capacity], (value) => value ?? 0);
  const top = 1.12 * peak || 1;
  const timeOf = (index: number) => clockTime(plot.now + (index - past) * plot.spanMs, plot.now);
  const describe = (index: number) => {
    if (index >= past)
      return `${timeOf(index)}: ${amount(view.signal, plot.forecast[index - past])} expected`;
    const count = plot.replicas[index];
    const replicas = count == null ? "" : `, ${counted(count, "replica")}`;
    return `${timeOf(index)}: ${amount(view.signal, plot.load[index])}${replicas}`;
  };
  const point = (event: PointerEvent) => {
    const box = (event.currentTarget as HTMLElement).getBoundingClientRect();
    const at = Math.floor((width * (event.clientX - box.left)) / box.width);
    setPointed(Math.min(width - 1, Math.max(0, at)));
  };
  const most = highest(plot.replicas, (count) => count ?? 0);
  return (
    <figure class="series scaling">
      <figcaption>
        <Legend entries={LINES} />
        <span>{pointed === undefined ? "The forecast begins at the dotted line" : describe(pointed)}</span>
      </figcaption>
      <div class="canvas" onPointerMove={point} onPointerLeave={() => setPointed(undefined)}>
        <svg class="area" viewBox={`0 0 ${width} 1`} preserveAspectRatio="none" aria-hidden="true">
          <path class="line shade-1" d={steps(capacity, 0, top)} />
          <path class="line shade-0" d={steps(plot.load, 0, top)} />
          <path class="line shade-2" d={steps(plot.forecast, past, top)} />
        </svg>
        {most > 0 && (
          <div class="level" style={{ bottom: length((most * (view.perReplica ?? 1)) / top) }}>
            <span>
              {counted(most, "replica")}, {amount(view.signal, most * (view.perReplica ?? 1))}
            </span>
          </div>
        )}
        <div class="cursor present" style={{ left: length(past / width) }} />
        {pointed !== undefined && <div class="cursor" style={{ left: length((pointed + 0.5) / width) }} />}
      </div>
      <div class="ticks" aria-hidden="true">
        {Array.from({ length: TICKS }, (_, tick) => (
          <span key={tick}>{timeOf((tick * width) / TICKS)}</span>
        ))}
      </div>
    </figure>
  );
}

function Scaler({ view }: { view: ScalerView }) {
  const { limits, problem, signal } = view;
  return (
    <Panel title={`${view.service} in ${view.cluster}`}>
      <p>
        <strong>{counted(view.replicas, "replica")}:</strong> <Prose text={view.reason} />.
      </p>
      {problem && (
        <Notice tone="warning">
          <Prose text={problem.message} />
        </Notice>
      )}
      {view.plot && <Plot view={view} plot={view.plot} />}
      <Facts>
        <Fact name="Ready">{view.ready}</Fact>
        <Fact name="Limits">
          {limits.min} to {limits.max}
        </Fact>
        <Fact name={`Load by ${signal}`}>{view.private ? "private" : amount(signal, view.load)}</Fact>
        <Fact name="Aim for a replica">
          {view.targetPercent} % of {amount(signal, view.perReplica)}
        </Fact>
        <Fact name="A start takes">{view.startMs == null ? UNKNOWN : span(view.startMs)}</Fact>
        <Fact name="Mode">{view.rule == null ? view.mode : `${view.mode}, by the rule ${view.rule}`}</Fact>
      </Facts>
    </Panel>
  );
}

function OfService({ app: { namespace, name }, service }: { app: AppView; service: string }) {
  const scalers = useResource(
    api("/scalers/{namespace}/{app}/{service}", { namespace, app: name, service }),
    {
      after: ofApp(namespace, name),
      everyMs: 5_000,
    },
  );
  return (
    <Loaded resource={scalers}>
      {({ items }) =>
        items.length === 0 ? (
          <Empty>No cluster scales {service} now.</Empty>
        ) : (
          items.map((view) => <Scaler key={view.cluster} view={view} />)
        )
      }
    </Loaded>
  );
}

export function Scaling({ app }: { app: AppView }) {
  const scaled = (app.services ?? []).filter(({ autoscale }) => autoscale != null);
  if (scaled.length === 0) return <Empty>No service of this application has autoscale.</Empty>;
  return (
    <>
      {scaled.map(({ name }) => (
        <OfService key={name} app={app} service={name} />
      ))}
    </>
  );
}
