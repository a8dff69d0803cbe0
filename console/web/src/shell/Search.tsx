// One field that finds applications, replicas, clusters and nodes by a part of their names.
import { useEffect, useState } from "preact/hooks";
import { api } from "../api/client";
import { words } from "../format";
import { summary } from "../live/fleet";
import { useResource, useSettled } from "../live/resource";
import { appLink, appName, clusterLink, nodeLink, placementLink } from "../router";
import { nodeState } from "../screens/place/nodeState";
import { rowState } from "../screens/place/replicaState";
import { Dialog } from "../ui/Dialog";
import { Failed } from "../ui/Notice";
import { Status } from "../ui/Status";
import { APP_TONE, CLUSTER_TONE, NODE_TONE, type Tone } from "../ui/tone";

const FOUND_OF_EACH_KIND = 6;

interface Found {
  kind: string;
  name: string;
  href: string;
  tone: Tone;
  state: string;
}

function useFound(typed: string) {
  const text = typed.trim().toLowerCase();
  const search = useSettled(text, 80);
  const query = { search, limit: FOUND_OF_EACH_KIND };
  const apps = useResource(api("/summary/apps", query));
  const nodes = useResource(search === "" ? undefined : api("/summary/nodes", query));
  const replicas = useResource(search === "" ? undefined : api("/summary/replicas", query));
  const clusters = (summary.value?.clusters ?? []).filter(({ name }) => name.includes(search));
  const found: Found[] = [
    ...(apps.data?.items ?? []).map(({ namespace, name, health }) => ({
      kind: "application",
      name: appName(namespace, name),
      href: appLink(namespace, name),
      tone: APP_TONE[health],
      state: words(health),
    })),
    ...clusters.slice(0, FOUND_OF_EACH_KIND).map(({ name, health }) => ({
      kind: "cluster",
      name,
      href: clusterLink(name),
      tone: CLUSTER_TONE[health],
      state: words(health),
    })),
    ...(nodes.data?.items ?? []).map(({ cluster, name, status }) => ({
      kind: "node",
      name: `${cluster}/${name}`,
      href: nodeLink(cluster, name),
      tone: NODE_TONE[status],
      state: nodeState(status),
    })),
    ...(replicas.data?.items ?? [])
      .filter(({ service, index }) => `${service}-${index}`.includes(search))
      .map((replica) => ({
        kind: "replica",
        name: `${appName(replica.namespace, replica.app)}/${replica.service}-${replica.index}`,
        href: placementLink(replica),
        ...rowState(replica),
      })),
  ];
  // The name that was typed in full comes first.
  found.sort((a, b) => Number(b.name === search) - Number(a.name === search));
  const isBusy = search !== text || apps.isBusy || nodes.isBusy || replicas.isBusy;
  return { found, isBusy, failure: apps.failure ?? nodes.failure };
}

export function Search({ onClose }: { onClose: () => void }) {
  const [typed, setTyped] = useState("");
  const [cursor, setCursor] = useState(0);
  const [isEntered, setEntered] = useState(false);
  const { found, isBusy, failure } = useFound(typed);
  const target = found[cursor]?.href;

  // Enter waits for the results of what was typed, because people type faster than those arrive.
  useEffect(() => {
    if (!isEntered || isBusy) return;
    setEntered(false);
    if (target === undefined) return;
    location.hash = target;
    onClose();
  }, [isEntered, isBusy, target, onClose]);

  const press = (event: KeyboardEvent) => {
    if (event.key === "ArrowDown") setCursor(Math.max(0, Math.min(cursor + 1, found.length - 1)));
    else if (event.key === "ArrowUp") setCursor(Math.max(cursor - 1, 0));
    else if (event.key === "Enter") setEntered(true);
    else return;
    event.preventDefault();
  };
  return (
    <Dialog title="Search" onClose={onClose}>
      <input
        class="search-field"
        type="text"
        role="combobox"
        aria-label="Name of an application, replica, cluster or node"
        aria-controls="found"
        aria-expanded={found.length > 0}
        aria-activedescendant={target === undefined ? undefined : `found-${cursor}`}
        placeholder="An application, replica, cluster or node"
        autocomplete="off"
        autocapitalize="off"
        maxLength={200}
        onKeyDown={press}
        onInput={(event) => {
          setTyped(event.currentTarget.value);
          setCursor(0);
        }}
      />
      {failure && <Failed failure={failure} />}
      <div
        id="found"
        class="found"
        role="listbox"
        aria-label="Results"
        aria-busy={isBusy}
        hidden={found.length === 0}
      >
        {found.map(({ kind, name, href, tone, state }, index) => (
          <a
            key={`${href} ${index}`}
            id={`found-${index}`}
            role="option"
            aria-selected={index === cursor}
            href={href}
            onClick={onClose}
          >
            <strong>{name}</strong>
            <span class="muted">{kind}</span>
            <Status tone={tone}>{state}</Status>
          </a>
        ))}
      </div>
      <div class="buttons">
        <p class="muted" role="status">
          {found.length === 0 && !isBusy && "Nothing has such a name."}
        </p>
        <button type="button" onClick={onClose}>
          Close
        </button>
      </div>
    </Dialog>
  );
}
