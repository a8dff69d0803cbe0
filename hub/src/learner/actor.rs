//! The learner's actor: feeds the nodes' load summaries to the learner, and publishes the load forecasting
//! models that it trains. The learner works in *slices*: a few training steps per tick.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use codeco_actors::pdlc::models::{Lineage, Shelf};
use codeco_fabric::clock::wall_now;
use codeco_fabric::evidence::NewEvent;
use codeco_fabric::mailbox::{MessageKind, Tracked};
use codeco_fabric::process::Member;
use codeco_fabric::supervision::{ChildRef, ChildSpec, OwnedTask, Policy};
use codeco_protocol::api::{EventType, ModelOrigin};
use codeco_protocol::gossip::{Fact, FactKey, LoadFact, ModelFact};
use codeco_protocol::ids::MemberId;
use parking_lot::Mutex;
use ractor::{Actor, ActorProcessingErr, ActorRef};

use super::{Learner, LearnerConfig, PastLoad};

/// Number of polls of the fleet per load step, the interval that one value of a load summary covers.
const POLLS_PER_STEP: u32 = 4;
/// Pause between polls for each node, up to that share of a step. A poll reads them all.
const POLL_PAUSE_PER_NODE: Duration = Duration::from_millis(20);

/// Messages of the learner's actor.
#[derive(Debug)]
pub enum LearnerMessage {
    /// Polls the fleet if that is due, and does a slice of work.
    Tick,
    /// Adds examples from the past.
    Past(PastLoad),
}

impl MessageKind for LearnerMessage {
    fn kind(&self) -> &'static str {
        match self {
            Self::Tick => "Tick",
            Self::Past(_) => "Past",
        }
    }
}

struct LearnerActor {
    config: LearnerConfig,
    member: Arc<Member>,
    /// The time of the next poll.
    next_poll: Mutex<Instant>,
}

impl Actor for LearnerActor {
    type Msg = Tracked<LearnerMessage>;
    /// The learner and the timer. The learner is absent only during a slice of work, and after one that failed.
    type State = (Option<Box<Learner>>, OwnedTask);
    type Arguments = ChildRef<LearnerMessage>;

    async fn pre_start(
        &self,
        myself: ActorRef<Self::Msg>,
        own_ref: Self::Arguments,
    ) -> Result<Self::State, ActorProcessingErr> {
        let timer = OwnedTask::spawn(myself.get_cell(), "timer", tick(own_ref, self.config.step_ms));
        Ok((Some(Box::new(Learner::new(self.config.clone(), None))), timer))
    }

    async fn handle(
        &self,
        _: ActorRef<Self::Msg>,
        mut message: Self::Msg,
        (state, _): &mut Self::State,
    ) -> Result<(), ActorProcessingErr> {
        let past = match message.open() {
            LearnerMessage::Tick => Vec::new(),
            LearnerMessage::Past(past) => past,
        };
        let mut learner = state.take().ok_or("the last slice failed")?;
        // The made-up ids are dropped at the next poll, and their examples stay.
        for (node, summaries) in (0..).map(MemberId).zip(&past) {
            summaries.iter().for_each(|summary| learner.dataset().add_summary(node, summary));
        }
        self.feed_if_due(&mut learner);
        let member = Arc::clone(&self.member);
        // Training is CPU-bound, so run it on a blocking thread.
        let learner = tokio::task::spawn_blocking(move || {
            follow_shelf(&member, &mut learner);
            // The shelf gives the model its version.
            if let Some(fact) = learner.work(wall_now(), 0) {
                publish(&member, &learner, fact);
                follow_shelf(&member, &mut learner);
            }
            learner
        })
        .await?;
        self.member.shared_state.publish_fact(&FactKey::Learner, Fact::Learner(Box::new(learner.status())));
        *state = Some(learner);
        Ok(())
    }
}

impl LearnerActor {
    /// Gives the learner the nodes' summaries, if a poll is due.
    fn feed_if_due(&self, learner: &mut Learner) {
        let mut next_poll = self.next_poll.lock();
        if Instant::now() < *next_poll {
            return;
        }
        let summaries: BTreeMap<MemberId, LoadFact> = self.member.shared_state.with_views(|views| {
            let nodes = views.iter().filter(|view| view.identity.cluster().is_some());
            nodes.filter_map(|view| Some((view.identity.id, view.load()?.clone()))).collect()
        });
        learner.dataset().retain_nodes(|node| summaries.contains_key(&node));
        for (node, fact) in &summaries {
            learner.dataset().add_summary(*node, fact);
        }
        let members = self.member.shared_state.links().len();
        let pause = POLL_PAUSE_PER_NODE * u32::try_from(members).unwrap_or(u32::MAX);
        // Half, because the next tick may come a whole period after this time.
        let pause_max = Duration::from_millis((self.config.step_ms / POLLS_PER_STEP / 2).into());
        *next_poll = Instant::now() + pause.min(pause_max);
    }
}

/// Tells the learner of the current model, which may be an operator's choice. Older leads lack the shipped one, so
/// the first trained model need not beat that.
fn follow_shelf(member: &Member, learner: &mut Learner) {
    let shelf = Shelf::of(member);
    shelf.renew_signature(member);
    if let Some(current) = shelf.current().filter(|current| !current.is_shipped()) {
        learner.set_published(&current.fact);
    }
}

fn publish(member: &Member, learner: &Learner, fact: ModelFact) {
    let lineage = Lineage { origin: ModelOrigin::Hub, federation: None, data: learner.data_of_last_run() };
    let added = Shelf::of(member).add(member, fact, lineage);
    let Ok(Some(version)) = added.inspect_err(|error| tracing::warn!(%error, "the model is not published"))
    else {
        return;
    };
    // The first loss is the model's, and the others are those of the baselines.
    let card = &version.card;
    let model_loss = card.losses.first().map_or(0.0, |it| it.loss);
    let baseline_loss = card.losses.iter().skip(1).map(|it| it.loss).fold(f64::INFINITY, f64::min);
    member.events.record(NewEvent {
        kind: EventType::Normal,
        reason: "ModelPublished",
        object_kind: "Model",
        object: format!("load-forecast/{}", card.version),
        message: format!(
            "trained on {} windows of {} nodes; loss {model_loss:.4} against {baseline_loss:.4} of the best baseline on windows \
             it was not trained on",
            card.windows, card.nodes
        ),
    });
}

/// Opens the hub's shelf of models, and returns the learner as a supervised child.
#[must_use]
pub fn learner_child(
    config: LearnerConfig,
    member: &Arc<Member>,
    policy: Policy,
) -> (ChildSpec, ChildRef<LearnerMessage>) {
    Shelf::of(member).open(member, config.step_ms);
    let member = Arc::clone(member);
    // The mailbox holds at most 4 messages.
    let (spec, child) = ChildSpec::tracked_with_ref("learner", policy, 4, move |own_ref| {
        let actor = LearnerActor {
            config: config.clone(),
            member: Arc::clone(&member),
            next_poll: Mutex::new(Instant::now()),
        };
        (actor, own_ref)
    });
    (spec.driven_by_ticks(), child)
}

async fn tick(learner: ChildRef<LearnerMessage>, step_ms: u32) {
    let period = Duration::from_millis(u64::from(step_ms / POLLS_PER_STEP).clamp(20, 1_000));
    let mut ticks = tokio::time::interval(period);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Skip);
    loop {
        ticks.tick().await;
        // If the learner is busy, this tick is dropped and the next one makes up for it.
        let _ = learner.try_send(LearnerMessage::Tick);
    }
}
