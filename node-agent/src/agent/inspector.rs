//! Handles inspection requests from hubs and from other members.

use std::sync::Arc;

use async_trait::async_trait;
use codeco_actors::acm::answers::{answer_lost_nodes, scheduled_jobs};
use codeco_actors::acm::doctor::check_up;
use codeco_actors::netma::NetworkMonitor;
use codeco_actors::swm::Rebalancer;
use codeco_actors::swm::reasons::{decisions_known_to, judge_nodes};
use codeco_fabric::cores::shell::{CoreMessage, ask};
use codeco_fabric::evidence::NewEvent;
use codeco_fabric::peers::{InspectRequest, Inspector, LinksMessage};
use codeco_fabric::process::{Faults, Member};
use codeco_fabric::supervision::{ChildRef, spawn_after};
use codeco_placement::election::elector::{Elector, ElectorInput};
use codeco_placement::lead::Lead;
use codeco_placement::ledger::{LedgerInput, Maintenance};
use codeco_protocol::api::{EventType, ExecStep, LogMark};
use codeco_protocol::ids::{ClusterName, Identity, MemberId, ReplicaId};
use codeco_protocol::token::Term;

use super::bounded_json::{Keep, json};
use super::workloads::Workloads;
use crate::replica::containers::{self, Role};
use crate::replica::{LogsError, RunningReplica};
use crate::scheduler::LeadScheduler;

pub(super) struct AgentInspector {
    pub(super) member: Arc<Member>,
    pub(super) workloads: Arc<Workloads>,
    pub(super) carrier: Arc<super::channels::Carrier>,
    pub(super) cluster: ClusterName,
    pub(super) faults: Faults,
    // The core that takes part in elections, and runs the lead while this node is elected.
    pub(super) elector: ChildRef<CoreMessage<Elector>>,
    pub(super) links: ChildRef<LinksMessage>,
    pub(super) rebalancer: Arc<Rebalancer>,
    pub(super) scheduler: Option<Arc<LeadScheduler>>,
    // The commands that operators run in replicas.
    pub(super) sessions: super::exec::Sessions,
    /// Notified when this node must stop permanently.
    pub(super) leave_requested: Arc<tokio::sync::Notify>,
}

/// Maximum number of bytes of an init container's log that an error quotes.
const INIT_QUOTE_BYTES: usize = 300;

/// Delay between accepting a leave request and shutting down, so that the response is sent before the
/// connection closes.
const LEAVE_DELAY: std::time::Duration = std::time::Duration::from_millis(300);

