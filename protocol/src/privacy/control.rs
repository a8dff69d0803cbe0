//! The topics of control messages and of their fields, and the form in which they leave a private cluster.

use super::{Fate, Topic, without_figures};
use crate::extension::{Extensions, numbers};
use crate::messages::{ControlMessage, FilterReason, LastRejection, Refusal, WaitsFor};
use crate::usage::BidUsage;

/// The numbers from this one on are those of specifications and journals.
const FIRST_OF_SPECIFICATIONS: u16 = 1_000;

/// Returns the topic of an extension of a control message or of a fact.
const fn topic_of_extension(number: u16) -> Option<Topic> {
    use numbers as n;
    Some(match number {
        n::ROLLBACK | n::RUN_PROGRESS | n::AFTER_RUN | n::GROW_FOR | n::MAY_GROW => Topic::Placement,
        n::RANGE_TERMS | n::RANGE_REPORT | n::SPARES | n::SCALERS | n::NODE_PORTS => Topic::Placement,
        n::UNREACHABLE_SERVICES => Topic::Placement,
        n::NAME_OFFERED | n::NAME_KEPT | n::SUCCESSOR | n::NEEDED_CLAIMS | n::NEEDED_PORTS => {
            Topic::Applications
        }
        n::NODE_CLAIMS
        | n::FORGOTTEN_NODES
        | n::CARBON_READING
        | n::NODE_ADDRESSES
        | n::ADVERTISED_ADDRESS
        | n::MEMBER_DETAILS
        | n::PRIVACY => Topic::Members,
        n::NODE_SOURCES | n::NEEDED_SOURCES | n::WITHOUT_SOURCE | n::SERVED_SOURCE => Topic::Sources,
        n::DRAINS | n::CLASSES_VERSION => Topic::Orders,
        n::MODEL_CARD | n::FEDERATING => Topic::Models,
        n::WAITS_FOR | n::LAST_REJECTION | n::BID_USAGE => Topic::Bids,
        n::PROMISES => Topic::Use,
        n::VOTE_SPAN | n::RESIGNED => Topic::Leases,
        n::FETCH_IMAGES | n::IMAGES_STATE => Topic::Leases,
        n::IN_PLACE_VERSION | n::IN_PLACE_DIGEST => Topic::Placement,
        n::UPDATE_IN_PLACE | n::UPDATED_IN_PLACE => Topic::Leases,
        _ => return None,
    })
}

// Numbers are no enum, so this takes the place of an exhaustive match.
const _: () = {
    let mut index = 0;
    while index < numbers::ALL.len() {
        let number = numbers::ALL[index];
        assert!(
            number >= FIRST_OF_SPECIFICATIONS || topic_of_extension(number).is_some(),
            "a new extension needs a topic in `topic_of_extension`"
        );
        index += 1;
    }
};

fn may_leave(topic: Option<Topic>) -> bool {
    topic.is_some_and(|topic| topic.fate() != Fate::Stays)
}

impl ControlMessage {
    fn topic(&self) -> Option<Topic> {
        use ControlMessage as M;
        Some(match self {
            M::LeaseRequest { .. }
            | M::LeaseGrant { .. }
            | M::Fence { .. }
            | M::Report { .. }
            | M::Reserve { .. }
            | M::Reserved { .. }
            | M::Commit { .. }
            | M::Committed { .. }
            | M::Close { .. }
            | M::Closed { .. }
            | M::Stale { .. }
            | M::Status { .. }
            | M::Left { .. }
            | M::Taken { .. }
            | M::Election(_) => Topic::Leases,
            M::BidRequest { .. } | M::Bid { .. } | M::Declined { .. } | M::HandedBack { .. } => Topic::Bids,
            M::Offer { .. }
            | M::Accepted { .. }
            | M::Recall { .. }
            | M::Returned { .. }
            | M::LeadIs { .. }
            | M::Watch { .. }
            | M::Watched { .. }
            | M::Holds { .. } => Topic::Placement,
            M::StoreBackup { .. }
            | M::BackupStored { .. }
            | M::DropBackup { .. }
            | M::RequestBackup { .. }
            | M::BackupReply { .. }
            | M::TakeOver { .. } => Topic::Applications,
            M::Extension(kind) => return topic_of_extension(kind.number),
            M::Extended(_) => return self.plain().topic(),
        })
    }

