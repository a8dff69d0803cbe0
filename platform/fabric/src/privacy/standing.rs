//! The rule by which an agent finds out whether its cluster is private.
#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use codeco_protocol::privacy::Grounds;
use codeco_protocol::units::Micros;

/// The time after its start for which an agent waits for a hub, and one that was open before also for its lead.
const AWAIT_OTHERS: Micros = Micros::from_secs(10);

/// A site's own setting.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum Setting {
    /// Make the cluster private. Its other agents take this over, and keep it.
    Private,
    /// Forget that the cluster was private. It opens once all its agents have this.
    Open,
}

/// An agent's verdict on its cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Standing {
    /// It has not heard enough to know, and meanwhile gives out no more than a private one.
    Undecided,
    /// Measurements may leave.
    Open,
    /// Measurements stay.
    Private(Grounds),
}

/// The verdict that an agent keeps on disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Memory {
    /// The site had no setting of its own. The rules are stored by themselves.
    Open,
    Private,
}

/// An agent's knowledge of the other members.
#[derive(Debug, Clone, Copy, Default)]
#[allow(clippy::struct_excessive_bools)]
pub(crate) struct Heard {
    /// True if the rules that it has make its cluster private.
    pub(crate) rules_say_private: bool,
    /// True if a member of its cluster is private by the site's setting.
    pub(crate) has_private_neighbour: bool,
    /// True if it leads, or has the facts of its lead.
    pub(crate) knows_lead: bool,
    pub(crate) knows_hub: bool,
    /// True if it has the facts of all connected hubs and neighbours, and none of them has later rules.
    pub(crate) is_up_to_date: bool,
    /// The time since its start.
    pub(crate) age: Micros,
}

pub(super) fn decide(
    setting: Option<Setting>,
    memory: Option<Memory>,
    before: Standing,
    heard: Heard,
) -> Standing {
    let is_by_site = match setting {
        Some(Setting::Private) => true,
        Some(Setting::Open) => false,
        None => memory == Some(Memory::Private) || heard.has_private_neighbour,
    };
    let has_waited = heard.age >= AWAIT_OTHERS;
    let has_heard_enough = heard.is_up_to_date
        && (heard.knows_hub || has_waited)
        && (heard.knows_lead || (has_waited && memory == Some(Memory::Open)));
    if is_by_site {
        Standing::Private(Grounds::Site)
    } else if heard.rules_say_private {
        Standing::Private(Grounds::Rules)
    } else if heard.has_private_neighbour {
        Standing::Private(Grounds::Neighbour)
    } else if before == Standing::Open || has_heard_enough {
        Standing::Open
    } else {
        Standing::Undecided
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SITE: Standing = Standing::Private(Grounds::Site);

    fn all() -> Heard {
        Heard { knows_lead: true, knows_hub: true, is_up_to_date: true, ..Heard::default() }
    }

    #[test]
    fn agent_opens_only_once_it_has_heard_its_lead_a_hub_and_the_latest_rules() {
        let start = |memory, heard| decide(None, memory, Standing::Undecided, heard);
        assert_eq!(start(None, all()), Standing::Open);
        let lacking = [
            Heard { knows_lead: false, ..all() },
            Heard { knows_hub: false, ..all() },
            Heard { is_up_to_date: false, ..all() },
        ];
        assert_eq!(lacking.map(|heard| start(Some(Memory::Open), heard)), [Standing::Undecided; 3]);
        let opens_later = |memory| {
            lacking.map(|heard| start(memory, Heard { age: AWAIT_OTHERS, ..heard }) == Standing::Open)
        };
        assert_eq!(opens_later(Some(Memory::Open)), [true, true, false]);
        assert_eq!(opens_later(None), [false, true, false], "a new node never opens without its leader");
        assert_eq!(decide(None, Some(Memory::Open), Standing::Open, Heard::default()), Standing::Open);
    }

    #[test]
    fn setting_of_a_site_spreads_outlasts_its_source_and_ends_only_by_the_option() {
        let neighbour = Heard { has_private_neighbour: true, ..all() };
        assert_eq!(decide(Some(Setting::Private), None, Standing::Undecided, Heard::default()), SITE);
        assert_eq!(decide(None, Some(Memory::Open), Standing::Open, neighbour), SITE);
        assert_eq!(decide(None, Some(Memory::Private), SITE, all()), SITE);
        let opening = |heard| decide(Some(Setting::Open), Some(Memory::Private), Standing::Undecided, heard);
        assert_eq!(opening(neighbour), Standing::Private(Grounds::Neighbour));
        assert_eq!(opening(Heard { rules_say_private: true, ..all() }), Standing::Private(Grounds::Rules));
        assert_eq!(opening(all()), Standing::Open);
    }
}