#[async_trait]
impl Inspector for AgentInspector {
    async fn answer(&self, from: &Identity, request: InspectRequest) -> Result<Vec<u8>, String> {
        let is_same_cluster = from.cluster() == Some(&self.cluster);
        // Read-only views are open to members of any cluster, which fetch them on behalf of their API users.
        if !from.is_hub() && !is_same_cluster && !request.crosses_clusters() {
            return Err("only hubs and members of the same cluster are answered".into());
        }
        match request {
            // `Keep` names the end of the list that survives if the response is too large.
            InspectRequest::Events => json(&self.member.events.list(), Keep::Last),
            InspectRequest::SelectEvents(query) => {
                let query = serde_json::from_str(&query).map_err(|e| e.to_string())?;
                json(&self.member.events.select(&query), Keep::Last)
            }
            InspectRequest::Decisions(app) => {
                json(&decisions_known_to(&self.member, app).await?, Keep::First)
            }
            InspectRequest::JudgeNodes(question) => judge_nodes(&self.elector, question).await,
            InspectRequest::LostNodes => answer_lost_nodes(&self.elector).await,
            InspectRequest::ScheduledJobs => json(&scheduled_jobs(&self.elector).await?, Keep::First),
            InspectRequest::Actors => json(&self.member.actor_views(), Keep::First),
            InspectRequest::Logs { replica, container, tail_bytes } => {
                self.logs(&replica, container, tail_bytes).await
            }
            InspectRequest::FollowLogs { replica, container, tail_bytes, after } => {
                self.follow_logs(&replica, container, tail_bytes, after).await
            }
            InspectRequest::LogPage(replica, selection) => {
                super::log_pages::answer(&self.workloads, &replica, &selection).await
            }
            InspectRequest::Exec(replica, step) if from.is_hub() || *from == self.member.shared_state.own => {
                self.exec(&replica, step).await
            }
            InspectRequest::Exec(..) => {
                Err("commands are accepted only from hubs, and from this node's own API".into())
            }
            InspectRequest::Panic { actor, times } if from.is_hub() => {
                self.faults.panic(&actor, times).map(|()| Vec::new())
            }
            // `Unenrol` asks the lead to remove a node, and `Forget` makes this member drop its links to one.
            // An operator's request arrives through a hub or this member's own API. The lead also forwards
            // `Forget`.
            InspectRequest::Unenrol { node, forced }
                if from.is_hub() || *from == self.member.shared_state.own =>
            {
                self.unenrol(node, forced).await
            }
            InspectRequest::Forget(member)
                if from.is_hub() || *from == self.member.shared_state.own || self.is_lead(from) =>
            {
                self.links
                    .send(LinksMessage::Forget(member))
                    .map(|()| Vec::new())
                    .map_err(|e| format!("{e:?}"))
            }
            // An operator's request, forwarded by the member whose API received it.
            InspectRequest::Leave => self.leave().await,
            InspectRequest::Unenrol { .. } | InspectRequest::Forget(_) => {
                Err("only hubs and the leader may have a member forgotten".into())
            }
            InspectRequest::Links => {
                json(&NetworkMonitor::of(&self.member).links(&self.member.name), Keep::First)
            }
            InspectRequest::Channels => json(&self.carrier.views(), Keep::First),
            InspectRequest::Endpoints(namespace, app) => json(
                &self.carrier.endpoints(&self.member, namespace.as_ref(), app.as_ref()).await,
                Keep::First,
            ),
            InspectRequest::Runs(namespace, app) => {
                json(&self.workloads.run_log.list(namespace.as_ref(), app.as_ref()), Keep::Last)
            }
            InspectRequest::Measure(agent) => {
                serde_json::to_vec(&self.carrier.channels.measure(agent)?).map_err(|e| e.to_string())
            }
            InspectRequest::Doctor => {
                serde_json::to_vec(&check_up(&self.member).await).map_err(|e| e.to_string())
            }
            InspectRequest::Shadow => self.shadow(),
            InspectRequest::Maintenance(maintenance) => self.set_maintenance(maintenance).await,
            InspectRequest::ReleaseBrake if from.is_hub() || is_same_cluster => self.release_brake().await,
            InspectRequest::ReleaseBrake => {
                Err("only hubs and members of the same cluster may close the circuit breaker".into())
            }
            // A preview changes nothing, and the sender acts on behalf of an operator.
            InspectRequest::Rebalance { apply, moves } => {
                let plan = self.rebalancer.rebalance(apply, moves).await?;
                serde_json::to_vec(&plan).map_err(|e| e.to_string())
            }
            InspectRequest::ReplaceElectorate { version, term } if from.is_hub() => {
                self.replace_electorate(version, term).await
            }
            InspectRequest::ReplaceElectorate { .. } => Err("only hubs may replace the voters".into()),
            InspectRequest::Fault(fault) if from.is_hub() => self.faults.inject(fault).map(|()| Vec::new()),
            InspectRequest::Fault(_) | InspectRequest::Panic { .. } => {
                Err("only hubs may inject faults".into())
            }
            InspectRequest::Renew { .. } | InspectRequest::Trust | InspectRequest::Life => {
                Err("certificates are renewed over separate connections".into())
            }
            InspectRequest::StandingToken { .. } => Err("only hubs make join tokens".into()),
            // The gate in front of this inspector answers these, unless a proof is nested in another.
            InspectRequest::Apps(_)
            | InspectRequest::Actor(_)
            | InspectRequest::Rules
            | InspectRequest::Classes
            | InspectRequest::Choices(_)
            | InspectRequest::Audit(_)
            | InspectRequest::Changes(_)
            | InspectRequest::Delete(..)
            | InspectRequest::Home(_)
            | InspectRequest::Usage(..)
            | InspectRequest::Profiles { .. }
            | InspectRequest::ShareProfiles(_)
            | InspectRequest::Scalers(_)
            | InspectRequest::Scaling(_)
            | InspectRequest::Federate(_)
            | InspectRequest::Models(_)
            | InspectRequest::Site(_)
            | InspectRequest::Parcel(_)
            | InspectRequest::PassOn { .. }
            | InspectRequest::KeepEvents(_)
            | InspectRequest::ForPerson { .. } => Err("a request names one person".into()),
        }
    }
}

