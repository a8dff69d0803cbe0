//! Rebalances this node's cluster while the node is the lead: on request, when nodes are drained, and
//! periodically.
//!
//! The lead provides a survey: a snapshot of its nodes and replicas. The search for a plan of moves runs on a
//! separate thread, so it never delays the lead's decisions.

use std::sync::Arc;
use std::time::{Duration, Instant};

use codeco_api::{MoveView, RebalanceView, StayView, TermView};
use codeco_fabric::clock::boot_now;
use codeco_fabric::cores::shell::{CoreMessage, ask};
use codeco_fabric::evidence::NewEvent;
use codeco_fabric::process::{IntervalBounds, Member, change_driven_child};
use codeco_fabric::supervision::{ChildRef, ChildSpec, Policy};
use codeco_placement::election::elector::Elector;
use codeco_placement::lead::{Lead, LeadOutput, Transfer, TransferError};
use codeco_placement::rebalance::{
    Cause, Plan, RebalanceOutcome, RebalanceTrigger, Step, Survey, UnplacedReplica, evacuate, plan,
};
use codeco_protocol::api::EventType;
use codeco_protocol::ids::{ClusterName, ReplicaId};
use codeco_protocol::units::{BootTime, Micros};
use futures::FutureExt as _;
use tokio::sync::{Mutex, watch};

use super::watch::ElectorStatus;

/// Time budget of a search. The requester waits this long.
const SEARCH_BUDGET: Duration = Duration::from_millis(500);
/// Fixed seed, so that the same survey yields the same plan.
const SEED: u64 = 1;
/// Maximum time that replicas on a drained node wait for a plan. Planning takes about a tenth of this.
pub(super) const PLAN_WITHIN: Micros = Micros::from_secs(1);
/// Minimum and maximum interval between checks for due work.
const CHECK_INTERVAL: IntervalBounds =
    IntervalBounds { min: Duration::from_millis(50), max: Duration::from_secs(5) };
const NO_LEAD: &str = "this node is not its cluster's leader";

/// The reason why the lead needs a plan.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum PlanReason {
    /// Nodes are drained.
    Drain,
    /// Some replicas do not fit on any node.
    MakeRoom,
    /// A periodic check for better placements is due.
    Improve,
}

/// Computes and starts rebalancing plans, one at a time.
pub struct Rebalancer {
    member: Arc<Member>,
    cluster: ClusterName,
    // The core that runs the lead while this node is elected.
    elector: ChildRef<CoreMessage<Elector>>,
    elector_status: Arc<ElectorStatus>,
    /// Initial state of the trigger, which decides when automatic moves are due and allowed. It is restored
    /// whenever this node is not the lead.
    initial: RebalanceTrigger,
    /// It outlasts a restart of the actor, which must not refill the hour's budget of moves.
    current: Mutex<RebalanceTrigger>,
}

impl Rebalancer {
    /// Creates a rebalancer that, while this node is the lead, checks every `period` and makes at most
    /// `per_hour` automatic moves per hour.
    pub(super) fn new(
        member: &Arc<Member>,
        cluster: ClusterName,
        elector: ChildRef<CoreMessage<Elector>>,
        elector_status: Arc<ElectorStatus>,
        (period, per_hour): (Micros, u32),
    ) -> Self {
        let initial = RebalanceTrigger::new(period, per_hour);
        let current = Mutex::new(initial.clone());
        Self { member: Arc::clone(member), cluster, elector, elector_status, initial, current }
    }

    /// Builds the actor that evacuates drained nodes as soon as `drained` changes, and periodically checks
    /// for better placements.
    pub(super) fn child(self: &Arc<Self>, policy: Policy, drained: watch::Receiver<u64>) -> ChildSpec {
        let rebalancer = Arc::clone(self);
        change_driven_child("rebalancer", policy, CHECK_INTERVAL, vec![drained], move || {
            let rebalancer = Arc::clone(&rebalancer);
            async move {
                // Not fatal: the next check retries, on this lead or its successor.
                if let Err(why) = rebalancer.check().await {
                    tracing::info!(%why, "the search for better places was skipped");
                }
                Ok(())
            }
            .boxed()
        })
    }

