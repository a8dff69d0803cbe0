// The places that were left out, by name and with every reason. «Not asked» and «silent» are not «refused».
import type { Refusal, Standing } from "../../api/schema";
import { groupBy } from "../../collections";
import { clusterLink, nodeLink } from "../../router";
import { Panel } from "../../ui/Layout";
import { Status } from "../../ui/Status";
import { Table } from "../../ui/Table";
import { Names, Prose } from "../../ui/Text";
import type { Tone } from "../../ui/tone";

export const STANDINGS: Record<Standing, { tone: Tone; text: string }> = {
  Chosen: { tone: "well", text: "chosen" },
  Worse: { tone: "idle", text: "fits, but worse" },
  Fits: { tone: "idle", text: "fits" },
  Refused: { tone: "warning", text: "refused" },
  NotAsked: { tone: "unknown", text: "not asked" },
  Silent: { tone: "silent", text: "unreachable" },
};

export function placeOf({ cluster, node }: Refusal) {
  return node == null
    ? { name: cluster, href: clusterLink(cluster) }
    : { name: `${cluster}/${node}`, href: nodeLink(cluster, node) };
}

export function Refusals({ refusals }: { refusals: Refusal[] }) {
  const entries = refusals.flatMap((refusal) =>
    (refusal.reasons.length === 0 ? [""] : refusal.reasons).map((reason) => ({ refusal, reason })),
  );
  const rows = [...groupBy(entries, ({ refusal, reason }) => `${refusal.standing} ${reason}`)].flatMap(
    ([key, group]) => {
      const [first] = group;
      const places = group.map(({ refusal }) => placeOf(refusal));
      return first === undefined
        ? []
        : [{ key, standing: first.refusal.standing, reason: first.reason, places }];
    },
  );
  return (
    <Panel title="Left out" note="A place is listed under every filter that it fails.">
      <Table
        label="Places that were left out"
        rows={rows}
        keyOf={({ key }) => key}
        empty="No place was left out."
        columns={[
          {
            title: "Answer",
            cell: ({ standing }) => (
              <Status tone={STANDINGS[standing].tone}>{STANDINGS[standing].text}</Status>
            ),
          },
          { title: "Reason", cell: ({ reason }) => <Prose text={reason} />, kind: "prose" },
          { title: "Places", cell: ({ places }) => <Names names={places} />, kind: "prose" },
        ]}
      />
    </Panel>
  );
}