impl AgentInspector {
    /// Returns the shadow report, which compares CODECO's placements with those of another scheduler.
    fn shadow(&self) -> Result<Vec<u8>, String> {
        let scheduler = self.scheduler.as_ref().ok_or("does not run Kubernetes pods")?;
        let shadow = scheduler.shadow().ok_or("has observed no pods of others yet")?;
        serde_json::to_vec(&shadow).map_err(|e| e.to_string())
    }

    async fn set_maintenance(&self, maintenance: Maintenance) -> Result<Vec<u8>, String> {
        let ledger = self.workloads.ledger.get().ok_or("the node's ledger does not run yet")?;
        let reply = ask(ledger, move |ledger, now, out| {
            ledger.handle(now, LedgerInput::Maintenance(maintenance), out);
        });
        reply
            .await
            .map(|()| Vec::new())
            .map_err(|e| format!("it is not known whether the request took effect: {e}"))
    }

    /// Stops this node permanently. Refused unless it is drained and empty, so that leaving never causes
    /// replicas to move.
    async fn leave(&self) -> Result<Vec<u8>, String> {
        let ledger = self.workloads.ledger.get().ok_or("the node's ledger does not run yet")?;
        // A brief is the summary of one held copy, so this counts the copies.
        let reply = ask(ledger, |ledger, _, _| (ledger.maintenance(), ledger.held_briefs().len()));
        let (maintenance, held) =
            reply.await.map_err(|e| format!("it is not known what it has left: {e}"))?;
        match (maintenance, held) {
            (Maintenance::Draining, 0) => {}
            (Maintenance::Draining, held) => return Err(format!("it still has {held} replicas to be moved")),
            _ => return Err("it is not drained, so it may be given work".to_owned()),
        }
        self.member.events.record(NewEvent {
            kind: EventType::Normal,
            reason: "NodeLeaves",
            object_kind: "Node",
            object: format!("{}/{}", self.cluster, self.member.name),
            message: "an operator is stopping it permanently".to_owned(),
        });
        let leave_requested = Arc::clone(&self.leave_requested);
        spawn_after(LEAVE_DELAY, move || leave_requested.notify_one());
        Ok(Vec::new())
    }

    /// Makes this node the only voter of its cluster.
    async fn replace_electorate(&self, version: u64, term: Term) -> Result<Vec<u8>, String> {
        let input = ElectorInput::Impose { version, term };
        let reply = ask(&self.elector, move |elector, now, out| elector.handle(now, input, out));
        reply
            .await
            .map(|()| Vec::new())
            .map_err(|e| format!("it is not known whether the request took effect: {e}"))
    }

    /// Passes an operator's confirmation that the missing nodes are gone to the lead in this process.
    /// Responds with the number of replicas that were held back, as a little-endian `u64`.
    async fn release_brake(&self) -> Result<Vec<u8>, String> {
        let reply = ask(&self.elector, |elector, now, out| elector.command(now, out, Lead::release_brake));
        // The three errors, in order: no reply, this node is not the lead, and the lead's refusal.
        reply
            .await
            .map_err(|e| format!("it is not known whether the request took effect: {e}"))?
            .ok_or("this node is not its cluster's leader")?
            .map(|held| u64::try_from(held).unwrap_or(u64::MAX).to_le_bytes().to_vec())
            .map_err(|e| e.to_string())
    }

    fn is_lead(&self, member: &Identity) -> bool {
        self.member.fact().lead == Some(member.id)
    }

