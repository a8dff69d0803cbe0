// Services as boxes in fixed layers, and channels as arrows with their delay against its limit.
import { api } from "../../api/client";
import type { AppView, ChannelView, ServiceView, TrafficView } from "../../api/schema";
import { groupBy, highest, sum } from "../../collections";
import { bitRate, bytes, cores, micros, whole, words } from "../../format";
import { ofApp } from "../../live/moment";
import { useResource } from "../../live/resource";
import { appLink, appName } from "../../router";
import { ActionButton } from "../../ui/ActionButton";
import { Panel, Scroller } from "../../ui/Layout";
import { Partial } from "../../ui/Notice";
import { Status } from "../../ui/Status";
import { Table } from "../../ui/Table";
import { Absent, Prose } from "../../ui/Text";
import { type Tone, TRAFFIC_TONE } from "../../ui/tone";
import { layersOf } from "./layers";

const BOX = { width: 196, height: 104 };
const GAP = { x: 132, y: 20 };
/** The distance between the lanes of arrows that run below all boxes. */
const LANE = 26;

/** A channel with what the agents report of it. */
interface Flow {
  channel: ChannelView;
  target: string;
  traffic: TrafficView[];
  /** Half the round trip to the nearest receiver, at the sender for which that is longest. */
  delayUs?: number;
  tone: Tone;
  state: string;
}

function flowOf(channel: ChannelView, reports: TrafficView[]): Flow {
  const traffic = reports.filter(({ name, from }) => name === channel.name && from === channel.from);
  const nearest = traffic.map((sender) =>
    Math.min(...sender.receivers.flatMap(({ node, rttUs }) => (node === sender.node ? 0 : (rttUs ?? [])))),
  );
  // The delay is that of the farthest sender, so it is unknown while one is not measured.
  const isMeasured = nearest.length > 0 && nearest.every(Number.isFinite);
  const delayUs = isMeasured ? highest(nearest, (rtt) => rtt) / 2 : undefined;
  const target = channel.toApp == null ? channel.to : `${channel.toApp}/${channel.to}`;
  const flow = { channel, target, traffic, delayUs };
  const status = (["Down", "NoReceiver", "Up", "Idle"] as const).find((it) =>
    traffic.some((report) => report.status === it),
  );
  if (status === undefined) return { ...flow, tone: "unknown", state: "not reported" };
  const isLosing = traffic.some(({ losses }) => losses?.some(({ lastingSince }) => lastingSince != null));
  if (isLosing && (status === "Up" || status === "Idle")) {
    return { ...flow, tone: "warning", state: "losing traffic" };
  }
  const isLate = delayUs !== undefined && channel.delayMax != null && delayUs > channel.delayMax;
  if (isLate && status !== "Down") return { ...flow, tone: "warning", state: "too slow" };
  if (status === "Idle" && traffic.some((report) => report.private)) {
    return { ...flow, tone: TRAFFIC_TONE[status], state: "up or idle" };
  }
  return { ...flow, tone: TRAFFIC_TONE[status], state: words(status) };
}

function delayText({ delayUs, channel }: Flow): string {
  const limit = channel.delayMax == null ? undefined : micros(channel.delayMax);
  if (delayUs === undefined) return limit === undefined ? "" : `at most ${limit}`;
  if (delayUs === 0) return "same node";
  return limit === undefined ? micros(delayUs) : `${micros(delayUs)} of ${limit}`;
}

interface Spot {
  layer: number;
  x: number;
  y: number;
}

function arrange(names: string[], flows: Flow[]): Map<string, Spot> {
  const layers = layersOf(
    names,
    flows.map(({ channel, target }) => ({ from: channel.from, to: target })),
  );
  const spots = new Map<string, Spot>();
  for (const [layer, members] of groupBy(names, (name) => layers.get(name) ?? 0)) {
    for (const [row, name] of members.entries()) {
      spots.set(name, { layer, x: layer * (BOX.width + GAP.x), y: row * (BOX.height + GAP.y) });
    }
  }
  return spots;
}

/** Returns the path of an arrow, and the place of its label. One that would cross a box takes a lane below them all. */
function route(from: Spot, to: Spot, laneY: number) {
  const startX = from.x + BOX.width;
  const startY = from.y + BOX.height / 2;
  const endX = to.x - 4;
  const endY = to.y + BOX.height / 2;
  const middleX = (startX + endX) / 2;
  if (to.layer === from.layer + 1) {
    const path = `M${startX} ${startY}C${middleX} ${startY} ${middleX} ${endY} ${endX} ${endY}`;
    return { path, x: middleX, y: (startY + endY) / 2 - 7 };
  }
  const drop = 22;
  const path = `M${startX} ${startY + drop}h14V${laneY}H${endX - 14}V${endY + drop}H${endX}`;
  return { path, x: middleX, y: laneY - 6 };
}

function ServiceBox({ app, service }: { app: AppView; service: ServiceView }) {
  const { name, replicasReady, replicasWanted, resources, job, each, autoscale } = service;
  const isShort = replicasReady < replicasWanted;
  const scale = {
    kind: "scale",
    namespace: app.namespace,
    app: app.name,
    service: name,
    replicas: replicasWanted,
  } as const;
  return (
    <>
      <strong title={name}>{name}</strong>
      {job != null ? (
        <Status tone={replicasReady > 0 ? "changing" : "idle"}>
          {job === "Scheduled" ? "scheduled job" : "job"}
        </Status>
      ) : (
        <Status tone={isShort ? "warning" : replicasWanted === 0 ? "idle" : "well"}>
          {whole(replicasReady)} of {whole(replicasWanted)} ready
        </Status>
      )}
      <span class="foot">
        <span class="muted">
          {cores(resources.cpu)}, {bytes(resources.memory)}
        </span>
        {autoscale != null ? (
          <a href={appLink(app.namespace, app.name, "scaling")}>
            {autoscale.min} to {autoscale.max}
          </a>
        ) : each == null ? (
          <ActionButton
            label="Scale"
            title={`Scale ${name} of ${appName(app.namespace, app.name)}`}
            action={scale}
          />
        ) : (
          <span class="muted">each {each}</span>
        )}
      </span>
    </>
  );
}

