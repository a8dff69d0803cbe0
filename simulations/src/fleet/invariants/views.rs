//! Views agree after healing: everybody who lives is seen as alive by all others of its cluster and by hubs, and its facts
//! are known as far as it has told them.

use codeco_membership::Liveness;
use codeco_protocol::gossip::Mark;
use codeco_protocol::ids::MemberId;

use super::super::machine::machine_of;
use super::super::world::World;
use crate::engine::invariant::{Invariant, Violation, check};

impl World {
    /// What somebody does not see or know of another as it is.
    pub(crate) fn views_differ(&self) -> Option<String> {
        self.members_differ().or_else(|| self.facts_differ())
    }

    /// A member has heard what `owner` said in one of its lives, from itself or through others. It never goes back to an
    /// earlier life, nor to less of the same; and whoever hears a member itself knows it in the life that speaks.
    pub(crate) fn check_heard(
        &self,
        at: usize,
        owner: MemberId,
        before: Mark,
        life: Option<u64>,
    ) -> Result<(), Violation> {
        let Some(process) = &self.machines[at].process else { return Ok(()) };
        let known = process.knowledge.mark(owner).unwrap_or_default();
        let speaks = life.is_none_or(|life| known.incarnation >= life);
        check(known >= before && speaks, Invariant::Views, || {
            let (observer, about) = (&self.machines[at].name, &self.machines[machine_of(owner)].name);
            format!("{observer} knew {before:?} of {about}, heard its life {life:?}, and now knows {known:?}")
        })
    }

    /// In the end: whoever knows as much of a member as it has said knows exactly that.
    pub(crate) fn compare_views(&self) -> Result<(), Violation> {
        for (observer, here) in self.machines.iter().enumerate() {
            let Some(process) = &here.process else { continue };
            for view in process.knowledge.views.iter() {
                let about = &self.machines[machine_of(view.identity.id)];
                let Some(own) = about.process.as_ref().map(|p| p.knowledge.own_view(view.fresh_at)) else {
                    continue;
                };
                check(own.mark() != view.mark() || own.facts().eq(view.facts()), Invariant::Views, || {
                    let observer = &self.machines[observer].name;
                    format!("{observer} believes {view:?}\n  of {}, which says {own:?}", about.name)
                })?;
            }
        }
        Ok(())
    }

    /// Two members of which one does not see the other as it is.
    pub(crate) fn members_differ(&self) -> Option<String> {
        for cluster in 0..self.clusters.len() {
            for observer in self.nodes_of(cluster) {
                let Some(process) = &self.machines[observer].process else { continue };
                for about in self.nodes_of(cluster).filter(|about| *about != observer) {
                    let believed = process.ring.liveness(self.machines[about].id());
                    let wanted =
                        if self.machines[about].is_gone() { Liveness::Dead } else { Liveness::Alive };
                    if believed != Some(wanted) {
                        let (a, b) = (&self.machines[observer].name, &self.machines[about].name);
                        return Some(format!("{a} believes of {b}: {believed:?}"));
                    }
                }
            }
        }
        None
    }

    fn facts_differ(&self) -> Option<String> {
        for cluster in 0..self.clusters.len() {
            for observer in self.nodes_of(cluster) {
                for about in self.nodes_of(cluster).filter(|about| *about != observer) {
                    if self.lags_behind(observer, about) {
                        let (a, b) = (&self.machines[observer].name, &self.machines[about].name);
                        return Some(format!("{a} does not know all that {b} has told"));
                    }
                }
            }
        }
        for hub in 0..self.scenario.fleet.hubs {
            for (about, machine, _) in self.nodes() {
                if self.lags_behind(hub, about) {
                    let told = machine
                        .process
                        .as_ref()
                        .map(|p| (p.knowledge.own_mark(), p.links.contains_key(&hub)));
                    let process = self.machines[hub].process.as_ref();
                    let known =
                        process.map(|p| (p.knowledge.mark(machine.id()), p.links.contains_key(&about)));
                    let hub = &self.machines[hub].name;
                    return Some(format!(
                        "{hub} knows {known:?} of {}, which has told {told:?}",
                        machine.name
                    ));
                }
            }
        }
        None
    }
}