    /// Runs the most urgent search that is due: for a drain, then to make room, then to improve the
    /// placement.
    async fn check(&self) -> Result<(), String> {
        let mut trigger = self.current.lock().await;
        if self.elector_status.leading_term().is_none() {
            trigger.clone_from(&self.initial);
            return Ok(());
        }
        let is_due = trigger.is_due(boot_now());
        let may_move = trigger.is_allowed();
        let reply = self.ask(move |lead, now| {
            let reason = match (lead.needs_drain_plan(now), may_move && lead.needs_room(now)) {
                (true, _) => PlanReason::Drain,
                (false, true) => PlanReason::MakeRoom,
                (false, false) if is_due => PlanReason::Improve,
                (false, false) => return None,
            };
            let survey = lead.survey(now);
            if reason != PlanReason::Improve {
                // Tells the lead that the search for a drain or for room has begun.
                lead.on_room_search(now);
            }
            Some((reason, survey))
        });
        match reply.await? {
            Some((PlanReason::Drain, survey)) => self.evacuate(survey).await,
            Some((PlanReason::MakeRoom, survey)) => self.make_room(survey).await,
            Some((PlanReason::Improve, survey)) => self.improve(&mut trigger, survey).await,
            None => Ok(()),
        }
    }

    /// Plans the evacuation of drained nodes. If planning fails, their replicas are placed one by one.
    async fn evacuate(&self, survey: Survey) -> Result<(), String> {
        let steps = search(move || evacuate(&survey)).await.unwrap_or_else(|why| {
            tracing::warn!(%why, "no plan for drained nodes was made: their replicas are placed one by one");
            Vec::new()
        });
        let transfers = transfers(&steps);
        self.ask(move |lead, now| lead.evacuate(now, transfers)).await?.map_err(|e| e.to_string())
    }

    /// Moves or preempts other replicas to make room for replicas that fit nowhere.
    async fn make_room(&self, survey: Survey) -> Result<(), String> {
        let name = |unplaced: &UnplacedReplica| {
            let (namespace, app) = &survey.services[unplaced.service].app;
            format!("{namespace}/{app}/{}-{}", unplaced.replica.service, unplaced.replica.index)
        };
        let waiting: Vec<String> = survey.waiting.iter().map(name).collect();
        let replicas: Vec<ReplicaId> =
            survey.waiting.iter().map(|unplaced| unplaced.replica.clone()).collect();
        // The search for an evacuation also places the waiting replicas.
        let steps = search(move || evacuate(&survey)).await?;
        // No moves can make room, so fall back to preemption.
        if steps.is_empty() {
            let preempt = move |lead: &mut Lead, now, out: &mut Vec<LeadOutput>| {
                let copies = lead.preemptions(now, &replicas);
                lead.preempt(now, &copies, out);
            };
            return self.command(preempt).await;
        }
        let (transfers, moves) = (transfers(&steps), steps.len());
        self.start_moves(transfers).await?;
        self.record_event(format!("replicas that move to free capacity for {}: {moves}", waiting.join(", ")));
        Ok(())
    }

    async fn improve(&self, trigger: &mut RebalanceTrigger, survey: Survey) -> Result<(), String> {
        let Some((cause, moves_max)) = trigger.check(boot_now(), &survey) else { return Ok(()) };
        let replicas = survey.running.len();
        let plan = search(move || plan(&survey, moves_max, SEED, progress())).await?;
        if trigger.evaluate(&plan, replicas) != RebalanceOutcome::Move {
            return Ok(());
        }
        self.start_moves(transfers(&plan.steps)).await?;
        let why = match cause {
            Cause::Load => "a node has reserved more than is safe, or will be busier",
            Cause::Delay => "a channel is slower than asked for",
            Cause::Time => "there are better places",
        };
        let ((before, after), moves) = (plan.totals(), plan.steps.len());
        self.record_event(format!(
            "{why}: {moves} of {replicas} replicas move, which lowers the total cost from {before:.3} to {after:.3}"
        ));
        Ok(())
    }

    fn record_event(&self, message: String) {
        self.member.events.record(NewEvent {
            kind: EventType::Normal,
            reason: "Rebalancing",
            object_kind: "Cluster",
            object: self.cluster.to_string(),
            message,
        });
    }

