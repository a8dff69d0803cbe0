// Generated from docs/openapi.json by `npm run build`. Do not edit.

/**
 * A wall-clock time for display, in milliseconds since 1970 (UTC). Not used for leases or timeouts.
 */
export type WallTime = number;
/**
 * State of an actor.
 */
export type ActorState =
  /**
   * Processing messages.
   */
  | "Running"
  /**
   * Failed; waiting to be restarted.
   */
  | "BackingOff"
  /**
   * Failed too often. Its supervisor retries it occasionally.
   */
  | "GivenUp"
  /**
   * Stopped.
   */
  | "Stopped";
/**
 * The kind of an actor's finding, the most urgent first.
 */
export type ActorTrouble =
  /**
   * It has failed too often.
   */
  | "GivenUp"
  /**
   * It has been busy with one message for long.
   */
  | "Stuck"
  /**
   * Its mailbox is full.
   */
  | "Full"
  /**
   * Its mailbox grows, or messages wait long.
   */
  | "Behind"
  /**
   * It fails again and again, or waits for its restart.
   */
  | "Restarting"
  /**
   * Its mailbox was full a moment ago.
   */
  | "WasFull"
  /**
   * It has failed once in the last quarter of an hour.
   */
  | "Failed"
  /**
   * A kind that only a later version knows.
   */
  | "Other";
/**
 * Bandwidth, in bits per second.
 */
export type BitsPerSecond = number;
/**
 * A span of time, in microseconds.
 */
export type Micros = number;
/**
 * Status of a condition.
 */
export type ConditionStatus =
  /**
   * The condition holds.
   */
  | "True"
  /**
   * The condition does not hold.
   */
  | "False"
  /**
   * The status is not known.
   */
  | "Unknown";
/**
 * Carbon dioxide equivalents, in micrograms.
 */
export type MicroGrams = number;
/**
 * Energy, in millionths of a joule.
 */
export type MicroJoules = number;
/**
 * Source of an energy figure, most accurate first.
 */
export type EnergySource =
  /**
   * Kepler's counters: CPU and memory for a node, the application's own pods for an application.
   */
  | "kepler"
  /**
   * The RAPL registers of the node's CPUs. An application's share is derived from its CPU request.
   */
  | "rapl"
  /**
   * The node's declared power curve at its measured load. An application's share is derived from its CPU
   * request.
   */
  | "curve";
/**
 * The health of an application.
 */
export type AppHealth =
  /**
   * Healthy: every replica is ready, has finished, or waits on purpose.
   */
  | "Well"
  /**
   * Progressing: it is starting, being updated, moving or being deleted.
   */
  | "Changing"
  /**
   * Degraded: a replica has failed, is lost, cannot be placed, or lacks something that it needs.
   */
  | "Short"
  /**
   * Its rollout has stopped, or the last run of a job failed.
   */
  | "Failed"
  /**
   * A cluster, home or source that the assessment needs is unreachable.
   */
  | "Unknown";
/**
 * Phase of an application.
 */
export type AppPhase =
  /**
   * Nothing decided yet.
   */
  | "Pending"
  /**
   * Some replicas are being placed, none has failed.
   */
  | "Placing"
  /**
   * Every replica runs.
   */
  | "Running"
  /**
   * A replica that should be running is not.
   */
  | "Degraded"
  /**
   * Being deleted. The record remains until every replica has been released.
   */
  | "Deleting";
/**
 * The reason for the state of a replica or an application. The most serious sorts first.
 */
export type StatusReason =
  /**
   * A new version has failed, and its rollout does not continue.
   */
  | "RolloutStopped"
  /**
   * The last run of a job failed.
   */
  | "JobFailed"
  /**
   * A container has exited and is being restarted. For a ready replica: one of the new copy beside it.
   */
  | "CrashLoop"
  /**
   * The replica has failed and will not be restarted.
   */
  | "ReplicaFailed"
  /**
   * An image cannot be pulled.
   */
  | "ImageUnavailable"
  /**
   * The runtime cannot create or start a container.
   */
  | "CannotStart"
  /**
   * The replica's node is unreachable.
   */
  | "NodeUnreachable"
  /**
   * The replica's node is reachable, but does not report it.
   */
  | "NotReported"
  /**
   * The replica has started, but does not become ready.
   */
  | "NotReady"
  /**
   * The replica does not finish stopping.
   */
  | "StillStopping"
  /**
   * The node that has the replica's data cannot run it.
   */
  | "WaitingForData"
  /**
   * Another application has a Service of the same name.
   */
  | "ServiceNameTaken"
  /**
   * No node has a free and fresh source that the replica needs.
   */
  | "SourceUnavailable"
  /**
   * No node has enough free resources.
   */
  | "InsufficientCapacity"
  /**
   * No link has enough bandwidth for an `ASSURED` channel.
   */
  | "LinkFull"
  /**
   * A node that might run the replica is cordoned.
   */
  | "NodeCordoned"
  /**
   * No node matches the replica's selectors.
   */
  | "NoMatchingNode"
  /**
   * The replica cannot be placed, for another reason.
   */
  | "Unschedulable"
  /**
   * The replica runs, but its source is gone or stale.
   */
  | "SourceLost"
  /**
   * Calls to a Service fail.
   */
  | "ServiceUnreachable"
  /**
   * A node cannot open a node port of the application.
   */
  | "PortNotOpened"
  /**
   * A Kubernetes object of the application differs from its manifest, and cannot be written.
   */
  | "ObjectNotSynced"
  /**
   * The replica's cluster is unreachable. It may still be running.
   */
  | "ClusterUnreachable"
  /**
   * The replica's cluster has no leader.
   */
  | "NoLeader"
  /**
   * The application's home is unreachable.
   */
  | "HomeUnreachable"
  /**
   * The state of the replica's source is not known.
   */
  | "SourceUnknown"
  /**
   * The replica cannot leave a node or cluster that is being drained.
   */
  | "DrainBlocked"
  /**
   * The replica must be replaced, and its replacement cannot be placed.
   */
  | "ReplacementBlocked"
  /**
   * A cluster follows another home of the application, and ignores the changes made at this one.
   */
  | "TwoHomes"
  /**
   * A failed version was rolled back automatically.
   */
  | "RolledBack"
  /**
   * A service cannot be autoscaled.
   */
  | "ScalingImpaired"
  /**
   * A cluster or node is being chosen. This is no problem.
   */
  | "Scheduling"
  /**
   * The replica waits for its cluster's wave. This is no problem.
   */
  | "WaitingForWave"
  /**
   * The job waits for cleaner electricity. This is no problem.
   */
  | "Deferred"
  /**
   * A new copy is starting beside this one on its node. This is no problem.
   */
  | "NextCopyStarting"
  /**
   * Only the cluster's leader has reported the replica's phase, not yet its node.
   */
  | "ReportedByLeader"
  /**
   * A reason that a later release has added.
   */
  | "Other";
/**
 * Main optimisation goal of placement. Defaults to `Balanced`.
 */
export type Profile =
  /**
   * Energy and carbon.
   */
  | "Greenness"
  /**
   * Surviving failures of nodes, clusters and links.
   */
  | "Resilience"
  /**
   * Channel latency.
   */
  | "Latency"
  /**
   * Price of the resources used.
   */
  | "Cost"
  /**
   * Equal weight for all goals.
   */
  | "Balanced";
/**
 * Phase of a rollout.
 */
export type RolloutPhase =
  /**
   * Clusters are being updated.
   */
  | "Updating"
  /**
   * The wave is healthy, and the rollout goes on or completes after the soak time.
   */
  | "Soaking"
  /**
   * No cluster can be updated for now.
   */
  | "Waiting"
  /**
   * The version has failed, and no further cluster gets it.
   */
  | "Stopped"
  /**
   * Every cluster has the version.
   */
  | "Complete";
/**
 * The state of one cluster in a rollout. The most urgent sorts first.
 */
export type SiteState =
  /**
   * A new copy has failed, or the cluster has made no progress within the deadline.
   */
  | "Failed"
  /**
   * A new copy is not ready, and may have failed.
   */
  | "Unready"
  /**
   * It is being updated.
   */
  | "Updating"
  /**
   * It has not reported its copies yet.
   */
  | "Unknown"
  /**
   * Its window cannot be read, and counts as closed.
   */
  | "WrongWindow"
  /**
   * Its window is closed.
   */
  | "Closed"
  /**
   * It cannot be reached, or none of its nodes with a replica can.
   */
  | "Off"
  /**
   * It waits for its wave.
   */
  | "Due"
  /**
   * It has the version.
   */
  | "Updated";
/**
 * Behaviour of a replica with a claim or a host path when its node cannot run it. Defaults to `stay`.
 */
export type DataPolicy =
  /**
   * Wait for the node that has the data.
   */
  | "stay"
  /**
   * Start elsewhere. This suits data that every node reaches, or that may be lost.
   */
  | "leaveBehind";
/**
 * Unit that gets one replica each: node, cluster or source.
 */
export type Each =
  /**
   * Every node that matches the selector.
   */
  | "node"
  /**
   * Every cluster that matches the selector.
   */
  | "cluster"
  /**
   * Every source that meets the service's first need.
   */
  | "source";
/**
 * The times at which a job runs.
 */
export type JobKind =
  /**
   * Once for each change or restart.
   */
  | "Once"
  /**
   * At the times of its schedule.
   */
  | "Scheduled";
/**
 * Behaviour of a replica while its node is cut off. The default depends on the volumes.
 */
export type Partition =
  /**
   * At most one copy runs.
   */
  | "fence"
  /**
   * The copy keeps running; a second copy may run for a while.
   */
  | "autonomous";
/**
 * CPU, in millicores.
 */
export type MilliCpu = number;
/**
 * Memory or storage, in bytes.
 */
export type Bytes = number;
/**
 * State of a source.
 */
export type SourceStatus =
  /**
   * It is present, or its data arrive.
   */
  | "Fresh"
  /**
   * It has been silent for longer than its class allows.
   */
  | "Stale"
  /**
   * It was unplugged, or has declared its end.
   */
  | "Gone"
  /**
   * Its watcher cannot tell, or is not heard.
   */
  | "Unknown";
/**
 * The role of an API token. Each role includes the rights of the previous one.
 */
export type ApiRole =
  /**
   * Reads everything except manifests, including logs. No role can read tokens.
   */
  | "viewer"
  /**
   * Also reads manifests, plans, applies and deletes applications, removes nodes that are gone, and releases
   * brakes.
   */
  | "operator"
  /**
   * Also manages tokens and the fleet's rules, reads the audit trail and injects faults.
   */
  | "admin";
/**
 * State of a certificate.
 */
export type CertState =
  /**
   * Valid.
   */
  | "Valid"
  /**
   * Valid, and due for renewal.
   */
  | "Due"
  /**
   * Expired. The member can only use it to renew.
   */
  | "Expired"
  /**
   * It was revoked.
   */
  | "Revoked"
  /**
   * Issued by this hub, but the member has not reported since.
   */
  | "Unknown";
/**
 * The kind of a [`Subject`].
 */
export type SubjectKind =
  /**
   * A cluster.
   */
  | "Cluster"
  /**
   * A node.
   */
  | "Node"
  /**
   * An application.
   */
  | "App"
  /**
   * A replica.
   */
  | "Replica"
  /**
   * A hub.
   */
  | "Hub";
/**
 * Severity of an event.
 */
export type EventType =
  /**
   * Informational.
   */
  | "Normal"
  /**
   * Needs attention.
   */
  | "Warning";
/**
 * The reason why a channel has refused or ended a connection, or dropped a datagram.
 */
export type LossReason =
  /**
   * The agent cannot listen at the channel's address.
   */
  | "NoEntrance"
  /**
   * The caller is no copy of the sender.
   */
  | "Stranger"
  /**
   * The caller could not be checked, usually because it had closed its socket.
   */
  | "Unchecked"
  /**
   * The sender's agent carries as many connections as it can.
   */
  | "TooManyFlows"
  /**
   * No copy of the receiver was known and ready in time.
   */
  | "NoReceiver"
  /**
   * No node of the receiver answers.
   */
  | "Unreachable"
  /**
   * The receiver's node has refused, for example because nothing listens on the port.
   */
  | "Refused"
  /**
   * Residency forbids it.
   */
  | "Forbidden"
  /**
   * The connection between the agents broke while it was in use.
   */
  | "Broken"
  /**
   * The socket that a datagram was meant for had been closed.
   */
  | "SocketClosed"
  /**
   * The socket that a datagram was meant for had no room for it.
   */
  | "SocketFull"
  /**
   * Datagrams came faster than the channel carries them.
   */
  | "Overload"
  /**
   * A datagram is too long for the address family at the other end.
   */
  | "TooLong"
  /**
   * A UDP flow made room for a new one while it may have been waiting for an answer.
   */
  | "Displaced"
  /**
   * A reason of a later version.
   */
  | "Other";
/**
 * The state of the way to a channel's receivers, the best first.
 */
export type TrafficStatus =
  /**
   * A receiver's node answers.
   */
  | "Up"
  /**
   * A receiver is known, and no connection has needed it lately.
   */
  | "Idle"
  /**
   * No receiver's node answers.
   */
  | "Down"
  /**
   * No copy of the receiver is known.
   */
  | "NoReceiver";
/**
 * Status of a cluster.
 */
export type ClusterStatus =
  /**
   * The lead is reachable and every node is ready.
   */
  | "Ready"
  /**
   * The lead is reachable and some node is not ready.
   */
  | "Degraded"
  /**
   * The cluster has no lead.
   */
  | "NoLead"
  /**
   * No member of the cluster is reachable.
   */
  | "Unknown";
/**
 * A candidate's answer to a request for a bid.
 */
export type BidAnswer =
  /**
   * The candidate can run the replica.
   */
  | "Yes"
  /**
   * The candidate cannot run the replica.
   */
  | "No"
  /**
   * The candidate did not answer in time.
   */
  | "Silent";
/**
 * The outcome for one cluster or node.
 */
export type Standing =
  /**
   * It got the replica.
   */
  | "Chosen"
  /**
   * It passed every filter, and another place scored better.
   */
  | "Worse"
  /**
   * It passes every filter, and did not lose by its score.
   */
  | "Fits"
  /**
   * It fails a filter.
   */
  | "Refused"
  /**
   * It was not asked.
   */
  | "NotAsked"
  /**
   * It did not answer.
   */
  | "Silent";
/**
 * Level at which a decision was made.
 */
export type DecisionLevel =
  /**
   * The home chose a cluster.
   */
  | "Cluster"
  /**
   * The lead chose a node.
   */
  | "Node";
/**
 * Outcome of a check.
 */
export type Verdict =
  /**
   * The check passed.
   */
  | "Ok"
  /**
   * Working, but degraded or about to fail.
   */
  | "Warning"
  /**
   * The check failed.
   */
  | "Failed";
/**
 * The relation that an edge states.
 */
export type EdgeKind =
  /**
   * A copy of the service is bound to the source.
   */
  | "Feeds"
  /**
   * The service needs the class, and none of its copies has such a source.
   */
  | "NeededBy"
  /**
   * A channel leads from one service to the other. It binds both to the same regions.
   */
  | "Channel"
  /**
   * As `Channel`, but an admin has released it, so it may lead out of those regions.
   */
  | "ReleasedChannel"
  /**
   * The service has a copy on the node.
   */
  | "RunsOn";
/**
 * The kind of thing that a vertex stands for.
 */
export type VertexKind =
  /**
   * A source that a copy is bound to.
   */
  | "Source"
  /**
   * All other sources of a class.
   */
  | "Class"
  /**
   * A service.
   */
  | "Service"
  /**
   * A node that runs a copy.
   */
  | "Place";
/**
 * Source of a link's figures.
 */
export type LinkSource =
  /**
   * Measured by the member at the near end.
   */
  | "Measured"
  /**
   * The round-trip time is estimated from the network coordinates of both ends.
   */
  | "Estimated"
  /**
   * No figures are available.
   */
  | "Unknown";
/**
 * Status of a link.
 */
export type LinkStatus =
  /**
   * The remote member answers.
   */
  | "Up"
  /**
   * An answer is overdue.
   */
  | "Silent"
  /**
   * The remote member is considered dead.
   */
  | "Down"
  /**
   * The connection is no longer kept open; the measurements are old.
   */
  | "Idle"
  /**
   * There never was a connection.
   */
  | "Unmeasured";
/**
 * State of a cluster's gate, or `Learner` for the training hub's row.
 */
export type ModelState =
  /**
   * Learning is disabled in the cluster.
   */
  | "Off"
  /**
   * There is no model to evaluate yet.
   */
  | "NoModel"
  /**
   * Forecasts are made and evaluated, but do not affect placement.
   */
  | "Shadow"
  /**
   * Forecasts contribute to placement scores.
   */
  | "Active"
  /**
   * The row is about a hub or a lead that trains, or that sums the updates of sites.
   */
  | "Learner";
/**
 * The way in which a model was trained.
 */
export type ModelOrigin =
  /**
   * On public data. It is part of the program.
   */
  | "Shipped"
  /**
   * By a hub, on the summaries of nodes.
   */
  | "Hub"
  /**
   * By a group of sites, in rounds with masked updates.
   */
  | "Federated"
  /**
   * By one site, on its own data.
   */
  | "Site"
  /**
   * In a way of a later version.
   */
  | "Other";
/**
 * Origin of a fact.
 */
export type FactSource =
  /**
   * Discovered by the node.
   */
  | "Discovered"
  /**
   * Declared by an operator.
   */
  | "Declared";
/**
 * Status of a node.
 */
