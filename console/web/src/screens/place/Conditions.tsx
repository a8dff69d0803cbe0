import type { Condition } from "../../api/schema";
import { capitalised, words } from "../../format";
import { Notice } from "../../ui/Notice";
import { Prose, Since } from "../../ui/Text";

/** The conditions of a node or cluster that hold, apart from `Ready`, which the heading tells. */
export function Conditions({ conditions = [] }: { conditions?: Condition[] }) {
  return (
    <>
      {conditions
        .filter(({ type, status }) => type !== "Ready" && status === "True")
        .map(({ type, message, lastTransitionTime }) => (
          <Notice key={type} tone={type === "Private" ? "idle" : "warning"}>
            <strong>{capitalised(words(type))}</strong>
            {type !== "Private" && (
              <>
                {" "}
                since <Since at={lastTransitionTime} />
              </>
            )}
            : <Prose text={message} />
          </Notice>
        ))}
    </>
  );
}
