// Changes of state and events, as any screen lists them.
import type { ComponentChildren } from "preact";
import { api } from "../api/client";
import type { ChangesView, ChangeView, EventView, Routes } from "../api/schema";
import { whole } from "../format";
import { momentBefore, whileLive } from "../live/moment";
import { useResource } from "../live/resource";
import { address, appLink, link, linkHere, memberLink, moment, subjectLink } from "../router";
import { Panel } from "../ui/Layout";
import { Empty, Loaded, Notice } from "../ui/Notice";
import { Glyph, Status } from "../ui/Status";
import { Table } from "../ui/Table";
import { Prose, Since, Time } from "../ui/Text";

/** Returns the link to the moment before a change. The list of changes has no past of its own, so it leads to the subject. */
function linkBefore(change: ChangeView): string {
  const at = momentBefore(change);
  if (address.value.path[0] !== "events") return linkHere({ at });
  const target = subjectLink(change.subject) ?? link([]);
  return `${target.split("?")[0]}?at=${at}`;
}

function Change({ change }: { change: ChangeView }) {
  const href = subjectLink(change.subject);
  const message = <Prose text={change.message} />;
  return (
    <li>
      <Time at={change.at} />
      <Glyph tone={change.type === "Warning" ? "warning" : "idle"} />
      <p>
        {change.type === "Warning" && <span class="unseen">Warning: </span>}
        {href === undefined ? message : <a href={href}>{message}</a>}
        {change.by && !change.message.includes(change.by) && <span class="muted"> (by {change.by})</span>}
      </p>
      <a class="before" href={linkBefore(change)} title="Show the moment before this change">
        before
      </a>
    </li>
  );
}

export function ChangeList({ log, empty }: { log: ChangesView; empty: ComponentChildren }) {
  const oldest = log.items.at(-1)?.at ?? 0;
  const entries = [
    // Rows go by their changes, so that a new one does not alter the link that has the focus.
    ...log.items.map((change) => ({
      at: change.at,
      row: <Change key={`${change.at} ${change.message}`} change={change} />,
    })),
    ...log.gaps
      .filter(({ to }) => to > oldest)
      .map(({ from, to }) => ({
        at: from,
        row: (
          <li key={`gap ${from}`}>
            <Time at={from} />
            <Glyph tone="silent" />
            <p class="muted">
              Nothing was logged from here until <Time at={to} />.
            </p>
          </li>
        ),
      })),
  ];
  if (entries.length === 0) return <Empty>{empty}</Empty>;
  return <ol class="changes">{entries.sort((a, b) => b.at - a.at).map(({ row }) => row)}</ol>;
}

interface LastChangesProps {
  about: Routes["/changes"]["parameters"];
  concerns: (change: ChangeView) => boolean;
}

export function LastChanges({ about, concerns }: LastChangesProps) {
  const log = useResource(api("/changes", { limit: 10, until: moment.value, ...about }), whileLive(concerns));
  const { namespace, app, cluster, node } = about;
  return (
    <Panel
      title="Last changes"
      tools={<a href={link(["events"], { namespace, app, cluster, node })}>All changes</a>}
    >
      <Loaded resource={log}>{(data) => <ChangeList log={data} empty="Nothing has changed." />}</Loaded>
    </Panel>
  );
}

function EventSubject({ event: { object } }: { event: EventView }) {
  const name = `${object.kind.toLowerCase()}/${object.name}`;
  const app = object.name.split("/")[0];
  if (object.namespace == null || app === undefined) return <>{name}</>;
  return <a href={appLink(object.namespace, app)}>{name}</a>;
}

/** Reasons that only scripts need, as in `EventView::ROUTINE_REASONS`. */
const ROUTINE_REASONS = ["TookOffice", "LeadReady", "Accepted"];

/** Lists events, newest first, up to the moment that is shown. */
export function EventTable({ events }: { events: EventView[] }) {
  const until = moment.value ?? Number.POSITIVE_INFINITY;
  return (
    <Table
      label="Events"
      rows={events
        .filter(({ firstAt, reason }) => firstAt <= until && !ROUTINE_REASONS.includes(reason))
        .reverse()}
      keyOf={(_, index) => index}
      empty="There are no such events."
      columns={[
        { title: "Time", cell: ({ at }) => <Since at={at} /> },
        {
          title: "Event",
          cell: ({ type, reason, count }) => (
            <Status tone={type === "Warning" ? "warning" : "idle"}>
              {type === "Warning" && <span class="unseen">Warning: </span>}
              {reason}
              {count > 1 && <span class="muted"> ×{whole(count)}</span>}
            </Status>
          ),
        },
        { title: "About", cell: (event) => <EventSubject event={event} /> },
        { title: "Message", cell: ({ message }) => <Prose text={message} />, kind: "prose" },
        {
          title: "Reported by",
          cell: ({ member }) => <a href={memberLink(member)}>{member}</a>,
          rank: "minor",
        },
      ]}
    />
  );
}

/** Says that a view has no past, while the slider shows one. */
export function PresentOnly({ what }: { what: string }) {
  if (moment.value === undefined) return null;
  return <Notice tone="idle">The log has no past of {what}, so this is the present.</Notice>;
}
