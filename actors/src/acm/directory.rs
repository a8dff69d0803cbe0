//! An index over the views of other members: who owns or keeps an application, and who reports on its copies.
//! With it a question about one application reads only the views that matter.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;

use codeco_api::fleet::Filter;
use codeco_fabric::peers::SharedState;
use codeco_membership::{OwnState, View, Views};
use codeco_placement::clusters::apps_version;
use codeco_placement::home::AppsVersion;
use codeco_protocol::gossip::{APPS_METERED_MAX, AppFact, Fact, MapVersion};
use codeco_protocol::ids::{AppName, AppUid, MemberId, Namespace};
use codeco_protocol::units::BootTime;
use parking_lot::Mutex;

/// The index. It catches up with the views when it is read, so it costs nothing between questions.
#[derive(Debug, Default)]
pub(crate) struct Directory(Mutex<Entries>);

/// The entries of one member.
#[derive(Debug, Default)]
struct Listing {
    versions: Option<(MapVersion, AppsVersion)>,
    names: Vec<(u64, AppUid)>,
    reported: BTreeSet<AppUid>,
}

#[derive(Debug, Default)]
pub(super) struct Entries {
    members: BTreeMap<MemberId, Listing>,
    /// The facts of the views, by a hash of the name.
    facts: BTreeMap<(u64, AppUid, MemberId), Arc<Fact>>,
    hasher: RandomState,
    /// Each home with the members that hold any of its applications.
    holdings: BTreeSet<(MemberId, MemberId)>,
    /// Each application with the nodes that report copies of it, or its use of energy.
    reporters: BTreeSet<(AppUid, MemberId)>,
}

impl Directory {
    /// Reads the index, and the views that it agrees with.
    pub(super) fn read<T>(shared_state: &SharedState, read: impl FnOnce(&Entries, &Views) -> T) -> T {
        let directory = shared_state.components.get::<Self>();
        let mut entries = directory.0.lock();
        shared_state.with_views(|views| {
            entries.catch_up(views);
            read(&entries, views)
        })
    }
}

fn as_app(fact: &Fact) -> Option<&AppFact> {
    match fact {
        Fact::App(app) => Some(app),
        _ => None,
    }
}

impl Entries {
    fn catch_up(&mut self, views: &Views) {
        let versions_of = |view: &View| Some((view.map_version(), apps_version(view)));
        let mut gone = Vec::new();
        let mut changed = Vec::new();
        // Both are in the order of members, so they are walked side by side.
        let mut listed = self.members.iter().peekable();
        for view in views.iter() {
            while let Some((id, _)) = listed.next_if(|(id, _)| **id < view.identity.id) {
                gone.push(*id);
            }
            let listing = listed.next_if(|(id, _)| **id == view.identity.id);
            if listing.is_none_or(|(_, listing)| listing.versions != versions_of(view)) {
                changed.push(view);
            }
        }
        gone.extend(listed.map(|(id, _)| *id));
        gone.into_iter().for_each(|id| self.remove(id));
        for view in changed {
            self.remove(view.identity.id);
            let listing = Listing { versions: versions_of(view), ..self.add(view) };
            self.members.insert(view.identity.id, listing);
        }
    }

    fn add(&mut self, view: &View) -> Listing {
        let (id, mut listing) = (view.identity.id, Listing::default());
        for (_, shared) in view.shared_facts() {
            let Some(fact) = as_app(shared) else { continue };
            let name = self.hasher.hash_one(&fact.name);
            if self.facts.insert((name, fact.uid, id), Arc::clone(shared)).is_none() {
                listing.names.push((name, fact.uid));
                self.holdings.insert((fact.epoch.owner, id));
            }
        }
        listing.names.shrink_to_fit();
        let metered = view.energy().into_iter().flat_map(|fact| fact.apps.iter().take(APPS_METERED_MAX));
        listing.reported =
            view.replicas().map(|fact| fact.replica.app).chain(metered.map(|app| app.app)).collect();
        self.reporters.extend(listing.reported.iter().map(|app| (*app, id)));
        listing
    }

    fn remove(&mut self, id: MemberId) {
        let Some(listing) = self.members.remove(&id) else { return };
        for (name, uid) in listing.names {
            if let Some(fact) = self.facts.remove(&(name, uid, id)).as_deref().and_then(as_app) {
                self.holdings.remove(&(fact.epoch.owner, id));
            }
        }
        for app in listing.reported {
            self.reporters.remove(&(app, id));
        }
    }

    /// Returns the facts about applications of one name, each with the member that publishes it.
    pub(super) fn named<'a>(
        &'a self,
        namespace: Option<&'a Namespace>,
        name: &'a AppName,
    ) -> impl Iterator<Item = (MemberId, &'a AppFact)> {
        let key = |number| (self.hasher.hash_one(name), AppUid(number), MemberId(number));
        let facts = self.facts.range(key(0)..=key(u128::MAX));
        facts.filter_map(|((.., member), fact)| Some((*member, as_app(fact)?))).filter(move |(_, fact)| {
            fact.name == *name && namespace.is_none_or(|namespace| fact.namespace == *namespace)
        })
    }

    /// Returns the pairs of a home and a member that holds one of its applications. A filter by name narrows
    /// them down.
    pub(super) fn holdings(&self, filter: &Filter) -> BTreeSet<(MemberId, MemberId)> {
        let Some(name) = &filter.app else { return self.holdings.clone() };
        self.named(filter.namespace.as_ref(), name).map(|(member, fact)| (fact.epoch.owner, member)).collect()
    }

    /// Returns the nodes that report on an application.
    pub(super) fn reporters(&self, app: AppUid) -> impl Iterator<Item = MemberId> {
        self.reporters.range((app, MemberId(0))..=(app, MemberId(u128::MAX))).map(|(_, member)| *member)
    }
}

/// Returns this member's own view for questions about nodes, clusters and copies. A hub has no such facts and
/// many others, so it gets an empty view and not a copy of them all.
pub(super) fn own_node_view(shared_state: &SharedState, now: BootTime) -> View {
    if shared_state.own.is_hub() {
        OwnState::new(0).as_view(&shared_state.own, now)
    } else {
        shared_state.own_view(now)
    }
}

#[cfg(test)]
mod tests {
    use codeco_protocol::gossip::FactKey;
    use codeco_protocol::ids::{Identity, Role};
    use codeco_protocol::token::Epoch;

    use super::*;

    #[test]
    fn index_follows_facts_that_come_and_go() {
        let (home, keeper) = (MemberId(1), Identity { role: Role::Hub, id: MemberId(2) });
        let (namespace, name) = (Namespace::new("default").unwrap(), AppName::new("web").unwrap());
        let epoch = Epoch { number: 1, owner: home };
        let fact =
            AppFact { uid: AppUid(7), namespace, name: name.clone(), epoch, generation: 1, deleting: false };
        let (mut state, mut views, mut entries) = (OwnState::new(1), Views::default(), Entries::default());
        let mut found = |views: &Views| {
            entries.catch_up(views);
            (entries.named(None, &name).count(), Vec::from_iter(entries.holdings(&Filter::default())))
        };
        state.set(&FactKey::App(fact.uid), Fact::App(Box::new(fact)));
        views.apply(BootTime(1), &keeper, state.delta(0)).unwrap();
        assert_eq!(found(&views), (1, vec![(home, keeper.id)]));
        views.forget(keeper.id);
        assert_eq!(found(&views), (0, vec![]));
    }
}