export type NodeStatus =
  /**
   * Accepts work.
   */
  | "Ready"
  /**
   * Reachable, but does not accept work.
   */
  | "NotReady"
  /**
   * Has not finished joining.
   */
  | "Joining"
  /**
   * Cannot reach any other member.
   */
  | "CutOff"
  /**
   * Not reachable.
   */
  | "Unknown";
/**
 * A moment of a placement.
 */
export type PlacementStepName =
  /**
   * The home asked clusters for bids.
   */
  | "Bid"
  /**
   * The home chose the cluster, and offered it the replica.
   */
  | "Offer"
  /**
   * The lead chose the node, and asked it to reserve.
   */
  | "Reserve"
  /**
   * The node committed to the copy.
   */
  | "Commit"
  /**
   * The copy was first ready.
   */
  | "Ready";
/**
 * The treatment of a topic at the border of a private cluster.
 */
export type Fate =
  /**
   * It leaves as from any cluster.
   */
  | "Leaves"
  /**
   * It leaves without the parts that come from measured use.
   */
  | "Reduced"
  /**
   * It leaves under a mask, which comes off only in the sum over several clusters.
   */
  | "Masked"
  /**
   * It does not leave.
   */
  | "Stays";
/**
 * Phase of a replica.
 */
export type ReplicaPhase =
  /**
   * No node is chosen.
   */
  | "Pending"
  /**
   * A node was asked to reserve resources.
   */
  | "Reserving"
  /**
   * Its processes are being started.
   */
  | "Starting"
  /**
   * Its processes run.
   */
  | "Running"
  /**
   * Its processes were asked to stop.
   */
  | "Stopping"
  /**
   * It exited and will not be restarted. With `nextRunAt`: it is a job that waits for its time.
   */
  | "Finished"
  /**
   * It failed and will not be restarted for now.
   */
  | "Failed"
  /**
   * Its node is considered lost.
   */
  | "Lost"
  /**
   * There is no recent report of it.
   */
  | "Unknown";
/**
 * Names, each of which may end in `*`.
 */
export type Patterns = string[];
/**
 * Quality of service of an application. Defaults to `BestEffort`.
 */
export type QosClass =
  /**
   * Highest priority.
   */
  | "Gold"
  /**
   * Higher priority than best effort.
   */
  | "Silver"
  /**
   * Lowest priority; uses the remaining capacity.
   */
  | "BestEffort";
export type SecurityStandard = "baseline" | "privileged";
/**
 * The result of a run.
 */
export type RunResult =
  /**
   * It is under way, or waits for a retry.
   */
  | "Running"
  /**
   * All its containers have exited with status 0.
   */
  | "Succeeded"
  /**
   * It has failed, and had no retries.
   */
  | "Failed"
  /**
   * It has not ended within its `activeDeadlineSeconds`.
   */
  | "DeadlineExceeded"
  /**
   * It has failed in every try that its `backoffLimit` allows.
   */
  | "BackoffLimitExceeded"
  /**
   * It was cut off. It begins anew, unless the replica is no longer wanted.
   */
  | "Stopped";
/**
 * The reason why a run was cut off.
 */
export type StopCause =
  /**
   * Its lead has ordered it: for a preemption, because the replica was taken away, or because the copy did not
   * get to work before a change or a drain.
   */
  | "Ordered"
  /**
   * Its lead has ordered it, and the next run is that of a `codeco restart`.
   */
  | "Restart"
  /**
   * Its node's lease has ended.
   */
  | "LeaseExpired"
  /**
   * Its node has evicted or refused it.
   */
  | "Evicted"
  /**
   * Its processes or its pod were lost, as in a reboot.
   */
  | "Lost";
/**
 * The cause of a run.
 */
export type RunTrigger =
  /**
   * A time of its schedule.
   */
  | "Schedule"
  /**
   * A new or changed manifest.
   */
  | "Apply"
  /**
   * `codeco restart`.
   */
  | "Restart"
  /**
   * `codeco run`.
   */
  | "Run";
/**
 * The kind of a scaler's problem, and the reason of the condition `ScalingActive`.
 */
export type ScalingFault =
  /**
   * The load cannot be read.
   */
  | "SignalMissing"
  /**
   * The load of some copies cannot be read.
   */
  | "SignalPartial"
  /**
   * The load has not been measured anew.
   */
  | "SignalStale"
  /**
   * The load is no number, is negative, or is beyond belief.
   */
  | "SignalAbsurd"
  /**
   * Callers can reach the service without an agent, which would count them.
   */
  | "CallersUnseen"
  /**
   * No node has room for a replica that the load needs.
   */
  | "NoRoom"
  /**
   * A replica that the load needs does not get ready.
   */
  | "ReplicaNotReady"
  /**
   * The cluster's lead is of a release that does not scale.
   */
  | "LeadTooOld"
  /**
   * A kind of a later version.
   */
  | "Other";
/**
 * The party that answers at an endpoint.
 */
export type EndpointKind =
  /**
   * The load balancer of a Kubernetes cluster.
   */
  | "LoadBalancer"
  /**
   * A node, for any ready copy.
   */
  | "NodePort"
  /**
   * One copy itself.
   */
  | "Replica";
/**
 * Protocol of a port. Defaults to `TCP`.
 */
export type PortProtocol =
  /**
   * TCP.
   */
  | "TCP"
  /**
   * UDP.
   */
  | "UDP"
  /**
   * SCTP.
   */
  | "SCTP";
/**
 * Authority of the fleet over pods that it does not manage. Each level includes the previous ones.
 */
export type Authority =
  /**
   * Only observe, and report the placements that the fleet would have made.
   */
  | "observe"
  /**
   * Schedule pods that name this scheduler.
   */
  | "place"
  /**
   * Also preempt pods for more important ones.
   */
  | "move";
/**
 * The cause of a trouble.
 */
export type AttentionCause =
  /**
   * A new version has failed, and its rollout does not go on.
   */
  | "RolloutStopped"
  /**
   * The last run of a job has failed.
   */
  | "RunFailed"
  /**
   * A home has taken a failed version back.
   */
  | "RolledBack"
  /**
   * Replicas have failed, or were lost with their nodes.
   */
  | "AppsShort"
  /**
   * Replicas find no place.
   */
  | "AppsWaiting"
  /**
   * Replicas wait for the nodes that have their data.
   */
  | "AppsAwaitData"
  /**
   * Scaled services cannot follow their load.
   */
  | "ScalingImpaired"
  /**
   * Replicas fail to reach Services, or nodes cannot open their node ports.
   */
  | "ServicesUnreachable"
  /**
   * Residency forbids channels. Only `codeco status` adds this cause, from the list of channels.
   */
  | "ChannelsForbidden"
  /**
   * Clusters are not heard.
   */
  | "ClustersSilent"
  /**
   * Clusters have no lead.
   */
  | "NoLead"
  /**
   * Leads have suspended failover.
   */
  | "Braked"
  /**
   * Nodes of clusters that are heard do not answer.
   */
  | "NodesDown"
  /**
   * Nodes answer, but take no work or report a problem of their machine.
   */
  | "NodesNotReady"
  /**
   * Certificates should have been renewed by now.
   */
  | "CertificatesExpiring"
  /**
   * A hub is not heard.
   */
  | "HubSilent";
/**
 * The health of a cluster.
 */
export type ClusterHealth =
  /**
   * It has a lead, and every node is ready.
   */
  | "Well"
  /**
   * It is heard, but has no lead, an engaged brake, or a node that is not ready.
   */
  | "Degraded"
  /**
   * It was heard, and is not now. It may run on by itself.
   */
  | "Silent"
  /**
   * The member that answers cannot know.
   */
  | "Unknown";

export interface Api {
  routes: Routes;
  update: UpdateView;
  failure: ErrorBody;
}
export interface Routes {
  "/actors": {
    parameters: {
      app?: string;
      cluster?: string;
      continue?: string;
      limit?: number;
      namespace?: string;
      node?: string;
      replica?: string;
      search?: string;
      selector?: string;
      since?: number;
      source?: string;
      state?: string;
    };
    answer: ActorViewList;
  };
  "/actors/tree": {
    parameters: {
      member?: string;
    };
    answer: ActorTreeView;
  };
  "/actors/worst": {
    parameters: {
      cluster?: string;
    };
    answer: ActorGroupViewList;
  };
  "/apps": {
    parameters: {
      app?: string;
      cluster?: string;
      columns?: string;
      continue?: string;
      countBy?: string;
      limit?: number;
      namespace?: string;
      node?: string;
      replica?: string;
      search?: string;
      selector?: string;
      since?: number;
      source?: string;
      state?: string;
      where?: string;
    };
    answer: AppViewList;
  };
  "/apps/{namespace}/{name}/values": {
    parameters: {
      namespace: string;
      name: string;
    };
    answer: ValuesViewList;
  };
  "/audit": {
    parameters: {
      limit?: number;
      name?: string;
      node?: string;
      since?: number;
    };
    answer: AuditEntryList;
  };
  "/ca": {
    parameters: {
      [k: string]: never;
    };
    answer: CaView;
  };
  "/ca/api": {
    parameters: {
      [k: string]: never;
    };
    answer: ApiAuthorityView;
  };
  "/certs": {
    parameters: {
      app?: string;
      cluster?: string;
      continue?: string;
      limit?: number;
      namespace?: string;
      node?: string;
      replica?: string;
      search?: string;
      selector?: string;
      since?: number;
      source?: string;
      state?: string;
    };
    answer: CertViewList;
  };
  "/changes": {
    parameters: {
      app?: string;
      cluster?: string;
      limit?: number;
      namespace?: string;
      node?: string;
      search?: string;
      since?: number;
      until?: number;
    };
    answer: ChangesView;
  };
  "/channels": {
    parameters: {
      app?: string;
      cluster?: string;
      continue?: string;
      limit?: number;
      namespace?: string;
      node?: string;
      replica?: string;
      search?: string;
      selector?: string;
      since?: number;
      source?: string;
      state?: string;
    };
    answer: TrafficViewList;
  };
  "/clusters": {
    parameters: {
      app?: string;
      cluster?: string;
      continue?: string;
      limit?: number;
      namespace?: string;
      node?: string;
      replica?: string;
      search?: string;
      selector?: string;
      since?: number;
      source?: string;
      state?: string;
    };
    answer: ClusterViewList;
  };
  "/clusters/{cluster}/rebalance": {
    parameters: {
      cluster: string;
      moves?: number;
    };
    answer: RebalanceView;
  };
  "/decisions": {
    parameters: {
      app?: string;
      cluster?: string;
      continue?: string;
      limit?: number;
      namespace?: string;
      node?: string;
      replica?: string;
      search?: string;
      selector?: string;
      since?: number;
      source?: string;
      state?: string;
    };
    answer: DecisionViewList;
  };
  "/decisions/{namespace}/{id}": {
    parameters: {
      namespace: string;
      id: string;
    };
    answer: DecisionView;
  };
  "/doctor": {
    parameters: {
      app?: string;
      cluster?: string;
      continue?: string;
      limit?: number;
      namespace?: string;
      node?: string;
      replica?: string;
      search?: string;
      selector?: string;
      since?: number;
      source?: string;
      state?: string;
    };
    answer: DoctorView;
  };
  "/endpoints": {
    parameters: {
      [k: string]: never;
    };
    answer: EndpointViewList;
  };
  "/events": {
    parameters: {
      app?: string;
      cluster?: string;
      continue?: string;
      limit?: number;
      namespace?: string;
      node?: string;
      replica?: string;
      search?: string;
      selector?: string;
      since?: number;
      source?: string;
      state?: string;
    };
    answer: EventViewList;
  };
  "/graph": {
    parameters: {
      app?: string;
      cluster?: string;
      continue?: string;
      limit?: number;
      namespace?: string;
      node?: string;
      replica?: string;
      search?: string;
      selector?: string;
      since?: number;
      source?: string;
      state?: string;
    };
    answer: GraphView;
  };
  "/history/{namespace}/{name}": {
    parameters: {
      namespace: string;
      name: string;
    };
    answer: RevisionViewList;
  };
  "/links": {
    parameters: {
      app?: string;
      cluster?: string;
      continue?: string;
      limit?: number;
      namespace?: string;
      node?: string;
      replica?: string;
      search?: string;
      selector?: string;
      since?: number;
      source?: string;
      state?: string;
    };
    answer: LinkViewList;
  };
  "/logs/{namespace}/{app}/{service}/{index}": {
    parameters: {
      namespace: string;
      app: string;
      service: string;
      index: number;
      after?: string;
      container?: string;
      tailBytes?: number;
      tailLines?: number;
    };
    answer: unknown;
  };
  "/logs/{namespace}/{app}/{service}/{index}/page": {
    parameters: {
      namespace: string;
      app: string;
      service: string;
      index: number;
      after?: string;
      container?: string;
      node?: string;
      previous?: boolean;
      sinceSeconds?: number;
      tailBytes?: number;
      tailLines?: number;
      timestamps?: boolean;
      until?: number;
      wholeLines?: boolean;
    };
    answer: LogPage;
  };
  "/manifests": {
    parameters: {
      app?: string;
      cluster?: string;
      continue?: string;
      limit?: number;
      namespace?: string;
      node?: string;
      replica?: string;
      search?: string;
      selector?: string;
      since?: number;
      source?: string;
      state?: string;
    };
    answer: AnyValueList;
  };
  "/models": {
    parameters: {
      app?: string;
      cluster?: string;
      continue?: string;
      limit?: number;
      namespace?: string;
      node?: string;
      replica?: string;
      search?: string;
      selector?: string;
      since?: number;
      source?: string;
      state?: string;
    };
    answer: ModelViewList;
  };
  "/models/export": {
    parameters: {
      cluster?: string;
      version?: number;
    };
    answer: ModelExport;
  };
  "/models/versions": {
    parameters: {
      cluster?: string;
    };
    answer: ModelVersionViewList;
  };
  "/nodes": {
    parameters: {
      app?: string;
      cluster?: string;
      columns?: string;
      continue?: string;
      countBy?: string;
      limit?: number;
      namespace?: string;
      node?: string;
      replica?: string;
      search?: string;
      selector?: string;
      since?: number;
      source?: string;
      state?: string;
      where?: string;
    };
    answer: NodeViewList;
  };
  "/openapi.json": {
    parameters: {
      [k: string]: never;
    };
    answer: {
      [k: string]: unknown;
    };
  };
  "/placements/{namespace}/{app}/{service}/{index}": {
    parameters: {
      namespace: string;
      app: string;
      service: string;
      index: number;
    };
    answer: PlacementView;
  };
  "/placements/{namespace}/{app}/{service}/{index}/what-if": {
    parameters: {
      namespace: string;
      app: string;
      service: string;
      index: number;
      profile?: Profile;
      without?: string;
    };
    answer: WhatIfView;
  };
  "/placements/{namespace}/{app}/{service}/{index}/why-not": {
    parameters: {
      namespace: string;
      app: string;
      service: string;
      index: number;
      cluster?: string;
      elsewhere?: boolean;
      node?: string;
    };
    answer: WhyNotView;
  };
  "/privacy": {
    parameters: {
      app?: string;
      cluster?: string;
      continue?: string;
      limit?: number;
      namespace?: string;
      node?: string;
      replica?: string;
      search?: string;
      selector?: string;
      since?: number;
      source?: string;
      state?: string;
    };
    answer: PrivacyView;
  };
  "/recommendations": {
    parameters: {
      app?: string;
      cluster?: string;
      continue?: string;
      limit?: number;
      namespace?: string;
      node?: string;
      replica?: string;
      search?: string;
      selector?: string;
      since?: number;
      source?: string;
      state?: string;
    };
    answer: RecommendationViewList;
  };
  "/replicas": {
    parameters: {
      app?: string;
      cluster?: string;
      columns?: string;
      continue?: string;
      countBy?: string;
      limit?: number;
      namespace?: string;
      node?: string;
      replica?: string;
      search?: string;
      selector?: string;
      since?: number;
      source?: string;
      state?: string;
      where?: string;
    };
    answer: ReplicaViewList;
  };
  "/rules": {
    parameters: {
      [k: string]: never;
    };
    answer: RulesView;
  };
  "/runs": {
    parameters: {
      app?: string;
      cluster?: string;
      continue?: string;
      limit?: number;
      namespace?: string;
      node?: string;
      replica?: string;
      search?: string;
      selector?: string;
      since?: number;
      source?: string;
      state?: string;
    };
    answer: RunViewList;
  };
  "/scalers": {
    parameters: {
      app?: string;
      cluster?: string;
      continue?: string;
      limit?: number;
      namespace?: string;
      node?: string;
      replica?: string;
      search?: string;
      selector?: string;
      since?: number;
      source?: string;
      state?: string;
    };
    answer: ScalerViewList;
  };
  "/scalers/{namespace}/{app}/{service}": {
    parameters: {
      namespace: string;
      app: string;
      service: string;
    };
    answer: ScalerViewList;
  };
  "/service-endpoints": {
    parameters: {
      app?: string;
      cluster?: string;
      continue?: string;
      limit?: number;
      namespace?: string;
      node?: string;
      replica?: string;
      search?: string;
      selector?: string;
      since?: number;
      source?: string;
      state?: string;
    };
    answer: ServiceEndpointViewList;
  };
  "/service-endpoints/prometheus": {
    parameters: {
      app?: string;
      cluster?: string;
      continue?: string;
      limit?: number;
      namespace?: string;
      node?: string;
      replica?: string;
      search?: string;
      selector?: string;
      since?: number;
      source?: string;
      state?: string;
    };
    answer: TargetGroup[];
  };
  "/shadows": {
    parameters: {
      app?: string;
      cluster?: string;
      continue?: string;
      limit?: number;
      namespace?: string;
      node?: string;
      replica?: string;
      search?: string;
      selector?: string;
      since?: number;
      source?: string;
      state?: string;
    };
    answer: ShadowViewList;
  };
  "/sign-in": {
    parameters: {
      [k: string]: never;
    };
    answer: SignInView;
  };
  "/source-classes": {
    parameters: {
      [k: string]: never;
    };
    answer: ClassDocumentList;
  };
  "/sources": {
    parameters: {
      app?: string;
      cluster?: string;
      columns?: string;
      continue?: string;
      countBy?: string;
      limit?: number;
      namespace?: string;
      node?: string;
      replica?: string;
      search?: string;
      selector?: string;
      since?: number;
      source?: string;
      state?: string;
      where?: string;
    };
    answer: SourceViewList;
  };
  "/summary": {
    parameters: {
      at?: number;
    };
    answer: SummaryView;
  };
  "/summary/apps": {
    parameters: {
      app?: string;
      at?: number;
      cluster?: string;
      continue?: string;
      limit?: number;
      namespace?: string;
      node?: string;
      search?: string;
      state?: string;
    };
    answer: AppRowList;
  };
  "/summary/nodes": {
    parameters: {
      app?: string;
      at?: number;
      cluster?: string;
      continue?: string;
      limit?: number;
      namespace?: string;
      node?: string;
      search?: string;
      state?: string;
    };
    answer: NodeRowList;
  };
  "/summary/replicas": {
    parameters: {
      app?: string;
      at?: number;
      cluster?: string;
      continue?: string;
      limit?: number;
      namespace?: string;
      node?: string;
      search?: string;
      state?: string;
    };
    answer: ReplicaRowList;
  };
  "/tokens": {
    parameters: {
      [k: string]: never;
    };
    answer: TokenViewList;
  };
  "/usage": {
    parameters: {
      app?: string;
      cluster?: string;
      continue?: string;
      limit?: number;
      namespace?: string;
      node?: string;
      replica?: string;
      search?: string;
      selector?: string;
      since?: number;
      source?: string;
      state?: string;
    };
    answer: ReplicaUsageViewList;
  };
  "/usage/nodes": {
    parameters: {
      app?: string;
      cluster?: string;
      continue?: string;
      limit?: number;
      namespace?: string;
      node?: string;
      replica?: string;
      search?: string;
      selector?: string;
      since?: number;
      source?: string;
      state?: string;
    };
    answer: NodeUsageViewList;
  };
  "/usage/services": {
    parameters: {
      app?: string;
      cluster?: string;
      continue?: string;
      limit?: number;
      namespace?: string;
      node?: string;
      replica?: string;
      search?: string;
      selector?: string;
      since?: number;
      source?: string;
      state?: string;
    };
    answer: ServiceUsageViewList;
  };
  "/version": {
    parameters: {
      [k: string]: never;
    };
    answer: VersionView;
  };
  "/watch": {
    parameters: {
      after?: string;
    };
    answer: unknown;
  };
  "/whoami": {
    parameters: {
      [k: string]: never;
    };
    answer: WhoAmIView;
  };
}
/**
 * A list returned by the API.
 */