    /// Returns the message as it may leave a private cluster, or `None` if it stays.
    #[must_use]
    pub fn reduced(self) -> Option<Self> {
        if !may_leave(self.topic()) {
            return None;
        }
        let (mut message, mut fields) = self.into_parts();
        match &mut message {
            Self::Extension(_) => return Some(message),
            Self::Bid { lines, .. } => {
                for line in lines {
                    line.answer.as_mut().err().into_iter().for_each(reduce_refusal);
                    line.filter_reasons.iter_mut().for_each(|(_, reason)| reduce_filter(reason));
                }
            }
            Self::Declined { reason, .. } | Self::HandedBack { declined: Some(reason), .. } => {
                reduce_refusal(reason);
            }
            _ => {}
        }
        reduce_fields(&mut fields);
        Some(message.with_fields(fields))
    }
}

fn reduce_refusal(refusal: &mut Refusal) {
    match refusal {
        Refusal::Other(text) | Refusal::ServiceNameTaken(text) => *text = without_figures(text),
        Refusal::NameTaken(_) | Refusal::HeldHere => {}
    }
}

/// The other reasons quote only manifests, declarations and round trips.
fn reduce_filter(reason: &mut FilterReason) {
    match reason {
        FilterReason::Insufficient(shortages) => shortages.clear(),
        FilterReason::Other(text) => *text = without_figures(text),
        _ => {}
    }
}

fn reduce_fields(fields: &mut Extensions) {
    let wait = WaitsFor::find(fields).map(|wait| WaitsFor { reason: without_figures(&wait.reason), ..wait });
    let rejection =
        LastRejection::find(fields).map(|it| LastRejection { reason: without_figures(&it.reason), ..it });
    let usage = fields.get().ok().flatten().map(BidUsage::without_profiles);
    fields.retain(|field| topic_of_extension(field.number).is_some_and(|it| it.fate() == Fate::Leaves));
    // All three have just been removed, so there is room for them.
    let _ = wait.map(|wait| fields.set(&wait));
    let _ = rejection.map(|rejection| fields.set(&rejection));
    let _ = usage.map(|usage| fields.set(&usage));
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::extension::Extension;
    use crate::ids::{AppUid, ReplicaId};
    use crate::messages::{BidLine, Shortage};
    use crate::token::Term;
    use crate::usage::Promises;

    #[test]
    fn bid_leaves_without_amounts_and_without_fields_that_stay_or_are_unknown() {
        let shortage = Shortage { resource: "cpu".to_owned(), wanted: 731, free: 269 };
        let line = BidLine {
            replica: ReplicaId { app: AppUid(1), service: "db".parse().unwrap(), index: 0 },
            answer: Err("1 has less than 731m cpu free".into()),
            filter_reasons: vec![("n".parse().unwrap(), FilterReason::Insufficient(vec![shortage]))],
            power: None,
            cost: None,
        };
        let cluster = "a".parse().unwrap();
        let bid = ControlMessage::Bid { request: 1, term: Term::default(), cluster, lines: vec![line] };
        let mut fields = Extensions::of(&Promises { may_trim: true, copies: Vec::new() });
        fields
            .set(&WaitsFor { reason: "269m are free".to_owned(), awaits_data: true, ..WaitsFor::default() })
            .unwrap();
        fields.set(&LastRejection::new("evicted at 269Mi", 1)).unwrap();
        fields.insert(Extension { number: numbers::UNASSIGNED, bytes: vec![1].into() }).unwrap();
        let (bid, fields) = bid.with_fields(fields).reduced().unwrap().into_parts();
        let text = format!("{bid:?}");
        assert!(!text.contains("731") && !text.contains("269") && text.contains("Insufficient"), "{text}");
        let wait =
            WaitsFor { reason: "[private] are free".to_owned(), awaits_data: true, ..WaitsFor::default() };
        let mut expected = Extensions::of(&wait);
        expected.set(&LastRejection::new("evicted at [private]", 1)).unwrap();
        assert_eq!(fields, expected);
        assert_eq!(ControlMessage::Fence { term: Term::default() }.reduced(), None);
    }
}
