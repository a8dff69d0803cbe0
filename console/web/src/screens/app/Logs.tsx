// The logs of all replicas in one list. Short requests fetch what is new, so no tab keeps a connection to itself.
import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import { queryString } from "../../address";
import { api, asFailure, read, send, withDeadline } from "../../api/client";
import type { AppView, ReplicaView } from "../../api/schema";
import { counted, whole } from "../../format";
import { pause } from "../../live/clock";
import { address } from "../../router";
import { Choice, chosen, searchText, TextFilter } from "../../ui/Fields";
import { Panel } from "../../ui/Layout";
import { Empty, Loaded, Partial } from "../../ui/Notice";
import { SHADES } from "../../ui/Plots";
import { LINES_MAX, type LogLine, merged } from "./logLines";
import { LogReader, type LogRoutes, PARTS, type Part } from "./logReader";
import { useReplicas } from "./Overview";

const FOLLOWED_MAX = 16;
/** All tabs share the six connections that a browser opens to a host. */
const REQUESTS_AT_ONCE = 2;
const POLL_MS = 1_000;
/** A log that could not be read is left alone for this long, so that a silent node does not slow the others. */
const RETRY_MS = 5_000;
const LINES_SHOWN_MAX = 1_000;

const nameOf = ({ service, index }: ReplicaView) => `${service}-${index}`;

interface Reader {
  log: LogReader;
  failure?: string;
  retryAt: number;
}

function routesOf(replica: ReplicaView, container: string | undefined, stop: AbortSignal): LogRoutes {
  const { namespace, app, service, index } = replica;
  const name = { namespace, app, service, index };
  return {
    async tail(tailBytes, mark) {
      const path = api("/logs/{namespace}/{app}/{service}/{index}", name);
      // An empty mark begins following, so it must not be left out like other empty values.
      const query = `${queryString({ container, tailBytes })}&after=${encodeURIComponent(mark)}`;
      const response = await send(path + query, { signal: withDeadline(stop) });
      return new Uint8Array(await response.arrayBuffer());
    },
    page: (query) =>
      read(api("/logs/{namespace}/{app}/{service}/{index}/page", { ...name, container, ...query }), stop),
  };
}

async function readMore(
  replica: ReplicaView,
  container: string | undefined,
  reader: Reader,
  stop: AbortSignal,
) {
  if (performance.now() < reader.retryAt) return [];
  const lines: string[] = [];
  try {
    await reader.log.read(routesOf(replica, container, stop), lines);
    reader.failure = undefined;
  } catch (error) {
    reader.failure = asFailure(error).message;
    reader.retryAt = performance.now() + RETRY_MS;
  }
  return lines;
}

function useLogs(replicas: ReplicaView[], container: string | undefined, part: Part) {
  const [state, setState] = useState<{ lines?: LogLine[]; warnings: string[] }>({ warnings: [] });
  const followed = useRef(replicas);
  followed.current = replicas;
  useEffect(() => {
    const stop = new AbortController();
    const readers = new Map<string, Reader>();
    const readerOf = (replica: ReplicaView) => {
      const reader = readers.get(nameOf(replica)) ?? { log: new LogReader(part), retryAt: 0 };
      readers.set(nameOf(replica), reader);
      return reader;
    };
    let lines: LogLine[] = [];
    let nextId = 0;
    async function follow() {
      for (; !stop.signal.aborted; await pause(POLL_MS, stop.signal)) {
        if (document.hidden) continue;
        const logs = followed.current.map((replica) => ({
          replica,
          source: nameOf(replica),
          lines: [] as string[],
        }));
        const unread = logs.values();
        const work = async () => {
          for (const log of unread)
            log.lines = await readMore(log.replica, container, readerOf(log.replica), stop.signal);
        };
        await Promise.all(Array.from({ length: REQUESTS_AT_ONCE }, work));
        const fresh = merged(logs).map((line) => ({ ...line, id: nextId++ }));
        if (fresh.length > 0) lines = [...lines, ...fresh].slice(-LINES_MAX);
        const warnings = followed.current.flatMap((replica) => {
          const { failure, log } = readerOf(replica);
          return [...(failure ? [failure] : []), ...log.notes].map((text) => `${nameOf(replica)}: ${text}`);
        });
        if (!stop.signal.aborted) setState({ lines, warnings });
      }
    }
    void follow();
    return () => stop.abort();
  }, [container, part]);
  return state;
}

