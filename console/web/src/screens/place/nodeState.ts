import type { Condition, NodeStatus, NodeView } from "../../api/schema";
import { words } from "../../format";

/** Returns a node's status in words. The API's `Unknown` means that the node is unreachable. */
export function nodeState(status: NodeStatus): string {
  return status === "Unknown" ? "unreachable" : words(status);
}

export function maintenanceOf(node: NodeView): "cordoned" | "draining" | undefined {
  const has = (type: string) => node.conditions?.some((it) => it.type === type && it.status === "True");
  if (has("Draining")) return "draining";
  return has("Cordoned") ? "cordoned" : undefined;
}

/** Tells whether a node or cluster keeps its load, energy and use to itself. */
export function isPrivate({ conditions = [] }: { conditions?: Condition[] }): boolean {
  return conditions.some(({ type }) => type === "Private");
}
