//! Routes control messages from a core in this process to a core of any member.
//!
//! Messages to this member are delivered directly. Others travel in batches, as remote calls over the
//! member's actor session (the stream between the actors of two members). The reply carries the peer's
//! immediate answers. Delivery may fail silently: the cores resend unanswered messages.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use codeco_placement::cores::Core;
use codeco_placement::election::elector::Elector;
use codeco_placement::home::Home;
use codeco_placement::ledger::Ledger;
use codeco_placement::senders::may_send;
use codeco_protocol::ids::{ClusterName, Identity, MemberId};
use codeco_protocol::messages::{Addressee, BATCH_MAX, ControlBatch, ControlMessage};
use codeco_protocol::wire;
use codeco_session::Sessions;
use parking_lot::{Mutex, RwLock};

use super::early_orders::EarlyOrders;
use super::shell::CoreMessage;
use crate::clock::boot_now;
use crate::privacy::Privacy;
use crate::rules::RulesStore;
use crate::supervision::{ChildRef, spawn_bounded};

/// Timeout of a remote call.
const CALL_TIMEOUT: Duration = Duration::from_millis(1_000);
/// Life of the task that sends a batch. It lies far beyond the call's timeout, which counts the loss.
const SEND_DEADLINE: Duration = Duration::from_secs(60);
/// Time that a core has to answer a remote call; shorter than the caller's timeout.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(800);
/// Maximum number of batches in flight. Further ones are dropped, and the cores resend them.
const IN_FLIGHT_MAX: u64 = 1_024;
/// Encoded size at which a batch is split, to stay below the session's limit.
const BATCH_BYTES: usize = 48 << 10;

/// The cores of this process.
#[derive(Debug, Default, Clone)]
pub struct Cores {
    /// The node's ledger.
    pub ledger: Option<ChildRef<CoreMessage<Ledger>>>,
    /// The elector: the core that takes part in the cluster's elections, and acts as the lead if it wins.
    pub elector: Option<ChildRef<CoreMessage<Elector>>>,
    /// The home of applications.
    pub home: Option<ChildRef<CoreMessage<Home>>>,
}

/// The router's metrics.
#[derive(Debug, Default)]
pub struct RouterCounters {
    /// Batches delivered.
    pub delivered: AtomicU64,
    /// Batches lost: no session, no answer, or too many in flight.
    pub lost: AtomicU64,
    /// Messages refused because their sender may not send them.
    pub refused: AtomicU64,
    /// Received kinds and fields that this version does not know.
    pub skipped: AtomicU64,
}

/// Callback for each refused message, given the sender and the reason.
type RefusalFn = dyn Fn(&Identity, &str) + Send + Sync;

struct RefusalHandler(Box<RefusalFn>);

impl std::fmt::Debug for RefusalHandler {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("RefusalHandler")
    }
}

/// Routes control messages between the cores of this process and other members.
#[derive(Debug)]
pub struct ControlRouter {
    own: Identity,
    lead: RwLock<Option<MemberId>>,
    early_orders: Mutex<EarlyOrders>,
    /// The other clusters whose nodes may give this one work; unset for all.
    accepted_homes: OnceLock<Vec<ClusterName>>,
    /// The fleet's rules.
    pub rules: RulesStore,
    /// The privacy of this member's cluster.
    pub privacy: Privacy,
    cores: OnceLock<Cores>,
    sessions: OnceLock<Sessions>,
    directory: RwLock<BTreeMap<MemberId, Identity>>,
    in_flight: AtomicU64,
    superseded: AtomicBool,
    myself: Weak<ControlRouter>,
    on_refusal: OnceLock<RefusalHandler>,
    /// Delivery metrics.
    pub counters: RouterCounters,
}

impl ControlRouter {
    /// Creates a router without sessions or cores; both are set once they have started.
    #[must_use]
    pub fn new(own: Identity) -> Arc<Self> {
        Self::with_settings(own, RulesStore::default(), Privacy::default())
    }

