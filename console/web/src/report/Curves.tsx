// The plots of the time line.
import { highest } from "../collections";
import { bytes, type Maybe, percent, short, UNKNOWN, whole } from "../format";
import type { Run, Sample } from "./data";

export interface Curve {
  name: string;
  amount(sample: Sample): Maybe<number>;
  /** The amount of a healthy fleet. The gap to it is painted as trouble. */
  full?(sample: Sample, run: Run): number;
  text(sample: Sample, run: Run): string;
  isTall?: boolean;
}

const machines = (run: Run) => run.hubs + run.clusters * run.nodesPerCluster;

export const MAIN_CURVES: Curve[] = [
  {
    name: "Replicas ready",
    amount: ({ ready }) => ready,
    full: ({ wanted }) => wanted,
    text: ({ ready, wanted }) => `${whole(ready)} of ${whole(wanted)} wanted`,
    isTall: true,
  },
  {
    name: "Clusters with a leader",
    amount: ({ led }) => led,
    full: (_, run) => run.clusters,
    text: ({ led }, run) => `${whole(led)} of ${whole(run.clusters)}`,
  },
  {
    name: "Members up",
    amount: ({ up }) => up,
    full: (_, run) => machines(run),
    text: ({ up }, run) => `${whole(up)} of ${whole(machines(run))}`,
  },
  { name: "Replicas moved", amount: ({ moves }) => moves, text: ({ moves }) => `${whole(moves)} so far` },
];

export const FURTHER_CURVES: Curve[] = [
  { name: "Neighbours seen", amount: ({ seen }) => seen, full: () => 1, text: ({ seen }) => percent(seen) },
  {
    name: "Undelivered",
    amount: ({ refusals }) => refusals,
    text: ({ refusals }) => `${whole(refusals)} so far`,
  },
  {
    name: "Traffic",
    amount: ({ sent }) => sent?.bytes,
    text: ({ sent }) => (sent ? `${bytes(sent.bytes)}/s a member` : UNKNOWN),
  },
  {
    name: "Messages",
    amount: ({ sent }) => sent?.messages,
    text: ({ sent }) => (sent ? `${short(sent.messages)}/s a member` : UNKNOWN),
  },
  { name: "Power", amount: ({ powerW }) => powerW, text: ({ powerW }) => `${whole(powerW)} W` },
];

/** Draws a curve as steps, in a box that is one wide and one high. Times without a value stay empty. */
export function Plot({ run, curve }: { run: Run; curve: Curve }) {
  const { samples, endS } = run;
  const fullOf = (sample: Sample) => curve.full?.(sample, run) ?? 0;
  const top = highest(samples, (sample) => Math.max(curve.amount(sample) ?? 0, fullOf(sample))) || 1;
  const y = (amount: number) => (1 - amount / top).toFixed(4);
  const paths = { line: "", fill: "", full: "", lack: "" };
  samples.forEach((sample, index) => {
    const amount = curve.amount(sample);
    if (amount == null) return;
    const before = samples[index - 1];
    const from = (sample.atS / endS).toFixed(5);
    const to = ((samples[index + 1]?.atS ?? endS) / endS).toFixed(5);
    const start = before === undefined || curve.amount(before) == null ? `M${from} ` : "V";
    paths.line += `${start}${y(amount)}H${to}`;
    paths.full += `${start}${y(fullOf(sample))}H${to}`;
    paths.fill += `M${from} 1V${y(amount)}H${to}V1z`;
    if (amount < fullOf(sample))
      paths.lack += `M${from} ${y(amount)}V${y(fullOf(sample))}H${to}V${y(amount)}z`;
  });
  return (
    <div class={curve.isTall ? "plot tall" : "plot"}>
      <svg class="area" viewBox="0 0 1 1" preserveAspectRatio="none" aria-hidden="true">
        <path class="fill" d={paths.fill} />
        <path class="lack" d={paths.lack} />
        {curve.isTall && <path class="full" d={paths.full} />}
        <path class="line" d={paths.line} />
      </svg>
    </div>
  );
}