export interface ActorViewList {
  /**
   * Set if more elements may follow: the value of `continue` in the request for the next page.
   */
  continue?: string | null;
  /**
   * Elements.
   */
  items: ActorView[];
  /**
   * Kind of the elements, followed by `List`.
   */
  kind: string;
  /**
   * The result of `where`, `columns` and `countBy`, if the request had any.
   */
  query?: QueryView | null;
  /**
   * Members that did not answer. If there are any, the list is incomplete.
   */
  warnings?: string[];
}
/**
 * An actor of a process. Totals count from the start of the process, and times are those of the last one to two
 * minutes.
 */
export interface ActorView {
  /**
   * Time that it has spent on the message under way, in microseconds.
   */
  busyForUs?: number | null;
  /**
   * Panics and errors that have ended it.
   *
   * @default 0
   */
  failures: number;
  /**
   * Its most urgent trouble, as a clause that follows its name. Absent if it is well.
   */
  finding?: string | null;
  /**
   * Messages handled. For a task without messages, its wake-ups.
   */
  handled: number;
  /**
   * Messages handled per second in the last minute.
   *
   * @default 0
   */
  handledPerSecond: number;
  /**
   * Median time of its handler, in microseconds.
   */
  handlerP50Us?: number | null;
  /**
   * 99th percentile of the time of its handler, in microseconds.
   */
  handlerP99Us?: number | null;
  /**
   * Error of the most recent failure, which may be that of an earlier process.
   */
  lastError?: string | null;
  /**
   * Time of that failure.
   */
  lastFailureAt?: WallTime | null;
  /**
   * Most messages that may wait. Absent if it takes none, or only ticks.
   */
  mailboxCapacity?: number | null;
  /**
   * Messages waiting.
   */
  mailboxDepth: number;
  /**
   * Member whose process runs the actor.
   */
  member: string;
  /**
   * Name.
   */
  name: string;
  /**
   * Time at which its supervisor starts it again.
   */
  nextRetryAt?: WallTime | null;
  /**
   * The actor's supervisor; absent for the root.
   */
  parent?: string | null;
  /**
   * Number of restarts: after a failure, with its supervisor, or by an operator's order.
   */
  restarts: number;
  /**
   * Messages refused because the mailbox was full.
   *
   * @default 0
   */
  shed: number;
  state: ActorState;
  /**
   * The kind of that finding.
   */
  trouble?: ActorTrouble | null;
  /**
   * Median time that messages waited in the mailbox, in microseconds.
   */
  waitP50Us?: number | null;
  /**
   * 99th percentile of the time that messages waited in the mailbox, in microseconds.
   */
  waitP99Us?: number | null;
}
/**
 * The result of `where`, `columns` and `countBy` for the items that one page has looked at.
 */
export interface QueryView {
  /**
   * The expressions of `columns` or `countBy`.
   */
  columns?: string[];
  /**
   * The numbers of matches by the values of `countBy`, the largest first.
   */
  counts?: GroupCount[];
  /**
   * Items for which `where` is true; all, without it.
   */
  matched: number;
  /**
   * Items for which it is false.
   */
  notMatched: number;
  /**
   * The values of `columns` for each match. An unknown one is `null`.
   */
  rows?: unknown[][];
  /**
   * The clusters that are not heard. Their items are judged as they were last reported.
   */
  silent?: SilentSite[];
  /**
   * Items that lack a field which it needs, or for which it has failed.
   */
  unknown: number;
}
/**
 * The matches that have the same values.
 */
export interface GroupCount {
  /**
   * Number of matches.
   */
  count: number;
  /**
   * One value for each expression. An unknown one is `null`.
   */
  values: unknown[];
}
/**
 * A cluster of which no node is heard.
 */
export interface SilentSite {
  /**
   * Time since any of its nodes was last heard.
   */
  ageMs: number;
  /**
   * Name.
   */
  cluster: string;
}
/**
 * The actors of one member.
 */
export interface ActorTreeView {
  /**
   * Each supervisor, directly followed by the actors below it.
   */
  actors: ActorDetailView[];
  at: WallTime;
  /**
   * `CLUSTER/NODE`, or the name of a hub.
   */
  member: string;
  /**
   * The parts that this view lacks, as that of a member of an earlier version does.
   */
  warnings?: string[];
  /**
   * The length of a window, in milliseconds.
   */
  windowMs: number;
}
/**
 * An actor with its past.
 */
export interface ActorDetailView {
  actor: ActorView;
  /**
   * A few lines of its state.
   */
  facts: ActorFact[];
  /**
   * Its work since the process began, the longest first.
   */
  messages: MessageKindView[];
  /**
   * Up to sixteen of its latest failures, oldest first, also those of earlier processes.
   */
  pastFailures: ActorFailure[];
  /**
   * The last sixteen minutes, oldest first. Windows without work are left out, and the last may be under way.
   */
  windows: ActorWindow[];
}
/**
 * A line of an actor's state.
 */
export interface ActorFact {
  /**
   * A word or two, such as `role`.
   */
  name: string;
  /**
   * Plain words.
   */
  value: string;
}
/**
 * An actor's work on one kind of message.
 */
export interface MessageKindView {
  /**
   * The handler's time, in microseconds.
   */
  busyUs: number;
  /**
   * Number of messages.
   */
  handled: number;
  /**
   * The name of the message's variant. `Start` stands for the actor's starts.
   */
  kind: string;
}
/**
 * A failure of an actor.
 */
export interface ActorFailure {
  at: WallTime;
  /**
   * The beginning of the panic's or the error's text.
   */
  cause: string;
}
/**
 * An actor's work in one window of time.
 */
export interface ActorWindow {
  at: WallTime;
  /**
   * Its time at work, in microseconds.
   */
  busyUs: number;
  /**
   * Most messages in the mailbox when one was taken out, with that one.
   */
  depthMax: number;
  /**
   * Messages that it has begun to handle.
   */
  handled: number;
  /**
   * The longest wait of those messages, in microseconds.
   */
  waitMaxUs: number;
}
/**
 * A list returned by the API.
 */
export interface ActorGroupViewList {
  /**
   * Set if more elements may follow: the value of `continue` in the request for the next page.
   */
  continue?: string | null;
  /**
   * Elements.
   */
  items: ActorGroupView[];
  /**
   * Kind of the elements, followed by `List`.
   */
  kind: string;
  /**
   * The result of `where`, `columns` and `countBy`, if the request had any.
   */
  query?: QueryView | null;
  /**
   * Members that did not answer. If there are any, the list is incomplete.
   */
  warnings?: string[];
}
/**
 * The actors that have one path, on all members that have answered.
 */
export interface ActorGroupView {
  /**
   * The sum of its failures.
   */
  failures: number;
  /**
   * The fullest mailbox, from 0 to 1.
   */
  fill?: number | null;
  /**
   * Its most urgent trouble, as a clause that follows its name.
   */
  finding?: string | null;
  /**
   * The beginning of the error of its most recent failure.
   */
  lastError?: string | null;
  /**
   * Time of that failure.
   */
  lastFailureAt?: WallTime | null;
  /**
   * Number of members that have the actor.
   */
  members: number;
  /**
   * The path.
   */
  name: string;
  /**
   * The sum of its restarts.
   */
  restarts: number;
  /**
   * The kind of that finding.
   */
  trouble?: ActorTrouble | null;
  /**
   * Number of members where it does not run.
   */
  unwell: number;
  /**
   * The highest 99th percentile of the recent wait in a mailbox, in microseconds.
   */
  waitP99Us?: number | null;
  /**
   * The member where it fares worst. The remaining fields are that member's.
   */
  worstMember: string;
}
/**
 * A list returned by the API.
 */
export interface AppViewList {
  /**
   * Set if more elements may follow: the value of `continue` in the request for the next page.
   */
  continue?: string | null;
  /**
   * Elements.
   */
  items: AppView[];
  /**
   * Kind of the elements, followed by `List`.
   */
  kind: string;
  /**
   * The result of `where`, `columns` and `countBy`, if the request had any.
   */
  query?: QueryView | null;
  /**
   * Members that did not answer. If there are any, the list is incomplete.
   */
  warnings?: string[];
}
/**
 * An application.
 */
export interface AppView {
  /**
   * Channels.
   *
   * @default []
   */
  channels: ChannelView[];
  /**
   * Clusters that hold a mandate.
   */
  clusters: string[];
  /**
   * Conditions.
   *
   * @default []
   */
  conditions: Condition[];
  createdAt: WallTime;
  /**
   * Members that hold the specification on disk.
   */
  durableOn: number;
  energy: EnergyView;
  /**
   * Generation of the latest specification.
   */
  generation: number;
  /**
   * Overall health. Members of 0.3.0 do not report it.
   */
  health?: AppHealth | null;
  /**
   * The application's home, if it is not the member that served the request.
   */
  home?: string | null;
  /**
   * Effective intents, with defaults filled in.
   *
   * @default []
   */
  intents: IntentView[];
  /**
   * The labels of its manifest.
   */
  labels?: {
    [k: string]: string;
  };
  /**
   * Name.
   */
  name: string;
  /**
   * Namespace.
   */
  namespace: string;
  /**
   * The Kubernetes object that owns the application. Only a hub that serves its cluster reports it.
   */
  object?: ObjectView | null;
  /**
   * Generation that has been acted on.
   */
  observedGeneration: number;
  phase: AppPhase;
  /**
   * Its problems, the most serious first.
   */
  problems?: Problem[];
  profile: Profile;
  /**
   * Replicas that have completed or are waiting for their next scheduled run. They count as running in
   * `phase`.
   */
  replicasFinished?: number;
  /**
   * Replicas ready.
   */
  replicasReady: number;
  /**
   * Those of `replicasFinished` that wait for their next scheduled run, and may never have run.
   */
  replicasScheduled?: number;
  /**
   * Replicas wanted. One that is added for the load counts once it is ready, or has failed.
   */
  replicasWanted: number;
  /**
   * The automatic rollback that has made the present version, if one has.
   */
  rolledBack?: RolledBack | null;
  /**
   * Rollouts of the services that have waves or wait for a window. Only the home reports them.
   */
  rollouts?: RolloutView[];
  /**
   * Services.
   *
   * @default []
   */
  services: ServiceView[];
  /**
   * Unique id; changes if the application is deleted and created again.
   */
  uid: string;
}
/**
 * A channel of an application.
 */
export interface ChannelView {
  /**
   * True if bandwidth is reserved.
   */
  assured: boolean;
  /**
   * Minimum bandwidth in bit/s.
   */
  bandwidth?: BitsPerSecond | null;
  /**
   * Maximum one-way delay in microseconds.
   */
  delayMax?: Micros | null;
  /**
   * Sending service.
   */
  from: string;
  /**
   * Name.
   */
  name: string;
  /**
   * True if the fleet's rules let it lead out of the regions of sources.
   */
  released?: boolean;
  /**
   * Receiving service.
   */
  to: string;
  /**
   * Receiving application, if it is another one.
   */
  toApp?: string | null;
}
/**
 * One condition, as in Kubernetes.
 */
export interface Condition {
  lastTransitionTime: WallTime;
  /**
   * Human-readable explanation.
   */
  message: string;
  /**
   * Machine-readable reason, in one word.
   */
  reason: string;
  status: ConditionStatus;
  /**
   * Kind of condition, such as `Ready`.
   */
  type: string;
}
/**
 * Energy used by an application since it was first applied, on all nodes it has run on.
 */
export interface EnergyView {
  /**
   * Energy and carbon of the last 24 hours, if the hub reads a Prometheus.
   */
  lastDay?: Consumption | null;
  /**
   * Private clusters that run the application. If there are any, the total is a lower bound.
   */
  privateIn?: string[];
  /**
   * Energy and carbon by service.
   */
  services?: {
    [k: string]: Consumption;
  };
  /**
   * Nodes that run the application but cannot measure its energy. If there are any, the total is a lower
   * bound.
   *
   * @default []
   */
  unknownOn: string[];
  /**
   * Energy per measurement source. Empty means unknown, not zero.
   *
   * @default []
   */
  used: UsedEnergy[];
}
/**
 * An amount of energy, and the carbon dioxide emitted for it.
 */
export interface Consumption {
  micrograms: MicroGrams;
  microjoules: MicroJoules;
  microjoulesWithoutIntensity: MicroJoules;
}
/**
 * Energy according to one measurement source.
 */
export interface UsedEnergy {
  microjoules: MicroJoules;
  source: EnergySource;
}
/**
 * One effective intent of an application.
 */
export interface IntentView {
  /**
   * Effect of the value.
   */
  effect: string;
  /**
   * Manifest field, relative to `spec`. Per-service rules include the service name.
   */
  field: string;
  /**
   * Value of the field, or its default.
   */
  value: string;
}
/**
 * A `CodecoApp` object in Kubernetes, which is the only writer of its application.
 */
export interface ObjectView {
  /**
   * The author, time and reason of a change that has bypassed the object. It stands until the object changes.
   */
  bypass?: string | null;
  /**
   * Name.
   */
  name: string;
  /**
   * Namespace.
   */
  namespace: string;
}
/**
 * A problem of an application. One entry stands for all replicas of a service that have the same reason.
 */
export interface Problem {
  /**
   * The reason behind this one, such as the failure of a stopped rollout's new version.
   */
  cause?: StatusReason | null;
  /**
   * That replica's cluster.
   */
  cluster?: string | null;
  /**
   * The command with which that step begins.
   */
  command?: string | null;
  /**
   * The evidence, as a node or the home reports it.
   */
  detail?: string | null;
  /**
   * Index of the first affected replica.
   */
  index?: number | null;
  /**
   * A sentence that names the problem and its object.
   */
  message: string;
  /**
   * The next step.
   */
  next?: string | null;
  /**
   * That replica's node.
   */
  node?: string | null;
  reason: StatusReason;
  /**
   * The affected service.
   */
  service?: string | null;
  /**
   * The time at which it began, if that is known.
   */
  since?: WallTime | null;
}
/**
 * An automatic rollback.
 */
export interface RolledBack {
  /**
   * The generation whose rollout has failed.
   */
  failedGeneration: number;
  /**
   * A hash of the failed manifest without its numbers of replicas.
   */
  failedManifest: string;
  /**
   * The service that has failed, and its clusters, in words.
   */
  reason: string;
  /**
   * The generation whose manifest was restored.
   */
  restoredGeneration: number;
}
/**
 * The rollout of one service.
 */
