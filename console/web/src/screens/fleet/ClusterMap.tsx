// Every cluster as a cell. Cells keep their places, so the eye learns where a site is.
import { useMemo, useState } from "preact/hooks";
import type { ClusterCell, ClusterHealth } from "../../api/schema";
import { compareNames, groupBy, highest } from "../../collections";
import { counted, type Maybe, whole, words } from "../../format";
import { address, clusterLink } from "../../router";
import { Choice, chosen } from "../../ui/Fields";
import { Panel } from "../../ui/Layout";
import { Empty } from "../../ui/Notice";
import { Meter } from "../../ui/Plots";
import { Glyph, Status } from "../../ui/Status";
import { Prose, Since } from "../../ui/Text";
import { CLUSTER_TONE } from "../../ui/tone";

/** Up to this many clusters each gets a card with its name. */
const CARDS_MAX = 24;
/** A label with more values than this makes no useful groups. */
const GROUPS_MAX = 40;
const LEVELS = 5;

const COLOURS = [
  { value: "health", title: "health" },
  { value: "load", title: "load" },
  { value: "version", title: "version" },
  { value: "carbon", title: "carbon" },
] as const;

type Colour = (typeof COLOURS)[number]["value"];

interface Scale {
  classOf(cell: ClusterCell): string;
  legend: { name: string; paint: string }[];
}

const NOT_KNOWN = { name: "unknown", paint: "unknown" };

function rampScale(amountOf: (cell: ClusterCell) => Maybe<number>, top: number, unit: string): Scale {
  const step = Math.max(1, Math.ceil(top / LEVELS));
  const legend = Array.from({ length: LEVELS }, (_, level) => ({
    name: `to ${whole((level + 1) * step)} ${unit}`,
    paint: `level-${level}`,
  }));
  const classOf = (cell: ClusterCell) => {
    const amount = amountOf(cell);
    return amount == null
      ? "unknown"
      : `level-${Math.min(LEVELS - 1, Math.max(0, Math.ceil(amount / step) - 1))}`;
  };
  return { classOf, legend: [...legend, NOT_KNOWN] };
}

function scaleOf(colour: Colour, cells: ClusterCell[]): Scale {
  if (colour === "load") return rampScale(({ load }) => load, 100, "% full");
  if (colour === "carbon")
    return rampScale(
      ({ carbon }) => carbon,
      highest(cells, ({ carbon }) => carbon ?? 0),
      "g/kWh",
    );
  if (colour === "health") {
    const legend = Object.entries(CLUSTER_TONE).map(([health, tone]) => ({
      name: words(health),
      paint: tone,
    }));
    return { classOf: ({ health }) => CLUSTER_TONE[health], legend };
  }
  const versions = [...new Set(cells.flatMap(({ version }) => version ?? []))].sort(compareNames).reverse();
  const paintOf = (version: string) => `shade-${versions.indexOf(version) % 8}`;
  return {
    classOf: ({ version }) => (version == null ? "unknown" : paintOf(version)),
    legend: [...versions.map((name) => ({ name, paint: paintOf(name) })), NOT_KNOWN],
  };
}

function groupingLabels(cells: ClusterCell[]): string[] {
  const values = new Map<string, Set<string>>();
  for (const { labels = {} } of cells) {
    for (const key in labels) values.set(key, (values.get(key) ?? new Set<string>()).add(labels[key] ?? ""));
  }
  const isUseful = (count: number) => count > 1 && count <= GROUPS_MAX && count < cells.length;
  return [...values].flatMap(([key, { size }]) => (isUseful(size) ? key : [])).sort();
}

/** Returns the figures of a cluster. Those of a silent one are the last that were heard. */
export function figuresOf({ health, nodes, nodesReady, nodesCordoned, replicas }: ClusterCell): string {
  if (health === "Unknown") return "nothing is known here";
  if (health === "Silent") return `had ${counted(nodes, "node")}, ran ${counted(replicas, "replica")}`;
  const cordoned = nodesCordoned ? `, ${whole(nodesCordoned)} cordoned` : "";
  return `${whole(nodesReady)} of ${counted(nodes, "node")} ready${cordoned}, ${counted(replicas, "replica")}`;
}

export function ClusterState({ cell }: { cell: ClusterCell }) {
  return (
    <Status tone={CLUSTER_TONE[cell.health]}>
      {words(cell.health)}
      {cell.draining && (cell.replicas === 0 ? ", drained" : ", draining")}
    </Status>
  );
}

function Trouble({ cell }: { cell: ClusterCell }) {
  if (cell.health === "Well" || cell.since == null) return null;
  return (
    <span>
      {cell.health === "Silent" ? "last seen" : "since"} <Since at={cell.since} />
    </span>
  );
}

function Card({ cell, colour }: { cell: ClusterCell; colour: Colour }) {
  const figure = {
    health: undefined,
    load: undefined,
    version: `version ${cell.version ?? "unknown"}`,
    carbon: cell.carbon == null ? "carbon unknown" : `${whole(cell.carbon)} g/kWh`,
  }[colour];
  return (
    <a class={`card ${CLUSTER_TONE[cell.health]}`} href={clusterLink(cell.name)}>
      <span class="title">
        <strong>{cell.name}</strong>
        <ClusterState cell={cell} />
      </span>
      <span>{figuresOf(cell)}</span>
      <Trouble cell={cell} />
      {figure && <span>{figure}</span>}
      {cell.load != null && (
        <span class="load" title="The reserved share of its CPU or of its memory, whichever is higher">
          {" "}
          <Meter share={cell.load / 100} /> {Math.round(cell.load)} % full
        </span>
      )}
    </a>
  );
}

