//! Learning in schedules and fleets with drawn manifests. A `host` is the index of a machine, and times are in
//! microseconds.
//!
//! | file | purpose |
//! |---|---|
//! | `truth` | what copies really use |
//! | `node` | a node's learner, made of the product's cores, and its whims |
//! | `beliefs` | the profiles that leads and homes are given |
//! | `oracle` | the invariants about promises below the request |
//!
//! When the faults end, use stops growing and nodes lose their whims. Wrong profiles stay wrong, because the fleet
//! must converge whatever they say.

mod beliefs;
mod node;
mod oracle;
mod truth;

use std::collections::BTreeMap;
use std::sync::Arc;

use codeco_placement::home::Profiles;
use codeco_placement::lead::Weeks;
use codeco_protocol::units::{BootTime, Bytes, WallTime};
use codeco_protocol::usage::{ServiceKey, UsageProfile};

use crate::generator::Dice;
use crate::places::Scene;
use beliefs::Belief;
pub(crate) use node::Agent;
use node::LearningNode;
use oracle::PromiseOracle;
pub(crate) use oracle::check_mandate;
use truth::Truth;

/// Time between two readings of a node's copies.
pub(crate) const PERIOD: u64 = 250_000;
/// Length of an hour in milliseconds. A week then takes 17 s, so nodes learn one within a run.
const HOUR_MS: u32 = 100;

/// A machine's view of the present.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Moment {
    /// The true time.
    pub(crate) now: u64,
    pub(crate) clock: BootTime,
    pub(crate) wall: WallTime,
    /// True until the faults and orders end.
    pub(crate) is_eventful: bool,
}

impl Moment {
    pub(crate) fn on(host: usize, scene: &impl Scene) -> Self {
        let is_eventful = scene.are_faults_active();
        Self { now: scene.now(), clock: scene.clock(host), wall: scene.wall_of(host), is_eventful }
    }
}

/// A core that is given profiles.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Reader {
    Lead(usize),
    Home(usize),
}

/// The profiles that a reader gets in one life of its process.
#[derive(Debug)]
struct Source {
    life: u64,
    next_at: u64,
    beliefs: BTreeMap<ServiceKey, Belief>,
}

/// Learning in one run.
#[derive(Debug)]
pub(crate) struct Learning {
    rng: fastrand::Rng,
    truth: Truth,
    nodes: BTreeMap<usize, LearningNode>,
    sources: BTreeMap<Reader, Source>,
    pub(crate) oracle: PromiseOracle,
}

/// Draws the memory of a node, which a few generous requests fill.
pub(crate) fn draw_memory(rng: &mut fastrand::Rng) -> Bytes {
    Bytes(rng.u64(4..=5) << 29)
}

impl Learning {
    /// Draws the use of the services of `apps`. A lead hears a node's word on trimming within `heard_within`.
    pub(crate) fn draw(apps: &[&str], heard_within: u64, mut rng: fastrand::Rng) -> Self {
        Self {
            truth: Truth::draw(apps, &mut rng),
            rng,
            nodes: BTreeMap::new(),
            sources: BTreeMap::new(),
            oracle: PromiseOracle::new(heard_within),
        }
    }

    /// Returns the weeks for the lead on `host`, if new ones are due.
    pub(crate) fn weeks_for(&mut self, host: usize, life: u64, moment: Moment) -> Option<Weeks> {
        let profiles = self.profiles_for(Reader::Lead(host), life, moment)?;
        let weeks = profiles
            .iter()
            .filter_map(|(key, profile)| Some((key.clone(), Arc::new(profile.week(moment.wall)?))));
        Some(Arc::new(weeks.collect()))
    }

    /// Returns the profiles for a reader, if new ones are due. After a restart it gets others: at once, late, or never.
    pub(crate) fn profiles_for(&mut self, reader: Reader, life: u64, moment: Moment) -> Option<Profiles> {
        let rng = &mut self.rng;
        if self.sources.get(&reader).is_none_or(|source| source.life != life) {
            let delay = rng.pick(&[0, 0, 0, 0, 0, 2_000_000, 6_000_000, u64::MAX]);
            let beliefs = self.truth.courses.keys().map(|key| (key.clone(), Belief::draw(rng))).collect();
            self.sources.insert(reader, Source { life, next_at: moment.now.saturating_add(delay), beliefs });
        }
        let source = self.sources.get_mut(&reader).filter(|source| source.next_at <= moment.now)?;
        source.next_at = moment.now + rng.u64(1_000_000..8_000_000);
        let mut profiles = BTreeMap::new();
        for (key, belief) in &mut source.beliefs {
            if moment.is_eventful && rng.chance(25) {
                *belief = Belief::draw(rng);
            }
            let profile = match belief {
                Belief::Measured => {
                    joined(self.nodes.values().filter_map(|node| node.book.get(key)), moment.wall)
                }
                _ => belief.invent(&self.truth.courses[key], moment.wall),
            };
            profiles.extend(profile.map(|profile| (key.clone(), Arc::new(profile))));
        }
        Some(Arc::new(profiles))
    }
}

fn joined<'a>(
    mut profiles: impl Iterator<Item = &'a Arc<UsageProfile>>,
    wall: WallTime,
) -> Option<UsageProfile> {
    let mut sum = UsageProfile::clone(profiles.next()?);
    for profile in profiles {
        // One from a node whose clock is ahead is left out, as a learner leaves it out.
        let _ = sum.join(profile, wall);
    }
    Some(sum)
}