export interface RolloutView {
  /**
   * Clusters that have a replica of the service.
   */
  clusters: number;
  /**
   * Clusters that have this generation.
   */
  clustersUpdated: number;
  /**
   * The reason for ignoring windows, while it applies.
   */
  emergency?: string | null;
  /**
   * The generation that the application goes back to by itself if this rollout fails.
   */
  fallsBackTo?: number | null;
  /**
   * Generation that is being rolled out.
   */
  generation: number;
  /**
   * Human-readable explanation of the phase.
   */
  message: string;
  phase: RolloutPhase;
  /**
   * The service.
   */
  service: string;
  /**
   * The other clusters, the most urgent first.
   *
   * @default []
   */
  sites: SiteView[];
  /**
   * Current wave, from 1; 0 without waves.
   */
  wave: number;
  /**
   * Number of waves.
   */
  waves: number;
}
/**
 * A cluster that does not run the newest version of a service, or is not known to.
 */
export interface SiteView {
  /**
   * Name.
   */
  cluster: string;
  /**
   * Details about the state.
   */
  message?: string;
  /**
   * Time at which its closed window opens.
   */
  opensAt?: WallTime | null;
  state: SiteState;
}
/**
 * A service of an application.
 */
export interface ServiceView {
  /**
   * The limits between which the number of replicas follows the load; with `each`, those of each cluster.
   */
  autoscale?: ScalingLimits | null;
  /**
   * The regions that it has inherited from sources, by its own needs or over channels.
   */
  boundRegions?: string[];
  /**
   * The data that each replica keeps on its node, if any.
   */
  data?: DataView | null;
  /**
   * The kind of place that gets one replica each; absent for a service with a number of replicas.
   */
  each?: Each | null;
  /**
   * The kind of job; absent for a service that is not meant to end.
   */
  job?: JobKind | null;
  /**
   * The labels of its pods.
   */
  labels?: {
    [k: string]: string;
  };
  /**
   * Name.
   */
  name: string;
  partitionPolicy: Partition;
  /**
   * Replicas ready.
   */
  replicasReady: number;
  /**
   * Replicas wanted.
   */
  replicasWanted: number;
  resources: Resources;
  /**
   * The classes of which each copy needs or prefers a source.
   */
  sourceClasses?: string[];
}
/**
 * The limits of a scaled service.
 */
export interface ScalingLimits {
  /**
   * Most replicas.
   */
  max: number;
  /**
   * Fewest replicas.
   */
  min: number;
}
/**
 * The data that a replica keeps on its node.
 */
export interface DataView {
  /**
   * True if each replica belongs to one cluster (`each: cluster`), and so never starts in another.
   *
   * @default false
   */
  pinned: boolean;
  policy: DataPolicy;
  /**
   * The claims and host paths, in words.
   */
  volumes: string;
}
/**
 * An amount of each resource. A missing extended resource counts as zero.
 */
export interface Resources {
  cpu: MilliCpu;
  /**
   * Extended resources by full name, in whole units.
   */
  extended?: {
    [k: string]: number;
  };
  memory: Bytes;
}
/**
 * A list returned by the API.
 */
export interface ValuesViewList {
  /**
   * Set if more elements may follow: the value of `continue` in the request for the next page.
   */
  continue?: string | null;
  /**
   * Elements.
   */
  items: ValuesView[];
  /**
   * Kind of the elements, followed by `List`.
   */
  kind: string;
  /**
   * The result of `where`, `columns` and `countBy`, if the request had any.
   */
  query?: QueryView | null;
  /**
   * Members that did not answer. If there are any, the list is incomplete.
   */
  warnings?: string[];
}
/**
 * The three values of one service.
 */
export interface ValuesView {
  compliance: ServiceCompliance;
  /**
   * Absent if the service needs no source.
   */
  freshness?: Freshness | null;
  /**
   * Absent if it has no replica, or was not judged.
   */
  portability?: Portability | null;
  /**
   * The service.
   */
  service: string;
}
/**
 * The compliance of the nodes that run a service.
 */
export interface ServiceCompliance {
  /**
   * The application's `complianceClass`.
   */
  demanded: string;
  /**
   * The rules that any of them fails.
   *
   * @default []
   */
  failedRules: string[];
  /**
   * The lowest level of those nodes; `None` for one that declares none. Absent if no copy is known.
   */
  level?: string | null;
  /**
   * False if one of them is below the demanded level.
   */
  met: boolean;
}
/**
 * The state of the sources that a service's copies are bound to.
 */
export interface Freshness {
  /**
   * Number of those that are fresh.
   */
  fresh: number;
  /**
   * The first of the others: those that are gone, the stale ones from the oldest on, the unknown ones.
   *
   * @default []
   */
  others: SourceFreshness[];
  /**
   * Number of sources; one that several copies share counts for each.
   */
  sources: number;
}
/**
 * A source that is not fresh.
 */
export interface SourceFreshness {
  /**
   * The age divided by the period.
   */
  ageInPeriods?: number | null;
  /**
   * Age of its last data, if it is stale.
   */
  lastDataAgeMs?: number | null;
  /**
   * The node of the copy, as `CLUSTER/NODE`.
   */
  node: string;
  /**
   * The period of its class, if the member has the class.
   */
  periodMs?: number | null;
  /**
   * `CLASS/ID`.
   */
  source: string;
  state: SourceStatus;
}
/**
 * The clusters that could run a service now.
 */
export interface Portability {
  /**
   * Number of those that run it, or have a node that could.
   */
  able: number;
  /**
   * The reasons that bar the others, the most frequent first.
   *
   * @default []
   */
  bars: Bar[];
  /**
   * Number of clusters that the member knows.
   */
  clusters: number;
  /**
   * Number of those whose leads were not asked, or could not tell.
   */
  unknown: number;
}
/**
 * A reason that keeps a service out of some clusters.
 */
export interface Bar {
  /**
   * The clusters.
   */
  clusters: string[];
  /**
   * The filter that the cluster fails, or the one of its nodes that comes nearest to fitting.
   */
  reason: string;
}
/**
 * A list returned by the API.
 */
export interface AuditEntryList {
  /**
   * Set if more elements may follow: the value of `continue` in the request for the next page.
   */
  continue?: string | null;
  /**
   * Elements.
   */
  items: AuditEntry[];
  /**
   * Kind of the elements, followed by `List`.
   */
  kind: string;
  /**
   * The result of `where`, `columns` and `countBy`, if the request had any.
   */
  query?: QueryView | null;
  /**
   * Members that did not answer. If there are any, the list is incomplete.
   */
  warnings?: string[];
}
/**
 * One request.
 */
export interface AuditEntry {
  /**
   * False if it was refused for its token.
   */
  allowed: boolean;
  at: WallTime;
  /**
   * The client's address; absent for a member.
   */
  from?: string | null;
  /**
   * The member that it was sent to.
   */
  member: string;
  /**
   * Name of its token; absent without a valid one.
   */
  name?: string | null;
  /**
   * The objects that its body names.
   */
  objects?: string[];
  /**
   * Method and path.
   */
  request: string;
  /**
   * Role of that token.
   */
  role?: ApiRole | null;
  /**
   * HTTP status of the answer. Absent if the client left first; the request may still have had its effect.
   */
  status?: number | null;
  /**
   * The member that sent it, if it did not come through this member's API.
   */
  via?: string | null;
}
/**
 * The certificate authority, and the progress of a hand-over to its successor.
 */
export interface CaView {
  /**
   * Hash of the issuing authority's key.
   */
  authority: string;
  /**
   * Members that the next step waits for.
   */
  awaited: string[];
  /**
   * Certificates of the trusted authorities, in PEM.
   */
  certificates: string;
  /**
   * Hand-over stage: `none`, `madeKnown` (the successor is being announced) or `reissuing` (all members
   * get new certificates).
   */
  handover: string;
  /**
   * Number of revocations in the list.
   */
  revocations: number;
  /**
   * Version of the list of authorities and revocations.
   */
  trust: number;
  /**
   * Hashes of the keys of all authorities trusted.
   */
  trusted: string[];
}
/**
 * The authority with which ordinary clients verify one member's API.
 */
export interface ApiAuthorityView {
  /**
   * Its certificate, PEM.
   */
  certificate: string;
  /**
   * The host names and addresses that it has certified.
   */
  names: string[];
}
/**
 * A list returned by the API.
 */
export interface CertViewList {
  /**
   * Set if more elements may follow: the value of `continue` in the request for the next page.
   */
  continue?: string | null;
  /**
   * Elements.
   */
  items: CertView[];
  /**
   * Kind of the elements, followed by `List`.
   */
  kind: string;
  /**
   * The result of `where`, `columns` and `countBy`, if the request had any.
   */
  query?: QueryView | null;
  /**
   * Members that did not answer. If there are any, the list is incomplete.
   */
  warnings?: string[];
}
/**
 * A member's certificate.
 */
export interface CertView {
  /**
   * Hash of the root authority's key.
   */
  authority?: string | null;
  /**
   * True if the member's wall clock is known to be wrong.
   */
  clockUnknown: boolean;
  /**
   * Identity of the member.
   */
  id: string;
  /**
   * Signer: `authority`, or the member that issues certificates for its cluster.
   */
  issuer: string;
  /**
   * End of the member's right to issue certificates for its cluster, if it has that right.
   */
  issuesUntil?: WallTime | null;
  /**
   * Display name of the member: `CLUSTER/NODE`, or the name of a hub.
   */
  member: string;
  notAfter: WallTime;
  /**
   * Number of renewals since the member's process started.
   */
  renewals: number;
  /**
   * Time of the last renewal.
   */
  renewed?: WallTime | null;
  /**
   * Serial number, 32 hexadecimal digits.
   */
  serial?: string | null;
  state: CertState;
  /**
   * Version of the trust list (authorities and revocations) that the member uses.
   */
  trust: number;
}
/**
 * A part of a member's log of changes.
 */
export interface ChangesView {
  /**
   * The gaps of the log in the time that was asked for, oldest first.
   */
  gaps: Gap[];
  /**
   * The earliest time of which the member knows the clusters and nodes.
   */
  historySince?: WallTime | null;
  /**
   * The changes, newest first.
   */
  items: ChangeView[];
  /**
   * Reasons why the list is incomplete.
   */
  warnings: string[];
}
/**
 * A time in which a member kept no log, as while it was stopped.
 */
export interface Gap {
  from: WallTime;
  to: WallTime;
}
/**
 * A change of state.
 */
export interface ChangeView {
  at: WallTime;
  /**
   * The name of the token that has ordered it, or `Kubernetes`.
   */
  by?: string | null;
  /**
   * The state before, in a word; absent for a new object.
   */
  from?: string | null;
  /**
   * The change, in words that name its subject.
   */
  message: string;
  subject: Subject;
  /**
   * The state after, in a word.
   */
  to: string;
  type: EventType;
}
/**
 * The object of a change or of a trouble.
 */
export interface Subject {
  /**
   * The application, or that of a replica.
   */
  app?: string | null;
  /**
   * The cluster, or that of a node or replica.
   */
  cluster?: string | null;
  /**
   * The name of a hub.
   */
  hub?: string | null;
  /**
   * The index of a replica.
   */
  index?: number | null;
  kind: SubjectKind;
  /**
   * The namespace of an application or replica.
   */
  namespace?: string | null;
  /**
   * The node, or that of a replica.
   */
  node?: string | null;
  /**
   * The service of a replica.
   */
  service?: string | null;
}
/**
 * A list returned by the API.
 */
export interface TrafficViewList {
  /**
   * Set if more elements may follow: the value of `continue` in the request for the next page.
   */
  continue?: string | null;
  /**
   * Elements.
   */
  items: TrafficView[];
  /**
   * Kind of the elements, followed by `List`.
   */
  kind: string;
  /**
   * The result of `where`, `columns` and `countBy`, if the request had any.
   */
  query?: QueryView | null;
  /**
   * Members that did not answer. If there are any, the list is incomplete.
   */
  warnings?: string[];
}
/**
 * A channel, as the agent of one of its senders carries it. Counts begin when the agent starts.
 */
export interface TrafficView {
  /**
   * The sender's application.
   */
  app: string;
  /**
   * The reserved bandwidth in bit/s. Absent for best effort.
   */
  assured?: BitsPerSecond | null;
  /**
   * Open connections and UDP flows.
   */
  connections: number;
  /**
   * Datagrams that were dropped.
   *
   * @default 0
   */
  dropped: number;
  /**
   * Connections and UDP flows that were refused, reached no receiver or were broken off.
   */
  failed: number;
  /**
   * The reason why residency forbids every receiver, if it does. The status is then `Down`.
   */
  forbidden?: string | null;
  /**
   * The sender.
   */
  from: string;
  /**
   * The failed connections and the dropped datagrams, by reason.
   */
  losses?: ChannelLossView[];
  /**
   * The channel.
   */
  name: string;
  /**
   * Namespace of the application.
   */
  namespace: string;
  /**
   * The sender's node, as `CLUSTER/NODE`.
   */
  node: string;
  /**
   * True if the sender's cluster is private. The counts are then unknown, and `Idle` also stands for `Up`.
   */
  private?: boolean;
  /**
   * The reason for the latest loss, unless a connection has been opened since.
   */
  problem?: string | null;
  received: Bytes;
  /**
   * The nearest receivers.
   */
  receivers: ReceiverView[];
  /**
   * Connections that residency has refused or ended.
   *
   * @default 0
   */
  refused: number;
  sent: Bytes;
  status: TrafficStatus;
  /**
   * The receiver, as `APP/SERVICE:PORT`.
   */
  to: string;
}
/**
 * All that a channel has lost for one reason.
 */
export interface ChannelLossView {
  at: WallTime;
  /**
   * Connections and UDP flows that were refused or ended.
   */
  connections: number;
  /**
   * Datagrams that were dropped, in either direction.
   */
  datagrams: number;
  /**
   * The latest case in words.
   */
  detail: string;
  /**
   * The time since which it has kept happening. Absent if it was brief, or is over.
   */
  lastingSince?: WallTime | null;
  reason: LossReason;
}
/**
 * A node with copies of a channel's receiver.
 */
export interface ReceiverView {
  /**
   * The node, as `CLUSTER/NODE`.
   */
  node: string;
  /**
   * The round trip in microseconds. Absent if unknown.
   */
  rttUs?: number | null;
  status: TrafficStatus;
  /**
   * The member that relays the encrypted packets. Absent for a direct path.
   */
  via?: string | null;
}
/**
 * A list returned by the API.
 */
export interface ClusterViewList {
  /**
   * Set if more elements may follow: the value of `continue` in the request for the next page.
   */
  continue?: string | null;
  /**
   * Elements.
   */
  items: ClusterView[];
  /**
   * Kind of the elements, followed by `List`.
   */
  kind: string;
  /**
   * The result of `where`, `columns` and `countBy`, if the request had any.
   */
  query?: QueryView | null;
  /**
   * Members that did not answer. If there are any, the list is incomplete.
   */
  warnings?: string[];
}
/**
 * A cluster.
 */
export interface ClusterView {
  /**
   * Age of this view.
   */
  ageMs: number;
  capacity: Resources;
  /**
   * Carbon intensity of its electricity in g/kWh, if known.
   */
  carbonIntensity?: number | null;
  /**
   * The way in which the lead reads that intensity, if its source is a table or is in trouble.
   */
  carbonReading?: CarbonReading | null;
  /**
   * Additional conditions, such as `Braked`.
   */
  conditions?: Condition[];
  /**
   * The electorate, as reported by the current lead.
   */
  electorate?: ElectorateView | null;
  /**
   * Energy and carbon, if any of its nodes knows them.
   */
  energy?: ClusterEnergy | null;
  free: Resources;
  /**
   * Labels, as its lead publishes them.
   */
  labels?: {
    [k: string]: string;
  };
  /**
   * Node that is the cluster's lead.
   */
  lead?: string | null;
  /**
   * Name.
   */
  name: string;
  /**
   * Nodes known.
   */
  nodes: number;
  /**
   * Nodes ready.
   */
  nodesReady: number;
  /**
   * Number of replicas in the cluster.
   */
  replicas: number;
  status: ClusterStatus;
  /**
   * Term of the lead.
   */
  term: number;
}
/**
 * The way in which an agent reads its source of carbon intensities.
 */
export interface CarbonReading {
  /**
   * Assumptions that the source does not confirm, each with its remedy.
   */
  doubts?: string[];
  /**
   * The reason why the source gives no new values.
   */
  problem?: string | null;
  /**
   * The last table that could be read, if the source is a file.
   */
  table?: CarbonTable | null;
}
/**
 * The parts of a table of carbon intensities that were taken.
 */
export interface CarbonTable {
  /**
   * Name of the column with the intensity, or its number from 1.
   */
  column: string;
  /**
   * The column that fills the rows without a measured value.
   */
  forecastColumn?: string | null;
  /**
   * Number of the zone's rows that have no value, repeat a time, or have one that the clocks skip.
   */
  rowsSkipped: number;
  /**
   * The usual time between two rows.
   */
  stepMs?: number | null;
  /**
   * The column with the time, or those with the date and the time of day. A constant has none.
   */
  timeColumn?: string | null;
  /**
   * The time zone in which the times were read, in words.
   */
  timeZone?: string | null;
  /**
   * Unit of the values in the table, such as `lb/MWh`.
   */
  unit: string;
  /**
   * The zone, if the table names any.
   */
  zone?: string | null;
}
/**
 * The voters that elect a cluster's lead.
 */
export interface ElectorateView {
  /**
   * Grows with every change. `electorate replace` raises it to the next million.
   */
  version: number;
  /**
   * The voters.
   */
  voters: VoterView[];
}
/**
 * A voter of a cluster's electorate.
 */
