// The weeks that services were seen to use, and the record of the load forecast.
import { api } from "../api/client";
import type { ModelCard, ModelState, ModelView, RecommendationView } from "../api/schema";
import { sum } from "../collections";
import { bytes, cores, counted, percent, short, whole } from "../format";
import { useResource } from "../live/resource";
import { address, appLink, appName, clusterLink, linkHere } from "../router";
import { isConfined, person } from "../shell/session";
import { Choice } from "../ui/Fields";
import { Heading, Panel } from "../ui/Layout";
import { Loaded, NeedsWholeFleet } from "../ui/Notice";
import { Bars, Sparkline } from "../ui/Plots";
import { Status } from "../ui/Status";
import { Table } from "../ui/Table";
import { Absent, Ago, Prose, Time } from "../ui/Text";
import type { Tone } from "../ui/tone";
import { PresentOnly } from "./Changes";
import { Pages } from "./fleet/Lists";
import { Week } from "./Weeks";

const APPS_OF_A_PAGE = 50;

const MODEL_STATES: Record<ModelState, { tone: Tone; text: string }> = {
  Off: { tone: "idle", text: "off" },
  NoModel: { tone: "idle", text: "no model yet" },
  Shadow: { tone: "changing", text: "on trial" },
  Active: { tone: "well", text: "in use" },
  Learner: { tone: "idle", text: "learner" },
};

const nameOf = ({ namespace, app, service }: RecommendationView) => `${appName(namespace, app)}/${service}`;

function Advice({ services }: { services: RecommendationView[] }) {
  const advised = services.filter(({ recommended }) => recommended != null);
  if (advised.length === 0) return <>Requests are recommended once a service has been measured for a week.</>;
  const total = (side: "frees" | "adds") => {
    const cpu = sum(advised, (service) => service[side].cpu);
    const memory = sum(advised, (service) => service[side].memory);
    return [cpu > 0 && cores(cpu), memory > 0 && bytes(memory)].filter(Boolean).join(" and ") || "nothing";
  };
  return (
    <>
      The recommended requests of {counted(advised.length, "service")} would free {total("frees")}, and add{" "}
      {total("adds")}. <code>codeco recommend</code> prints them.
    </>
  );
}

function Services({ services }: { services: RecommendationView[] }) {
  const shown =
    services.find((service) => nameOf(service) === address.value.query.service) ??
    services.find(({ week }) => week != null);
  return (
    <>
      {shown && (
        <div class="inset">
          <h3>
            <a href={appLink(shown.namespace, shown.app, "use")}>{nameOf(shown)}</a>
          </h3>
          <Week service={shown} />
        </div>
      )}
      <Table
        label="Services"
        rows={services}
        keyOf={nameOf}
        isChosen={(service) => service === shown}
        empty="There is no application to learn from."
        columns={[
          { title: "Service", cell: (row) => <a href={linkHere({ service: nameOf(row) })}>{nameOf(row)}</a> },
          {
            title: "CPU over the week",
            cell: ({ week }) => (week?.hoursMeasured ? <Sparkline values={week.hourlyCpu} /> : <Absent />),
          },
          {
            title: "Hours measured",
            cell: ({ week }) => whole(week?.hoursMeasured ?? 0),
            kind: "number",
            rank: "minor",
          },
          {
            title: "Requested",
            cell: ({ requested }) => `${cores(requested.cpu)}, ${bytes(requested.memory)}`,
            rank: "minor",
          },
          {
            title: "Recommended",
            rank: "minor",
            cell: ({ recommended: use }) =>
              use ? `${cores(use.cpu)}, ${bytes(use.memory)}` : <Absent meaning="not yet" />,
          },
        ]}
      />
      {services.length > 0 && (
        <p class="footnote">
          <Advice services={services} />
        </p>
      )}
    </>
  );
}

function Errors({ model }: { model: Pick<ModelView, "losses"> }) {
  const losses = model.losses ?? [];
  if (losses.length === 0) return <Absent meaning="not measured yet" />;
  const rows = losses.map(({ name, loss }) => ({
    name,
    amount: loss,
    text: `${short(100 * loss)} %`,
    isMain: name === "model",
  }));
  return <Bars rows={rows} />;
}

