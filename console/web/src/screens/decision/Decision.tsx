// Both decisions about a replica on one page: the home's choice of a cluster, and the lead's choice of a node.
import { api } from "../../api/client";
import type { DecisionView, FunnelStep, PlacementStep, PlacementView } from "../../api/schema";
import { highest } from "../../collections";
import { span, whole } from "../../format";
import { ofApp } from "../../live/moment";
import { useResource } from "../../live/resource";
import { appLink, appName, link, type ReplicaName } from "../../router";
import { Heading, Panel } from "../../ui/Layout";
import { Empty, Loaded } from "../../ui/Notice";
import { length } from "../../ui/Plots";
import { Prose, Since, Time } from "../../ui/Text";
import { PresentOnly } from "../Changes";
import { WhatIf, WhyNot } from "./Questions";
import { Refusals } from "./Refusals";
import { Scores } from "./Scores";

const STEP_NAMES: Record<PlacementStep["name"], string> = {
  Bid: "Bids asked for",
  Offer: "Offered to the cluster",
  Reserve: "Capacity reserved",
  Commit: "Committed",
  Ready: "Ready",
};

/** The sentence begins with the replica's state, and goes on with the reason. */
function Verdict({ sentence }: { sentence: string }) {
  const [state, ...reason] = sentence.split(": ");
  return (
    <>
      <strong>{state}</strong>
      {reason.length > 0 && <Prose text={`: ${reason.join(": ")}`} />}.
    </>
  );
}

function Steps({ steps }: { steps: PlacementStep[] }) {
  const first = steps[0]?.at;
  if (first === undefined || steps.length < 2) return null;
  return (
    <ol class="steps" aria-label="Steps of the placement">
      {steps.map(({ name, at, member }, index) => (
        <li key={name}>
          <strong>{STEP_NAMES[name]}</strong>
          <span>{index === 0 ? <Time at={at} /> : `after ${span(at - first)}`}</span>
          {member && <span class="muted">by {member}</span>}
        </li>
      ))}
    </ol>
  );
}

function Funnel({ steps, chosen }: { steps: FunnelStep[]; chosen: string | undefined }) {
  const widest = highest(steps, ({ count }) => count);
  return (
    <ol class="funnel">
      {steps.map(({ label, count }) => (
        <li key={label}>
          <span class="column" aria-hidden="true">
            <span style={{ height: length(count / widest) }} />
          </span>
          <span>
            <strong>{whole(count)}</strong> {label}
          </span>
        </li>
      ))}
      <li class={chosen === undefined ? "result none" : "result"}>
        <strong>{chosen ?? "none"}</strong>
        <span>{chosen === undefined ? "left" : "chosen"}</span>
      </li>
    </ol>
  );
}

interface LevelProps {
  title: string;
  decision: DecisionView | null | undefined;
  funnel: FunnelStep[];
  missing: string;
}

function Level({ title, decision, funnel, missing }: LevelProps) {
  const sentences = [...(decision?.intents ?? []), ...(decision?.usage ?? [])];
  return (
    <Panel title={title} note={decision && <Since at={decision.at} />}>
      {funnel.length > 0 && <Funnel steps={funnel} chosen={decision?.chosen ?? undefined} />}
      {decision == null ? (
        <Empty>{missing}</Empty>
      ) : (
        <>
          <p>
            <Prose text={decision.reason} />
          </p>
          <Scores candidates={decision.candidates ?? []} chosen={decision.chosen} />
          {sentences.length > 0 && (
            <details>
              <summary>Intents and learned usage, at that time</summary>
              <ul>
                {sentences.map((sentence) => (
                  <li key={sentence}>
                    <Prose text={sentence} />
                  </li>
                ))}
              </ul>
            </details>
          )}
        </>
      )}
    </Panel>
  );
}

function Reasons({ placement, replica }: { placement: PlacementView; replica: ReplicaName }) {
  const hasCluster = placement.cluster?.chosen != null;
  return (
    <>
      <Steps steps={placement.steps} />
      <div class="halves">
        <Level
          title="Choice of the cluster"
          decision={placement.cluster}
          funnel={placement.clusterFunnel}
          missing="No member that answers has this decision."
        />
        <Level
          title="Choice of the node"
          decision={placement.node}
          funnel={placement.nodeFunnel}
          missing={
            hasCluster || placement.cluster == null
              ? "No member that answers has this decision."
              : "No cluster has taken it, so no leader has chosen a node."
          }
        />
      </div>
      <Refusals refusals={placement.refusals} />
      <div class="halves">
        <WhyNot replica={replica} placement={placement} />
        <WhatIf replica={replica} placement={placement} />
      </div>
      {placement.node?.trace && (
        <p class="footnote">
          If traces are exported, this placement's has the id <code>{placement.node.trace}</code>.
        </p>
      )}
    </>
  );
}

export function Decision({ replica }: { replica: ReplicaName }) {
  const { namespace, app, service, index } = replica;
  const placement = useResource(api("/placements/{namespace}/{app}/{service}/{index}", replica), {
    after: ofApp(namespace, app),
    everyMs: 30_000,
  });
  const trail = [
    { name: "Applications", href: link(["apps"]) },
    { name: appName(namespace, app), href: appLink(namespace, app) },
  ];
  const logs = (
    <a class="button" href={appLink(namespace, app, "logs", { of: `${service}-${index}` })}>
      Logs
    </a>
  );
  return (
    <>
      <Heading title={`The place of ${service}-${index}`} trail={trail} actions={logs}>
        {placement.data && <Verdict sentence={placement.data.sentence} />}
      </Heading>
      <PresentOnly what="decisions" />
      <Loaded resource={placement}>{(data) => <Reasons placement={data} replica={replica} />}</Loaded>
    </>
  );
}
