import { api } from "../../api/client";
import type { AppView, Consumption, ReplicaUsageView } from "../../api/schema";
import { highest, sum } from "../../collections";
import { bytes, carbon, cores, energy, percent } from "../../format";
import { useResource } from "../../live/resource";
import { Fact, Facts, Panel } from "../../ui/Layout";
import { Empty, Loaded } from "../../ui/Notice";
import { Bars, length } from "../../ui/Plots";
import { Status } from "../../ui/Status";
import { Table } from "../../ui/Table";
import { Absent, Names } from "../../ui/Text";
import { Place } from "../place/ReplicaRows";
import { Week } from "../Weeks";

function Live({ copies, isPrivate }: { copies: ReplicaUsageView[]; isPrivate: boolean }) {
  const against = (resource: "cpu" | "memory") => {
    const format = resource === "cpu" ? cores : bytes;
    const top = highest(copies, ({ used, requested }) =>
      Math.max(used?.[resource] ?? 0, requested[resource]),
    );
    return ({ used, requested }: ReplicaUsageView) => (
      <span class="room">
        <span class="bullet" aria-hidden="true">
          <span class="requested" style={{ width: length(requested[resource] / top) }} />
          <span class="used" style={{ width: length((used?.[resource] ?? 0) / top) }} />
        </span>
        <span>
          {used == null ? "not measured" : format(used[resource])}{" "}
          <span class="muted">of {format(requested[resource])}</span>
        </span>
      </span>
    );
  };
  const promise = ({ promised, requested }: ReplicaUsageView) =>
    promised.cpu === requested.cpu && promised.memory === requested.memory
      ? "as requested"
      : `${cores(promised.cpu)}, ${bytes(promised.memory)}`;
  const limits = ({ memoryKills, throttledShare }: ReplicaUsageView) => {
    if (memoryKills) return <Status tone="failed">killed for memory ×{memoryKills}</Status>;
    return (throttledShare ?? 0) >= 0.01 ? (
      <Status tone="warning">throttled by {percent(throttledShare)}</Status>
    ) : (
      <Absent meaning="none" />
    );
  };
  return (
    <Table
      label="Usage of replicas"
      rows={copies}
      keyOf={(_, index) => index}
      empty={isPrivate ? "It runs in private clusters." : "No node reports a replica of it."}
      columns={[
        { title: "Replica", cell: ({ service, index }) => `${service}-${index}` },
        { title: "Node", cell: (copy) => <Place cluster={copy.cluster} node={copy.node} />, rank: "minor" },
        { title: "CPU", cell: against("cpu"), kind: "plot" },
        { title: "Memory", cell: against("memory"), kind: "plot" },
        { title: "Reserved", cell: promise, rank: "minor" },
        { title: "At a limit", cell: limits, rank: "minor" },
      ]}
    />
  );
}

function consumed({ microjoules, micrograms, microjoulesWithoutIntensity }: Consumption): string {
  if (microjoulesWithoutIntensity >= microjoules) return energy(microjoules);
  return `${energy(microjoules)}, ${microjoulesWithoutIntensity > 0 ? "at least " : ""}${carbon(micrograms)} CO₂e`;
}

function Energy({ app }: { app: AppView }) {
  const { used = [], unknownOn = [], privateIn = [], services = {}, lastDay } = app.energy ?? {};
  if (used.length === 0 && privateIn.length > 0) return <Empty>It runs in private clusters.</Empty>;
  if (used.length === 0) return <Empty>No node has reported energy for it.</Empty>;
  const rows = Object.entries(services).map(([name, it]) => ({
    name,
    amount: it.microjoules,
    text: consumed(it),
    isMain: true,
  }));
  return (
    <div class="halves">
      <Facts>
        <Fact name="Since it was applied">
          {unknownOn.length + privateIn.length > 0 && "at least "}
          {energy(sum(used, ({ microjoules }) => microjoules))}
        </Fact>
        {lastDay && <Fact name="In the last day">{consumed(lastDay)}</Fact>}
        <Fact name="Source">
          {used.map(({ source }) => (source === "curve" ? "estimated from load" : source)).join(", ")}
        </Fact>
        {privateIn.length > 0 && (
          <Fact name="Private in">
            <Names names={privateIn.map((name) => ({ name }))} />
          </Fact>
        )}
        {unknownOn.length > 0 && (
          <Fact name="Unknown on">
            <Names names={unknownOn.map((name) => ({ name }))} />
          </Fact>
        )}
      </Facts>
      <Bars rows={rows} />
    </div>
  );
}

export function Use({ app }: { app: AppView }) {
  const about = { namespace: app.namespace, app: app.name };
  const usage = useResource(api("/usage", about), { everyMs: 5_000 });
  const weeks = useResource(api("/recommendations", about), { everyMs: 15_000 });
  const isPrivate = (app.energy?.privateIn ?? []).length > 0;
  return (
    <>
      <Panel
        title="Current usage"
        note="The thin bar is what a replica uses, and the wide one what it requests."
      >
        <Loaded resource={usage}>{({ items }) => <Live copies={items} isPrivate={isPrivate} />}</Loaded>
      </Panel>
      <Panel title="Energy">
        <Energy app={app} />
      </Panel>
      <Panel title="Learned weeks" note="The peak of one replica in each hour.">
        <Loaded resource={weeks}>
          {({ items }) =>
            items.map((service) => (
              <div key={service.service} class="inset">
                <h3>{service.service}</h3>
                <Week service={service} />
              </div>
            ))
          }
        </Loaded>
      </Panel>
    </>
  );
}