    /// Like `new`, with the rules and the privacy that the member has stored.
    #[must_use]
    pub fn with_settings(own: Identity, rules: RulesStore, privacy: Privacy) -> Arc<Self> {
        Arc::new_cyclic(|myself| Self {
            own,
            lead: RwLock::new(None),
            early_orders: Mutex::default(),
            accepted_homes: OnceLock::new(),
            rules,
            privacy,
            cores: OnceLock::new(),
            sessions: OnceLock::new(),
            directory: RwLock::new(BTreeMap::new()),
            in_flight: AtomicU64::new(0),
            superseded: AtomicBool::new(false),
            myself: myself.clone(),
            on_refusal: OnceLock::new(),
            counters: RouterCounters::default(),
        })
    }

    /// Sets the cores of this process. Must be called only once.
    pub fn set_cores(&self, cores: Cores) {
        let set = self.cores.set(cores);
        debug_assert!(set.is_ok(), "the cores of a process are set once");
    }

    /// Has this node's lead obey only hubs, its own cluster and the nodes of `clusters`. Only the first call
    /// counts.
    pub fn accept_homes_only_in(&self, clusters: Vec<ClusterName>) {
        let _ = self.accepted_homes.set(clusters);
    }

    /// Returns the refusal of a message for the lead from a home that this cluster does not obey. Its signs of
    /// life pass, or the work that it has here would stop after `lostAfter`.
    fn refusal_of_home(&self, from: &Identity, message: &ControlMessage) -> Option<&'static str> {
        let (own, other) = self.own.cluster().zip(from.cluster()).filter(|(own, other)| own != other)?;
        if message.addressee() != Addressee::Lead || matches!(message.plain(), ControlMessage::Watched { .. })
        {
            None
        } else if self.accepted_homes.get().is_some_and(|accepted| !accepted.contains(other)) {
            Some("a message of a home whose cluster is not in --accept-homes")
        } else {
            let is_refused = self.rules.get().is_some_and(|rules| !rules.accepts_home(own, other));
            is_refused
                .then_some("a message of a home whose cluster is not in acceptHomes of the fleet's rules")
        }
    }

    /// The home of applications in this process.
    #[must_use]
    pub fn home(&self) -> Option<ChildRef<CoreMessage<Home>>> {
        self.cores.get()?.home.clone()
    }

    /// Returns the cores of this process, once it has them.
    #[must_use]
    pub fn cores(&self) -> Option<&Cores> {
        self.cores.get()
    }

    /// Sets the sessions to send over. Must be called only once.
    pub fn set_sessions(&self, sessions: Sessions) {
        let set = self.sessions.set(sessions);
        debug_assert!(set.is_ok(), "the sessions of a process are set once");
    }

    /// Sets the lead of this node's cluster. Only the lead's orders are passed to the ledger.
    pub fn set_lead(&self, lead: MemberId) {
        let former = self.lead.write().replace(lead);
        if former != Some(lead) {
            self.early_orders.lock().end_runs();
        }
    }

    /// Sets the voters of this node's cluster, one of which is its next lead.
    pub fn set_voters(&self, voters: impl Iterator<Item = MemberId>) {
        self.early_orders.lock().set_voters(voters);
    }

    /// Stops delivering lease grants, because a later process has the same identity. Returns `true` the first
    /// time. This cannot be undone: the later process may give replicas away, and only a restart checks with
    /// their homes.
    pub fn supersede(&self) -> bool {
        !self.superseded.swap(true, Ordering::Relaxed)
    }

    /// Sets the callback for refused messages, which gets the sender and the reason. Must be called only
    /// once.
    pub fn on_refusal(&self, callback: impl Fn(&Identity, &str) + Send + Sync + 'static) {
        let set = self.on_refusal.set(RefusalHandler(Box::new(callback)));
        debug_assert!(set.is_ok(), "the refusal callback is set once");
    }

    fn refuse(&self, from: &Identity, description: &str) {
        self.counters.refused.fetch_add(1, Ordering::Relaxed);
        if let Some(RefusalHandler(callback)) = self.on_refusal.get() {
            callback(from, description);
        }
    }

    /// Refuses a message that `from` may not send.
    fn refuse_sender(&self, from: &Identity, addressee: Addressee) {
        let is_neighbour = from.cluster().is_some() && from.cluster() == self.own.cluster();
        if addressee == Addressee::Ledger
            && is_neighbour
            && self.early_orders.lock().excuse(boot_now(), from.id)
        {
            self.counters.refused.fetch_add(1, Ordering::Relaxed);
            return;
        }
        let to = if addressee == Addressee::Lead {
            "leader".to_owned()
        } else {
            format!("{addressee:?}").to_lowercase()
        };
        self.refuse(from, &format!("a message for the {to} that is not the sender's to send"));
    }

    /// Registers a connected member, so that messages addressed to its id can be routed.
    pub fn register_member(&self, identity: &Identity) {
        self.directory.write().insert(identity.id, identity.clone());
    }

    /// Reduces the messages that leave a private cluster. A home shows its records to other clusters, so all that is
    /// meant for one counts as leaving.
    fn within_privacy(&self, to: MemberId, messages: Vec<ControlMessage>) -> Vec<ControlMessage> {
        if !self.privacy.is_closed() {
            return messages;
        }
        let is_inside = to == self.own.id
            || self.directory.read().get(&to).is_some_and(|peer| peer.cluster() == self.own.cluster());
        let reduce = |message: ControlMessage| {
            if is_inside && message.addressee() != Addressee::Home {
                Some(message)
            } else {
                message.reduced()
            }
        };
        messages.into_iter().filter_map(reduce).collect()
    }

    /// Sends messages in the background, in several batches if necessary.
    pub fn send(&self, to: MemberId, messages: Vec<ControlMessage>) {
        let Some(myself) = self.myself.upgrade() else { return };
        let messages = self.within_privacy(to, messages);
        if to == self.own.id {
            spawn_bounded(SEND_DEADLINE, async move {
                // `false`: answers are not awaited; the cores send them as messages of their own.
                myself.deliver(&myself.own.clone(), messages, false).await;
            });
            return;
        }
        for batch in split_into_batches(messages) {
            if self.in_flight.fetch_add(1, Ordering::AcqRel) >= IN_FLIGHT_MAX {
                self.in_flight.fetch_sub(1, Ordering::AcqRel);
                self.counters.lost.fetch_add(1, Ordering::Relaxed);
                continue;
            }
            let myself = scopeguard::guard(Arc::clone(&myself), |myself| {
                myself.in_flight.fetch_sub(1, Ordering::AcqRel);
            });
            spawn_bounded(SEND_DEADLINE, async move { myself.call(to, batch).await });
        }
    }

    async fn call(&self, to: MemberId, messages: Vec<ControlMessage>) {
        let identity = self.directory.read().get(&to).cloned();
        let (Some(identity), Some(sessions)) = (identity, self.sessions.get()) else {
            self.counters.lost.fetch_add(1, Ordering::Relaxed);
            return;
        };
        let Ok(encoded) = wire::encode(&ControlBatch { messages }) else {
            self.counters.lost.fetch_add(1, Ordering::Relaxed);
            return;
        };
        let answer = match sessions.call(&identity, &encoded, CALL_TIMEOUT).await {
            Ok(answer) => answer,
            Err(error) => {
                tracing::debug!(%error, "a control batch was not answered");
                self.counters.lost.fetch_add(1, Ordering::Relaxed);
                return;
            }
        };
        self.counters.delivered.fetch_add(1, Ordering::Relaxed);
        codeco_transport::tap::observe(&[&answer]);
        match wire::decode::<ControlBatch>(&answer) {
            Ok(batch) => {
                // These are answers already, so none are awaited in turn.
                self.deliver(&identity, batch.messages, false).await;
            }
            Err(error) => tracing::warn!(peer = %identity, %error, "a control answer cannot be read"),
        }
    }

    /// Handles a batch received over the session with `from`, and returns the encoded answers.
    pub async fn receive(&self, from: Identity, encoded: Vec<u8>) -> Vec<u8> {
        codeco_transport::tap::observe(&[&encoded]);
        let answers = match wire::decode::<ControlBatch>(&encoded) {
            Ok(batch) => self.deliver(&from, batch.messages, true).await,
            Err(error) => {
                self.refuse(&from, &format!("a control batch that cannot be read: {error}"));
                Vec::new()
            }
        };
        let answers = self.within_privacy(from.id, answers);
        // A reply is discarded after the call's timeout, which these may outlast on a slow link.
        let (bulky, answers): (Vec<_>, _) = answers.into_iter().partition(|answer| {
            matches!(answer, ControlMessage::Holds { .. } | ControlMessage::BackupReply { .. })
        });
        if !bulky.is_empty() {
            self.send(from.id, bulky);
        }
        // A reply holds one batch.
        let mut batches = split_into_batches(answers).into_iter();
        let first = batches.next().unwrap_or_default();
        batches.for_each(|batch| self.send(from.id, batch));
        wire::encode(&ControlBatch { messages: first }).unwrap_or_default()
    }

    /// Delivers messages to the cores they are addressed to. Waits for answers only if `wants_answers` is
    /// set.
    async fn deliver(
        &self,
        from: &Identity,
        messages: Vec<ControlMessage>,
        wants_answers: bool,
    ) -> Vec<ControlMessage> {
        let Some(cores) = self.cores.get() else { return Vec::new() };
        let lead = *self.lead.read();
        // Keyed by core, in the order of delivery: 0 is the ledger, 1 the elector, 2 the home.
        let mut by_core: BTreeMap<u8, Vec<ControlMessage>> = BTreeMap::new();
        let mut skipped = 0;
        for message in messages.into_iter().take(BATCH_MAX) {
            let Some(message) = message.known_part(&mut skipped) else { continue };
            if !may_send(&self.own, lead, from, &message) {
                // A new lead's first order to its own node may arrive before `set_lead`; the order will be
                // resent.
                if from.id != self.own.id {
                    self.refuse_sender(from, message.addressee());
                }
                continue;
            }
            if let Some(refusal) = self.refusal_of_home(from, &message) {
                self.refuse(from, refusal);
                continue;
            }
            if matches!(message.plain(), ControlMessage::LeaseGrant { .. })
                && self.superseded.load(Ordering::Relaxed)
            {
                continue;
            }
            let core_index = match message.addressee() {
                Addressee::Ledger => 0,
                Addressee::Lead => 1,
                Addressee::Home => 2,
                // `known_part` has skipped and counted these.
                Addressee::Nobody => continue,
            };
            by_core.entry(core_index).or_default().push(message);
        }
        self.counters.skipped.fetch_add(skipped, Ordering::Relaxed);
        let mut answers = Vec::new();
        for (core_index, messages) in by_core {
            answers.extend(match core_index {
                0 => deliver_to_core(cores.ledger.as_ref(), from, messages, wants_answers).await,
                1 => deliver_to_core(cores.elector.as_ref(), from, messages, wants_answers).await,
                _ => deliver_to_core(cores.home.as_ref(), from, messages, wants_answers).await,
            });
        }
        answers
    }
}