export interface VoterView {
  /**
   * True if the voter has answered the lead within one lease.
   */
  answers: boolean;
  /**
   * True if its node is cordoned. It keeps its vote only until a node that is not can take it.
   */
  cordoned?: boolean;
  /**
   * Id of the journal with which the node votes.
   */
  incarnation: string;
  /**
   * Name of the node; its id where the name is not known.
   */
  node: string;
  /**
   * True if the voter only votes and never leads.
   */
  witness: boolean;
}
/**
 * Energy and carbon of a cluster's present nodes, since each began metering.
 */
export interface ClusterEnergy {
  applications: Consumption;
  idle: Consumption;
  /**
   * Number of nodes whose energy is estimated from their load.
   */
  nodesEstimated: number;
  /**
   * Number of nodes whose energy is unknown. If there are any, the sums are lower bounds.
   */
  nodesUnknown: number;
  total: Consumption;
}
/**
 * A rebalancing plan for a cluster, scored by the same score components ("terms") as the placement of each
 * replica.
 */
export interface RebalanceView {
  /**
   * The total after all moves.
   */
  after: number;
  /**
   * True if the moves have begun.
   */
  applied: boolean;
  /**
   * The total now: the sum of all terms. Lower is better.
   */
  before: number;
  /**
   * The cluster.
   */
  cluster: string;
  /**
   * The moves, in the order in which they can be made.
   */
  moves: MoveView[];
  /**
   * Number of replicas considered.
   */
  replicas: number;
  /**
   * The replicas that are never moved, because their data would stay behind.
   */
  staying?: StayView[];
  /**
   * The terms that make up the total.
   */
  terms: TermView[];
}
/**
 * A replica that goes to another node.
 */
export interface MoveView {
  /**
   * Its application.
   */
  app: string;
  /**
   * The node that runs the replica now.
   */
  from: string;
  /**
   * Decrease of the total when this move is made after the previous ones.
   */
  gain: number;
  /**
   * Index of the replica.
   */
  index: number;
  /**
   * Namespace of its application.
   */
  namespace: string;
  /**
   * Its service.
   */
  service: string;
  /**
   * The node that it would move to.
   */
  to: string;
}
/**
 * A replica that stays with its data.
 */
export interface StayView {
  /**
   * Its application.
   */
  app: string;
  /**
   * Index of the replica.
   */
  index: number;
  /**
   * Namespace of its application.
   */
  namespace: string;
  /**
   * The node that has the data.
   */
  node: string;
  /**
   * Its service.
   */
  service: string;
  /**
   * The claims and host paths, in words.
   */
  volumes: string;
}
/**
 * One term of the placement score, summed over a cluster.
 */
export interface TermView {
  /**
   * Its contribution after all moves.
   */
  after: number;
  /**
   * Its contribution to the total now.
   */
  before: number;
  /**
   * Name of the term, as in `codeco explain`.
   */
  name: string;
}
/**
 * A list returned by the API.
 */
export interface DecisionViewList {
  /**
   * Set if more elements may follow: the value of `continue` in the request for the next page.
   */
  continue?: string | null;
  /**
   * Elements.
   */
  items: DecisionView[];
  /**
   * Kind of the elements, followed by `List`.
   */
  kind: string;
  /**
   * The result of `where`, `columns` and `countBy`, if the request had any.
   */
  query?: QueryView | null;
  /**
   * Members that did not answer. If there are any, the list is incomplete.
   */
  warnings?: string[];
}
/**
 * A decision about one replica.
 */
export interface DecisionView {
  /**
   * Action taken, such as `Offer`, `Reserve` or `Wait`.
   */
  action: string;
  /**
   * Application.
   */
  app: string;
  /**
   * For a choice of cluster: the time at which the home asked for bids.
   */
  askedAt?: WallTime | null;
  at: WallTime;
  /**
   * The candidates considered, best first.
   *
   * @default []
   */
  candidates: Candidate[];
  /**
   * Chosen candidate.
   */
  chosen?: string | null;
  /**
   * For a choice of node: the time at which that node committed to the copy, by its own clock.
   */
  committedAt?: WallTime | null;
  /**
   * The numbers of candidates at each stage, including those that `candidates` leaves out.
   */
  counts?: CandidateCounts | null;
  /**
   * Filters that rejected at least one candidate.
   *
   * @default []
   */
  filters: FilterCount[];
  /**
   * Expected power and carbon of the replica at the chosen candidate, if its power is known.
   */
  footprint?: Footprint | null;
  /**
   * Under the profile `Greenness`: the same for the candidate that `Latency` would have chosen.
   */
  footprintOfLatency?: Footprint | null;
  /**
   * Id of the decision.
   */
  id: string;
  /**
   * Replica index.
   */
  index: number;
  /**
   * Views used.
   *
   * @default []
   */
  inputs: InputAge[];
  /**
   * Effects of the application's intents on the decision.
   */
  intents?: string[];
  /**
   * Number of candidates that this record has dropped to stay small.
   */
  leftOut?: number;
  level: DecisionLevel;
  /**
   * The member that decided: `CLUSTER/NODE`, or the name of a hub.
   */
  member?: string | null;
  /**
   * Model that gave advice or was evaluated, with its version and trust level. Absent if learning is off.
   */
  model?: string | null;
  /**
   * Namespace.
   */
  namespace: string;
  /**
   * Policy and its version.
   */
  policy: string;
  /**
   * True if the cluster is private, and has kept the candidates with scores to itself.
   */
  private?: boolean;
  profile: Profile;
  /**
   * For a choice of node: the time at which the copy was first ready, by the node's clock.
   */
  readyAt?: WallTime | null;
  /**
   * Human-readable explanation.
   */
  reason: string;
  /**
   * Second-best candidate.
   */
  runnerUp?: string | null;
  /**
   * Service.
   */
  service: string;
  /**
   * Fencing token of the resulting order.
   */
  token?: string | null;
  /**
   * Id of the placement's OpenTelemetry trace, for the choice of a node by a lead that exports traces. If that
   * node has refused, the attempt is in the trace of the next one instead.
   */
  trace?: string | null;
  /**
   * Effects of learned use on the decision, by what was learned at that time.
   */
  usage?: string[];
}
/**
 * A cluster or node that was considered.
 */
export interface Candidate {
  /**
   * Its bid, if one was asked for.
   */
  bid?: Bid | null;
  /**
   * Every filter that it fails, `filteredBy` first. Absent if only that one was recorded.
   */
  failedFilters?: string[];
  /**
   * For a candidate with a score: its state with the replica.
   */
  figures?: PlaceFigures | null;
  /**
   * Filter that rejected the candidate.
   */
  filteredBy?: string | null;
  /**
   * Cluster or node.
   */
  name: string;
  /**
   * Parts of the score.
   */
  parts?: ScorePart[];
  /**
   * For a rejected candidate: `Refused`, `NotAsked` or `Silent`.
   */
  standing?: Standing | null;
  /**
   * Score: the sum of the contributions. Absent if a filter rejected the candidate.
   */
  total?: number | null;
}
/**
 * A candidate's bid.
 */
export interface Bid {
  /**
   * Age of the candidate's own view when it answered.
   */
  ageMs?: number | null;
  answer: BidAnswer;
  /**
   * The score that the candidate computed.
   */
  total?: number | null;
}
/**
 * The state that a place would have with the replica. Scores weigh these values, and explanations quote them.
 */
export interface PlaceFigures {
  /**
   * True if the shares are those of the peak that learned use predicts.
   */
  byLearnedUse: boolean;
  /**
   * Share of its CPU that is reserved, or used at the expected peak.
   */
  cpuShare: number;
  /**
   * Mean one-way delay to the other ends of the replica's channels, if it has any and all are known.
   */
  delayUs?: number | null;
  /**
   * True if the node has failed within the last day, and counts as fuller than it is.
   */
  hasFailed: boolean;
  /**
   * The same for its memory.
   */
  memoryShare: number;
}
/**
 * One part of a score.
 */
export interface ScorePart {
  /**
   * Contribution to the total: `normalized` times `weight`.
   */
  contribution: number;
  /**
   * The criterion in plain words, such as `power`.
   */
  label?: string | null;
  /**
   * Name of the criterion.
   */
  name: string;
  /**
   * Dimensionless value, comparable between parts.
   */
  normalized: number;
  /**
   * Additional detail.
   */
  note?: string;
  /**
   * Measured value.
   */
  raw: number;
  /**
   * The value in plain words, such as `0.3 W` or `62 % of CPU reserved`.
   */
  text?: string | null;
  /**
   * Unit of `raw`.
   */
  unit: string;
  /**
   * Weight under the profile.
   */
  weight: number;
}
/**
 * The numbers of clusters or nodes that reached each stage of a decision.
 */
export interface CandidateCounts {
  /**
   * Those that labels, rules and drains allow. Among nodes this equals `known`.
   */
  allowed: number;
  /**
   * Those of them that were asked for a bid. Among nodes this equals `known`.
   */
  asked: number;
  /**
   * Those that passed every filter.
   */
  fit: number;
  /**
   * All that the deciding member knew.
   */
  known: number;
}
/**
 * Candidates rejected by one filter.
 */
export interface FilterCount {
  /**
   * Names of some of the rejected candidates.
   *
   * @default []
   */
  candidates: string[];
  /**
   * Number of rejected candidates.
   */
  count: number;
  /**
   * Filter reason.
   */
  reason: string;
}
/**
 * Expected power and carbon of a replica at one candidate, if it uses all the CPU that it requests.
 */
export interface Footprint {
  /**
   * Cluster or node.
   */
  candidate: string;
  /**
   * Carbon dioxide equivalents, for a cluster whose intensity is known.
   */
  gramsPerHour?: number | null;
  /**
   * Power.
   */
  watts: number;
}
/**
 * Age of an input at the time of the decision.
 */
export interface InputAge {
  /**
   * Age in milliseconds; [`AGE_UNKNOWN`] if not known.
   */
  ageMs: number;
  /**
   * Name of the input's source.
   */
  name: string;
}
/**
 * Check results of the whole fleet.
 */
export interface DoctorView {
  /**
   * All checks.
   */
  checks: CheckView[];
  /**
   * UDP addresses of the hubs known to that member.
   */
  hubs: string[];
  now: WallTime;
  /**
   * Members that did not answer.
   */
  warnings?: string[];
}
/**
 * One check.
 */
export interface CheckView {
  /**
   * Name of the check, such as `udp hub 10.0.0.1:7400`.
   */
  check: string;
  /**
   * Description of the test performed.
   */
  did: string;
  /**
   * Observed result.
   */
  found: string;
  /**
   * Origin of the check: `CLUSTER/NODE`, a hub, or `here` for the machine that runs the command.
   */
  member: string;
  /**
   * Suggested fix, if one is needed.
   */
  next?: string | null;
  verdict: Verdict;
}
/**
 * A list returned by the API.
 */
export interface EndpointViewList {
  /**
   * Set if more elements may follow: the value of `continue` in the request for the next page.
   */
  continue?: string | null;
  /**
   * Elements.
   */
  items: EndpointView[];
  /**
   * Kind of the elements, followed by `List`.
   */
  kind: string;
  /**
   * The result of `where`, `columns` and `countBy`, if the request had any.
   */
  query?: QueryView | null;
  /**
   * Members that did not answer. If there are any, the list is incomplete.
   */
  warnings?: string[];
}
/**
 * An agent whose API can be reached from other machines.
 */
export interface EndpointView {
  /**
   * Its cluster.
   */
  cluster: string;
  /**
   * Its id.
   */
  id: string;
  /**
   * `https://ADDRESS:PORT`.
   */
  server: string;
}
/**
 * A list returned by the API.
 */
export interface EventViewList {
  /**
   * Set if more elements may follow: the value of `continue` in the request for the next page.
   */
  continue?: string | null;
  /**
   * Elements.
   */
  items: EventView[];
  /**
   * Kind of the elements, followed by `List`.
   */
  kind: string;
  /**
   * The result of `where`, `columns` and `countBy`, if the request had any.
   */
  query?: QueryView | null;
  /**
   * Members that did not answer. If there are any, the list is incomplete.
   */
  warnings?: string[];
}
/**
 * An event.
 */
export interface EventView {
  at: WallTime;
  /**
   * Number of occurrences.
   */
  count: number;
  firstAt: WallTime;
  /**
   * Member that reported the event.
   */
  member: string;
  /**
   * Human-readable description.
   */
  message: string;
  object: EventObject;
  /**
   * Machine-readable reason, in one word.
   */
  reason: string;
  type: EventType;
}
/**
 * The object that an event refers to.
 */
export interface EventObject {
  /**
   * Kind, such as `App`, `Node`, `Replica`, `Actor`.
   */
  kind: string;
  /**
   * Name.
   */
  name: string;
  /**
   * Namespace of an application or a replica. Absent for other kinds, and in the events of earlier versions.
   */
  namespace?: string | null;
}
/**
 * Sources, the services that read them, the channels between services, and the nodes on which they run.
 */
export interface GraphView {
  /**
   * The edges. Both ends of each are among the vertices.
   */
  edges: Edge[];
  /**
   * The vertices, by ascending id.
   */
  vertices: Vertex[];
  /**
   * Reasons why the graph is incomplete.
   */
  warnings?: string[];
}
/**
 * A relation between two vertices.
 */
export interface Edge {
  /**
   * Of a channel: the reason why residency lets a sender reach no receiver, as that sender's agent gives it.
   */
  forbidden?: string | null;
  /**
   * Id of the vertex at which it begins.
   */
  from: string;
  kind: EdgeKind;
  /**
   * Id of the vertex at which it ends.
   */
  to: string;
}
/**
 * A source, a class, a service or a node.
 */
export interface Vertex {
  /**
   * Application of a service.
   */
  app?: string | null;
  /**
   * Cluster of a source or a place.
   */
  cluster?: string | null;
  /**
   * Id within the graph.
   */
  id: string;
  kind: VertexKind;
  /**
   * `CLASS/ID`, `CLASS`, `APP/SERVICE` or `CLUSTER/NODE`.
   */
  name: string;
  /**
   * Namespace of a service.
   */
  namespace?: string | null;
  /**
   * Node of a device or a place.
   */
  node?: string | null;
  /**
   * The regions that its data must not leave; of a place, the region of its cluster.
   *
   * @default []
   */
  regions: string[];
  /**
   * Number of a service's replicas that are neither ready nor finished. Absent if its application is not listed.
   */
  replicasMissing?: number | null;
  /**
   * State of a source.
   */
  state?: SourceStatus | null;
  /**
   * Its state in a few words.
   */
  summary: string;
}
/**
 * A list returned by the API.
 */
export interface RevisionViewList {
  /**
   * Set if more elements may follow: the value of `continue` in the request for the next page.
   */
  continue?: string | null;
  /**
   * Elements.
   */
  items: RevisionView[];
  /**
   * Kind of the elements, followed by `List`.
   */
  kind: string;
  /**
   * The result of `where`, `columns` and `countBy`, if the request had any.
   */
  query?: QueryView | null;
  /**
   * Members that did not answer. If there are any, the list is incomplete.
   */
  warnings?: string[];
}
/**
 * One version of an application.
 */
export interface RevisionView {
  /**
   * Generation of this version.
   */
  generation: number;
  /**
   * The manifest as it was applied.
   */
  manifest: unknown;
  /**
   * The automatic rollback that has made this version, if one has.
   */
  rolledBack?: RolledBack | null;
}
/**
 * A list returned by the API.
 */
export interface LinkViewList {
  /**
   * Set if more elements may follow: the value of `continue` in the request for the next page.
   */
  continue?: string | null;
  /**
   * Elements.
   */
  items: LinkView[];
  /**
   * Kind of the elements, followed by `List`.
   */
  kind: string;
  /**
   * The result of `where`, `columns` and `countBy`, if the request had any.
   */
  query?: QueryView | null;
  /**
   * Members that did not answer. If there are any, the list is incomplete.
   */
  warnings?: string[];
}
/**
 * A link, as the member at its near end sees it.
 */
export interface LinkView {
  /**
   * Age of the last measurement, or of the older of the two coordinates. Absent if there is none.
   */
  ageMs?: number | null;
  /**
   * Relative error of an estimated round-trip time.
   */
  error?: number | null;
  /**
   * Near end: `CLUSTER/NODE`, or a hub.
   */
  from: string;
  /**
   * Mean difference of consecutive round trips, in microseconds.
   */
  jitterUs?: number | null;
  /**
   * Recent packet loss, from 0 to 1.
   */
  loss?: number | null;
  /**
   * Largest UDP payload that the path carries, in bytes.
   */
  mtu?: number | null;
  /**
   * Minimum round-trip time of the last minute, in microseconds.
   */
  rttMinUs?: number | null;
  /**
   * Smoothed round-trip time in microseconds. Absent if unknown, never zero.
   */
  rttUs?: number | null;
  source: LinkSource;
  status: LinkStatus;
  /**
   * Far end.
   */
  to: string;
  /**
   * Member that relays the encrypted packets if neither end can dial the other. Absent for a direct link.
   */
  via?: string | null;
}
/**
 * A piece of a log.
 */
export interface LogPage {
  at: WallTime;
  /**
   * Name of the container.
   */
  container: string;
  /**
   * True if the next page is there already.
   */
  more: boolean;
  /**
   * The `after` for the next page.
   */
  next: string;
  /**
   * Remarks for the reader, such as on output that was discarded before it was read.
   */
  notes?: string[];
  /**
   * With `previous`: the run that the page is of. Absent if the node has none.
   */
  previous?: PreviousRun | null;
  /**
   * The output, in Base64. A page may end within a line.
   */
  text: string;
}
/**
 * A run of a container that has ended.
 */
