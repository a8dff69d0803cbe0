//! The events about other members that go and return. First contacts and suspicions are part of a healthy fleet's
//! life, and make none.

use std::collections::BTreeSet;

use codeco_membership::Liveness;
use codeco_protocol::api::EventType;
use codeco_protocol::ids::MemberId;
use parking_lot::Mutex;

use super::Member;
use crate::evidence::NewEvent;

/// Maximum number of members whose return is awaited.
const ABSENT_MAX: usize = 16_384;

/// The members that an event has reported as gone.
#[derive(Debug, Default)]
struct Absences(Mutex<BTreeSet<MemberId>>);

impl Absences {
    /// Notes a change of liveness. Returns the type and the start of its event, if it makes one.
    fn note(&self, member: MemberId, liveness: Liveness) -> Option<(EventType, &'static str)> {
        let mut absent = self.0.lock();
        let departure = match liveness {
            Liveness::Suspect => return None,
            Liveness::Alive => {
                return absent.remove(&member).then_some((EventType::Normal, "is alive again"));
            }
            Liveness::Dead => (EventType::Warning, "is dead"),
            Liveness::Left => (EventType::Normal, "has left"),
        };
        if absent.len() >= ABSENT_MAX {
            absent.pop_first();
        }
        absent.insert(member);
        Some(departure)
    }
}

impl Member {
    /// Records an event if another member has died, has left, or is back after either.
    pub fn report_liveness(&self, member: MemberId, liveness: Liveness) {
        let Some((kind, change)) = self.components.get::<Absences>().note(member, liveness) else { return };
        let observer = self.full_name();
        let message = if liveness == Liveness::Dead {
            format!(
                "{change} or unreachable: it no longer answers {observer}; check its machine and the network between them"
            )
        } else {
            format!("{change}, as seen from {observer}")
        };
        self.events.record(NewEvent {
            kind,
            reason: "MemberChanged",
            object_kind: "Member",
            object: self.shared_state.name_of(member),
            message,
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_departure_and_the_return_from_it_make_events() {
        use Liveness::{Alive, Dead, Suspect};
        let absences = Absences::default();
        let changes = [Alive, Suspect, Alive, Suspect, Dead, Alive, Suspect, Alive];
        let events: Vec<_> =
            changes.into_iter().filter_map(|change| absences.note(MemberId(1), change)).collect();
        assert_eq!(events, [(EventType::Warning, "is dead"), (EventType::Normal, "is alive again")]);
    }
}