async fn deliver_to_core<C: Core>(
    core: Option<&ChildRef<CoreMessage<C>>>,
    from: &Identity,
    messages: Vec<ControlMessage>,
    wants_answers: bool,
) -> Vec<ControlMessage> {
    let Some(core) = core else { return Vec::new() };
    let from = from.clone();
    if wants_answers {
        let request = |reply| CoreMessage::Deliver { from, messages, reply: Some(reply) };
        core.call(request, ANSWER_TIMEOUT).await.unwrap_or_default()
    } else {
        // If the core's mailbox is full or it is restarting, the message is lost and will be resent.
        let _ = core.try_send(CoreMessage::Deliver { from, messages, reply: None });
        Vec::new()
    }
}

/// Splits messages into batches that fit the session's limit.
fn split_into_batches(messages: Vec<ControlMessage>) -> Vec<Vec<ControlMessage>> {
    let mut batches = Vec::new();
    let mut batch: Vec<ControlMessage> = Vec::new();
    let mut size = 0;
    let mut single = ControlBatch { messages: Vec::new() };
    for message in messages {
        single.messages.push(message);
        let message_size = wire::encode(&single).map_or(0, |bytes| bytes.len());
        if !batch.is_empty() && (size + message_size > BATCH_BYTES || batch.len() >= BATCH_MAX) {
            batches.push(std::mem::take(&mut batch));
            size = 0;
        }
        size += message_size;
        batch.append(&mut single.messages);
    }
    if !batch.is_empty() {
        batches.push(batch);
    }
    batches
}

