// The look of each state. Colour is for trouble, and always comes with a shape.
import type {
  ActorState,
  AppHealth,
  ClusterHealth,
  LinkStatus,
  NodeStatus,
  ReplicaPhase,
  RunResult,
  SiteState,
  SourceStatus,
  TrafficStatus,
} from "../api/schema";

/** Silent is not failed: a site that is cut off keeps running its replicas. */
export type Tone = "well" | "idle" | "changing" | "warning" | "failed" | "silent" | "unknown";

export const CLUSTER_TONE: Record<ClusterHealth, Tone> = {
  Well: "well",
  Degraded: "warning",
  Silent: "silent",
  Unknown: "unknown",
};

export const APP_TONE: Record<AppHealth, Tone> = {
  Well: "well",
  Changing: "changing",
  Short: "warning",
  Failed: "failed",
  Unknown: "unknown",
};

export const NODE_TONE: Record<NodeStatus, Tone> = {
  Ready: "well",
  NotReady: "warning",
  Joining: "changing",
  CutOff: "silent",
  Unknown: "silent",
};

export const SOURCE_TONE: Record<SourceStatus, Tone> = {
  Fresh: "well",
  Stale: "warning",
  Gone: "failed",
  Unknown: "unknown",
};

export const REPLICA_TONE: Record<ReplicaPhase, Tone> = {
  Pending: "warning",
  Reserving: "changing",
  Starting: "changing",
  Running: "well",
  Stopping: "changing",
  Finished: "idle",
  Failed: "failed",
  Lost: "silent",
  Unknown: "unknown",
};

export const ACTOR_TONE: Record<ActorState, Tone> = {
  Running: "well",
  BackingOff: "warning",
  GivenUp: "failed",
  Stopped: "idle",
};

export const LINK_TONE: Record<LinkStatus, Tone> = {
  Up: "well",
  Silent: "silent",
  Down: "failed",
  Idle: "idle",
  Unmeasured: "unknown",
};

export const TRAFFIC_TONE: Record<TrafficStatus, Tone> = {
  Up: "well",
  Idle: "idle",
  Down: "failed",
  NoReceiver: "warning",
};

export const SITE_TONE: Record<SiteState, Tone> = {
  Failed: "failed",
  Unready: "warning",
  Updating: "changing",
  Unknown: "unknown",
  WrongWindow: "warning",
  Closed: "idle",
  Off: "silent",
  Due: "idle",
  Updated: "well",
};

export const RUN_TONE: Record<RunResult, Tone> = {
  Running: "changing",
  Succeeded: "well",
  Failed: "failed",
  DeadlineExceeded: "failed",
  BackoffLimitExceeded: "failed",
  Stopped: "idle",
};
