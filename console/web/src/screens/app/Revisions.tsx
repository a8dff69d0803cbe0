import { api } from "../../api/client";
import type { AppView, RevisionView } from "../../api/schema";
import { useResource } from "../../live/resource";
import { appName } from "../../router";
import { hasRole } from "../../shell/session";
import { ActionButton } from "../../ui/ActionButton";
import { Panel } from "../../ui/Layout";
import { Empty, Loaded, NeedsRole, Notice } from "../../ui/Notice";
import { Prose } from "../../ui/Text";
import { differences, objectChanges, splitContents } from "./differences";

function Differences({ from, to }: { from: RevisionView; to: RevisionView }) {
  const before = splitContents(from.manifest);
  const after = splitContents(to.manifest);
  const objects = objectChanges(before.digests, after.digests);
  const found = differences(before.rest, after.rest);
  if (found.length === 0 && objects.length === 0) return <Empty>The manifest is the same.</Empty>;
  return (
    <ul class="differences">
      {objects.map(({ object, change }) => (
        <li key={object}>
          <code>{object}</code>
          <span class="muted">{change}</span>
        </li>
      ))}
      {found.map((difference) => (
        <li key={difference.field}>
          <code>{difference.field}</code>
          {difference.from !== undefined && <del>− {JSON.stringify(difference.from)}</del>}
          {difference.to !== undefined && <ins>+ {JSON.stringify(difference.to)}</ins>}
        </li>
      ))}
    </ul>
  );
}

function History({ app }: { app: AppView }) {
  const { namespace, name } = app;
  // Reading manifests is an entry in the audit trail, so they are read again only for a new generation.
  const history = useResource(api("/history/{namespace}/{name}", { namespace, name }));
  const entry = (revision: RevisionView, index: number, all: RevisionView[]) => {
    const { generation, rolledBack, manifest } = revision;
    const previous = all[index - 1];
    const isPresent = index === all.length - 1;
    const back = (
      <ActionButton
        label="Roll back to this"
        title={`Roll ${appName(namespace, name)} back to generation ${generation}`}
        action={{ kind: "rollback", namespace, app: name, to: generation }}
      />
    );
    return (
      <Panel
        key={generation}
        title={`Generation ${generation}`}
        note={isPresent && "The present one."}
        tools={!isPresent && back}
      >
        {rolledBack && rolledBack.failedGeneration !== previous?.rolledBack?.failedGeneration && (
          <Notice tone="warning">
            An automatic rollback made it, after generation {rolledBack.failedGeneration} had failed:{" "}
            <Prose text={rolledBack.reason} />
          </Notice>
        )}
        {previous ? (
          <Differences from={previous} to={revision} />
        ) : (
          <Empty>This is the oldest that its home keeps.</Empty>
        )}
        <details>
          <summary>Manifest</summary>
          <pre>{JSON.stringify(manifest, null, 2)}</pre>
        </details>
      </Panel>
    );
  };
  return <Loaded resource={history}>{({ items }) => items.map(entry).reverse()}</Loaded>;
}

export function Revisions({ app }: { app: AppView }) {
  if (!hasRole("operator"))
    return <NeedsRole needed="operator" what="manifests, whose variables may hold passwords" />;
  return <History key={app.generation} app={app} />;
}