    /// Searches for at most `moves` moves, and starts them if `apply` is set.
    ///
    /// # Errors
    /// The reason why no plan was made or begun, for the user.
    pub async fn rebalance(&self, apply: bool, moves: u32) -> Result<RebalanceView, String> {
        // Holding this lock keeps other searches out.
        let lock = tokio::time::timeout(2 * SEARCH_BUDGET, self.current.lock()).await;
        let _guard = lock.map_err(|_| "other plans are being made")?;
        let survey = self.ask(|lead, now| lead.is_ready().then(|| lead.survey(now))).await?;
        let survey = survey.ok_or("its leader has no report from some nodes yet")?;
        let moves = usize::try_from(moves).unwrap_or(usize::MAX);
        let search = search(move || plan(&survey, moves, SEED, progress()).map(|plan| (survey, plan)));
        let (survey, plan) = search.await?;
        let applied = apply && !plan.steps.is_empty();
        if applied {
            self.start_moves(transfers(&plan.steps)).await?;
        }
        Ok(self.view(&survey, plan, applied))
    }

    async fn start_moves(&self, transfers: Vec<Transfer>) -> Result<(), String> {
        let reply = self.ask(move |lead, now| lead.transfer(now, transfers)).await;
        let reply: Result<(), TransferError> = reply.map_err(|e| {
            // `NO_LEAD` proves that nothing was started. After any other error, the lead may have acted.
            if e == NO_LEAD { e } else { format!("it is not known whether the moves began: {e}") }
        })?;
        reply.map_err(|e| e.to_string())
    }

    /// Runs `query` on the lead. Fails if this node is not the lead.
    async fn ask<T: Send + 'static>(
        &self,
        query: impl FnOnce(&mut Lead, BootTime) -> T + Send + 'static,
    ) -> Result<T, String> {
        self.command(|lead, now, _| query(lead, now)).await
    }

    /// Like `ask`, but the closure may also emit outputs.
    async fn command<T: Send + 'static>(
        &self,
        command: impl FnOnce(&mut Lead, BootTime, &mut Vec<LeadOutput>) -> T + Send + 'static,
    ) -> Result<T, String> {
        let reply = ask(&self.elector, |elector, now, out| elector.command(now, out, command));
        reply.await.map_err(|e| e.to_string())?.ok_or_else(|| NO_LEAD.to_owned())
    }

    fn view(&self, survey: &Survey, plan: Plan, applied: bool) -> RebalanceView {
        let (before, after) = plan.totals();
        let moves = plan.steps.into_iter().filter_map(|step| {
            let running = survey.running.iter().find(|running| running.replica == step.replica)?;
            let (namespace, app) = survey.services[running.service].app.clone();
            Some(MoveView {
                namespace,
                app,
                service: step.replica.service,
                index: step.replica.index,
                // `from` and `to` hold a node's id and its name.
                from: step.from.1,
                to: step.to.1,
                gain: step.gain.unwrap_or_default(),
            })
        });
        let staying = survey.running.iter().filter_map(|running| {
            let volumes = survey.with_data.get(&running.replica)?.to_string();
            let (namespace, app) = survey.services[running.service].app.clone();
            Some(StayView {
                namespace,
                app,
                service: running.replica.service.clone(),
                index: running.replica.index,
                node: survey.nodes[running.node].name.clone(),
                volumes,
            })
        });
        let terms = plan.terms.into_iter();
        RebalanceView {
            cluster: self.cluster.clone(),
            replicas: survey.running.len(),
            moves: moves.collect(),
            staying: staying.collect(),
            terms: terms
                .map(|term| TermView { name: term.name.into(), before: term.before, after: term.after })
                .collect(),
            before,
            after,
            applied,
        }
    }
}

/// Runs a search on a blocking thread.
async fn search<T: Send + 'static, E: std::fmt::Display + Send + 'static>(
    work: impl FnOnce() -> Result<T, E> + Send + 'static,
) -> Result<T, String> {
    let result = tokio::task::spawn_blocking(work).await.map_err(|e| format!("the search failed: {e}"))?;
    result.map_err(|e| e.to_string())
}

/// Returns a closure that yields the elapsed fraction of the search budget.
fn progress() -> impl FnMut() -> f64 {
    let start = Instant::now();
    move || start.elapsed().as_secs_f64() / SEARCH_BUDGET.as_secs_f64()
}

/// Converts the steps of a plan to transfers, the lead's orders to move a replica.
fn transfers(steps: &[Step]) -> Vec<Transfer> {
    let transfer = |step: &Step| Transfer {
        replica: step.replica.clone(),
        token: step.token,
        to: step.to.0,
        gain: step.gain,
    };
    steps.iter().map(transfer).collect()
}
