import { api } from "../../api/client";
import type { AppView, ObjectView, ReplicaView, ServiceView } from "../../api/schema";
import { ofApp } from "../../live/moment";
import { type Resource, useResource } from "../../live/resource";
import { placementLink } from "../../router";
import { Fact, Facts, Panel } from "../../ui/Layout";
import { Loaded } from "../../ui/Notice";
import { Status } from "../../ui/Status";
import { Table } from "../../ui/Table";
import { Absent, Prose, Since } from "../../ui/Text";
import { REPLICA_TONE } from "../../ui/tone";
import { Place } from "../place/ReplicaRows";
import { replicaState } from "../place/replicaState";
import { Exposed } from "./Exposed";
import { Images } from "./Images";
import { Services } from "./Services";
import { Waves } from "./Waves";

export function useReplicas({ namespace, name }: AppView): Resource<{ items: ReplicaView[] }> {
  return useResource(api("/replicas", { namespace, app: name }), {
    after: ofApp(namespace, name),
    everyMs: 5_000,
  });
}

function ReplicaState({ replica }: { replica: ReplicaView }) {
  const isScheduled = replica.nextRunAt != null && replica.phase !== "Failed";
  if (replica.phase === "Starting" && replica.restarts > 0) return <Status tone="warning">restarting</Status>;
  return (
    <Status tone={isScheduled ? "idle" : REPLICA_TONE[replica.phase]}>
      {isScheduled ? "scheduled" : replicaState(replica.phase)}
      {replica.stale && replica.phase !== "Lost" && ", stale"}
    </Status>
  );
}

const isSettled = ({ phase }: ReplicaView) => phase === "Running" || phase === "Finished";

function Replicas({ replicas }: { replicas: ReplicaView[] }) {
  return (
    <Table
      label="Replicas"
      rows={replicas.toSorted((a, b) => Number(isSettled(a)) - Number(isSettled(b)))}
      keyOf={({ service, index, token }) => `${service} ${index} ${token}`}
      empty="It has no replica."
      columns={[
        { title: "Replica", cell: (row) => <a href={placementLink(row)}>{`${row.service}-${row.index}`}</a> },
        { title: "State", cell: (row) => <ReplicaState replica={row} /> },
        { title: "Node", cell: (row) => <Place cluster={row.cluster} node={row.node} /> },
        { title: "Since", cell: ({ since }) => <Since at={since} />, rank: "minor" },
        {
          title: "Generation",
          cell: ({ generation }) => generation ?? <Absent />,
          kind: "number",
          rank: "minor",
        },
        { title: "Restarts", cell: ({ restarts }) => restarts, kind: "number", rank: "minor" },
        { title: "Details", cell: ({ message }) => <Prose text={message} />, kind: "prose", rank: "minor" },
        {
          title: "Decision",
          cell: (row) => (
            <a href={placementLink(row)}>{row.node == null ? "Why not placed?" : "Why here?"}</a>
          ),
          kind: "buttons",
          rank: "minor",
        },
      ]}
    />
  );
}

function dataOf(services: ServiceView[]) {
  return services.flatMap(({ name, data }) => (data ? [{ name, volumes: data.volumes }] : []));
}

function Intents({ app }: { app: AppView }) {
  return (
    <details class="panel">
      <summary>Intents, and what each does</summary>
      <Facts>
        {app.intents?.map(({ field, value, effect }) => (
          <Fact key={field} name={field}>
            <strong>{value}</strong>{" "}
            <span class="muted">
              <Prose text={effect} />
            </span>
          </Fact>
        ))}
        {dataOf(app.services ?? []).map(({ name, volumes }) => (
          <Fact key={name} name={`data of ${name}`}>
            {volumes}
          </Fact>
        ))}
      </Facts>
    </details>
  );
}

function Owner({ object: { namespace, name, bypass } }: { object: ObjectView }) {
  return (
    <Panel title="Owner" note="Change or delete the application there.">
      <Facts>
        <Fact name="CodecoApp in Kubernetes">{`${namespace}/${name}`}</Fact>
        {bypass != null && <Fact name="Bypassed">{bypass}</Fact>}
      </Facts>
    </Panel>
  );
}

export function Overview({ app }: { app: AppView }) {
  const replicas = useReplicas(app);
  return (
    <>
      <Services app={app} />
      <Exposed app={app} />
      <Waves app={app} replicas={replicas.data?.items ?? []} />
      <Panel title="Replicas">
        <Loaded resource={replicas}>{({ items }) => <Replicas replicas={items} />}</Loaded>
      </Panel>
      <Images app={app} />
      {app.object && <Owner object={app.object} />}
      <Intents app={app} />
    </>
  );
}