export interface PreviousRun {
  /**
   * True for a run of the present copy, and false for one of a copy that was replaced.
   */
  sameCopy: boolean;
}
/**
 * A list returned by the API.
 */
export interface AnyValueList {
  /**
   * Set if more elements may follow: the value of `continue` in the request for the next page.
   */
  continue?: string | null;
  /**
   * Elements.
   */
  items: unknown[];
  /**
   * Kind of the elements, followed by `List`.
   */
  kind: string;
  /**
   * The result of `where`, `columns` and `countBy`, if the request had any.
   */
  query?: QueryView | null;
  /**
   * Members that did not answer. If there are any, the list is incomplete.
   */
  warnings?: string[];
}
/**
 * A list returned by the API.
 */
export interface ModelViewList {
  /**
   * Set if more elements may follow: the value of `continue` in the request for the next page.
   */
  continue?: string | null;
  /**
   * Elements.
   */
  items: ModelView[];
  /**
   * Kind of the elements, followed by `List`.
   */
  kind: string;
  /**
   * The result of `where`, `columns` and `countBy`, if the request had any.
   */
  query?: QueryView | null;
  /**
   * Members that did not answer. If there are any, the list is incomplete.
   */
  warnings?: string[];
}
/**
 * A model, as seen by the hub that trains it or by a cluster that evaluates it.
 */
export interface ModelView {
  /**
   * Age of this view.
   */
  ageMs: number;
  /**
   * The cluster, if the row is about a gate.
   */
  cluster?: string | null;
  /**
   * Share of loads at or below their forecast P95.
   */
  coverage?: number | null;
  /**
   * Loss of the model and of each baseline. A gate measures it on past forecasts, a learner on held-out
   * windows.
   *
   * @default []
   */
  losses: LossView[];
  /**
   * The quantity that the model forecasts.
   */
  model: string;
  /**
   * Number of nodes that supplied those windows.
   */
  nodes?: number | null;
  /**
   * The cluster, or the hub's name.
   */
  place: string;
  /**
   * Reason for the state, or the learner's current activity.
   */
  reason: string;
  /**
   * Number of retained steps whose forecasts could be compared with the actual load. For a lead that federates,
   * the number of rounds behind its shared model.
   */
  rounds?: number | null;
  since: WallTime;
  state: ModelState;
  /**
   * Length of a step, in milliseconds.
   */
  stepMs?: number | null;
  /**
   * Version of a newer model that is being evaluated alongside.
   */
  trial?: number | null;
  /**
   * Model version; 0 while there is no model.
   */
  version: number;
  /**
   * Number of windows that the model was trained on.
   */
  windows?: number | null;
}
/**
 * Forecast error: mean pinball loss of P50 and P95, as a fraction of capacity.
 */
export interface LossView {
  /**
   * The loss.
   */
  loss: number;
  /**
   * `model`, or a baseline.
   */
  name: string;
}
/**
 * A model with all that is needed to use and to verify it elsewhere.
 */
export interface ModelExport {
  card: ModelCard;
  /**
   * The signer's certificates in PEM, its own first.
   */
  certificates: string[];
  /**
   * The Ed25519 signature in Base64; empty if there is none.
   */
  signature: string;
  /**
   * The text that was signed, which holds the card.
   */
  signedText: string;
  /**
   * The parts of its weights, in the order of the digest.
   */
  tensors: ModelTensor[];
}
/**
 * One version of a model: its lineage, its data and its figures. Its maker signs it.
 */
export interface ModelCard {
  at: WallTime;
  /**
   * The time of the first load in the maker's examples.
   */
  dataFrom?: WallTime | null;
  /**
   * The time of the last.
   */
  dataTo?: WallTime | null;
  /**
   * SHA-256 of the weights, each as four bytes of IEEE 754 in little-endian order.
   */
  digest: string;
  /**
   * The rounds behind a federated model.
   */
  federation?: ModelRounds | null;
  /**
   * Loss of the model and of each baseline on the maker's newest examples.
   *
   * @default []
   */
  losses: LossView[];
  /**
   * The member that has made this version, or the source of a shipped model's data.
   */
  maker: string;
  /**
   * Number of nodes that supplied them.
   */
  nodes: number;
  origin: ModelOrigin;
  /**
   * The version that it has replaced, and to which a rollback returns.
   */
  parent?: number | null;
  /**
   * The version whose weights an operator has ordered back with this one.
   */
  restores?: number | null;
  /**
   * Length of a step, in milliseconds.
   */
  stepMs: number;
  /**
   * The version.
   */
  version: number;
  /**
   * Number of the maker's examples.
   */
  windows: number;
}
/**
 * The rounds behind a federated model.
 */
export interface ModelRounds {
  /**
   * The group of clusters.
   */
  group: string;
  /**
   * Number of rounds.
   */
  rounds: number;
  /**
   * Number of sites in the sums of the last.
   */
  sites: number;
}
/**
 * A matrix of weights.
 */
export interface ModelTensor {
  /**
   * Number of its columns.
   */
  columns: number;
  /**
   * Its name.
   */
  name: string;
  /**
   * Its values, row by row.
   */
  values: number[];
}
/**
 * A list returned by the API.
 */
export interface ModelVersionViewList {
  /**
   * Set if more elements may follow: the value of `continue` in the request for the next page.
   */
  continue?: string | null;
  /**
   * Elements.
   */
  items: ModelVersionView[];
  /**
   * Kind of the elements, followed by `List`.
   */
  kind: string;
  /**
   * The result of `where`, `columns` and `countBy`, if the request had any.
   */
  query?: QueryView | null;
  /**
   * Members that did not answer. If there are any, the list is incomplete.
   */
  warnings?: string[];
}
/**
 * A version of the model that a hub or a lead keeps.
 */
export interface ModelVersionView {
  card: ModelCard;
  /**
   * True for the version that the member puts before the gates now.
   */
  current: boolean;
  /**
   * The identity that has signed the card. A shipped model has none, nor has that of an older hub.
   */
  signedBy?: string | null;
}
/**
 * A list returned by the API.
 */
export interface NodeViewList {
  /**
   * Set if more elements may follow: the value of `continue` in the request for the next page.
   */
  continue?: string | null;
  /**
   * Elements.
   */
  items: NodeView[];
  /**
   * Kind of the elements, followed by `List`.
   */
  kind: string;
  /**
   * The result of `where`, `columns` and `countBy`, if the request had any.
   */
  query?: QueryView | null;
  /**
   * Members that did not answer. If there are any, the list is incomplete.
   */
  warnings?: string[];
}
/**
 * A node.
 */
export interface NodeView {
  /**
   * Address that the node's messages come from.
   */
  address?: string | null;
  /**
   * Age of this view.
   */
  ageMs: number;
  capacity: Resources;
  /**
   * Expiry time of the node's certificate.
   */
  certificateExpires?: WallTime | null;
  /**
   * The claims that the node has a folder for, each as `NAMESPACE/NAME`. A confined token gets those of its
   * namespaces. Absent if the node does not report its claims, as on Kubernetes.
   */
  claims?: string[] | null;
  /**
   * Cluster.
   */
  cluster: string;
  /**
   * Its compliance. Absent if the fleet's rules have none of compliance.
   */
  compliance?: ComplianceView | null;
  /**
   * Conditions.
   *
   * @default []
   */
  conditions: Condition[];
  /**
   * Facts about the host.
   */
  facts?: FactView[];
  free: Resources;
  /**
   * Identity.
   */
  id: string;
  /**
   * Id of the node's journal.
   */
  incarnation?: string | null;
  /**
   * Labels.
   *
   * @default {}
   */
  labels: {
    [k: string]: string;
  };
  /**
   * True if the node is its cluster's lead.
   */
  lead: boolean;
  /**
   * Name.
   */
  name: string;
  /**
   * True if the node accepts work.
   */
  ready: boolean;
  /**
   * Number of replicas on the node.
   */
  replicas: number;
  status: NodeStatus;
  used: Resources;
  /**
   * Version of the agent.
   */
  version: string;
}
/**
 * A node, as the fleet's rules of compliance judge it.
 */
export interface ComplianceView {
  /**
   * The level that the node declares.
   */
  declared?: string | null;
  /**
   * The rules that it fails.
   *
   * @default []
   */
  failed: FailedRule[];
  /**
   * The level that placement uses. Absent if the node declares none.
   */
  level?: string | null;
  /**
   * Names of the rules that it meets.
   *
   * @default []
   */
  passed: string[];
}
/**
 * A rule of compliance that a node fails.
 */
export interface FailedRule {
  /**
   * The highest level that it leaves the node.
   */
  level: string;
  /**
   * Its name.
   */
  name: string;
  /**
   * Its selector.
   */
  require: string;
}
/**
 * A fact about a node.
 */
export interface FactView {
  /**
   * Upper bound on the time since the fact was last confirmed.
   */
  ageMs: number;
  /**
   * Name.
   */
  name: string;
  source: FactSource;
  /**
   * Value.
   */
  value: string;
}
/**
 * The choices that put a replica where it is, or the reasons why it waits.
 */
export interface PlacementView {
  /**
   * The choice of its cluster; for a waiting replica without one, the latest search.
   */
  cluster?: DecisionView | null;
  /**
   * The numbers of clusters: all, allowed, asked and fit. Empty if they are unknown.
   */
  clusterFunnel: FunnelStep[];
  /**
   * The choice of its node; for a waiting replica, the latest search.
   */
  node?: DecisionView | null;
  /**
   * The numbers of nodes: all and fit. Empty if they are unknown.
   */
  nodeFunnel: FunnelStep[];
  /**
   * The places that were not scored. For a waiting replica: the places as they stand now, if they answer.
   */
  refusals: Refusal[];
  /**
   * The replica's place and the main reason for it.
   */
  sentence: string;
  /**
   * The times that are known. Each is by its member's clock.
   */
  steps: PlacementStep[];
  /**
   * Records that are missing, and places that are left out.
   */
  warnings: string[];
}
/**
 * The number of places that reached one stage of a decision.
 */
export interface FunnelStep {
  /**
   * The number.
   */
  count: number;
  /**
   * `clusters`, `nodes`, `allowed`, `asked` or `fit`.
   */
  label: string;
}
/**
 * A place that did not get the replica.
 */
export interface Refusal {
  /**
   * The cluster. In a large fleet it may sum up many, as in `12 other clusters`.
   */
  cluster: string;
  /**
   * The node, if this is not about the whole cluster.
   */
  node?: string | null;
  /**
   * Every filter that it fails, or the reason why it has not answered.
   */
  reasons: string[];
  standing: Standing;
}
/**
 * The time of one moment of a placement.
 */
export interface PlacementStep {
  at: WallTime;
  /**
   * The member that acted.
   */
  member?: string | null;
  name: PlacementStepName;
}
/**
 * A recorded choice, repeated under other assumptions.
 */
export interface WhatIfView {
  /**
   * The candidates with their new scores, best first.
   */
  candidates: Candidate[];
  /**
   * The place that would win.
   */
  chosen?: string | null;
  level: DecisionLevel;
  /**
   * The result in one sentence.
   */
  sentence: string;
}
/**
 * The reason why a replica is not in one place.
 */
export interface WhyNotView {
  /**
   * The filters that it fails, or the respects in which it is worse. One that begins with `now:` is about the
   * present, and the others of a placed replica are about the time of the decision.
   */
  reasons: string[];
  /**
   * The answer in one sentence.
   */
  sentence: string;
  standing: Standing;
}
/**
 * The private clusters of a fleet, and what leaves them.
 */
export interface PrivacyView {
  /**
   * The known clusters.
   */
  clusters: ClusterPrivacy[];
  /**
   * All that an agent can send, with what becomes of it in a private cluster.
   */
  topics: TopicView[];
  /**
   * Clusters that could not be asked.
   */
  warnings?: string[];
}
/**
 * The privacy of one cluster.
 */
export interface ClusterPrivacy {
  /**
   * True if the fleet's rules make it private.
   */
  byRules: boolean;
  /**
   * True if its own agents do.
   */
  bySite: boolean;
  /**
   * The cluster.
   */
  cluster: string;
  /**
   * The nodes of a private cluster that do not say that they are private, as those of an earlier version.
   */
  openNodes: string[];
}
/**
 * One kind of information.
 */
export interface TopicView {
  /**
   * Description of what it holds.
   */
  content: string;
  fate: Fate;
  /**
   * Name.
   */
  name: string;
}
/**
 * A list returned by the API.
 */
export interface RecommendationViewList {
  /**
   * Set if more elements may follow: the value of `continue` in the request for the next page.
   */
  continue?: string | null;
  /**
   * Elements.
   */
  items: RecommendationView[];
  /**
   * Kind of the elements, followed by `List`.
   */
  kind: string;
  /**
   * The result of `where`, `columns` and `countBy`, if the request had any.
   */
  query?: QueryView | null;
  /**
   * Members that did not answer. If there are any, the list is incomplete.
   */
  warnings?: string[];
}
/**
 * The requests that would suit a service, with the evidence.
 */
export interface RecommendationView {
  adds: Use;
  /**
   * Application.
   */
  app: string;
  /**
   * The same for each container.
   */
  containers?: ContainerRequests[];
  frees: Use;
  /**
   * Namespace.
   */
  namespace: string;
  /**
   * Sentences that qualify the advice, or say why there is none.
   */
  notes?: string[];
  /**
   * Private clusters that run the service. Their measurements are not in the week.
   */
  privateIn?: string[];
  /**
   * The requests that one replica should have. Absent without a whole week.
   */
  recommended?: Use | null;
  /**
   * Replicas wanted.
   */
  replicas: number;
  requested: Use;
  /**
   * Service.
   */
  service: string;
  /**
   * The learned week. Absent if nothing was measured within the last one.
   */
  week?: WeekView | null;
}
/**
 * An amount of the two resources that are measured.
 */
export interface Use {
  cpu: MilliCpu;
  memory: Bytes;
}
/**
 * The requests of one container.
 */
export interface ContainerRequests {
  /**
   * Name of the container.
   */
  name: string;
  recommended: Use;
  requested: Use;
}
/**
 * The week that the profile of a service predicts for one copy.
 */
export interface WeekView {
  /**
   * The peak of CPU in each hour from Monday 00:00 UTC, in millicores.
   */
  hourlyCpu: number[];
  /**
   * The peak of memory in each hour, in mebibytes.
   */
  hourlyMemoryMib: number[];
  /**
   * Number of the 168 hours that were measured. The others repeat the highest comparable one.
   */
  hoursMeasured: number;
  /**
   * Further hours that must be measured before it counts as a whole week; zero if it does.
   */
  hoursMissing: number;
  /**
   * True if it was mostly learned from another image or command than the present one.
   */
  inDoubt: boolean;
  mean: Use;
  p95: Use;
  peak: Use;
  /**
   * The hour with the highest use of CPU, counted from Monday 00:00 UTC.
   */
  peakHour: number;
}
/**
 * A list returned by the API.
 */
export interface ReplicaViewList {
  /**
   * Set if more elements may follow: the value of `continue` in the request for the next page.
   */
  continue?: string | null;
  /**
   * Elements.
   */
  items: ReplicaView[];
  /**
   * Kind of the elements, followed by `List`.
   */
  kind: string;
  /**
   * The result of `where`, `columns` and `countBy`, if the request had any.
   */
  query?: QueryView | null;
  /**
   * Members that did not answer. If there are any, the list is incomplete.
   */
  warnings?: string[];
}
/**
 * One replica of a service.
 */
export interface ReplicaView {
  /**
   * Age of this view.
   */
  ageMs: number;
  /**
   * Application.
   */
  app: string;
  /**
   * Cluster that holds the mandate.
   */
  cluster?: string | null;
  /**
   * Id of the decision that placed it.
   */
  decision?: string | null;
  /**
   * True for a second copy of the replica, as during an update or a move.
   */
  extraCopy?: boolean;
  /**
   * Generation of the specification that its copy runs.
   */
  generation?: number | null;
  /**
   * Replica index, from 0.
   */
  index: number;
  /**
   * Number of the mandate.
   */
  mandate?: number | null;
  /**
   * Details about the phase.
   *
   * @default ""
   */
  message: string;
  /**
   * Namespace.
   */
  namespace: string;
  /**
   * The next time of a scheduled job that is not running. With the phase `Finished`, the job waits for that
   * time and may never have run; it is then shown as `Scheduled`.
   */
  nextRunAt?: WallTime | null;
  /**
   * Node that runs the replica or has been asked to.
   */
  node?: string | null;
  phase: ReplicaPhase;
  /**
   * Id of its first process, if it runs as a process.
   */
  pid?: number | null;
  /**
   * True if the replica is ready.
   */
  ready: boolean;
  /**
   * The reason for the phase, if there is a specific one.
   */
  reason?: StatusReason | null;
  /**
   * The resources that its node has promised to the copy. Absent for a copy of an earlier version, and for one
   * that is admitted by use: only the list of use has those amounts.
   */
  resources?: Resources | null;
  /**
   * Number of restarts of its processes.
   */
  restarts: number;
  /**
   * True while it is being added for the load. Its application is ready without it.
   */
  scalingUp?: boolean;
  /**
   * Service.
   */
  service: string;
  since: WallTime;
  /**
   * The sources of its copy, as `CLASS/ID`. With `each: source`, a replica without a copy names its own.
   */
  sources?: string[];
  /**
   * True if this view is older than the heartbeat limit and may be out of date.
   */
  stale: boolean;
  /**
   * Fencing token, `epoch.mandate.term.attempt`.
   */
  token?: string | null;
  /**
   * The reason why it runs or waits without a source that it needs. Only its home reports that.
   */
  withoutSource?: string | null;
}
/**
 * The rules of a fleet, and how far they have spread.
 */
