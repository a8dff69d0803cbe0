import { api } from "../../api/client";
import type { CarbonReading, ClusterCell, ClusterView } from "../../api/schema";
import { bytes, carbon, cores, counted, energy, span, whole } from "../../format";
import { inCluster, useSummary, whileLive } from "../../live/moment";
import { useResource } from "../../live/resource";
import { link, moment, nodeLink } from "../../router";
import { ActionButton } from "../../ui/ActionButton";
import { Fact, Facts, Heading, Panel } from "../../ui/Layout";
import { Empty, Loaded } from "../../ui/Notice";
import { Status } from "../../ui/Status";
import { Table } from "../../ui/Table";
import { Absent, Labels, Prose, Since } from "../../ui/Text";
import { CLUSTER_TONE, NODE_TONE } from "../../ui/tone";
import { LastChanges } from "../Changes";
import { ClusterState, figuresOf } from "../fleet/ClusterMap";
import { Conditions } from "./Conditions";
import { Links } from "./Links";
import { NodeBars } from "./NodeBars";
import { isPrivate, nodeState } from "./nodeState";
import { ReplicaRows } from "./ReplicaRows";

function State({ cell }: { cell: ClusterCell }) {
  return (
    <>
      <ClusterState cell={cell} />
      {cell.since != null && (
        <>
          {" "}
          since <Since at={cell.since} />
        </>
      )}
      {cell.message && <Prose text={`: ${cell.message}`} />}.{" "}
      {cell.health === "Silent"
        ? `It ${figuresOf(cell)}.`
        : cell.health === "Well" && `It has ${figuresOf(cell)}.`}
      {cell.health === "Silent" && " A site that is cut off keeps running and healing its replicas."}
    </>
  );
}

function Voters({ cluster }: { cluster: ClusterView }) {
  if (cluster.electorate == null) return <Absent />;
  const isReported = cluster.status === "Ready" || cluster.status === "Degraded";
  return (
    <span class="chips">
      {cluster.electorate.voters.map(({ node, answers, witness }) => (
        <a key={node} class="chip" href={nodeLink(cluster.name, node)}>
          <Status tone={!answers ? "silent" : isReported ? "well" : "unknown"}>
            {node}
            {witness && ", witness"}
            {!answers && ", unreachable"}
          </Status>
        </a>
      ))}
    </span>
  );
}

function About({ cluster }: { cluster: ClusterView }) {
  const { lead, capacity, free, energy: used } = cluster;
  const hasLead = lead != null && (cluster.status === "Ready" || cluster.status === "Degraded");
  const withoutEnergy = isPrivate(cluster) ? "private" : <Absent />;
  return (
    <>
      <Conditions conditions={cluster.conditions} />
      <Facts>
        <Fact name={hasLead ? "Leader" : "Last leader"}>
          {lead == null ? <Absent /> : <a href={nodeLink(cluster.name, lead)}>{lead}</a>}
        </Fact>
        <Fact name="Voters">
          <Voters cluster={cluster} />
        </Fact>
        <Fact name="Free CPU">{hasLead ? `${cores(free.cpu)} of ${cores(capacity.cpu)}` : <Absent />}</Fact>
        <Fact name="Free memory">
          {hasLead ? `${bytes(free.memory)} of ${bytes(capacity.memory)}` : <Absent />}
        </Fact>
        <Fact name="Energy">
          {used == null
            ? withoutEnergy
            : `${used.nodesUnknown > 0 ? "at least " : ""}${energy(used.total.microjoules)}`}
          {used != null && used.nodesEstimated > 0 && (
            <span class="muted"> estimated on {counted(used.nodesEstimated, "node")}</span>
          )}
        </Fact>
        <Fact name="Carbon">
          {cluster.carbonIntensity == null ? <Absent /> : `${whole(cluster.carbonIntensity)} g/kWh`}
          {used != null && used.total.micrograms > 0 && (
            <span class="muted"> {carbon(used.total.micrograms)} so far</span>
          )}
        </Fact>
        {cluster.carbonReading != null && (
          <Fact name="Carbon source">{readingText(cluster.carbonReading)}</Fact>
        )}
        <Fact name="Labels">{lead == null ? <Absent /> : <Labels labels={cluster.labels} />}</Fact>
      </Facts>
    </>
  );
}

function readingText({ table, doubts, problem }: CarbonReading): string {
  const parts = [
    problem,
    ...(doubts ?? []),
    table && `column ${table.column} in ${table.unit}`,
    table?.forecastColumn && `else ${table.forecastColumn}`,
    table?.zone && `zone ${table.zone}`,
    table?.timeZone && `time zone ${table.timeZone}`,
    table?.stepMs && `step ${span(table.stepMs)}`,
    table && `${counted(table.rowsSkipped, "row")} skipped`,
  ];
  return parts.filter(Boolean).join("; ");
}

function Present({ name }: { name: string }) {
  const clusters = useResource(api("/clusters", { cluster: name }), whileLive(inCluster(name), 10_000));
  return (
    <>
      <NodeBars cluster={name} />
      <div class="halves">
        <Panel title="About">
          <Loaded resource={clusters}>
            {({ items: [cluster] }) =>
              cluster && cluster.nodes > 0 ? (
                <About cluster={cluster} />
              ) : (
                <Empty>Nothing more is known here.</Empty>
              )
            }
          </Loaded>
        </Panel>
        <Links cluster={name} />
      </div>
    </>
  );
}

function Past({ name, at }: { name: string; at: number }) {
  const nodes = useResource(api("/summary/nodes", { cluster: name, at }));
  return (
    <Panel title="Nodes">
      <Loaded resource={nodes}>
        {({ items }) => (
          <Table
            label="Nodes"
            rows={items}
            keyOf={(_, index) => index}
            empty="No node was known."
            columns={[
              { title: "Name", cell: (node) => <a href={nodeLink(name, node.name)}>{node.name}</a> },
              {
                title: "State",
                cell: ({ status }) => <Status tone={NODE_TONE[status]}>{nodeState(status)}</Status>,
              },
              { title: "Since", cell: ({ since }) => <Since at={since} /> },
              { title: "Role", cell: ({ lead }) => (lead ? "leader" : "node") },
            ]}
          />
        )}
      </Loaded>
    </Panel>
  );
}

export function Cluster({ name }: { name: string }) {
  const fleet = useSummary().data;
  const cell = fleet?.clusters.find((it) => it.name === name);
  const at = moment.value;
  const trail = [{ name: "Clusters", href: link(["clusters"]) }];
  if (cell === undefined) {
    return (
      <Heading title={name} trail={trail}>
        {fleet && `No cluster of this name ${at === undefined ? "is" : "was"} known.`}
      </Heading>
    );
  }
  const action = cell.draining ? (
    <ActionButton
      label="Uncordon"
      title={`Let ${name} take work again`}
      action={{ kind: "uncordon", cluster: name }}
    />
  ) : (
    <ActionButton
      label="Drain"
      title={`Drain the cluster ${name}`}
      action={{ kind: "drain", cluster: name }}
    />
  );
  return (
    <>
      <Heading title={name} trail={trail} tone={CLUSTER_TONE[cell.health]} actions={action}>
        <State cell={cell} />
      </Heading>
      {at === undefined ? <Present name={name} /> : <Past name={name} at={at} />}
      <ReplicaRows about={{ cluster: name }} concerns={inCluster(name)} />
      <LastChanges about={{ cluster: name }} concerns={inCluster(name)} />
    </>
  );
}
