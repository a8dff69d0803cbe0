import { api } from "../../api/client";
import type { NodeView } from "../../api/schema";
import { sum } from "../../collections";
import { bytes, cores } from "../../format";
import { inCluster, whileLive } from "../../live/moment";
import { useResource } from "../../live/resource";
import { actorsLink, clusterLink, link, moment } from "../../router";
import { isConfined, person } from "../../shell/session";
import { ActionButton } from "../../ui/ActionButton";
import { Fact, Facts, Heading, Panel } from "../../ui/Layout";
import { Loaded } from "../../ui/Notice";
import { Status } from "../../ui/Status";
import { Absent, Labels, Prose, Since } from "../../ui/Text";
import { NODE_TONE } from "../../ui/tone";
import { LastChanges } from "../Changes";
import { Conditions } from "./Conditions";
import { Links } from "./Links";
import { AppLegend, Room, shadedApps } from "./NodeBars";
import { isPrivate, maintenanceOf, nodeState } from "./nodeState";
import { ReplicaRows } from "./ReplicaRows";

interface NodeName {
  cluster: string;
  name: string;
}

const trailTo = (cluster: string) => [
  { name: "Clusters", href: link(["clusters"]) },
  { name: cluster, href: clusterLink(cluster) },
];

function Actions({ node }: { node: NodeView }) {
  const place = { cluster: node.cluster, node: node.name };
  const member = `${node.cluster}/${node.name}`;
  const maintenance = maintenanceOf(node);
  return (
    <>
      <a class="button" href={actorsLink(member)}>
        Actors
      </a>
      {maintenance === undefined ? (
        <ActionButton label="Cordon" title={`Cordon ${member}`} action={{ kind: "cordon", ...place }} />
      ) : (
        <ActionButton
          label="Uncordon"
          title={`Let ${member} take work again`}
          action={{ kind: "uncordon", ...place }}
        />
      )}
      {maintenance !== "draining" && (
        <ActionButton label="Drain" title={`Drain ${member}`} action={{ kind: "drain", ...place }} />
      )}
    </>
  );
}

function Drills({ member }: { member: string }) {
  if (!person.value?.faults) return null;
  const fault = (label: string, fault: "kill" | "pause" | "cut" | "heal") => (
    <ActionButton label={label} title={`${label}: ${member}`} action={{ kind: "fault", member, fault }} />
  );
  return (
    <Panel title="Drills" note="Faults are allowed in this fleet. Cause one, and watch it heal.">
      <div class="buttons">
        {fault("Kill the agent", "kill")}
        {fault("Pause the agent", "pause")}
        {fault("Cut its network", "cut")}
        {fault("Heal its network", "heal")}
      </div>
    </Panel>
  );
}

function Resources({ node }: { node: NodeView }) {
  const path = isConfined() ? undefined : api("/usage", { cluster: node.cluster, node: node.name });
  const copies = useResource(path, whileLive(inCluster(node.cluster), 5_000)).data?.items ?? [];
  const apps = shadedApps(copies);
  const measured = copies.flatMap(({ used }) => used ?? []);
  const withoutUse = isPrivate(node) && copies.length === 0 ? "private" : <Absent meaning="not measured" />;
  return (
    <Panel title="Room">
      <Facts>
        <Fact name="CPU reserved">
          <Room node={node} copies={copies} apps={apps} resource="cpu" />
        </Fact>
        <Fact name="Memory reserved">
          <Room node={node} copies={copies} apps={apps} resource="memory" />
        </Fact>
        <Fact name="Used by replicas">
          {measured.length === 0
            ? withoutUse
            : `${measured.length < copies.length ? "at least " : ""}${cores(sum(measured, ({ cpu }) => cpu))}, ${bytes(sum(measured, ({ memory }) => memory))}`}
        </Fact>
        {Object.entries(node.capacity.extended ?? {}).map(([name, amount]) => (
          <Fact key={name} name={name}>
            {node.free.extended?.[name] ?? 0} of {amount} free
          </Fact>
        ))}
      </Facts>
      {apps.length > 0 && <AppLegend apps={apps} />}
    </Panel>
  );
}

function About({ node }: { node: NodeView }) {
  return (
    <Panel title="About">
      <Facts>
        <Fact name="Version">{node.version}</Fact>
        <Fact name="Address">{node.address ?? <Absent />}</Fact>
        <Fact name="Certificate ends">
          <Since at={node.certificateExpires} />
        </Fact>
        <Fact name="Labels">
          <Labels labels={node.labels} />
        </Fact>
      </Facts>
      <details>
        <summary>Facts about the host</summary>
        <Facts>
          {node.facts?.map(({ name, value }) => (
            <Fact key={name} name={name}>
              {value}
            </Fact>
          ))}
        </Facts>
      </details>
    </Panel>
  );
}

function Details({ node }: { node: NodeView }) {
  const ready = node.conditions?.find(({ type }) => type === "Ready");
  const tone = NODE_TONE[node.status];
  return (
    <>
      <Heading title={node.name} trail={trailTo(node.cluster)} tone={tone} actions={<Actions node={node} />}>
        <Status tone={tone}>{nodeState(node.status)}</Status> since <Since at={ready?.lastTransitionTime} />
        {node.status !== "Ready" && ready && <Prose text={`: ${ready.message}`} />}.{" "}
        {node.lead && "It is its cluster's leader. "}
        {maintenanceOf(node) === "draining" && node.replicas === 0 && "The drain has emptied it."}
      </Heading>
      <Conditions conditions={node.conditions} />
      <div class="halves">
        <div class="loaded">
          <Resources node={node} />
          <About node={node} />
        </div>
        <Links cluster={node.cluster} node={node.name} />
      </div>
      <Drills member={`${node.cluster}/${node.name}`} />
    </>
  );
}

function Present({ cluster, name }: NodeName) {
  const nodes = useResource(api("/nodes", { cluster, node: name }), whileLive(inCluster(cluster), 10_000));
  return (
    <Loaded resource={nodes}>
      {({ items }) => {
        // A reinstalled machine has the name of its predecessor.
        const [node] = items.toSorted((a, b) => a.ageMs - b.ageMs);
        if (node !== undefined) return <Details node={node} />;
        return (
          <Heading title={name} trail={trailTo(cluster)} tone="unknown">
            No node of this name is known.
          </Heading>
        );
      }}
    </Loaded>
  );
}

function Past({ cluster, name, at }: NodeName & { at: number }) {
  const nodes = useResource(api("/summary/nodes", { cluster, node: name, at }));
  return (
    <Loaded resource={nodes}>
      {({ items: [node] }) => (
        <Heading title={name} trail={trailTo(cluster)} tone={node ? NODE_TONE[node.status] : "unknown"}>
          {node === undefined ? (
            "No node of this name was known."
          ) : (
            <>
              <Status tone={NODE_TONE[node.status]}>{nodeState(node.status)}</Status> since{" "}
              <Since at={node.since} />. {node.lead && "It was its cluster's leader."}
            </>
          )}
        </Heading>
      )}
    </Loaded>
  );
}

export function Node({ cluster, name }: NodeName) {
  const at = moment.value;
  return (
    <>
      {at === undefined ? (
        <Present cluster={cluster} name={name} />
      ) : (
        <Past cluster={cluster} name={name} at={at} />
      )}
      <ReplicaRows about={{ cluster, node: name }} concerns={inCluster(cluster)} />
      <LastChanges about={{ cluster, node: name }} concerns={inCluster(cluster)} />
    </>
  );
}