export interface RulesView {
  /**
   * The known members that do not enforce this version yet.
   */
  lagging: string[];
  /**
   * The rules, if there are any.
   */
  rules: FleetRules | null;
  /**
   * Their version: the time of the change, in milliseconds since 1970. Zero if there never were any.
   */
  version: number;
  /**
   * After a change, the applications that break the rules.
   */
  warnings?: string[];
}
/**
 * The rules. In each list the first entry whose `names` match counts.
 */
export interface FleetRules {
  apiVersion: string;
  /**
   * Settings that the fleet assigns to clusters.
   */
  clusters?: ClusterRule[];
  /**
   * Conditions that every node must meet to keep the level of compliance that it declares. All entries count.
   */
  compliance?: ComplianceRule[];
  kind: string;
  /**
   * The namespaces that may run applications. If the field is left out, all may, at `baseline`.
   */
  namespaces?: NamespaceRule[];
  /**
   * True to make every cluster private: no series, summary or profile leaves it.
   */
  private?: boolean;
  /**
   * The channels that may leave the regions to which sources bind their services.
   */
  releasedChannels?: ReleasedChannel[];
  /**
   * The identity provider, if people sign in.
   */
  signIn?: SignInRule | null;
}
export interface ClusterRule {
  acceptHomes?: Patterns;
  /**
   * The highest `complianceClass` that these clusters may run.
   */
  compliance?: string | null;
  /**
   * Labels of these clusters. No cluster can declare these keys itself.
   */
  labels?: {
    [k: string]: string;
  };
  names: Patterns;
  /**
   * True to make these clusters private.
   */
  private?: boolean;
  /**
   * The highest `securityClass` that these clusters may run.
   */
  security?: string | null;
}
/**
 * A requirement on the labels and facts of every node.
 */
export interface ComplianceRule {
  /**
   * The highest level of a node that fails it: None, Low, Medium or Good.
   */
  level: string;
  /**
   * The name by which explanations know it.
   */
  name: string;
  /**
   * A selector on the node's labels, and on its facts as `fact/NAME`.
   */
  require: string;
}
export interface NamespaceRule {
  clusters: Patterns;
  /**
   * The highest `qosClass` of their applications.
   */
  maxQosClass?: QosClass | null;
  names: Patterns;
  /**
   * The kinds that their applications may list in `spec.objects`, in place of the default ones.
   */
  objectKinds?: string[] | null;
  podSecurity: SecurityStandard;
  /**
   * The amount that each of these namespaces may request.
   */
  quota?: Quota | null;
}
/**
 * Bounds on the sum of a namespace's requests. A field that is left out bounds nothing.
 */
export interface Quota {
  /**
   * Cores, such as `500m` or `4`.
   */
  cpu?: string | null;
  /**
   * Bytes, such as `8Gi`.
   */
  memory?: string | null;
  /**
   * Number of replicas.
   */
  replicas?: number | null;
}
/**
 * An admin's permission for the channels from one service to another to leave the regions of their data.
 */
export interface ReleasedChannel {
  /**
   * The service that declares the channel, as `APP/SERVICE`.
   */
  from: string;
  /**
   * Namespace of both ends.
   */
  namespace: string;
  /**
   * The reason why its bytes may leave, for whoever reads the rules later.
   */
  reason: string;
  /**
   * Its `otherService`, as `APP/SERVICE`.
   */
  to: string;
}
/**
 * Sign-in by OpenID Connect.
 */
export interface SignInRule {
  /**
   * True if an `email` counts without the claim `email_verified`.
   */
  assumeEmailVerified?: boolean;
  /**
   * Certificates of the provider's authorities, PEM; without them the system's are trusted.
   */
  ca?: string | null;
  /**
   * The client for which ID tokens must be issued.
   */
  clientId: string;
  /**
   * The first grant that matches a person counts.
   */
  grants: Grant[];
  /**
   * The claim that lists their groups.
   *
   * @default "groups"
   */
  groupsClaim: string;
  /**
   * Lifetime of the token that a person gets.
   *
   * @default 8
   */
  hours: number;
  /**
   * URL of the provider, as its ID tokens name it.
   */
  issuer: string;
  /**
   * The claim that names a person.
   *
   * @default "email"
   */
  nameClaim: string;
  /**
   * The scopes that `codeco login` asks for besides `openid`.
   *
   * @default ["email"]
   */
  scopes: string[];
  /**
   * Further clients of the provider whose tokens count, if they name `clientId` as an audience.
   */
  trustedClients?: string[];
}
/**
 * The rights of one person or group.
 */
export interface Grant {
  /**
   * The group.
   */
  group?: string | null;
  /**
   * The namespaces to which the token is confined. Left out for the whole fleet.
   */
  namespaces?: string[];
  /**
   * `viewer`, `operator` or `admin`.
   */
  role: string;
  /**
   * The person's name.
   */
  user?: string | null;
}
/**
 * A list returned by the API.
 */
export interface RunViewList {
  /**
   * Set if more elements may follow: the value of `continue` in the request for the next page.
   */
  continue?: string | null;
  /**
   * Elements.
   */
  items: RunView[];
  /**
   * Kind of the elements, followed by `List`.
   */
  kind: string;
  /**
   * The result of `where`, `columns` and `countBy`, if the request had any.
   */
  query?: QueryView | null;
  /**
   * Members that did not answer. If there are any, the list is incomplete.
   */
  warnings?: string[];
}
/**
 * One run of a replica on one node. A run that begins anew on another node is listed again, under the same name.
 */
export interface RunView {
  /**
   * Application.
   */
  app: string;
  /**
   * Time of its end. Absent while it runs, and if it ended while its node's agent was not running.
   */
  endedAt?: WallTime | null;
  /**
   * Status of the last container that failed; 128 and the number of a signal that ended it.
   */
  exitCode?: number | null;
  /**
   * Generation of the specification that ran.
   */
  generation: number;
  /**
   * Replica index, from 0.
   */
  index: number;
  /**
   * The runtime's words on a failure.
   */
  message?: string;
  /**
   * Its name, which the containers have as `CODECO_RUN`: the scheduled time, or `g` and a generation.
   */
  name: string;
  /**
   * Namespace.
   */
  namespace: string;
  /**
   * Its node, as `CLUSTER/NODE`.
   *
   * @default ""
   */
  node: string;
  /**
   * The generation that asked for it, if it has another cause.
   */
  orderedIn?: number | null;
  result: RunResult;
  /**
   * The time for which it was due, if its cause is the schedule.
   */
  scheduledAt?: WallTime | null;
  /**
   * Service.
   */
  service: string;
  startedAt: WallTime;
  /**
   * The reason for the result `Stopped`.
   */
  stopCause?: StopCause | null;
  /**
   * Fencing token of its copy.
   */
  token: string;
  /**
   * Number of its starts on this node, the first included.
   */
  tries: number;
  /**
   * The number of tries that its `backoffLimit` allows.
   */
  triesMax?: number | null;
  trigger: RunTrigger;
  /**
   * Unique id of the application.
   */
  uid: string;
}
/**
 * A list returned by the API.
 */
export interface ScalerViewList {
  /**
   * Set if more elements may follow: the value of `continue` in the request for the next page.
   */
  continue?: string | null;
  /**
   * Elements.
   */
  items: ScalerView[];
  /**
   * Kind of the elements, followed by `List`.
   */
  kind: string;
  /**
   * The result of `where`, `columns` and `countBy`, if the request had any.
   */
  query?: QueryView | null;
  /**
   * Members that did not answer. If there are any, the list is incomplete.
   */
  warnings?: string[];
}
/**
 * The scaler of one service in one cluster.
 */
export interface ScalerView {
  /**
   * Application.
   */
  app: string;
  /**
   * The cluster whose lead runs the scaler.
   */
  cluster: string;
  limits: ScalingLimits;
  /**
   * The latest load in the unit of the signal: cores, bytes, connections, bits per second, or that of the metric.
   */
  load?: number | null;
  /**
   * `ahead` or `reactive`.
   */
  mode: string;
  /**
   * Namespace.
   */
  namespace: string;
  /**
   * The load that one replica can serve.
   */
  perReplica?: number | null;
  /**
   * The past and the forecast. Only the route of one service has them.
   */
  plot?: ScalerPlot | null;
  /**
   * True if the cluster is private, and keeps load, reason, rule and plot to itself.
   */
  private?: boolean;
  /**
   * The problem that keeps it from following the load, if it has one.
   */
  problem?: ScalingProblem | null;
  /**
   * Those that are ready.
   */
  ready: number;
  /**
   * The reason for the number of replicas, as a clause.
   */
  reason: string;
  /**
   * Replicas that run or start.
   */
  replicas: number;
  /**
   * The rule that has the best record on this service.
   */
  rule?: string | null;
  /**
   * Service.
   */
  service: string;
  /**
   * The measure of load, as the manifest names it.
   */
  signal: string;
  /**
   * The usual time from the order for a replica until it is ready, once that is measured.
   */
  startMs?: number | null;
  /**
   * The share of that load to aim for, in per cent.
   */
  targetPercent: number;
}
/**
 * Load, forecast and number of replicas over time.
 */
export interface ScalerPlot {
  /**
   * The highest load that is expected in each coming span.
   */
  forecast: (number | null)[];
  /**
   * The highest load of each span, oldest first; `null` if it is unknown.
   */
  load: (number | null)[];
  now: WallTime;
  /**
   * The most replicas in each of those spans; `null` if that is unknown.
   */
  replicas: (number | null)[];
  /**
   * The time that each value covers.
   */
  spanMs: number;
}
/**
 * A problem of a scaler.
 */
export interface ScalingProblem {
  /**
   * The cause, and the remedy if there is one.
   */
  message: string;
  reason: ScalingFault;
}
/**
 * A list returned by the API.
 */
export interface ServiceEndpointViewList {
  /**
   * Set if more elements may follow: the value of `continue` in the request for the next page.
   */
  continue?: string | null;
  /**
   * Elements.
   */
  items: ServiceEndpointView[];
  /**
   * Kind of the elements, followed by `List`.
   */
  kind: string;
  /**
   * The result of `where`, `columns` and `countBy`, if the request had any.
   */
  query?: QueryView | null;
  /**
   * Members that did not answer. If there are any, the list is incomplete.
   */
  warnings?: string[];
}
/**
 * One port of a service at one address.
 */
export interface ServiceEndpointView {
  /**
   * An IP address, or the host name of a load balancer. Absent while there is none.
   */
  address?: string | null;
  /**
   * The application.
   */
  app: string;
  kind: EndpointKind;
  /**
   * Namespace of the application.
   */
  namespace: string;
  /**
   * The node, as `CLUSTER/NODE`. For a load balancer it is the cluster's lead.
   */
  node: string;
  /**
   * True if only its own node reaches the address. Other nodes may have the same.
   */
  nodeLocal?: boolean;
  /**
   * The port. Absent if the copy declares none, or the node has no number for it.
   */
  port?: number | null;
  /**
   * The port's name.
   */
  portName?: string | null;
  /**
   * The reason why that port is not open, or unknown.
   */
  problem?: string | null;
  protocol: PortProtocol;
  /**
   * True if the copy is ready, or the port of the node or load balancer is open.
   */
  ready: boolean;
  /**
   * The replica, as `SERVICE-INDEX`, for the kind `Replica`.
   */
  replica?: string | null;
  /**
   * The service.
   */
  service: string;
  /**
   * True if the node could not find out whether that port is open.
   */
  unknown?: boolean;
}
/**
 * One target for Prometheus (prometheus.io/docs/prometheus/latest/http_sd).
 */
export interface TargetGroup {
  /**
   * Its labels, which all begin with `__meta_codeco_`.
   */
  labels: {
    [k: string]: string;
  };
  /**
   * Its address, as `HOST:PORT`.
   */
  targets: string[];
}
/**
 * A list returned by the API.
 */
export interface ShadowViewList {
  /**
   * Set if more elements may follow: the value of `continue` in the request for the next page.
   */
  continue?: string | null;
  /**
   * Elements.
   */
  items: ShadowView[];
  /**
   * Kind of the elements, followed by `List`.
   */
  kind: string;
  /**
   * The result of `where`, `columns` and `countBy`, if the request had any.
   */
  query?: QueryView | null;
  /**
   * Members that did not answer. If there are any, the list is incomplete.
   */
  warnings?: string[];
}
/**
 * The shadow report of one cluster.
 */
export interface ShadowView {
  authority: Authority;
  /**
   * The cluster.
   */
  cluster: string;
  report: ShadowReport;
}
/**
 * Comparison of another scheduler's decisions with CODECO's for the same pods.
 */
export interface ShadowReport {
  /**
   * The most recent disagreements about feasibility, with reasons.
   */
  dissents: Dissent[];
  /**
   * Nodes of the cluster.
   */
  nodes: number;
  /**
   * Nodes that run pods which could run elsewhere.
   */
  nodesInUse: number;
  /**
   * Nodes that would be in use with CODECO's tightly packed placement. All others could be switched off.
   */
  nodesInUseByOurs: number;
  /**
   * Pods on a node that CODECO considers feasible, although it chose another.
   */
  otherNode: number;
  /**
   * Pods in `refusedByBoth` for which the schedulers give different reasons.
   */
  otherReasons: number;
  /**
   * Pods for which neither scheduler found a node.
   */
  refusedByBoth: number;
  /**
   * Unscheduled pods for which CODECO found a node.
   */
  refusedByThem: number;
  /**
   * Pods on a node that CODECO rejected.
   */
  refusedByUs: number;
  /**
   * Pods for which CODECO chose the same node.
   */
  sameNode: number;
}
/**
 * A pod about which two schedulers disagree.
 */
export interface Dissent {
  /**
   * CODECO's node, or its reason for choosing none.
   */
  ours: string;
  /**
   * Namespace and name.
   */
  pod: string;
  /**
   * The other scheduler's node, or its reason for choosing none.
   */
  theirs: string;
}
/**
 * The settings with which a client gets an ID token.
 */
export interface SignInView {
  /**
   * Certificates of the provider's authorities, PEM.
   */
  ca?: string | null;
  /**
   * The client to name there.
   */
  clientId: string;
  /**
   * URL of the provider.
   */
  issuer: string;
  /**
   * The scopes to ask for besides `openid`.
   */
  scopes: string[];
  /**
   * True if the client has a secret, so that the device flow goes through this hub.
   */
  viaHub?: boolean;
}
/**
 * A list returned by the API.
 */
export interface ClassDocumentList {
  /**
   * Set if more elements may follow: the value of `continue` in the request for the next page.
   */
  continue?: string | null;
  /**
   * Elements.
   */
  items: ClassDocument[];
  /**
   * Kind of the elements, followed by `List`.
   */
  kind: string;
  /**
   * The result of `where`, `columns` and `countBy`, if the request had any.
   */
  query?: QueryView | null;
  /**
   * Members that did not answer. If there are any, the list is incomplete.
   */
  warnings?: string[];
}
/**
 * A valid source class, as it was written.
 */
export interface ClassDocument {
  apiVersion: string;
  kind: string;
  metadata: ClassMetadata;
  /**
   * One of `usb`, `pci`, `serial`, `video`, `folder`, `resource`, `labels`, `mqtt` and `probe`, and the settings.
   */
  spec: {
    [k: string]: unknown;
  };
}
/**
 * The name of a class in the fleet, with its labels and annotations.
 */
export interface ClassMetadata {
  annotations?: {
    [k: string]: string;
  };
  labels?: {
    [k: string]: string;
  };
  name: string;
}
/**
 * A list returned by the API.
 */
export interface SourceViewList {
  /**
   * Set if more elements may follow: the value of `continue` in the request for the next page.
   */
  continue?: string | null;
  /**
   * Elements.
   */
  items: SourceView[];
  /**
   * Kind of the elements, followed by `List`.
   */
  kind: string;
  /**
   * The result of `where`, `columns` and `countBy`, if the request had any.
   */
  query?: QueryView | null;
  /**
   * Members that did not answer. If there are any, the list is incomplete.
   */
  warnings?: string[];
}
/**
 * A device of one node, or a stream as one cluster sees it.
 */
export interface SourceView {
  /**
   * The address at which a copy reaches it over the network.
   */
  address?: string | null;
  /**
   * Age of this view.
   */
  ageMs: number;
  /**
   * Its properties, such as `vendor`.
   *
   * @default {}
   */
  attributes: {
    [k: string]: string;
  };
  /**
   * Name of its class.
   */
  class: string;
  /**
   * Cluster.
   */
  cluster: string;
  /**
   * Its device file on the node.
   */
  device?: string | null;
  /**
   * True if it serves one copy at a time.
   */
  exclusive: boolean;
  /**
   * Id within its class.
   */
  id: string;
  /**
   * Age of the last data of a stale source. That of a fresh one is not reported, and is below `staleAfterMs`.
   */
  lastDataAgeMs?: number | null;
  /**
   * The last state that was reported, if its watcher is no longer heard.
   */
  lastState?: SourceStatus | null;
  /**
   * The reason why the state is `Unknown`.
   */
  message?: string | null;
  /**
   * The node that has it. Absent for a stream that the nodes of a cluster share.
   */
  node?: string | null;
  /**
   * The nodes that can use it.
   *
   * @default []
   */
  nodes: string[];
  /**
   * The regions that its data must not leave; empty means any. Absent if the member lacks the class.
   */
  residency?: string[] | null;
  since: WallTime;
  /**
   * The silence after which it is stale.
   */
  staleAfterMs: number;
  state: SourceStatus;
  /**
   * The copies that are bound to it. A confined token gets those of its namespaces.
   *
   * @default []
   */
  usedBy: SourceUser[];
}
/**
 * A copy that is bound to a source.
 */
