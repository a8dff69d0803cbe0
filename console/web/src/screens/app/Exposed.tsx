// The ports at which clients outside the fleet reach the application. Without any there is no panel.
import { api } from "../../api/client";
import type { AppView, ServiceEndpointView } from "../../api/schema";
import { ofApp } from "../../live/moment";
import { useResource } from "../../live/resource";
import { Panel } from "../../ui/Layout";
import { Status } from "../../ui/Status";
import { Table } from "../../ui/Table";
import { Absent, Prose } from "../../ui/Text";

function hostAndPort({ address, port, protocol }: ServiceEndpointView): string | undefined {
  if (address == null || port == null) return undefined;
  return `${address.includes(":") ? `[${address}]` : address}:${port}/${protocol}`;
}

function stateOf({ ready, unknown }: ServiceEndpointView): string {
  if (unknown) return "unknown";
  return ready ? "open" : "closed";
}

export function Exposed({ app }: { app: AppView }) {
  const path = api("/service-endpoints", { namespace: app.namespace, app: app.name });
  const endpoints = useResource(path, { after: ofApp(app.namespace, app.name), everyMs: 30_000 });
  const rows = endpoints.data?.items.filter(({ kind }) => kind !== "Replica") ?? [];
  if (rows.length === 0) return null;
  return (
    <Panel title="Exposed ports">
      <Table
        label="Exposed ports"
        rows={rows}
        keyOf={(_, index) => index}
        empty=""
        columns={[
          { title: "Service", cell: ({ service }) => service },
          { title: "Address", cell: (row) => hostAndPort(row) ?? <Absent /> },
          { title: "At", cell: ({ kind, node }) => (kind === "NodePort" ? node : "load balancer") },
          {
            title: "State",
            cell: (row) => <Status tone={row.ready ? "well" : "warning"}>{stateOf(row)}</Status>,
          },
          { title: "Reason", cell: ({ problem }) => <Prose text={problem} />, kind: "prose", rank: "minor" },
        ]}
      />
    </Panel>
  );
}
