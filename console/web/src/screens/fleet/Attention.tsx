// Trouble by its cause, each with the next step.
import type { Attention, AttentionCause } from "../../api/schema";
import { capitalised, whole } from "../../format";
import { appLink, appName, link, subjectLink, subjectName } from "../../router";
import { ActionButton } from "../../ui/ActionButton";
import { Panel } from "../../ui/Layout";
import { Glyph } from "../../ui/Status";
import { Names, Prose, Since } from "../../ui/Text";
import type { Tone } from "../../ui/tone";

/** The tone of each cause, and the list that has all of its subjects. */
const CAUSES: Record<AttentionCause, { tone: Tone; list?: string; state?: string }> = {
  RolloutStopped: { tone: "failed", list: "apps", state: "failed" },
  RunFailed: { tone: "failed", list: "apps", state: "failed" },
  AppsAwaitData: { tone: "warning", list: "apps", state: "degraded" },
  RolledBack: { tone: "warning" },
  AppsShort: { tone: "warning", list: "apps", state: "degraded" },
  AppsWaiting: { tone: "warning", list: "apps", state: "degraded" },
  ScalingImpaired: { tone: "warning" },
  ServicesUnreachable: { tone: "warning" },
  ChannelsForbidden: { tone: "failed" },
  ClustersSilent: { tone: "silent", list: "clusters" },
  NoLead: { tone: "failed", list: "clusters", state: "degraded" },
  Braked: { tone: "failed", list: "clusters", state: "degraded" },
  NodesDown: { tone: "warning", list: "nodes", state: "down" },
  NodesNotReady: { tone: "warning", list: "nodes", state: "down" },
  CertificatesExpiring: { tone: "warning" },
  HubSilent: { tone: "silent" },
};

function Steps({ entry }: { entry: Attention }) {
  const { namespace, app } = entry.subjects[0] ?? {};
  const hasLogs = entry.cause === "RolloutStopped" || entry.cause === "RunFailed";
  if (!hasLogs || entry.count > 1 || namespace == null || app == null) return null;
  return (
    <div class="buttons">
      <a class="button" href={appLink(namespace, app, "logs")}>
        Logs
      </a>
      {entry.cause === "RunFailed" ? (
        <a class="button" href={appLink(namespace, app, "runs")}>
          Runs
        </a>
      ) : (
        <ActionButton
          label="Roll back"
          title={`Roll back ${appName(namespace, app)}`}
          action={{ kind: "rollback", namespace, app }}
        />
      )}
    </div>
  );
}

function Entry({ entry }: { entry: Attention }) {
  const { tone, list, state } = CAUSES[entry.cause] ?? { tone: "warning" };
  const names = entry.subjects
    .map((subject) => ({ name: subjectName(subject), href: subjectLink(subject) }))
    .filter(({ href }) => href !== undefined);
  if (entry.count > entry.subjects.length && list !== undefined) {
    names.push({ name: `all ${whole(entry.count)}`, href: link([list], { state: entry.reason ?? state }) });
  }
  const [headline = "", ...details] = entry.message.split(": ");
  const only = entry.count === 1 ? names[0]?.href : undefined;
  return (
    <li>
      <Glyph tone={tone} />
      <div>
        <h3>{only === undefined ? capitalised(headline) : <a href={only}>{capitalised(headline)}</a>}</h3>
        {entry.since != null && (
          <p class="note">
            since <Since at={entry.since} />
          </p>
        )}
        {details.length > 0 && (
          <p>
            <Prose text={details.join(": ")} />
          </p>
        )}
        <p class="note">
          <Prose text={`${capitalised(entry.next)}.`} />
        </p>
        {only === undefined && <Names names={names} />}
        <Steps entry={entry} />
      </div>
    </li>
  );
}

export function AttentionList({ entries }: { entries: Attention[] }) {
  return (
    <Panel title="Needs attention">
      <ul class="attention">
        {entries.map((entry, index) => (
          <Entry key={`${entry.cause} ${index}`} entry={entry} />
        ))}
      </ul>
    </Panel>
  );
}
