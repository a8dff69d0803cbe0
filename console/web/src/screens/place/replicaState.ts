import type { ReplicaPhase, ReplicaRow } from "../../api/schema";
import { words } from "../../format";
import { REPLICA_TONE, type Tone } from "../../ui/tone";

/** Returns the label of a replica's phase. `Lost` means that its node is unreachable; it may still be running. */
export function replicaState(phase: ReplicaPhase): string {
  return phase === "Lost" ? "unreachable" : words(phase);
}

/** Returns the label and colour of a replica in a list. */
export function rowState({ phase, restarting }: ReplicaRow): { state: string; tone: Tone } {
  if (restarting) return { state: "restarting", tone: "warning" };
  return { state: replicaState(phase), tone: REPLICA_TONE[phase] };
}
