import { api } from "../../api/client";
import type { ChangeView, Routes } from "../../api/schema";
import { whileLive } from "../../live/moment";
import { useResource } from "../../live/resource";
import { address, appLink, appName, clusterLink, moment, nodeLink, placementLink } from "../../router";
import { Panel } from "../../ui/Layout";
import { Loaded } from "../../ui/Notice";
import { Status } from "../../ui/Status";
import { Table } from "../../ui/Table";
import { Absent, Since } from "../../ui/Text";
import { Pages } from "../fleet/Lists";
import { rowState } from "./replicaState";

export function Place({ cluster, node }: { cluster?: string | null; node?: string | null }) {
  if (cluster == null) return <Absent meaning="nowhere" />;
  if (node == null) return <a href={clusterLink(cluster)}>{cluster}</a>;
  return (
    <a href={nodeLink(cluster, node)}>
      {cluster}/{node}
    </a>
  );
}

interface ReplicaRowsProps {
  about: Routes["/summary/replicas"]["parameters"];
  concerns: (change: ChangeView) => boolean;
}

/** The replicas of a place or an application, at the moment that is shown. */
export function ReplicaRows({ about, concerns }: ReplicaRowsProps) {
  const query = { ...about, at: moment.value, limit: 100, continue: address.value.query.page };
  const replicas = useResource(api("/summary/replicas", query), whileLive(concerns, 15_000));
  return (
    <Panel title="Replicas">
      <Loaded resource={replicas}>
        {(data) => (
          <>
            <Table
              label="Replicas"
              rows={data.items}
              keyOf={(_, index) => index}
              empty={moment.value === undefined ? "There is no replica here." : "There was no replica here."}
              columns={[
                {
                  title: "Replica",
                  cell: (row) => <a href={placementLink(row)}>{`${row.service}-${row.index}`}</a>,
                },
                {
                  title: "Application",
                  rank: about.node === undefined ? "minor" : undefined,
                  cell: ({ namespace, app }) => (
                    <a href={appLink(namespace, app)}>{appName(namespace, app)}</a>
                  ),
                },
                {
                  title: "State",
                  cell: (row) => <Status tone={rowState(row).tone}>{rowState(row).state}</Status>,
                },
                {
                  title: "Node",
                  cell: (row) => <Place cluster={row.cluster} node={row.node} />,
                  rank: about.node === undefined ? undefined : "minor",
                },
                { title: "Since", cell: ({ since }) => <Since at={since} />, rank: "minor" },
              ]}
            />
            <Pages next={data.continue} />
          </>
        )}
      </Loaded>
    </Panel>
  );
}