    /// Asks the lead in this process to forget a node. Answers with the replicas that may run there without a lease.
    async fn unenrol(&self, node: MemberId, forced: bool) -> Result<Vec<u8>, String> {
        let reply = ask(&self.elector, move |elector, now, out| {
            elector.command(now, out, |lead, now, out| {
                let lease_free = lead.lease_free_replicas_on(node);
                lead.forget(now, node, forced, out).map(|()| lease_free)
            })
        });
        // The three errors, in order: no reply, this node is not the lead, and the lead's refusal.
        reply
            .await
            .map_err(|e| format!("it is not known whether the request took effect: {e}"))?
            .ok_or("this node is not its cluster's leader")?
            .map(|lease_free| lease_free.join(", ").into_bytes())
            .map_err(|e| e.to_string())
    }

    async fn logs(
        &self,
        replica: &ReplicaId,
        container: Option<String>,
        tail_bytes: u32,
    ) -> Result<Vec<u8>, String> {
        let container = self.container_of(replica, container).await?;
        let tail = usize::try_from(tail_bytes).unwrap_or(usize::MAX);
        match self.workloads.runtime.logs(replica, &container, tail).await {
            Err(error @ (LogsError::NotFound { .. } | LogsError::NotStarted { .. })) => {
                Err(format!("{error}{}", self.last_init_output(replica).await.unwrap_or_default()))
            }
            read => read.map_err(|error| error.to_string()),
        }
    }

    /// Quotes the last line of the latest init container that has a log. It may say why no container has started.
    async fn last_init_output(&self, replica: &ReplicaId) -> Option<String> {
        let containers = containers::all(&self.running(replica).await.ok()?.workload.spec);
        for (_, init) in containers.iter().rev().filter(|(role, _)| *role == Role::Init) {
            if let Ok(log) = self.workloads.runtime.logs(replica, &init.name, INIT_QUOTE_BYTES).await {
                let log = String::from_utf8_lossy(&log);
                let line = log.lines().map(str::trim).rfind(|line| !line.is_empty())?;
                let name = &init.name;
                return Some(format!(
                    "; its init container {name} last logged {line:?} (`-c {name}` shows more)"
                ));
            }
        }
        None
    }

    /// Returns a line with the next mark, and the log behind the mark `after`; without one, its tail.
    async fn follow_logs(
        &self,
        replica: &ReplicaId,
        container: Option<String>,
        tail_bytes: u32,
        after: Option<LogMark>,
    ) -> Result<Vec<u8>, String> {
        let container = self.container_of(replica, container).await?;
        let log_id = self.workloads.runtime.log_id(replica);
        // The mark may lie anywhere, so the whole log is read.
        let log = match self.workloads.runtime.logs(replica, &container, usize::MAX).await {
            Err(LogsError::NotStarted { .. }) => Vec::new(),
            read => read.map_err(|e| e.to_string())?,
        };
        let tail = &log[log.len().saturating_sub(tail_bytes as usize)..];
        let unseen = after.map_or(tail, |mark| mark.toggled_for(log_id).after(&log));
        Ok([format!("{}\n", LogMark::end_of(&log).toggled_for(log_id)).as_bytes(), unseen].concat())
    }

    /// Returns the container that is `named`, or else the first.
    async fn container_of(&self, replica: &ReplicaId, named: Option<String>) -> Result<String, String> {
        if let Some(name) = named {
            return Ok(name);
        }
        let containers = self.running(replica).await?.workload.spec.containers;
        Ok(containers.into_iter().next().map_or_default(|container| container.name))
    }

    async fn running(&self, replica: &ReplicaId) -> Result<RunningReplica, String> {
        let list = self.workloads.runtime.list().await.map_err(|e| e.to_string())?;
        list.into_iter()
            .find(|running| running.workload.replica == *replica)
            .ok_or_else(|| format!("{replica} does not run on this node"))
    }

    async fn exec(&self, replica: &ReplicaId, step: ExecStep) -> Result<Vec<u8>, String> {
        let view = match step {
            ExecStep::Session(session) => self.sessions.fetch(session).await?,
            ExecStep::Command(command) => {
                let mut command_line = self.workloads.runtime.exec_prefix(&self.running(replica).await?)?;
                command_line.extend(command.into_iter().map(Into::into));
                let message = "an operator runs a command in it".to_owned();
                self.member.record_about(replica, EventType::Normal, "Exec", message);
                self.sessions.start(&command_line, &self.workloads.tasks)?
            }
        };
        serde_json::to_vec(&view).map_err(|e| e.to_string())
    }
}
