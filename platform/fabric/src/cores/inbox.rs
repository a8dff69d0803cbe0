//! The control messages that wait for a core's next step.
//!
//! A step takes all waiting messages, so a busy core decides and syncs once for many. Only *new work*, such as a
//! home's offers, is taken in portions, whose size follows the speed of the machine. Leases would otherwise end while
//! their renewals wait behind a burst. To the core this is a network that delays some messages, which it must bear anyway.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use codeco_protocol::ids::{Identity, MemberId, ReplicaId};
use codeco_protocol::messages::ControlMessage;
use codeco_protocol::units::Micros;

/// Time that the decisions about one portion should take: a small part of a voter's lease.
const PORTION_TIME: Micros = Micros::from_millis(40);
/// Smallest number of replicas after which a portion ends, and that of the first one.
const PORTION_MIN: usize = 16;
/// Largest such number.
const PORTION_MAX: usize = 128;
/// Number of waiting replicas from which further new work is dropped. Homes repeat it.
const BACKLOG_MAX: usize = 8_192;
/// Number of other messages from which a step does not wait for more.
const GATHERED_MAX: usize = 1_024;
/// Number of them from which they no longer wait for votes.
const AWAITING_VOTES_MAX: usize = 4 * GATHERED_MAX;

/// Messages of one member, in order.
#[derive(Debug)]
pub(super) struct Delivery {
    pub(super) from: Identity,
    pub(super) messages: Vec<ControlMessage>,
}

#[derive(Debug)]
struct NewWork {
    from: Identity,
    message: Arc<ControlMessage>,
    replicas: usize,
}

/// The waiting messages of one core.
#[derive(Debug, Default)]
pub(super) struct Inbox {
    gathered: Vec<Delivery>,
    gathered_count: usize,
    backlog: VecDeque<NewWork>,
    backlog_replicas: usize,
    /// The number of times that [`PORTION_MIN`] is doubled for the next portion.
    doublings: u32,
    /// True if the present step has a whole portion of offers or recalls. Bids are too quick to tell the speed.
    has_whole_portion: bool,
    /// The latest waiting message of each home about a replica. Homes repeat what is unanswered, so without this a
    /// backlog would feed itself.
    latest: BTreeMap<(MemberId, ReplicaId), Arc<ControlMessage>>,
}

impl Inbox {
    pub(super) fn add(&mut self, from: Identity, mut messages: Vec<ControlMessage>) {
        for message in messages.extract_if(.., |message| replicas_of_new_work(message) > 0) {
            self.add_new_work(&from, message);
        }
        self.gather(from, messages);
    }

    fn add_new_work(&mut self, from: &Identity, message: ControlMessage) {
        let key = replica_of(&message).map(|replica| (from.id, replica.clone()));
        let is_repeat = key.as_ref().and_then(|key| self.latest.get(key)).is_some_and(|it| **it == message);
        if is_repeat || self.backlog_replicas >= BACKLOG_MAX {
            return;
        }
        let replicas = replicas_of_new_work(&message);
        let message = Arc::new(message);
        self.latest.extend(key.map(|key| (key, Arc::clone(&message))));
        self.backlog_replicas += replicas;
        self.backlog.push_back(NewWork { from: from.clone(), message, replicas });
    }

    fn gather(&mut self, from: Identity, messages: Vec<ControlMessage>) {
        self.gathered_count += messages.len();
        match self.gathered.last_mut().filter(|delivery| delivery.from == from) {
            Some(delivery) => delivery.messages.extend(messages),
            None if messages.is_empty() => {}
            None => self.gathered.push(Delivery { from, messages }),
        }
    }

    /// Returns `true` if a step should not wait for further messages.
    pub(super) fn fills_a_step(&self) -> bool {
        self.gathered_count >= GATHERED_MAX
    }

    pub(super) fn has_gathered(&self) -> bool {
        self.gathered_count > 0
    }

    pub(super) fn has_new_work(&self) -> bool {
        !self.backlog.is_empty()
    }

    /// Adds the next portion of new work to the messages of the next step.
    pub(super) fn admit_portion(&mut self) {
        let rest = self.backlog_replicas.saturating_sub(self.portion());
        let waiting = self.backlog.len();
        while self.backlog_replicas > rest
            && let Some(NewWork { from, message, replicas }) = self.backlog.pop_front()
        {
            self.backlog_replicas -= replicas;
            if let Some(replica) = replica_of(&message) {
                self.latest.remove(&(from.id, replica.clone()));
            }
            self.gather(from, vec![Arc::unwrap_or_clone(message)]);
        }
        self.has_whole_portion = waiting - self.backlog.len() == self.portion();
        if self.backlog.is_empty() {
            self.backlog.shrink_to(PORTION_MIN);
        }
    }

    fn portion(&self) -> usize {
        PORTION_MIN << self.doublings
    }

    /// Adapts the next portion to the time that the core has taken for the messages of a step.
    pub(super) fn adapt_portion(&mut self, took: Micros) {
        let was_whole = std::mem::take(&mut self.has_whole_portion);
        if took > PORTION_TIME {
            self.doublings = self.doublings.saturating_sub(1);
        } else if was_whole && took + took <= PORTION_TIME && self.portion() < PORTION_MAX {
            self.doublings += 1;
        }
    }

