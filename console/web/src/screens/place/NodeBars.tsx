// A bar for each node of a cluster, cut into the replicas that it has set room aside for.
import { api } from "../../api/client";
import type { NodeView, ReplicaUsageView } from "../../api/schema";
import { compareNames, groupBy, sum } from "../../collections";
import { bytes, cores, percent } from "../../format";
import { inCluster, whileLive } from "../../live/moment";
import { useResource } from "../../live/resource";
import { appName, nodeLink } from "../../router";
import { isConfined } from "../../shell/session";
import { Panel } from "../../ui/Layout";
import { Loaded } from "../../ui/Notice";
import { Legend, type Segment, SHADES, StackedBar } from "../../ui/Plots";
import { Status } from "../../ui/Status";
import { Table } from "../../ui/Table";
import { Since } from "../../ui/Text";
import { NODE_TONE } from "../../ui/tone";
import { maintenanceOf, nodeState } from "./nodeState";

/** The shade of all that has none of its own. */
const OTHER = SHADES - 1;

const ownerOf = ({ namespace, app }: ReplicaUsageView) => appName(namespace, app);

/** Returns the applications that get a shade: those with the most CPU. */
export function shadedApps(copies: ReplicaUsageView[]): string[] {
  return [...groupBy(copies, ownerOf)]
    .sort(([, a], [, b]) => sum(b, ({ promised }) => promised.cpu) - sum(a, ({ promised }) => promised.cpu))
    .slice(0, OTHER)
    .map(([name]) => name)
    .sort(compareNames);
}

interface RoomProps {
  node: NodeView;
  copies: ReplicaUsageView[];
  apps: string[];
  resource: "cpu" | "memory";
}

export function Room({ node, copies, apps, resource }: RoomProps) {
  const format = resource === "cpu" ? cores : bytes;
  const segments: Segment[] = copies.map((copy, index) => ({
    name: String(index),
    amount: copy.promised[resource],
    shade: apps.includes(ownerOf(copy)) ? apps.indexOf(ownerOf(copy)) : OTHER,
    title: `${ownerOf(copy)}/${copy.service}-${copy.index}: ${format(copy.promised[resource])}`,
  }));
  const rest = node.used[resource] - sum(segments, ({ amount }) => amount);
  segments.sort((a, b) => a.shade - b.shade);
  segments.push({ name: "other", amount: rest, shade: OTHER, title: `other: ${format(Math.max(0, rest))}` });
  const capacity = node.capacity[resource];
  return (
    <span class="room">
      <StackedBar segments={segments} total={capacity} />
      <span class="muted">
        {capacity === 0
          ? "size unknown"
          : `${percent(node.used[resource] / capacity)} of ${format(capacity)}`}
      </span>
    </span>
  );
}

export function AppLegend({ apps }: { apps: string[] }) {
  return (
    <Legend entries={[...apps.map((name, shade) => ({ name, shade })), { name: "other", shade: OTHER }]} />
  );
}

export function NodeState({ node }: { node: NodeView }) {
  const maintenance = maintenanceOf(node);
  const since = node.conditions?.find(({ type }) => type === "Ready")?.lastTransitionTime;
  return (
    <>
      <Status tone={NODE_TONE[node.status]}>
        {nodeState(node.status)}
        {maintenance && `, ${maintenance === "draining" && node.replicas === 0 ? "drained" : maintenance}`}
      </Status>
      {node.status !== "Ready" && since !== undefined && (
        <span class="muted">
          {" "}
          since <Since at={since} />
        </span>
      )}
    </>
  );
}

export function NodeBars({ cluster }: { cluster: string }) {
  const renewal = whileLive(inCluster(cluster), 10_000);
  const nodes = useResource(api("/nodes", { cluster }), renewal);
  const copies =
    useResource(isConfined() ? undefined : api("/usage", { cluster }), renewal).data?.items ?? [];
  const byNode = groupBy(copies, ({ node }) => node);
  const apps = shadedApps(copies);
  const room = (resource: RoomProps["resource"]) => (node: NodeView) => (
    <Room node={node} copies={byNode.get(node.name) ?? []} apps={apps} resource={resource} />
  );
  return (
    <Panel title="Nodes" note="Each piece of a bar is one replica's reservation.">
      <Loaded resource={nodes}>
        {({ items }) => (
          <>
            <Table
              label="Nodes"
              rows={items.toSorted((a, b) => compareNames(a.name, b.name))}
              keyOf={({ id }) => id}
              empty="No node of this cluster is known here."
              columns={[
                {
                  title: "Name",
                  cell: ({ name, lead }) => (
                    <>
                      <a href={nodeLink(cluster, name)}>{name}</a> {lead && <span class="chip">leader</span>}
                    </>
                  ),
                },
                { title: "State", cell: (node) => <NodeState node={node} /> },
                { title: "CPU reserved", cell: room("cpu"), kind: "plot" },
                { title: "Memory reserved", cell: room("memory"), kind: "plot", rank: "minor" },
                { title: "Replicas", cell: ({ replicas }) => replicas, kind: "number", rank: "minor" },
              ]}
            />
            {apps.length > 0 && <AppLegend apps={apps} />}
          </>
        )}
      </Loaded>
    </Panel>
  );
}
