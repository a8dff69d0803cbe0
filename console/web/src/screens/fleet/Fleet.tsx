// The first screen. It needs only the summary, so it costs the same for any number of applications.
import type { FleetCounts, SummaryView } from "../../api/schema";
import { counted, whole } from "../../format";
import { useSummary } from "../../live/moment";
import { link, moment } from "../../router";
import { Heading, Panel } from "../../ui/Layout";
import { Loaded, Notice } from "../../ui/Notice";
import { length } from "../../ui/Plots";
import { Status } from "../../ui/Status";
import { Command, Time } from "../../ui/Text";
import type { Tone } from "../../ui/tone";
import { ChangeList } from "../Changes";
import { AttentionList } from "./Attention";
import { ClusterMap } from "./ClusterMap";

const CHANGES_SHOWN = 12;

interface Share {
  count: number;
  tone: Tone;
  state: string;
  href: string;
}

interface TileProps {
  title: string;
  href: string;
  total: number;
  /** The healthy ones first. */
  shares: [Share, ...Share[]];
}

function Tile({ title, href, total, shares }: TileProps) {
  const [well, ...others] = shares;
  const unwell = others.filter(({ count }) => count > 0);
  return (
    <li class="tile">
      <a href={href}>
        <span class="muted">{title}</span>
        <span>
          <strong>{whole(well.count)}</strong> of {whole(total)} {well.state}
        </span>
      </a>
      <span class="stack" aria-hidden="true">
        {shares
          .filter(({ count }) => count > 0)
          .map(({ state, tone, count }) => (
            <span key={state} class={`paint ${tone}`} style={{ width: length(count / total) }} />
          ))}
      </span>
      <span class="shares">
        {unwell.map(({ count, tone, state, href }) => (
          <a key={state} href={href}>
            <Status tone={tone}>
              {whole(count)} {state}
            </Status>
          </a>
        ))}
      </span>
    </li>
  );
}

function Tiles({ counts }: { counts: FleetCounts }) {
  const share = (list: string, count: number, tone: Tone, state: string, filter = state): Share => ({
    count,
    tone,
    state,
    href: link([list], { state: filter }),
  });
  return (
    <ul class="tiles">
      <Tile
        title="Clusters"
        href={link(["clusters"])}
        total={counts.clusters}
        shares={[
          share("clusters", counts.clustersWell, "well", "healthy"),
          share("clusters", counts.clustersDegraded, "warning", "degraded"),
          share("clusters", counts.clustersSilent, "silent", "unreachable"),
          share("clusters", counts.clustersUnknown, "unknown", "unknown"),
        ]}
      />
      <Tile
        title="Nodes"
        href={link(["nodes"])}
        total={counts.nodes}
        shares={[
          share("nodes", counts.nodesReady, "well", "ready"),
          share("nodes", counts.nodes - counts.nodesReady, "warning", "not ready or unreachable", "down"),
        ]}
      />
      <Tile
        title="Applications"
        href={link(["apps"])}
        total={counts.apps}
        shares={[
          share("apps", counts.appsWell, "well", "healthy"),
          share("apps", counts.appsChanging, "changing", "progressing"),
          share("apps", counts.appsShort, "warning", "degraded"),
          share("apps", counts.appsFailed, "failed", "failed"),
          share("apps", counts.appsUnknown, "unknown", "unknown"),
        ]}
      />
      <Tile
        title="Replicas"
        href={link(["apps"])}
        total={counts.replicasWanted}
        shares={[share("apps", counts.replicasReady, "well", "ready")]}
      />
    </ul>
  );
}

function verdict({ counts, attention }: SummaryView): { title: string; tone: Tone } {
  const isPast = moment.value !== undefined;
  if (attention.length > 0) {
    const verb = isPast ? "needed" : attention.length === 1 ? "needs" : "need";
    return { title: `${counted(attention.length, "thing")} ${verb} attention`, tone: "warning" };
  }
  const is = isPast ? "was" : "is";
  if (counts.clusters === 0)
    return { title: isPast ? "No cluster was known" : "No cluster has joined yet", tone: "idle" };
  if (counts.clustersUnknown + counts.appsUnknown > 0)
    return { title: `Part of the fleet ${is} unknown`, tone: "unknown" };
  if (counts.clustersWell < counts.clusters || counts.appsWell < counts.apps) {
    return { title: `Changes ${isPast ? "were" : "are"} in progress`, tone: "changing" };
  }
  return { title: `The fleet ${is} healthy`, tone: "well" };
}

function FirstSteps({ counts }: { counts: FleetCounts }) {
  if (counts.apps > 0 || moment.value !== undefined) return null;
  const hasClusters = counts.clusters > 0;
  return (
    <Panel title="Next step">
      <p>
        {hasClusters
          ? "No application runs yet. Apply a manifest:"
          : "Make a token with which the first node joins:"}
      </p>
      <Command
        text={hasClusters ? "codeco apply -f app.yaml" : "codeco token create --cluster NAME --founds"}
      />
    </Panel>
  );
}

function Overview({ fleet }: { fleet: SummaryView }) {
  const changes = { items: fleet.changes.slice(0, CHANGES_SHOWN), gaps: [], warnings: [] };
  return (
    <>
      <Heading {...verdict(fleet)} />
      {fleet.gap && (
        <Notice tone="silent">
          Nothing was logged from <Time at={fleet.gap.from} /> until <Time at={fleet.gap.to} />. This is the
          fleet as it was before.
        </Notice>
      )}
      <Tiles counts={fleet.counts} />
      <FirstSteps counts={fleet.counts} />
      <div class={fleet.attention.length > 0 ? "columns fleet troubled" : "columns fleet"}>
        {fleet.attention.length > 0 && <AttentionList entries={fleet.attention} />}
        <ClusterMap cells={fleet.clusters} />
        <Panel title="Last changes" tools={<a href={link(["events"])}>All changes</a>}>
          <ChangeList log={changes} empty="Nothing has changed." />
        </Panel>
      </div>
    </>
  );
}

export function Fleet() {
  return <Loaded resource={useSummary()}>{(fleet) => <Overview fleet={fleet} />}</Loaded>;
}
