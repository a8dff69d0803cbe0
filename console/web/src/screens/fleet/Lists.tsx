// The names behind the counts of the first screen.
import { api } from "../../api/client";
import type { ClusterCell } from "../../api/schema";
import { compareNames } from "../../collections";
import { type Maybe, whole, words } from "../../format";
import { useSummary, whileLive } from "../../live/moment";
import { useResource } from "../../live/resource";
import { address, appLink, clusterLink, link, linkHere, moment, nodeLink } from "../../router";
import { Choice, searchText, TextFilter } from "../../ui/Fields";
import { Heading, Panel, Tabs } from "../../ui/Layout";
import { Loaded } from "../../ui/Notice";
import { Meter } from "../../ui/Plots";
import { Status } from "../../ui/Status";
import { Table } from "../../ui/Table";
import { Absent, Prose, Since } from "../../ui/Text";
import { APP_TONE, NODE_TONE } from "../../ui/tone";
import { nodeState } from "../place/nodeState";
import { ClusterState } from "./ClusterMap";

const ROWS_OF_A_PAGE = 100;

function Filters({ states }: { states: string[] }) {
  // A link may filter by a reason, which is not among the states on offer.
  const offered = new Set([...states, address.value.query.state || ""]);
  offered.delete("");
  const options = [
    { value: "", title: "any" },
    ...[...offered].map((state) => ({ value: state, title: state })),
  ];
  return (
    <>
      <Choice label="State" parameter="state" options={options} />
      <TextFilter label="Filter by name" />
    </>
  );
}

function listQuery() {
  const { state, page } = address.value.query;
  return { at: moment.value, state, search: searchText(), limit: ROWS_OF_A_PAGE, continue: page };
}

export function Pages({ next }: { next: Maybe<string> }) {
  const isFirst = address.value.query.page === undefined;
  if (isFirst && next == null) return null;
  return (
    <p class="more">
      {!isFirst && (
        <a class="button" href={linkHere({ page: undefined })}>
          First page
        </a>
      )}
      {next != null && (
        <a class="button" href={linkHere({ page: next })}>
          Next page
        </a>
      )}
    </p>
  );
}

function emptyText(kind: string): string {
  const isFiltered = searchText() !== undefined || address.value.query.state;
  return isFiltered ? `No ${kind} matches the filter.` : `There is no ${kind}.`;
}

export function Applications() {
  const apps = useResource(
    api("/summary/apps", listQuery()),
    whileLive(({ subject }) => subject.app != null),
  );
  return (
    <>
      <Heading title="Applications" />
      <Panel
        title="By namespace and name"
        tools={<Filters states={["healthy", "progressing", "degraded", "failed", "unknown"]} />}
      >
        <Loaded resource={apps}>
          {(data) => (
            <>
              <Table
                label="Applications"
                rows={data.items}
                keyOf={({ namespace, name }) => `${namespace}/${name}`}
                empty={emptyText("application")}
                columns={[
                  {
                    title: "Name",
                    cell: ({ namespace, name }) => <a href={appLink(namespace, name)}>{name}</a>,
                  },
                  { title: "Namespace", cell: ({ namespace }) => namespace },
                  {
                    title: "State",
                    cell: ({ health }) => <Status tone={APP_TONE[health]}>{words(health)}</Status>,
                  },
                  {
                    title: "Ready",
                    cell: (row) =>
                      row.replicasWanted === 0 ? (
                        <Absent meaning="none wanted" />
                      ) : (
                        `${whole(row.replicasReady)} of ${whole(row.replicasWanted)}`
                      ),
                    kind: "number",
                  },
                  {
                    title: "Generation",
                    cell: ({ generation }) => generation,
                    kind: "number",
                    rank: "minor",
                  },
                  { title: "Since", cell: ({ since }) => <Since at={since} />, rank: "minor" },
                  {
                    title: "Details",
                    cell: ({ message }) => <Prose text={message} />,
                    kind: "prose",
                    rank: "minor",
                  },
                ]}
              />
              <Pages next={data.continue} />
            </>
          )}
        </Loaded>
      </Panel>
    </>
  );
}

