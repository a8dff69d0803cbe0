//! The home's input about sources, derived from gossip views.
//!
//! A hub may know tens of thousands. So only a fact that has changed is decoded, and only the parts that the home
//! decides by are kept: attributes are most of a source's memory, and few needs name any.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use codeco_fabric::clock::boot_now;
use codeco_fabric::peers::SharedState;
use codeco_membership::{Liveness, View};
use codeco_placement::home::SourcesByCluster;
use codeco_protocol::gossip::{Fact, FactKey};
use codeco_protocol::ids::MemberId;
use codeco_protocol::sources::NodeSources;
use codeco_protocol::workload::WorkloadSpec;
use parking_lot::Mutex;

use super::directory::own_node_view;

#[derive(Debug, Default)]
struct Decoded {
    /// The classes of which a need has named an attribute since this member started.
    described: BTreeSet<String>,
    /// The facts of the last update, each with its decoded form. A home that gets the same allocation again sees at a
    /// glance that nothing has changed.
    facts: BTreeMap<MemberId, (Arc<Fact>, Arc<NodeSources>)>,
}

impl Decoded {
    /// Keeps the attributes that a workload's needs name from now on. Returns `true` if any were dropped so far.
    fn describe_for(&mut self, workload: &WorkloadSpec) -> bool {
        let known = self.described.len();
        let with_attributes = workload.needs().into_iter().filter(|need| !need.attributes.is_empty());
        self.described.extend(with_attributes.map(|need| need.class));
        let has_grown = self.described.len() > known;
        if has_grown {
            self.facts.clear();
        }
        has_grown
    }

    fn read(&mut self, view: &View) -> Option<Arc<NodeSources>> {
        let fact = view.shared_fact(&FactKey::Sources)?;
        if let Some((_, known)) =
            self.facts.get(&view.identity.id).filter(|(read, _)| Arc::ptr_eq(read, fact))
        {
            return Some(Arc::clone(known));
        }
        let mut sources = view.sources()?;
        for (class, report) in &mut sources.classes {
            report.attributes_left_out = !self.described.contains(class);
            report.sources.shrink_to_fit();
            for source in &mut report.sources {
                source.address = String::new();
                source.device = String::new();
                if report.attributes_left_out {
                    source.attributes.clear();
                }
            }
        }
        let sources = Arc::new(sources);
        self.facts.insert(view.identity.id, (Arc::clone(fact), Arc::clone(&sources)));
        Some(sources)
    }
}

/// Makes [`sources`] keep the attributes that these workloads need.
pub(super) fn describe_for<'a>(
    shared_state: &SharedState,
    workloads: impl IntoIterator<Item = &'a WorkloadSpec>,
) {
    let decoded = shared_state.components.get::<Mutex<Decoded>>();
    for workload in workloads {
        let has_grown = decoded.lock().describe_for(workload);
        if has_grown {
            shared_state.notify_fleet_change();
        }
    }
}

/// Returns the sources of the live nodes in the clusters that this member sees whole: all for a hub, and its own for
/// an agent. They lack addresses and devices, and the attributes that [`describe_for`] has not asked for.
pub(super) fn sources(shared_state: &SharedState) -> SourcesByCluster {
    let own_view = own_node_view(shared_state, boot_now());
    let own_cluster = shared_state.own.cluster();
    let decoded = shared_state.components.get::<Mutex<Decoded>>();
    let mut decoded = decoded.lock();
    let mut present = BTreeSet::new();
    let mut sources = SourcesByCluster::new();
    let is_alive = |view: &&View| {
        matches!(shared_state.liveness(view.identity.id), Some(Liveness::Alive | Liveness::Suspect))
    };
    shared_state.with_views(|views| {
        for view in views.iter().filter(is_alive).chain([&own_view]) {
            let Some(cluster) = view.identity.cluster().filter(|it| own_cluster.is_none_or(|own| own == *it))
            else {
                continue;
            };
            let nodes = sources.entry(cluster.clone()).or_default();
            if let Some(fact) = decoded.read(view) {
                present.insert(view.identity.id);
                nodes.insert(view.identity.id, fact);
            }
        }
    });
    decoded.facts.retain(|node, _| present.contains(node));
    sources
}

/// Frees the decoded facts, once no application has needs.
pub(super) fn forget_sources(shared_state: &SharedState) {
    shared_state.components.get::<Mutex<Decoded>>().lock().facts.clear();
}

#[cfg(test)]
mod tests {
    use codeco_membership::OwnState;
    use codeco_placement::sources::{Now, SourceBook, Verdict};
    use codeco_protocol::extension::Extensions;
    use codeco_protocol::ids::{Identity, Role};
    use codeco_protocol::sources::{ClassReport, Need, Source, SourceState, WatchState};
    use codeco_protocol::units::{BootTime, WallTime};

    use super::*;

    const NODE: MemberId = MemberId(1);

    fn publish(state: &mut OwnState, since_ms: u64) -> View {
        let attributes = [("line".to_owned(), "a".to_owned())].into();
        let source = Source {
            id: "7".to_owned(),
            state: SourceState::Fresh.into(),
            since_ms,
            attributes,
            ..Source::default()
        };
        let report = ClassReport {
            watch: WatchState::Watching.into(),
            sources: vec![source],
            ..ClassReport::default()
        };
        let fact = NodeSources { classes: [("press".to_owned(), report)].into() };
        state.set(&FactKey::Sources, Fact::Extensions(Extensions::of(&fact)));
        state.as_view(&Identity { role: Role::Hub, id: NODE }, BootTime(0))
    }

    #[test]
    fn fact_is_decoded_again_only_after_a_change() {
        let (mut decoded, mut state) = (Decoded::default(), OwnState::new(1));
        let first = decoded.read(&publish(&mut state, 1)).unwrap();
        assert!(Arc::ptr_eq(&first, &decoded.read(&publish(&mut state, 1)).unwrap()));
        assert_ne!(first, decoded.read(&publish(&mut state, 2)).unwrap());
    }

    #[test]
    fn need_of_an_attribute_is_unknown_until_the_attributes_are_kept() {
        let view = publish(&mut OwnState::new(1), 1);
        let judge = |described: &[&str], attributes: &[(&str, &str)]| {
            let described = described.iter().map(|class| (*class).to_owned()).collect();
            let fact = Decoded { described, ..Decoded::default() }.read(&view).unwrap();
            let mut book = SourceBook::default();
            book.update(BootTime(0), [(NODE, fact)].into());
            let attributes =
                attributes.iter().map(|(name, value)| ((*name).into(), (*value).into())).collect();
            let need = Need { class: "press".to_owned(), attributes, ..Need::default() };
            book.judge(Now { boot: BootTime(0), wall: WallTime(0) }, NODE, &need, "7")
        };
        assert!(matches!(judge(&[], &[]), Verdict::Fresh { .. }));
        assert!(matches!(judge(&[], &[("line", "a")]), Verdict::Unknown(_)));
        assert!(matches!(judge(&["press"], &[("line", "a")]), Verdict::Fresh { .. }));
        assert!(matches!(judge(&["press"], &[("line", "b")]), Verdict::Unsuited { .. }));
    }
}