function Drawing({ app, flows }: { app: AppView; flows: Flow[] }) {
  const services = app.services ?? [];
  const spots = arrange(
    [...new Set([...services.map(({ name }) => name), ...flows.map(({ target }) => target)])],
    flows,
  );
  let height = highest([...spots.values()], ({ y }) => y) + BOX.height;
  const width = highest([...spots.values()], ({ x }) => x) + BOX.width;
  const arrows = flows.flatMap((flow) => {
    const from = spots.get(flow.channel.from);
    const to = spots.get(flow.target);
    if (from === undefined || to === undefined) return [];
    if (to.layer !== from.layer + 1) height += LANE;
    return [{ flow, ...route(from, to, height) }];
  });
  return (
    <Scroller label="Services and their channels">
      <div class="drawing" style={{ width: `${width}px`, height: `${height + 2}px` }}>
        <svg aria-hidden="true">
          <marker id="tip" viewBox="0 0 8 8" refX="5" refY="4" markerWidth="6" markerHeight="6" orient="auto">
            <path d="M0 0 8 4 0 8z" />
          </marker>
          {arrows.map(({ flow, path, x, y }, index) => (
            <g key={index} class={`arrow ${flow.tone} ${flow.channel.assured ? "assured" : ""}`}>
              <path d={path} marker-end="url(#tip)" />
              <text x={x} y={y}>
                {delayText(flow)}
              </text>
            </g>
          ))}
        </svg>
        {[...spots].map(([name, { x, y }]) => {
          const service = services.find((it) => it.name === name);
          const style = { left: `${x}px`, top: `${y}px`, width: `${BOX.width}px`, height: `${BOX.height}px` };
          return (
            <div key={name} class={service ? "box" : "box foreign"} style={style}>
              {service ? (
                <ServiceBox app={app} service={service} />
              ) : (
                <>
                  <a href={appLink(app.namespace, name.split("/")[0] ?? name)}>{name}</a>
                  <span class="muted">another application</span>
                </>
              )}
            </div>
          );
        })}
      </div>
    </Scroller>
  );
}

/** Names the reasons for a channel's losses, each with its number of connections and datagrams. */
function lossText({ traffic }: Flow): string | undefined {
  const losses = traffic.flatMap((report) => report.losses ?? []);
  const parts = [...groupBy(losses, ({ reason }) => reason)].map(([reason, cases]) => {
    const count = sum(cases, ({ connections, datagrams }) => connections + datagrams);
    return count === 0 ? words(reason) : `${words(reason)}: ${whole(count)}`;
  });
  return parts.length === 0 ? undefined : parts.join(", ");
}

function Channels({ flows }: { flows: Flow[] }) {
  const total = (
    flow: Flow,
    amountOf: (report: TrafficView) => number,
    format: (amount: number) => string,
  ) => {
    const open = flow.traffic.filter((report) => !report.private);
    if (open.length === 0) return flow.traffic.length === 0 ? <Absent /> : "private";
    return `${open.length < flow.traffic.length ? "at least " : ""}${format(sum(open, amountOf))}`;
  };
  return (
    <Table
      label="Channels"
      rows={flows}
      keyOf={(_, index) => index}
      empty=""
      columns={[
        { title: "Channel", cell: ({ channel, target }) => `${channel.from} → ${target}` },
        { title: "State", cell: ({ tone, state }) => <Status tone={tone}>{state}</Status> },
        { title: "Delay, one way", cell: (flow) => delayText(flow) || <Absent /> },
        {
          title: "Bandwidth",
          cell: ({ channel }) => (channel.assured ? `${bitRate(channel.bandwidth)} assured` : "best effort"),
          rank: "minor",
        },
        {
          title: "Sent",
          cell: (flow) => total(flow, ({ sent }) => sent, bytes),
          kind: "number",
          rank: "minor",
        },
        {
          title: "Received",
          cell: (flow) => total(flow, ({ received }) => received, bytes),
          kind: "number",
          rank: "minor",
        },
        { title: "Lost", cell: (flow) => <Prose text={lossText(flow)} />, kind: "prose", rank: "minor" },
        {
          title: "Last problem",
          cell: ({ traffic }) => <Prose text={traffic.find(({ problem }) => problem)?.problem} />,
          kind: "prose",
          rank: "minor",
        },
      ]}
    />
  );
}

export function Services({ app }: { app: AppView }) {
  const channels = app.channels ?? [];
  const path =
    channels.length === 0 ? undefined : api("/channels", { namespace: app.namespace, app: app.name });
  const traffic = useResource(path, { after: ofApp(app.namespace, app.name), everyMs: 10_000 });
  const flows = channels.map((channel) => flowOf(channel, traffic.data?.items ?? []));
  if (flows.length === 0) {
    return (
      <Panel title="Services">
        <div class="boxes">
          {app.services?.map((service) => (
            <div key={service.name} class="box">
              <ServiceBox app={app} service={service} />
            </div>
          ))}
        </div>
      </Panel>
    );
  }
  return (
    <Panel title="Services and channels">
      <Drawing app={app} flows={flows} />
      {flows.some(({ tone }) => tone === "unknown") && (
        <Partial warnings={traffic.failure ? [traffic.failure.message] : traffic.data?.warnings} />
      )}
      <Channels flows={flows} />
    </Panel>
  );
}