/** Moves the focus among cells by arrow keys, so that a thousand cells are one stop of the Tab key. */
function moveFocus(event: KeyboardEvent): void {
  const grid = event.currentTarget as HTMLElement;
  const cells = [...grid.querySelectorAll("a")];
  const across = cells.filter(({ offsetTop }) => offsetTop === cells[0]?.offsetTop).length;
  const step = { ArrowLeft: -1, ArrowRight: 1, ArrowUp: -across, ArrowDown: across }[event.key];
  if (step === undefined) return;
  event.preventDefault();
  cells[cells.indexOf(event.target as HTMLAnchorElement) + step]?.focus();
}

interface CellProps {
  name: string;
  health: ClusterHealth;
  paint: string;
  tabIndex: number;
}

/** A cell takes plain values, so that it is drawn again only when one of them differs. */
function Cell({ name, health, paint, tabIndex }: CellProps) {
  return (
    <a
      class={`cell ${paint}`}
      href={clusterLink(name)}
      data-name={name}
      aria-label={`${name}, ${words(health)}`}
      tabIndex={tabIndex}
    >
      {health === "Degraded" && <Glyph tone="warning" />}
    </a>
  );
}

function Pointed({ cell }: { cell: ClusterCell | undefined }) {
  if (cell === undefined)
    return <p class="pointed muted">Point at a cluster, or move among them with the arrow keys.</p>;
  return (
    <p class="pointed">
      <strong>{cell.name}</strong> <ClusterState cell={cell} /> <span>{figuresOf(cell)}</span>{" "}
      <Trouble cell={cell} /> <Prose text={cell.message} />
    </p>
  );
}

export function ClusterMap({ cells }: { cells: ClusterCell[] }) {
  const [pointed, setPointed] = useState<string>();
  // Names change seldom, and sorting them is most of the work.
  const names = cells.map(({ name }) => name).join(" ");
  const order = useMemo(() => names.split(" ").sort(compareNames), [names]);
  const labels = useMemo(() => groupingLabels(cells), [cells]);
  const isLarge = cells.length > CARDS_MAX;
  const preset = (isLarge && (labels.find((label) => label.endsWith("region")) ?? labels[0])) || "none";
  // The past has no labels, so its clusters form no groups.
  const group = labels.find((label) => label === (address.value.query.group ?? preset)) ?? "none";
  const colour = chosen("colour", COLOURS).value;
  const scale = useMemo(() => scaleOf(colour, cells), [colour, cells]);

  // Updates that change no cluster, and the pointer, must not draw a thousand cells again.
  const map = useMemo(() => {
    const point = (event: Event) => setPointed((event.target as Element).closest("a")?.dataset.name);
    const byName = new Map(cells.map((cell) => [cell.name, cell]));
    const sorted = order.flatMap((name) => byName.get(name) ?? []);
    const groups = groupBy(sorted, ({ labels }) =>
      group === "none" ? "" : (labels?.[group] ?? "without this label"),
    );
    return [...groups]
      .sort(([a], [b]) => compareNames(a, b))
      .map(([name, members]) => (
        <div key={name} class="group">
          {name !== "" && (
            <h3>
              {name} <span class="muted">{whole(members.length)}</span>
            </h3>
          )}
          {isLarge ? (
            <nav
              class="cells"
              aria-label={`Clusters ${name}`}
              onKeyDown={moveFocus}
              onPointerOver={point}
              onFocusIn={point}
            >
              {members.map((cell, index) => (
                <Cell
                  key={cell.name}
                  name={cell.name}
                  health={cell.health}
                  paint={scale.classOf(cell)}
                  tabIndex={index === 0 ? 0 : -1}
                />
              ))}
            </nav>
          ) : (
            <div class="cards">
              {members.map((cell) => (
                <Card key={cell.name} cell={cell} colour={colour} />
              ))}
            </div>
          )}
        </div>
      ));
  }, [cells, order, group, colour, scale, isLarge]);

  const groupOptions = ["none", ...labels].map((label) => ({
    value: label,
    title: label.replace(/^.*\//, ""),
  }));
  const tools = (
    <>
      {labels.length > 0 && <Choice label="Group" parameter="group" options={groupOptions} preset={preset} />}
      <Choice label="Show" parameter="colour" options={[...COLOURS]} />
    </>
  );
  return (
    <Panel title="Clusters" tools={tools}>
      {cells.length === 0 && <Empty>There is no cluster.</Empty>}
      {isLarge && <Pointed cell={cells.find(({ name }) => name === pointed)} />}
      {map}
      {isLarge && (
        <ul class="legend">
          {scale.legend.map(({ name, paint }) => (
            <li key={name}>
              <span class={`cell ${paint}`}>{paint === "warning" && <Glyph tone="warning" />}</span>
              {name}
            </li>
          ))}
        </ul>
      )}
    </Panel>
  );
}