#[cfg(test)]
mod tests {
    use std::marker::PhantomData;

    use codeco_protocol::extension::{Extension, Extensions, numbers};
    use codeco_protocol::ids::Role;
    use codeco_protocol::token::Term;
    use ractor::{Actor, ActorProcessingErr, ActorRef};

    use super::*;
    use crate::mailbox::{Introspection, Tracked};
    use crate::supervision::{ChildSpec, Policy, Strategy, Supervisor, SupervisorSpec, Tree};

    type Deliveries = Arc<Mutex<Vec<(&'static str, Vec<ControlMessage>)>>>;

    /// A fake core that records the messages delivered to it.
    struct Inbox<C>(Deliveries, PhantomData<fn() -> C>);

    impl<C: Core> Actor for Inbox<C> {
        type Msg = Tracked<CoreMessage<C>>;
        type State = ();
        type Arguments = ();

        async fn pre_start(&self, _: ActorRef<Self::Msg>, (): ()) -> Result<(), ActorProcessingErr> {
            Ok(())
        }

        async fn handle(
            &self,
            _: ActorRef<Self::Msg>,
            mut message: Self::Msg,
            (): &mut (),
        ) -> Result<(), ActorProcessingErr> {
            if let CoreMessage::Deliver { messages, .. } = message.open() {
                self.0.lock().push((C::NAME, messages));
            }
            Ok(())
        }
    }

    fn inbox<C: Core>(deliveries: &Deliveries, children: &mut Vec<ChildSpec>) -> ChildRef<CoreMessage<C>> {
        let deliveries = Arc::clone(deliveries);
        let make = move || (Inbox::<C>(Arc::clone(&deliveries), PhantomData), ());
        let (spec, child) = ChildSpec::tracked(C::NAME, Policy::default(), 8, make);
        children.push(spec);
        child
    }

    #[tokio::test]
    async fn messages_reach_their_cores_and_only_the_lead_may_give_orders() {
        let cluster = ClusterName::new("east").unwrap();
        let node = |id| Identity { role: Role::Node(cluster.clone()), id: MemberId(id) };
        let (deliveries, mut children) = (Deliveries::default(), Vec::new());
        let router = ControlRouter::new(node(1));
        router.set_lead(MemberId(2));
        let (ledger, elector) = (inbox(&deliveries, &mut children), inbox(&deliveries, &mut children));
        let home = inbox(&deliveries, &mut children);
        router.set_cores(Cores { ledger: Some(ledger), elector: Some(elector), home: Some(home.clone()) });
        let spec = SupervisorSpec::new("cores", Strategy::OneForOne, children);
        let tree = Tree { actors: Introspection::default(), observer: Arc::new(drop), seed: 1 };
        let tree = Supervisor::start(spec, tree).await.unwrap();
        // Children start in order, and the home is the last.
        home.running().await.unwrap();

        // One message for each core: an order for the ledger, a report for the lead, an announcement for the
        // home. Node 2 is the lead.
        let term = Term::default();
        let order = ControlMessage::Fence { term };
        let report = ControlMessage::Stale { highest: term };
        let announcement = ControlMessage::LeadIs { term, cluster: cluster.clone() };
        let batch = vec![announcement.clone(), order.clone(), report.clone()];
        let expected =
            [(Ledger::NAME, vec![order]), (Elector::NAME, vec![report]), (Home::NAME, vec![announcement])];
        router.deliver(&node(2), batch.clone(), true).await;
        assert_eq!(std::mem::take(&mut *deliveries.lock()), expected);
        // Node 3 is not the lead, so its order does not reach the ledger.
        router.deliver(&node(3), batch.clone(), true).await;
        assert_eq!(std::mem::take(&mut *deliveries.lock()), expected[1..]);

        // A later version adds a kind, and a field to each message. Neither changes what the cores get, or
        // who may give orders.
        let mut later = vec![ControlMessage::Extension(unknown())];
        later.extend(batch.into_iter().map(with_unknown_field));
        let encoded = wire::encode(&ControlBatch { messages: later }).unwrap();
        router.receive(node(2), encoded.clone()).await;
        assert_eq!(std::mem::take(&mut *deliveries.lock()), expected);
        assert_eq!(router.counters.skipped.load(Ordering::Relaxed), 4);
        router.receive(node(3), encoded).await;
        assert_eq!(*deliveries.lock(), expected[1..]);
        tree.stop().await;
    }

    fn unknown() -> Extension {
        Extension { number: numbers::UNASSIGNED, bytes: vec![1].into() }
    }

    fn with_unknown_field(message: ControlMessage) -> ControlMessage {
        let mut fields = Extensions::NONE;
        fields.insert(unknown()).unwrap();
        message.with_fields(fields)
    }
}