    /// Takes only the messages between voters, unless too many others would stay.
    pub(super) fn take_votes(&mut self) -> Vec<Delivery> {
        let is_full = self.gathered_count >= AWAITING_VOTES_MAX;
        let mut votes = self.take();
        for Delivery { from, messages } in votes.iter_mut().filter(|_| !is_full) {
            let others = messages.extract_if(.., |message| !message.is_between_voters());
            self.gather(from.clone(), others.collect());
        }
        votes
    }

    /// Takes the messages of a step.
    pub(super) fn take(&mut self) -> Vec<Delivery> {
        self.gathered_count = 0;
        std::mem::take(&mut self.gathered)
    }
}

/// Returns the number of replicas about which a home's message makes a lead decide; zero for other messages. Bids keep
/// their order with offers and recalls, because they must count the room that those take and free.
fn replicas_of_new_work(message: &ControlMessage) -> usize {
    match message.plain() {
        ControlMessage::BidRequest { demands, .. } => demands.len().max(1),
        _ => usize::from(replica_of(message).is_some()),
    }
}

fn replica_of(message: &ControlMessage) -> Option<&ReplicaId> {
    match message.plain() {
        ControlMessage::Offer { replica, .. } | ControlMessage::Recall { replica, .. } => Some(replica),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use codeco_protocol::ids::{AppUid, Role, ServiceName};
    use codeco_protocol::token::{Epoch, MandateId, Term};

    use super::*;

    fn member(id: u128) -> Identity {
        Identity { role: Role::Hub, id: MemberId(id) }
    }

    fn recalls(count: usize, mandate: u64) -> Vec<ControlMessage> {
        let recall = |index| ControlMessage::Recall {
            epoch: Epoch { number: 1, owner: MemberId(1) },
            mandate: MandateId(mandate),
            replica: ReplicaId { app: AppUid(1), service: ServiceName::new("s").unwrap(), index },
        };
        (0..).map(recall).take(count).collect()
    }

    fn stale(number: u64) -> ControlMessage {
        ControlMessage::Stale { highest: Term { number, owner: MemberId(1) } }
    }

    fn portions(inbox: &mut Inbox) -> Vec<Vec<ControlMessage>> {
        let mut portions = Vec::new();
        while inbox.has_new_work() {
            inbox.admit_portion();
            portions.push(inbox.take().into_iter().flat_map(|delivery| delivery.messages).collect());
            inbox.adapt_portion(Micros(0));
        }
        portions
    }

    #[test]
    fn messages_of_nodes_pass_a_burst_which_follows_whole_and_in_portions() {
        let mut inbox = Inbox::default();
        inbox.add(member(1), recalls(400, 1));
        inbox.add(member(2), vec![stale(1)]);
        inbox.add(member(3), vec![stale(2)]);
        inbox.add(member(2), vec![stale(3)]);
        let step: Vec<_> = inbox.take().into_iter().map(|it| (it.from.id.0, it.messages)).collect();
        assert_eq!(step, [(2, vec![stale(1)]), (3, vec![stale(2)]), (2, vec![stale(3)])]);
        let portions = portions(&mut inbox);
        assert_eq!(portions.iter().map(Vec::len).collect::<Vec<_>>(), [16, 32, 64, 128, 128, 32]);
        assert_eq!(portions.concat(), recalls(400, 1));
    }

    #[test]
    fn repeat_is_dropped_only_while_an_equal_message_of_its_home_waits() {
        let mut inbox = Inbox::default();
        for (home, mandate) in [(1, 1), (1, 1), (1, 2), (2, 2)] {
            inbox.add(member(home), recalls(2, mandate));
        }
        assert_eq!(portions(&mut inbox).concat(), [recalls(2, 1), recalls(2, 2), recalls(2, 2)].concat());
        inbox.add(member(1), recalls(2, 2));
        assert_eq!(portions(&mut inbox).concat(), recalls(2, 2));
    }

    #[test]
    fn backlog_is_bounded() {
        let mut inbox = Inbox::default();
        inbox.add(member(1), recalls(BACKLOG_MAX + 9, 1));
        assert_eq!(portions(&mut inbox).concat().len(), BACKLOG_MAX);
        assert!(inbox.latest.is_empty());
    }

    #[test]
    fn portions_shrink_when_the_machine_slows_down() {
        let mut inbox = Inbox::default();
        inbox.add(member(1), recalls(1_000, 1));
        let sizes = [1, 1, 30, 90, 90, 90, 90].map(|millis| {
            inbox.admit_portion();
            inbox.adapt_portion(Micros::from_millis(millis));
            inbox.take()[0].messages.len()
        });
        assert_eq!(sizes, [16, 32, 64, 64, 32, 16, 16]);
    }

    #[test]
    fn other_messages_wait_while_votes_are_taken_but_not_without_bound() {
        let vote = || ControlMessage::Election(codeco_protocol::election::ElectionMessage::Invite);
        let mut inbox = Inbox::default();
        inbox.add(member(2), vec![stale(1), vote(), stale(2)]);
        assert_eq!(inbox.take_votes()[0].messages, [vote()]);
        assert_eq!(inbox.take()[0].messages, [stale(1), stale(2)]);
        inbox.add(member(2), vec![stale(1); AWAITING_VOTES_MAX]);
        assert_eq!(inbox.take_votes()[0].messages.len(), AWAITING_VOTES_MAX);
    }
}