export interface SourceUser {
  /**
   * Its application.
   */
  app: string;
  /**
   * Index of its replica.
   */
  index: number;
  /**
   * Namespace of its application.
   */
  namespace: string;
  /**
   * The node that runs it.
   */
  node: string;
  /**
   * Its service.
   */
  service: string;
}
/**
 * A fleet at a glance.
 */
export interface SummaryView {
  at: WallTime;
  /**
   * The troubles, by cause, the most urgent first.
   */
  attention: Attention[];
  /**
   * The latest 20 changes that are not of replicas, newest first.
   */
  changes: ChangeView[];
  /**
   * The clusters, by name.
   */
  clusters: ClusterCell[];
  counts: FleetCounts;
  /**
   * The position from which a stream continues this summary; empty for a past time.
   */
  cursor: string;
  /**
   * Set if `at` lies in a gap of the log. The state is then that of the gap's beginning.
   */
  gap?: Gap | null;
  /**
   * The earliest time of which the member knows the clusters and nodes.
   */
  historySince?: WallTime | null;
  /**
   * True if that member is a hub.
   */
  isHub: boolean;
  /**
   * The member that answers.
   */
  member: string;
  /**
   * Reasons why the summary is incomplete.
   */
  warnings: string[];
}
/**
 * A trouble that needs an operator.
 */
export interface Attention {
  cause: AttentionCause;
  /**
   * The command with which that step begins.
   */
  command?: string | null;
  /**
   * The number of its subjects.
   */
  count: number;
  /**
   * The trouble, in words.
   */
  message: string;
  /**
   * The next step, in words.
   */
  next: string;
  /**
   * For applications: the exact reason, as in their `problems`.
   */
  reason?: StatusReason | null;
  /**
   * The time at which it began for the first subject, if that is known.
   */
  since?: WallTime | null;
  /**
   * The first eight of them.
   */
  subjects: Subject[];
}
/**
 * One cluster of a summary. The figures of a silent cluster are the last that were heard.
 */
export interface ClusterCell {
  /**
   * Carbon intensity of its electricity, in g/kWh.
   */
  carbon?: number | null;
  /**
   * True while it is drained.
   */
  draining?: boolean | null;
  health: ClusterHealth;
  /**
   * Labels. A past summary has none, and neither load nor carbon intensity.
   */
  labels?: {
    [k: string]: string;
  };
  /**
   * The reserved share of its CPU or memory, whichever is higher, in percent.
   */
  load?: number | null;
  /**
   * The reason why it is not well.
   */
  message?: string | null;
  /**
   * Name.
   */
  name: string;
  /**
   * Its nodes.
   */
  nodes: number;
  /**
   * Those that are cordoned or being drained, if any.
   */
  nodesCordoned?: number | null;
  /**
   * Those that are ready.
   */
  nodesReady: number;
  /**
   * Its replicas, of all namespaces.
   */
  replicas: number;
  /**
   * The time since which it has this health for this reason. A silent cluster was last heard then.
   */
  since?: WallTime | null;
  /**
   * Version of its lead's agent.
   */
  version?: string | null;
}
/**
 * The numbers of a fleet's parts, by their health.
 */
export interface FleetCounts {
  /**
   * All applications.
   */
  apps: number;
  /**
   * Applications that are `Changing`.
   */
  appsChanging: number;
  /**
   * Applications that are `Failed`.
   *
   * @default 0
   */
  appsFailed: number;
  /**
   * Applications that are `Short`.
   */
  appsShort: number;
  /**
   * Applications that are `Unknown`.
   */
  appsUnknown: number;
  /**
   * Applications that are `Well`.
   */
  appsWell: number;
  /**
   * All clusters.
   */
  clusters: number;
  /**
   * Clusters that are `Degraded`.
   */
  clustersDegraded: number;
  /**
   * Clusters that are `Silent`.
   */
  clustersSilent: number;
  /**
   * Clusters that are `Unknown`.
   */
  clustersUnknown: number;
  /**
   * Clusters that are `Well`.
   */
  clustersWell: number;
  /**
   * All nodes.
   */
  nodes: number;
  /**
   * Nodes that are known to be ready.
   */
  nodesReady: number;
  /**
   * Those of them that are known to be ready.
   */
  replicasReady: number;
  /**
   * Replicas that should run now. Jobs that have finished, or wait for their time, do not count.
   */
  replicasWanted: number;
}
/**
 * A list returned by the API.
 */
export interface AppRowList {
  /**
   * Set if more elements may follow: the value of `continue` in the request for the next page.
   */
  continue?: string | null;
  /**
   * Elements.
   */
  items: AppRow[];
  /**
   * Kind of the elements, followed by `List`.
   */
  kind: string;
  /**
   * The result of `where`, `columns` and `countBy`, if the request had any.
   */
  query?: QueryView | null;
  /**
   * Members that did not answer. If there are any, the list is incomplete.
   */
  warnings?: string[];
}
/**
 * An application in one line.
 */
export interface AppRow {
  /**
   * Generation of its specification.
   */
  generation: number;
  health: AppHealth;
  /**
   * The reason why it is not well.
   */
  message?: string | null;
  /**
   * Name.
   */
  name: string;
  /**
   * Namespace.
   */
  namespace: string;
  /**
   * Its problems, the most serious first.
   */
  problems?: Problem[];
  /**
   * Those of them that are ready.
   */
  replicasReady: number;
  /**
   * Replicas that should run now. Jobs that have finished, or wait for their time, do not count.
   */
  replicasWanted: number;
  /**
   * The time since which it has this health for this reason, if that is known.
   */
  since?: WallTime | null;
}
/**
 * A list returned by the API.
 */
export interface NodeRowList {
  /**
   * Set if more elements may follow: the value of `continue` in the request for the next page.
   */
  continue?: string | null;
  /**
   * Elements.
   */
  items: NodeRow[];
  /**
   * Kind of the elements, followed by `List`.
   */
  kind: string;
  /**
   * The result of `where`, `columns` and `countBy`, if the request had any.
   */
  query?: QueryView | null;
  /**
   * Members that did not answer. If there are any, the list is incomplete.
   */
  warnings?: string[];
}
/**
 * A node in one line.
 */
export interface NodeRow {
  /**
   * Its cluster.
   */
  cluster: string;
  /**
   * True if it leads its cluster, and is heard.
   */
  lead: boolean;
  /**
   * Name.
   */
  name: string;
  /**
   * The time since which it has this status. A node that is `Unknown` was last heard then.
   */
  since?: WallTime | null;
  status: NodeStatus;
}
/**
 * A list returned by the API.
 */
export interface ReplicaRowList {
  /**
   * Set if more elements may follow: the value of `continue` in the request for the next page.
   */
  continue?: string | null;
  /**
   * Elements.
   */
  items: ReplicaRow[];
  /**
   * Kind of the elements, followed by `List`.
   */
  kind: string;
  /**
   * The result of `where`, `columns` and `countBy`, if the request had any.
   */
  query?: QueryView | null;
  /**
   * Members that did not answer. If there are any, the list is incomplete.
   */
  warnings?: string[];
}
/**
 * A copy of a replica in one line.
 */
export interface ReplicaRow {
  /**
   * Application.
   */
  app: string;
  /**
   * Its cluster, if it has one.
   */
  cluster?: string | null;
  /**
   * Index, from 0.
   */
  index: number;
  /**
   * Namespace.
   */
  namespace: string;
  /**
   * Its node, if it has one.
   */
  node?: string | null;
  phase: ReplicaPhase;
  /**
   * True if it is `Starting` after a crash.
   */
  restarting?: boolean;
  /**
   * Service.
   */
  service: string;
  /**
   * The time since which it has this phase.
   */
  since?: WallTime | null;
}
/**
 * A list returned by the API.
 */
export interface TokenViewList {
  /**
   * Set if more elements may follow: the value of `continue` in the request for the next page.
   */
  continue?: string | null;
  /**
   * Elements.
   */
  items: TokenView[];
  /**
   * Kind of the elements, followed by `List`.
   */
  kind: string;
  /**
   * The result of `where`, `columns` and `countBy`, if the request had any.
   */
  query?: QueryView | null;
  /**
   * Members that did not answer. If there are any, the list is incomplete.
   */
  warnings?: string[];
}
/**
 * An API token or an open join token, without its secret.
 */
export interface TokenView {
  /**
   * `api` or `join`.
   */
  kind: string;
  /**
   * Name of an API token, or id of a join token.
   */
  name: string;
  /**
   * The role of an API token. For a join token `hub`, or `cluster/NAME`.
   */
  role: string;
  scope: TokenScope;
}
/**
 * The limits of a token. The default has none.
 */
export interface TokenScope {
  /**
   * True if its applications must meet the pod security standard `baseline`.
   */
  baseline?: boolean;
  /**
   * The time at which the token stops working.
   */
  expiresAt?: WallTime | null;
  /**
   * The namespaces to which the token is confined. Empty for the whole fleet.
   */
  namespaces?: string[];
}
/**
 * A list returned by the API.
 */
export interface ReplicaUsageViewList {
  /**
   * Set if more elements may follow: the value of `continue` in the request for the next page.
   */
  continue?: string | null;
  /**
   * Elements.
   */
  items: ReplicaUsageView[];
  /**
   * Kind of the elements, followed by `List`.
   */
  kind: string;
  /**
   * The result of `where`, `columns` and `countBy`, if the request had any.
   */
  query?: QueryView | null;
  /**
   * Members that did not answer. If there are any, the list is incomplete.
   */
  warnings?: string[];
}
/**
 * The live use of one copy of a replica.
 */
export interface ReplicaUsageView {
  /**
   * Application.
   */
  app: string;
  /**
   * Cluster of the node.
   */
  cluster: string;
  /**
   * The limit of CPU. Absent if some container has none.
   */
  cpuLimit?: MilliCpu | null;
  /**
   * Replica index.
   */
  index: number;
  /**
   * Number of kills for lack of memory.
   */
  memoryKills?: number | null;
  /**
   * The limit of memory. Absent if some container has none.
   */
  memoryLimit?: Bytes | null;
  /**
   * The highest working set that the node's agent has seen.
   */
  memoryPeak?: Bytes | null;
  /**
   * Namespace.
   */
  namespace: string;
  /**
   * The node that runs the copy.
   */
  node: string;
  promised: Use;
  requested: Use;
  /**
   * Service.
   */
  service: string;
  /**
   * The share of its present demand for CPU that a limit denies the copy. A sum has the highest.
   */
  throttledShare?: number | null;
  /**
   * CPU between the last two readings, and the working set at the last. A sum has only the measured copies.
   */
  used?: Use | null;
}
/**
 * A list returned by the API.
 */
export interface NodeUsageViewList {
  /**
   * Set if more elements may follow: the value of `continue` in the request for the next page.
   */
  continue?: string | null;
  /**
   * Elements.
   */
  items: NodeUsageView[];
  /**
   * Kind of the elements, followed by `List`.
   */
  kind: string;
  /**
   * The result of `where`, `columns` and `countBy`, if the request had any.
   */
  query?: QueryView | null;
  /**
   * Members that did not answer. If there are any, the list is incomplete.
   */
  warnings?: string[];
}
/**
 * The live use of all copies on a node. Other programs on its machine are not included.
 */
export interface NodeUsageView {
  capacity: Use;
  /**
   * Cluster.
   */
  cluster: string;
  /**
   * Number of copies.
   */
  copies: number;
  /**
   * Number of those that are measured.
   */
  copiesMeasured: number;
  /**
   * The limit of CPU. Absent if some container has none.
   */
  cpuLimit?: MilliCpu | null;
  /**
   * Number of kills for lack of memory.
   */
  memoryKills?: number | null;
  /**
   * The limit of memory. Absent if some container has none.
   */
  memoryLimit?: Bytes | null;
  /**
   * The highest working set that the node's agent has seen.
   */
  memoryPeak?: Bytes | null;
  /**
   * Node.
   */
  node: string;
  promised: Use;
  requested: Use;
  /**
   * The share of its present demand for CPU that a limit denies the copy. A sum has the highest.
   */
  throttledShare?: number | null;
  /**
   * CPU between the last two readings, and the working set at the last. A sum has only the measured copies.
   */
  used?: Use | null;
}
/**
 * A list returned by the API.
 */
export interface ServiceUsageViewList {
  /**
   * Set if more elements may follow: the value of `continue` in the request for the next page.
   */
  continue?: string | null;
  /**
   * Elements.
   */
  items: ServiceUsageView[];
  /**
   * Kind of the elements, followed by `List`.
   */
  kind: string;
  /**
   * The result of `where`, `columns` and `countBy`, if the request had any.
   */
  query?: QueryView | null;
  /**
   * Members that did not answer. If there are any, the list is incomplete.
   */
  warnings?: string[];
}
/**
 * The live use of all copies of a service on the nodes that have answered.
 */
export interface ServiceUsageView {
  /**
   * Application.
   */
  app: string;
  /**
   * Number of copies.
   */
  copies: number;
  /**
   * Number of those that are measured.
   */
  copiesMeasured: number;
  /**
   * The limit of CPU. Absent if some container has none.
   */
  cpuLimit?: MilliCpu | null;
  /**
   * Number of kills for lack of memory.
   */
  memoryKills?: number | null;
  /**
   * The limit of memory. Absent if some container has none.
   */
  memoryLimit?: Bytes | null;
  /**
   * The highest working set that the node's agent has seen.
   */
  memoryPeak?: Bytes | null;
  /**
   * Namespace.
   */
  namespace: string;
  promised: Use;
  requested: Use;
  /**
   * Service.
   */
  service: string;
  /**
   * The share of its present demand for CPU that a limit denies the copy. A sum has the highest.
   */
  throttledShare?: number | null;
  /**
   * CPU between the last two readings, and the working set at the last. A sum has only the measured copies.
   */
  used?: Use | null;
}
/**
 * Versions of the hub.
 */
export interface VersionView {
  /**
   * Version of the API.
   */
  api: string;
  /**
   * Version of the program.
   */
  version: string;
}
/**
 * The caller's token, and the member that answers.
 */
export interface WhoAmIView {
  /**
   * The time at which it stops working.
   */
  expiresAt?: WallTime | null;
  /**
   * True if it takes faults.
   */
  faults: boolean;
  /**
   * True if that member is a hub.
   */
  isHub: boolean;
  /**
   * The member that answers: `CLUSTER/NODE`, or the name of a hub.
   */
  member: string;
  /**
   * Name of the token.
   */
  name: string;
  /**
   * The namespaces to which it is confined; empty for the whole fleet.
   */
  namespaces: string[];
  role: ApiRole;
  /**
   * Version of its program.
   */
  version: string;
}
/**
 * One message of a stream. A summary and the updates from its cursor add up to a fresh summary.
 */
export interface UpdateView {
  at: WallTime;
  /**
   * The whole list of troubles, if it may have changed.
   */
  attention?: Attention[] | null;
  /**
   * Every new change, also of replicas, newest first.
   */
  changes?: ChangeView[];
  /**
   * The clusters that are new or have changed.
   */
  clusters?: ClusterCell[];
  /**
   * The clusters that are gone.
   */
  clustersGone?: string[];
  /**
   * The counts, if they may have changed.
   */
  counts?: FleetCounts | null;
  /**
   * The position after it. It means the same to all readers of one member.
   */
  cursor: string;
  /**
   * The cursor that it continues; absent with `summary`.
   */
  from?: string | null;
  /**
   * The beginning of the member's log, if it may have changed.
   */
  historySince?: WallTime | null;
  /**
   * The whole summary, if there was no cursor, or it cannot be continued.
   */
  summary?: SummaryView | null;
  /**
   * The whole list of warnings, if it may have changed.
   */
  warnings?: string[] | null;
}
/**
 * The body of every error response.
 */
export interface ErrorBody {
  /**
   * Set if the member has done nothing, and another may answer the same request.
   */
  askAt?: Referral | null;
  /**
   * Stable code.
   */
  code: string;
  /**
   * All errors found in a manifest.
   */
  details?: ManifestError[];
  /**
   * Description of the error.
   */
  message: string;
  /**
   * Suggested next step.
   */
  next?: string | null;
  /**
   * The object concerned.
   */
  object?: string | null;
}
/**
 * The place at which a request can be repeated.
 */
export interface Referral {
  /**
   * The agent to ask. Absent if the member knows none of them.
   */
  agent?: ReferredAgent | null;
  /**
   * The cluster whose agents can answer.
   */
  cluster: string;
}
/**
 * An agent that serves the API.
 */
export interface ReferredAgent {
  /**
   * The id that its certificate must show.
   */
  id: string;
  /**
   * `https://ADDRESS:PORT`.
   */
  server: string;
}
/**
 * One error in a manifest. Nothing in the file was applied.
 */
export interface ManifestError {
  /**
   * Number of the document in the file, from 1; empty documents are not counted. 0 is the file as a whole.
   */
  document: number;
  /**
   * Description of a valid value.
   */
  expected: string;
  /**
   * Path of the field, such as `spec.codecoapp-msspec[1].serviceName`; empty for the document as a whole.
   */
  field: string;
  /**
   * Name of the file as the user gave it; `-` for standard input.
   */
  file: string;
  /**
   * The value found; `nothing` if the field is missing.
   */
  found: string;
  /**
   * Suggested fix, if `expected` is not enough.
   */
  hint?: string | null;
  /**
   * Line in the file, from 1, if known.
   */
  line?: number | null;
}