function Forecasts() {
  const models = useResource(api("/models", {}), { everyMs: 15_000 });
  return (
    <Loaded resource={models}>
      {({ items }) => (
        <Table
          label="Forecasts"
          rows={items}
          keyOf={({ place, model }) => `${place} ${model}`}
          empty="No member makes forecasts."
          columns={[
            {
              title: "Place",
              cell: ({ place, cluster }) => (cluster ? <a href={clusterLink(cluster)}>{place}</a> : place),
            },
            {
              title: "State",
              cell: ({ state }) => (
                <Status tone={MODEL_STATES[state].tone}>{MODEL_STATES[state].text}</Status>
              ),
            },
            { title: "Reason", cell: ({ reason }) => <Prose text={reason} />, kind: "prose" },
            { title: "Error, as a share of capacity", cell: (model) => <Errors model={model} /> },
            {
              title: "Within P95",
              cell: ({ coverage }) => (coverage == null ? <Absent /> : percent(coverage)),
              kind: "number",
              rank: "minor",
            },
          ]}
        />
      )}
    </Loaded>
  );
}

function training({ origin, federation }: ModelCard): string {
  if (federation) {
    const { group, rounds, sites } = federation;
    return `by group ${group}: ${counted(rounds, "round")}, ${counted(sites, "site")}`;
  }
  if (origin === "Shipped") return "on public data, and shipped";
  if (origin === "Hub") return "by a hub";
  return origin === "Site" ? "by the site alone" : "in another way";
}

function lineage({ parent, restores }: ModelCard): string {
  if (restores != null) return `restores ${restores} by order`;
  return parent == null ? "the first" : `follows ${parent}`;
}

function Data({ card }: { card: ModelCard }) {
  return (
    <>
      {counted(card.windows, "window")} of {counted(card.nodes, "node")}
      {card.dataFrom != null && card.dataTo != null && (
        <>
          , <Time at={card.dataFrom} /> to <Time at={card.dataTo} />
        </>
      )}
    </>
  );
}

function Versions() {
  const cluster = address.value.query.cluster || undefined;
  const models = useResource(api("/models", {}), { everyMs: 15_000 });
  const versions = useResource(api("/models/versions", { cluster }), { everyMs: 15_000 });
  const clusters = (models.data?.items ?? []).flatMap((row) => (row.cluster ? [row.cluster] : []));
  const options = [
    { value: "", title: "The member that answers" },
    ...clusters.map((name) => ({ value: name, title: name })),
  ];
  return (
    <Panel
      title="Versions of the load model"
      tools={<Choice label="Kept by" parameter="cluster" options={options} />}
    >
      <Loaded resource={versions}>
        {({ items }) => (
          <Table
            label="Versions"
            rows={items}
            keyOf={({ card }) => `${card.version} ${card.maker}`}
            empty="There is no model yet."
            columns={[
              {
                title: "Version",
                cell: ({ card, current }) => (current ? `${card.version}, current` : card.version),
              },
              { title: "Trained", cell: ({ card }) => training(card) },
              { title: "Lineage", cell: ({ card }) => lineage(card) },
              { title: "Data", cell: ({ card }) => <Data card={card} />, kind: "prose", rank: "minor" },
              { title: "Error, as a share of capacity", cell: ({ card }) => <Errors model={card} /> },
              {
                title: "Signed by",
                cell: ({ card, signedBy }) => {
                  if (signedBy) return card.maker;
                  const isBuiltIn = card.origin === "Shipped" && card.restores == null;
                  return isBuiltIn ? "built in" : <Absent meaning="not signed" />;
                },
                rank: "minor",
              },
              {
                title: "Made",
                cell: ({ card }) => (card.at > 0 ? <Ago at={card.at} /> : <Absent />),
                rank: "minor",
              },
            ]}
          />
        )}
      </Loaded>
    </Panel>
  );
}

export function Learning() {
  const namespaces = person.value?.namespaces ?? [];
  const { namespace = namespaces[0], page } = address.value.query;
  const services = useResource(
    api("/recommendations", { namespace, limit: APPS_OF_A_PAGE, continue: page }),
    {
      everyMs: 15_000,
    },
  );
  const options = namespaces.map((name) => ({ value: name, title: name }));
  return (
    <>
      <Heading title="Learning">
        The fleet learns what each service uses over the week, and keeps services with the same peaks apart.
      </Heading>
      <PresentOnly what="learning" />
      <Panel
        title="Usage over the week"
        tools={options.length > 1 && <Choice label="Namespace" parameter="namespace" options={options} />}
      >
        <Loaded resource={services}>
          {(data) => (
            <>
              <Services services={data.items} />
              <Pages next={data.continue} />
            </>
          )}
        </Loaded>
      </Panel>
      <Panel
        title="Forecasts of load"
        note="A cluster uses a forecast only while it errs less than the simple rules."
      >
        {isConfined() ? <NeedsWholeFleet what="the forecasts of clusters" /> : <Forecasts />}
      </Panel>
      {!isConfined() && <Versions />}
    </>
  );
}
