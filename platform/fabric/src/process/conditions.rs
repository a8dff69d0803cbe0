//! The problems that a member runs with instead of stopping. Nobody may be at its site to restart it, so it reports
//! each as a condition, an event and a check of `codeco doctor`.

use std::collections::BTreeMap;

use codeco_protocol::api::{CheckView, EventType, Verdict};
use codeco_protocol::extension::Extensions;
use codeco_protocol::gossip::{FactKey, MemberCondition, MemberDetails};
use parking_lot::Mutex;

use super::member::Member;
use crate::clock::wall_now;
use crate::evidence::NewEvent;

/// The type of a condition, which is also the reason of its events.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ConditionKind {
    /// The disk of the state folder is nearly full.
    DiskPressure,
    /// The member does not listen on a configured address.
    AddressUnavailable,
    /// The node's clock disagrees with its hub's.
    ClockSkew,
    /// An optional part could not start.
    ComponentFailed,
}

impl ConditionKind {
    /// Returns the name that users see.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::DiskPressure => "DiskPressure",
            Self::AddressUnavailable => "AddressUnavailable",
            Self::ClockSkew => "ClockSkew",
            Self::ComponentFailed => "ComponentFailed",
        }
    }

    const fn remedy(self) -> &'static str {
        match self {
            Self::DiskPressure => "free some space on that disk; replicas that write may fail until then",
            Self::AddressUnavailable => {
                "free the port, or remove the fixed address from its configuration, and restart it"
            }
            Self::ClockSkew => "check the clocks of the node and the hub, and turn on time synchronisation",
            Self::ComponentFailed => "fix the cause in this message, and restart it",
        }
    }
}

/// The conditions of a member, and the rest of the field in which they are published.
#[derive(Debug, Default)]
pub struct Conditions {
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    listens_on_all: bool,
    active: BTreeMap<ConditionKind, MemberCondition>,
}

impl State {
    fn publish(&self, member: &Member) {
        let conditions = self.active.values().cloned().collect();
        let details = MemberDetails { listens_on_all: self.listens_on_all, conditions };
        let fields =
            if details == MemberDetails::default() { Extensions::NONE } else { Extensions::of(&details) };
        member.shared_state.publish(|facts| _ = facts.set_fields(&FactKey::Member, fields));
        member.shared_state.flush_facts_soon();
    }
}

impl Conditions {
    /// Raises a condition with its message, or clears it. Only a change is published.
    pub fn set(member: &Member, kind: ConditionKind, message: Option<String>) {
        let conditions = member.components.get::<Self>();
        let mut state = conditions.state.lock();
        let before = state.active.get(&kind);
        if before.map(|it| &it.message) == message.as_ref() {
            return;
        }
        let since_ms = before.map_or_else(|| wall_now().0, |it| it.since_ms);
        let (event_kind, text) = match message {
            Some(message) => {
                let text = format!("{message}; {}", kind.remedy());
                let (name, next) = (kind.name().to_owned(), kind.remedy().to_owned());
                state.active.insert(kind, MemberCondition { kind: name, message, next, since_ms });
                (EventType::Warning, text)
            }
            None => {
                state.active.remove(&kind);
                (EventType::Normal, "this condition has ended".to_owned())
            }
        };
        state.publish(member);
        let object_kind = if member.shared_state.own.is_hub() { "Member" } else { "Node" };
        let object = member.name.clone();
        member.events.record(NewEvent {
            kind: event_kind,
            reason: kind.name(),
            object_kind,
            object,
            message: text,
        });
    }

    /// Raises a condition with all these messages, if there are any.
    pub fn raise(member: &Member, kind: ConditionKind, messages: &[String]) {
        Self::set(member, kind, (!messages.is_empty()).then(|| messages.join("; ")));
    }

    /// Publishes that the member listens on all addresses by its configuration.
    pub fn note_listening_on_all(member: &Member) {
        let conditions = member.components.get::<Self>();
        let mut state = conditions.state.lock();
        state.listens_on_all = true;
        state.publish(member);
    }

    /// Returns a warning for each condition that `codeco doctor` has no check of its own for.
    #[must_use]
    pub fn checks(member: &Member) -> Vec<CheckView> {
        let conditions = member.components.get::<Self>();
        let state = conditions.state.lock();
        let check = |it: &MemberCondition| {
            CheckView::new(&it.kind, Verdict::Warning, "read its conditions", it.message.clone())
                .with_fix(&it.next)
        };
        let unchecked = [ConditionKind::AddressUnavailable, ConditionKind::ComponentFailed];
        unchecked.iter().filter_map(|kind| state.active.get(kind)).map(check).collect()
    }
}
