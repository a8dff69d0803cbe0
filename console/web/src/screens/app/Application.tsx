import { api } from "../../api/client";
import type { AppRow, AppView } from "../../api/schema";
import { counted, whole, words } from "../../format";
import { ofApp, whileLive } from "../../live/moment";
import { useResource } from "../../live/resource";
import { appLink, appName, link, moment } from "../../router";
import { ActionButton } from "../../ui/ActionButton";
import { Heading, Panel, Tabs } from "../../ui/Layout";
import { Empty, Loaded, Notice } from "../../ui/Notice";
import { Status } from "../../ui/Status";
import { Prose, Since } from "../../ui/Text";
import { APP_TONE } from "../../ui/tone";
import { EventTable, LastChanges, PresentOnly } from "../Changes";
import { ReplicaRows } from "../place/ReplicaRows";
import { Logs } from "./Logs";
import { Overview } from "./Overview";
import { Revisions } from "./Revisions";
import { Runs } from "./Runs";
import { Scaling } from "./Scaling";
import { Use } from "./Use";

function AppEvents({ app: { namespace, name } }: { app: AppView }) {
  const events = useResource(api("/events", { namespace, app: name, limit: 200 }), {
    after: ofApp(namespace, name),
    everyMs: 15_000,
  });
  return (
    <Panel title="Events">
      <Loaded resource={events}>{({ items }) => <EventTable events={items} />}</Loaded>
    </Panel>
  );
}

const TABS = [
  { title: "Overview", path: undefined, View: Overview },
  { title: "Logs", path: "logs", View: Logs },
  { title: "Usage and energy", path: "use", View: Use },
  { title: "Scaling", path: "scaling", View: Scaling },
  { title: "Runs", path: "runs", View: Runs },
  { title: "Revisions", path: "revisions", View: Revisions },
  { title: "Events", path: "events", View: AppEvents },
] as const;

const hasJobs = (app: AppView | undefined) => app?.services?.some(({ job }) => job != null) ?? false;
const isScaled = (app: AppView | undefined) => app?.services?.some((it) => it.autoscale != null) ?? false;

const listsProblems = (row: AppRow) => moment.value === undefined && (row.problems?.length ?? 0) > 0;

function State({ row }: { row: AppRow }) {
  const ready = `${whole(row.replicasReady)} of ${counted(row.replicasWanted, "replica")} ready`;
  return (
    <>
      <Status tone={APP_TONE[row.health]}>{words(row.health)}</Status>
      {row.since != null && (
        <>
          {" "}
          since <Since at={row.since} />
        </>
      )}
      {row.message && !listsProblems(row) && <Prose text={`: ${row.message}`} />}. Generation {row.generation}
      {row.replicasWanted > 0 && `, ${ready}`}.
    </>
  );
}

function Problems({ row }: { row: AppRow }) {
  if (!listsProblems(row)) return null;
  return (
    <>
      {row.problems?.map(({ reason, service, message, detail, next }, index) => (
        <Notice
          key={`${reason} ${service}`}
          tone={index === 0 && row.health === "Failed" ? "failed" : "warning"}
        >
          <strong>{reason}:</strong>{" "}
          <Prose text={detail == null ? `${message}.` : `${message}: ${detail}.`} />
          {next != null && (
            <>
              {" "}
              <strong>Next step:</strong> <Prose text={next} />
            </>
          )}
        </Notice>
      ))}
    </>
  );
}

function Actions({ app }: { app: AppView }) {
  const target = { namespace: app.namespace, app: app.name };
  const name = appName(app.namespace, app.name);
  return (
    <>
      {hasJobs(app) && (
        <ActionButton
          label="Run jobs"
          title={`Run the jobs of ${name}`}
          action={{ kind: "run", ...target }}
        />
      )}
      <ActionButton label="Restart" title={`Restart ${name}`} action={{ kind: "restart", ...target }} />
      {app.generation > 1 && (
        <ActionButton
          label="Roll back"
          title={`Roll back ${name}`}
          action={{ kind: "rollback", ...target }}
        />
      )}
    </>
  );
}

export function Application({ namespace, app, tab }: { namespace: string; app: string; tab?: string }) {
  const at = moment.value;
  const concerns = ofApp(namespace, app);
  const rows = useResource(api("/summary/apps", { namespace, app, at }), whileLive(concerns, 10_000));
  const apps = useResource(api("/apps", { namespace, app }), { after: concerns, everyMs: 5_000 });
  const row = rows.data?.items[0];
  const view = apps.data?.items[0];
  const current = TABS.find(({ path }) => path === tab) ?? TABS[0];
  const isOffered = (path?: string) =>
    (path !== "runs" || hasJobs(view)) && (path !== "scaling" || isScaled(view));
  const tabs = TABS.filter(({ path }) => isOffered(path)).map(({ title, path }) => ({
    title,
    href: appLink(namespace, app, path),
    isCurrent: title === current.title,
  }));
  const isOverview = current.path === undefined;
  return (
    <>
      <Heading
        title={appName(namespace, app)}
        trail={[{ name: "Applications", href: link(["apps"]) }]}
        tone={row && APP_TONE[row.health]}
        actions={view && <Actions app={view} />}
      >
        {row && <State row={row} />}
        {at !== undefined && rows.data && !row && "It was not known at this time."}
      </Heading>
      {row && <Problems row={row} />}
      <Tabs label="Parts of the application" tabs={tabs} />
      {!isOverview && current.path !== "events" && (
        <PresentOnly what={`an application's ${current.title.toLowerCase()}`} />
      )}
      {isOverview && at !== undefined ? (
        <ReplicaRows about={{ namespace, app }} concerns={concerns} />
      ) : (
        <Loaded resource={apps}>
          {() =>
            view ? (
              <current.View app={view} />
            ) : (
              <Empty>No application of this name is known in {namespace}.</Empty>
            )
          }
        </Loaded>
      )}
      {isOverview && <LastChanges about={{ namespace, app }} concerns={concerns} />}
    </>
  );
}