function Lines({ lines, sources }: { lines: LogLine[]; sources: string[] }) {
  const box = useRef<HTMLDivElement>(null);
  const isAtEnd = useRef(true);
  // The view follows new lines only while the reader has not scrolled up.
  useLayoutEffect(() => {
    if (isAtEnd.current) box.current?.scrollTo(0, box.current.scrollHeight);
  });
  const scrolled = ({ currentTarget: it }: { currentTarget: HTMLElement }) => {
    isAtEnd.current = it.scrollHeight - it.scrollTop - it.clientHeight < 40;
  };
  return (
    <div
      ref={box}
      class="log"
      role="log"
      aria-label="Lines of the logs"
      aria-live="off"
      // biome-ignore lint/a11y/noNoninteractiveTabindex: WCAG 2.1.1 asks that keys can scroll it.
      tabIndex={0}
      onScroll={scrolled}
    >
      {lines.map(({ id, source, text }) => (
        <div key={id}>
          <span class="from">
            <span class={`swatch shade-${Math.max(0, sources.indexOf(source)) % SHADES}`} />
            {source}
          </span>
          <span>{text}</span>
        </div>
      ))}
    </div>
  );
}

function MergedLog({ replicas, part }: { replicas: ReplicaView[]; part: Part }) {
  const followed = replicas.slice(0, FOLLOWED_MAX);
  const { lines, warnings } = useLogs(followed, address.value.query.container?.trim(), part);
  const text = searchText()?.toLowerCase() ?? "";
  const matching = (lines ?? []).filter((line) => line.text.toLowerCase().includes(text));
  const nothing = part.value === "" ? "Nothing has been written yet." : "This part of the logs has no line.";
  const left = replicas.length - followed.length;
  const cut = left > 0 ? [`${counted(left, "more replica")} not shown: choose a service or a replica`] : [];
  return (
    <>
      <Partial warnings={[...cut, ...warnings]} />
      {lines === undefined && (
        <p class="empty loading" aria-busy="true">
          Loading…
        </p>
      )}
      {lines?.length === 0 && (
        <Empty>{replicas.length === 0 ? "No replica is on a node that answers." : nothing}</Empty>
      )}
      {lines !== undefined && lines.length > 0 && (
        <>
          {matching.length === 0 ? (
            <Empty>No line has this text.</Empty>
          ) : (
            <Lines lines={matching.slice(-LINES_SHOWN_MAX)} sources={followed.map(nameOf)} />
          )}
          <p class="footnote">
            {whole(Math.min(matching.length, LINES_SHOWN_MAX))} of the last {counted(lines.length, "line")}.
            Lines that arrive together are ordered by the times that they begin with, or else by replica.
          </p>
        </>
      )}
    </>
  );
}

/** Returns one row for each replica that has a log to read; those in trouble come first. */
function readable(rows: ReplicaView[]): ReplicaView[] {
  const placed = rows.filter(
    ({ node, phase }) => node != null && !["Reserving", "Lost", "Unknown"].includes(phase),
  );
  const unique = [...new Map(placed.map((row) => [nameOf(row), row])).values()];
  return unique.length > FOLLOWED_MAX ? unique.sort((a, b) => Number(a.ready) - Number(b.ready)) : unique;
}

export function Logs({ app }: { app: AppView }) {
  const replicas = useReplicas(app);
  const all = readable(replicas.data?.items ?? []);
  const source = address.value.query.of ?? "";
  const options = [
    { value: "", title: "all replicas" },
    ...(app.services ?? []).map(({ name }) => ({ value: `service/${name}`, title: `service ${name}` })),
    ...all.slice(0, 200).map((replica) => ({ value: nameOf(replica), title: nameOf(replica) })),
  ];
  const wanted = all.filter((replica) =>
    ["", `service/${replica.service}`, nameOf(replica)].includes(source),
  );
  const part = chosen("part", PARTS);
  const tools = (
    <>
      <Choice label="Of" parameter="of" options={options} />
      <Choice label="Show" parameter="part" options={[...PARTS]} />
      <TextFilter label="Container, if not the first" parameter="container" />
      <TextFilter label="Filter by text" />
    </>
  );
  return (
    <Panel title="Logs" tools={tools}>
      <Loaded resource={replicas}>
        {() => <MergedLog key={`${source} ${part.value}`} replicas={wanted} part={part} />}
      </Loaded>
    </Panel>
  );
}
