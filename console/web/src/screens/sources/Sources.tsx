// The devices and streams of the fleet, and the work that they feed.
import { api } from "../../api/client";
import type { SourceView } from "../../api/schema";
import { now } from "../../live/clock";
import { summary } from "../../live/fleet";
import { anyChange, useResource } from "../../live/resource";
import { address, appName, clusterLink, nodeLink, placementLink } from "../../router";
import { person } from "../../shell/session";
import { Choice, searchText, TextFilter } from "../../ui/Fields";
import { Heading, Panel } from "../../ui/Layout";
import { Loaded } from "../../ui/Notice";
import { Status } from "../../ui/Status";
import { Table } from "../../ui/Table";
import { Absent, Ago, Names, Prose } from "../../ui/Text";
import { SOURCE_TONE } from "../../ui/tone";
import { PresentOnly } from "../Changes";
import { Pages } from "../fleet/Lists";
import { Graph } from "./Graph";

const ROWS_OF_A_PAGE = 100;
/** A change of a source that moves no work is not in the stream of changes. */
const RENEWAL = { everyMs: 3_000, after: anyChange };

const optionsOf = (names: string[]) => names.map((name) => ({ value: name, title: name }));
const ANY = { value: "", title: "any" };

function State({ source }: { source: SourceView }) {
  const { state, message, lastDataAgeMs } = source;
  return (
    <>
      <Status tone={SOURCE_TONE[state]}>{state.toLowerCase()}</Status>{" "}
      <span class="muted">
        {lastDataAgeMs != null && (
          <>
            last data <Ago at={now.peek() - lastDataAgeMs} />{" "}
          </>
        )}
        <Prose text={message} />
      </span>
    </>
  );
}

function Users({ source }: { source: SourceView }) {
  const names = (source.usedBy ?? []).map((user) => ({
    name: `${appName(user.namespace, user.app)}/${user.service}-${user.index}`,
    href: placementLink(user),
  }));
  return names.length === 0 ? <Absent meaning="nobody" /> : <Names names={names} />;
}

function Rows({ sources }: { sources: SourceView[] }) {
  const isFiltered = searchText() !== undefined || address.value.query.state || address.value.query.cluster;
  const none = "No node has found a source. An admin says what to look for with a `SourceClass`.";
  return (
    <Table
      label="Sources"
      rows={sources}
      keyOf={(source) => `${source.cluster}/${source.node}/${source.class}/${source.id}`}
      empty={isFiltered ? "No source matches the filter." : <Prose text={none} />}
      columns={[
        { title: "Source", cell: (source) => `${source.class}/${source.id}` },
        { title: "State", cell: (source) => <State source={source} />, kind: "prose" },
        {
          title: "Place",
          cell: ({ cluster, node }) =>
            node == null ? (
              <a href={clusterLink(cluster)}>{cluster}</a>
            ) : (
              <a href={nodeLink(cluster, node)}>{`${cluster}/${node}`}</a>
            ),
        },
        { title: "Used by", cell: (source) => <Users source={source} /> },
        {
          title: "Stays in",
          cell: ({ residency }) => residency?.join(" or ") || <Absent meaning="any region" />,
          rank: "minor",
        },
        {
          title: "Device or address",
          cell: (source) => source.device ?? source.address ?? <Absent meaning="none" />,
          kind: "prose",
          rank: "minor",
        },
      ]}
    />
  );
}

export function Sources() {
  const namespaces = person.value?.namespaces ?? [];
  const { namespace = namespaces[0], cluster, app, state, page } = address.value.query;
  const graph = useResource(api("/graph", { namespace, cluster, app: app?.trim() || undefined }), RENEWAL);
  const listed = { cluster, state, search: searchText(), limit: ROWS_OF_A_PAGE, continue: page };
  const sources = useResource(api("/sources", listed), RENEWAL);
  const clusters = summary.value?.clusters.map(({ name }) => name) ?? [];
  return (
    <>
      <Heading title="Sources">
        Work runs where its devices and streams are, and follows them when they move or stop sending.
      </Heading>
      <PresentOnly what="sources" />
      <Panel
        title="The way of the data"
        tools={
          <>
            {namespaces.length > 1 && (
              <Choice label="Namespace" parameter="namespace" options={optionsOf(namespaces)} />
            )}
            <Choice label="Cluster" parameter="cluster" options={[ANY, ...optionsOf(clusters)]} />
            <TextFilter label="Name of an application" parameter="app" />
          </>
        }
      >
        <Loaded resource={graph}>{(data) => <Graph graph={data} />}</Loaded>
      </Panel>
      <Panel
        title="Devices and streams"
        tools={
          <>
            <Choice
              label="State"
              parameter="state"
              options={[ANY, ...optionsOf(["fresh", "stale", "gone", "unknown"])]}
            />
            <TextFilter label="Filter by name" />
          </>
        }
      >
        <Loaded resource={sources}>
          {(data) => (
            <>
              <Rows sources={data.items} />
              <Pages next={data.continue} />
            </>
          )}
        </Loaded>
      </Panel>
    </>
  );
}
