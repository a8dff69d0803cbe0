//! The digest of an actor, and the order of a fleet's actors from the worst.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use codeco_api::ActorGroupView;
use codeco_protocol::api::{ActorState, ActorTrouble, ActorView};
use codeco_protocol::units::WallTime;
use serde::{Deserialize, Serialize};

/// Longest error in a digest, in characters.
const ERROR_LEN_MAX: usize = 200;
/// Maximum number of paths. A fleet of several versions has under two hundred, but a member may claim any.
const GROUPS_MAX: usize = 1_000;

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// The figures by which an actor is ranked. That of a healthy actor is about fifty bytes of JSON.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(in crate::acm) struct Digest {
    name: String,
    #[serde(skip_serializing_if = "is_default")]
    is_down: bool,
    #[serde(skip_serializing_if = "is_default")]
    restarts: u64,
    #[serde(skip_serializing_if = "is_default")]
    failures: u64,
    #[serde(skip_serializing_if = "is_default")]
    wait_p99_us: Option<u64>,
    /// The share of the mailbox that is taken, in thousandths.
    #[serde(skip_serializing_if = "is_default")]
    fill: Option<u16>,
    #[serde(skip_serializing_if = "is_default")]
    last_error: Option<String>,
    #[serde(skip_serializing_if = "is_default")]
    last_failure_at: Option<WallTime>,
    #[serde(skip_serializing_if = "is_default")]
    finding: Option<String>,
    #[serde(skip_serializing_if = "is_default")]
    trouble: Option<ActorTrouble>,
}

impl From<ActorView> for Digest {
    fn from(actor: ActorView) -> Self {
        let fill = |capacity| actor.mailbox_depth.saturating_mul(1_000).checked_div(capacity);
        let fill = actor.mailbox_capacity.and_then(fill).and_then(|fill| u16::try_from(fill.min(1_000)).ok());
        Self {
            name: actor.name,
            is_down: actor.state != ActorState::Running,
            restarts: actor.restarts,
            failures: actor.failures,
            wait_p99_us: actor.wait_p99_us,
            fill,
            last_error: actor.last_error.map(|error| error.chars().take(ERROR_LEN_MAX).collect()),
            last_failure_at: actor.last_failure_at,
            finding: actor.finding,
            trouble: actor.trouble,
        }
    }
}

/// The measure of an actor or of a group. Fields count in their order, and a greater one is worse.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Badness {
    trouble: Option<Reverse<ActorTrouble>>,
    down: u32,
    failures: u64,
    last_failure_at: Option<WallTime>,
    restarts: u64,
    fill: u16,
    wait_p99_us: Option<u64>,
}

impl Badness {
    fn of(actor: &Digest) -> Self {
        Self {
            trouble: actor.trouble.map(Reverse),
            down: actor.is_down.into(),
            failures: actor.failures,
            last_failure_at: actor.last_failure_at,
            restarts: actor.restarts,
            fill: actor.fill.unwrap_or(0),
            wait_p99_us: actor.wait_p99_us,
        }
    }

    fn with(self, other: Self) -> Self {
        Self {
            trouble: self.trouble.max(other.trouble),
            down: self.down.saturating_add(other.down),
            failures: self.failures.saturating_add(other.failures),
            last_failure_at: self.last_failure_at.max(other.last_failure_at),
            restarts: self.restarts.saturating_add(other.restarts),
            fill: self.fill.max(other.fill),
            wait_p99_us: self.wait_p99_us.max(other.wait_p99_us),
        }
    }
}

#[derive(Debug)]
struct Group {
    members: u32,
    has_mailbox: bool,
    total: Badness,
    worst_member: String,
    worst: Digest,
}

/// The actors of many members by path. Its size does not grow with the number of members.
#[derive(Debug, Default)]
pub(in crate::acm) struct Ranking(BTreeMap<String, Group>);