function PlaceTabs({ current }: { current: "Clusters" | "Nodes" }) {
  const tab = (title: string, path: string) => ({ title, href: link([path]), isCurrent: title === current });
  return (
    <>
      <Heading title={current} />
      <Tabs label="Places" tabs={[tab("Clusters", "clusters"), tab("Nodes", "nodes")]} />
    </>
  );
}

function matchingClusters(cells: ClusterCell[]): ClusterCell[] {
  const { state } = address.value.query;
  const text = searchText()?.toLowerCase() ?? "";
  return cells
    .filter(
      ({ name, health }) =>
        name.includes(text) && (!state || [words(health), health.toLowerCase()].includes(state)),
    )
    .sort(
      (a, b) => Number(a.health === "Well") - Number(b.health === "Well") || compareNames(a.name, b.name),
    );
}

function Load({ percent }: { percent: Maybe<number> }) {
  if (percent == null) return <Absent />;
  return (
    <span class="load">
      <Meter share={percent / 100} /> {Math.round(percent)} %
    </span>
  );
}

export function Clusters() {
  const fleet = useSummary();
  return (
    <>
      <PlaceTabs current="Clusters" />
      <Panel
        title="Unhealthy first"
        tools={<Filters states={["healthy", "degraded", "unreachable", "unknown"]} />}
      >
        <Loaded resource={fleet}>
          {({ clusters }) => (
            <Table
              label="Clusters"
              rows={matchingClusters(clusters)}
              keyOf={({ name }) => name}
              empty={emptyText("cluster")}
              columns={[
                { title: "Name", cell: ({ name }) => <a href={clusterLink(name)}>{name}</a> },
                { title: "State", cell: (cell) => <ClusterState cell={cell} /> },
                { title: "Since", cell: ({ since }) => <Since at={since} /> },
                {
                  title: "Nodes ready",
                  cell: ({ health, nodes, nodesReady }) =>
                    health === "Well" || health === "Degraded" ? (
                      `${whole(nodesReady)} of ${whole(nodes)}`
                    ) : (
                      <Absent />
                    ),
                  kind: "number",
                },
                {
                  title: "Replicas",
                  cell: ({ health, replicas }) => (health === "Unknown" ? <Absent /> : whole(replicas)),
                  kind: "number",
                  rank: "minor",
                },
                {
                  title: "CPU or memory reserved",
                  cell: ({ load }) => <Load percent={load} />,
                  rank: "minor",
                },
                {
                  title: "Details",
                  cell: ({ message }) => <Prose text={message} />,
                  kind: "prose",
                  rank: "minor",
                },
              ]}
            />
          )}
        </Loaded>
      </Panel>
    </>
  );
}

export function Nodes() {
  const nodes = useResource(
    api("/summary/nodes", listQuery()),
    whileLive(({ subject }) => subject.app == null),
  );
  return (
    <>
      <PlaceTabs current="Nodes" />
      <Panel title="By cluster and name" tools={<Filters states={["ready", "down"]} />}>
        <Loaded resource={nodes}>
          {(data) => (
            <>
              <Table
                label="Nodes"
                rows={data.items}
                keyOf={({ cluster, name }, index) => `${cluster}/${name} ${index}`}
                empty={emptyText("node")}
                columns={[
                  {
                    title: "Name",
                    cell: ({ cluster, name }) => <a href={nodeLink(cluster, name)}>{name}</a>,
                  },
                  { title: "Cluster", cell: ({ cluster }) => <a href={clusterLink(cluster)}>{cluster}</a> },
                  {
                    title: "State",
                    cell: ({ status }) => <Status tone={NODE_TONE[status]}>{nodeState(status)}</Status>,
                  },
                  { title: "Since", cell: ({ since }) => <Since at={since} /> },
                  { title: "Role", cell: ({ lead }) => (lead ? "leader" : "node"), rank: "minor" },
                ]}
              />
              <Pages next={data.continue} />
            </>
          )}
        </Loaded>
      </Panel>
    </>
  );
}
