// The digests to which the application's tags are pinned. Without any tag that its home has looked up there is no panel.
import type { AppView } from "../../api/schema";
import { Panel } from "../../ui/Layout";
import { Table } from "../../ui/Table";
import { Prose } from "../../ui/Text";
import { pinsOf } from "./pins";

export function Images({ app }: { app: AppView }) {
  const pins = pinsOf(app.intents ?? []);
  if (pins.length === 0) return null;
  return (
    <Panel title="Images">
      <Table
        label="Images"
        rows={pins}
        keyOf={({ image }) => image}
        empty=""
        columns={[
          { title: "Tag", cell: ({ image }) => image },
          { title: "Digest", cell: ({ digest, short }) => <span title={digest}>{short}</span> },
          { title: "Effect", cell: ({ effect }) => <Prose text={effect} />, kind: "prose", rank: "minor" },
        ]}
      />
    </Panel>
  );
}