impl Ranking {
    /// Adds the actors of a member. Returns `false` if there was no room for some.
    pub(in crate::acm) fn add(&mut self, member: &str, actors: Vec<Digest>) -> bool {
        let mut is_whole = true;
        for actor in actors {
            let badness = Badness::of(&actor);
            let has_mailbox = actor.fill.is_some();
            if let Some(group) = self.0.get_mut(&actor.name) {
                group.members = group.members.saturating_add(1);
                group.has_mailbox |= has_mailbox;
                group.total = group.total.with(badness);
                // Names settle a tie, so that the order of the answers does not.
                if (badness, group.worst_member.as_str()) > (Badness::of(&group.worst), member) {
                    member.clone_into(&mut group.worst_member);
                    group.worst = actor;
                }
            } else if self.0.len() < GROUPS_MAX {
                let name = actor.name.clone();
                let worst_member = member.to_owned();
                self.0.insert(
                    name,
                    Group { members: 1, has_mailbox, total: badness, worst_member, worst: actor },
                );
            } else {
                is_whole = false;
            }
        }
        is_whole
    }

    pub(in crate::acm) fn worst_first(self) -> Vec<ActorGroupView> {
        let mut groups: Vec<Group> = self.0.into_values().collect();
        groups.sort_by_key(|group| Reverse(group.total));
        let view = |Group { members, has_mailbox, total, worst_member, worst }| ActorGroupView {
            name: worst.name,
            members,
            restarts: total.restarts,
            failures: total.failures,
            unwell: total.down,
            wait_p99_us: total.wait_p99_us,
            fill: has_mailbox.then(|| f64::from(total.fill.min(1_000)) / 1e3),
            worst_member,
            last_error: worst.last_error,
            last_failure_at: worst.last_failure_at,
            finding: worst.finding,
            trouble: worst.trouble,
        };
        groups.into_iter().map(view).collect()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// Returns a running actor with the fields that every version reports, and then `fields`.
    fn actor(name: &str, fields: &Value) -> Digest {
        let mut view = json!({
            "member": "n", "name": name, "state": "Running", "restarts": 0, "mailboxDepth": 0, "handled": 9,
            "waitP99Us": 64,
        });
        for (field, value) in fields.as_object().into_iter().flatten() {
            view[field] = value.clone();
        }
        serde_json::from_value::<ActorView>(view).expect("a view").into()
    }

    #[test]
    fn trouble_ranks_before_old_failures_and_those_before_waits() {
        let mut ranking = Ranking::default();
        for site in 0..1_000 {
            let ledger = json!({ "mailboxCapacity": 100, "mailboxDepth": site % 2, "waitP99Us": 9_000 });
            let links = json!({ "restarts": 1, "failures": 1 });
            let actors = vec![actor("ledger", &ledger), actor("links", &links), actor("mdm", &json!({}))];
            assert!(ranking.add(&format!("site-{site:03}/node"), actors));
        }
        let stuck = json!({ "finding": "has been busy with one message for 12 s", "trouble": "Stuck" });
        ranking.add("hub", vec![actor("home", &stuck)]);
        let given_up =
            json!({ "state": "GivenUp", "finding": "fails", "trouble": "GivenUp", "lastError": "boom" });
        ranking.add("old/node", vec![actor("mdm", &given_up)]);

        let groups = ranking.worst_first();
        let rows: Vec<_> =
            groups.iter().map(|it| (it.name.as_str(), it.worst_member.as_str(), it.members)).collect();
        let expected = [
            ("mdm", "old/node", 1_001),
            ("home", "hub", 1),
            ("links", "site-000/node", 1_000),
            ("ledger", "site-001/node", 1_000),
        ];
        assert_eq!(rows, expected);
        assert_eq!((groups[0].unwell, groups[0].last_error.as_deref()), (1, Some("boom")));
        assert_eq!((groups[2].restarts, groups[2].fill, groups[3].fill), (1_000, None, Some(0.01)));
    }

    #[test]
    fn digest_of_a_healthy_actor_is_small() {
        let text = serde_json::to_string(&actor("agent/mdm/host", &json!({}))).expect("plain data");
        assert_eq!(text, r#"{"name":"agent/mdm/host","waitP99Us":64}"#);
    }

    #[test]
    fn member_that_claims_too_many_actors_is_cut_short() {
        let actors = (0..=GROUPS_MAX).map(|number| actor(&number.to_string(), &json!({}))).collect();
        assert!(!Ranking::default().add("n", actors));
    }
}
