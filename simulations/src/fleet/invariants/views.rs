//! Invariant: views agree after healing. Every live member is seen as alive by the rest of its cluster and by
//! the hubs, and all facts that it has published are known.

use codeco_membership::{Liveness, View};
use codeco_placement::home::Home;
use codeco_protocol::gossip::{FactKey, MapVersion};
use codeco_protocol::ids::MemberId;

use super::super::machine::machine_of;
use super::super::world::World;
use crate::engine::invariant::{Invariant, Violation, check};
use crate::places::Scene;

impl World {
    /// Describes the first difference between a view and the truth, if there is one.
    pub(crate) fn views_differ(&self) -> Option<String> {
        self.members_differ().or_else(|| self.facts_differ())
    }

    /// Checks a member's view after it received facts of `owner`. The view must not fall behind `before`, to
    /// an earlier life or a lower version.
    ///
    /// `life` is the owner's life if it sent the facts itself, and `None` if they were relayed. The view must
    /// have reached that life.
    pub(crate) fn check_received_facts(
        &self,
        host: usize,
        owner: MemberId,
        before: MapVersion,
        life: Option<u64>,
    ) -> Result<(), Violation> {
        let Some(process) = &self.machines[host].process else { return Ok(()) };
        let known = process.knowledge.mark(owner).unwrap_or_default();
        // In a version of facts, `incarnation` is the number of the owner's life.
        let knows_sender_life = life.is_none_or(|life| known.life >= life);
        check(known >= before && knows_sender_life, Invariant::Views, || {
            let (observer, about) = (&self.machines[host].name, &self.machines[machine_of(owner)].name);
            format!(
                "{observer} knew {before:?} of {about}, received its life {life:?}, and now knows {known:?}"
            )
        })
    }

    /// Final check: a view at the owner's current version has exactly the owner's facts.
    pub(crate) fn compare_views(&self) -> Result<(), Violation> {
        for (observer, machine) in self.machines.iter().enumerate() {
            let Some(process) = &machine.process else { continue };
            for view in process.knowledge.views.iter() {
                let owner = &self.machines[machine_of(view.identity.id)];
                let Some(own) = owner.process.as_ref().map(|p| p.knowledge.own_view(view.fresh_at)) else {
                    continue;
                };
                // A hub's applications are direct facts, which have no version.
                let is_signed = |(key, _): &(&str, _)| !(view.identity.is_hub() && FactKey::is_app(key));
                check(
                    own.map_version() != view.map_version() || own.facts().eq(view.facts().filter(is_signed)),
                    Invariant::Views,
                    || {
                        let observer = &self.machines[observer].name;
                        format!(
                            "{observer} has the view {view:?}\n  of {}, whose own facts are {own:?}",
                            owner.name
                        )
                    },
                )?;
            }
        }
        Ok(())
    }

    /// Describes the first member that is wrong about another's liveness, if there is one.
    pub(crate) fn members_differ(&self) -> Option<String> {
        for cluster in 0..self.clusters.len() {
            for observer in self.hosts_of(cluster) {
                let Some(process) = &self.machines[observer].process else { continue };
                for subject in self.hosts_of(cluster).filter(|subject| *subject != observer) {
                    let seen = process.ring.liveness(self.machines[subject].id());
                    let expected =
                        if self.machines[subject].is_gone() { Liveness::Dead } else { Liveness::Alive };
                    if seen != Some(expected) {
                        let (a, b) = (&self.machines[observer].name, &self.machines[subject].name);
                        return Some(format!("{a} believes of {b}: {seen:?}"));
                    }
                }
            }
        }
        None
    }

    /// Returns the key of a hub's application that `host` knows in another state, or keeps and does not know.
    fn wrong_direct_fact(&self, host: usize, hub: usize) -> Option<String> {
        let truth = self.machines[hub].process.as_ref()?.knowledge.direct.facts();
        let process = self.machines[host].process.as_ref()?;
        let view = process.knowledge.views.get(self.machines[hub].id());
        let backups = process.home.iter().flat_map(Home::backups).map(|(uid, _)| uid);
        let keys = view.into_iter().flat_map(View::apps).map(|app| app.uid).chain(backups).map(FactKey::App);
        keys.into_iter()
            .find(|key| view.and_then(|view| view.fact(key)) != truth.get(&*key.text()).map(|fact| &**fact))
            .map(|key| key.text().into_owned())
    }

    /// Describes the first member or hub that lacks published facts, if there is one.
    pub(crate) fn facts_differ(&self) -> Option<String> {
        for cluster in 0..self.clusters.len() {
            for observer in self.hosts_of(cluster) {
                for owner in self.hosts_of(cluster).filter(|owner| *owner != observer) {
                    if self.lags_behind(observer, owner) {
                        let (a, b) = (&self.machines[observer].name, &self.machines[owner].name);
                        return Some(format!("{a} does not know all that {b} has told"));
                    }
                }
            }
        }
        for hub in 0..self.scenario.fleet.hubs {
            for (owner, machine, _) in self.nodes() {
                if let Some(key) = self.wrong_direct_fact(owner, hub) {
                    return Some(format!(
                        "{} is wrong about {key} of {}",
                        machine.name, self.machines[hub].name
                    ));
                }
                if self.lags_behind(hub, owner) {
                    // For the message, each side gives the version it has and whether it is connected to the
                    // other.
                    let published = machine
                        .process
                        .as_ref()
                        .map(|p| (p.knowledge.own_mark(), p.links.contains_key(&hub)));
                    let process = self.machines[hub].process.as_ref();
                    let known =
                        process.map(|p| (p.knowledge.mark(machine.id()), p.links.contains_key(&owner)));
                    let hub = &self.machines[hub].name;
                    return Some(format!(
                        "{hub} knows {known:?} of {}, which has told {published:?}",
                        machine.name
                    ));
                }
            }
        }
        None
    }
}
