//! Which maps of members of one cluster somebody lacks.

use std::collections::{BTreeMap, BTreeSet};

use codeco_protocol::gossip::{Delta, FactScope, LIST_MAX, Mark, SealedDelta};
use codeco_protocol::ids::{ClusterName, MemberId};

use crate::{View, Views};

/// Whether a map known as far as `known` lacks something of one that is as far as `have`.
#[must_use]
pub fn is_behind(known: Mark, have: Mark) -> bool {
    known.incarnation < have.incarnation
        || (known.incarnation == have.incarnation && known.version < have.version)
}

fn of_cluster<'a>(views: &'a Views, cluster: Option<&'a ClusterName>) -> impl Iterator<Item = &'a View> {
    views.iter().filter(move |view| view.identity.cluster() == cluster)
}

/// How far the maps of a cluster are known, that of this member itself included.
#[must_use]
pub fn marks(own: (MemberId, Mark), cluster: Option<&ClusterName>, views: &Views) -> Vec<(MemberId, Mark)> {
    let others = of_cluster(views, cluster).map(|view| (view.identity.id, view.mark()));
    std::iter::once(own).chain(others).take(LIST_MAX).collect()
}

/// How far the maps of members have come, by when they last changed: whoever has looked before need not look at all again.
/// Each member is in here once.
#[derive(Debug, Default)]
pub struct Changes {
    last: u64,
    by_number: BTreeMap<u64, (MemberId, Mark)>,
    of: BTreeMap<MemberId, u64>,
}

impl Changes {
    /// The map of a member has come as far as `mark`. Returns the number of this change.
    pub fn note(&mut self, member: MemberId, mark: Mark) -> u64 {
        self.last += 1;
        if let Some(before) = self.of.insert(member, self.last) {
            self.by_number.remove(&before);
        }
        self.by_number.insert(self.last, (member, mark));
        self.last
    }

    /// Forgets a member.
    pub fn forget(&mut self, member: MemberId) {
        if let Some(number) = self.of.remove(&member) {
            self.by_number.remove(&number);
        }
    }

    /// The number of the last change.
    #[must_use]
    pub fn last(&self) -> u64 {
        self.last
    }

    /// Maps that have changed after the change `since`, and that a peer, which knows them as far as `known`, lacks.
    #[must_use]
    pub fn ahead(
        &self,
        since: u64,
        peer: MemberId,
        known: &BTreeMap<MemberId, Mark>,
    ) -> Vec<(MemberId, Mark)> {
        let lacks = |(owner, have): &(MemberId, Mark)| {
            *owner != peer && is_behind(known.get(owner).copied().unwrap_or_default(), *have)
        };
        let changed = self.by_number.range(since.saturating_add(1)..).map(|(_, changed)| *changed);
        changed.filter(lacks).take(LIST_MAX).collect()
    }
}

/// What a peer that knows maps as far as `known` lacks of those it `wants`, one piece of each.
#[must_use]
pub fn lacking(
    cluster: Option<&ClusterName>,
    views: &Views,
    wants: &BTreeSet<MemberId>,
    known: &BTreeMap<MemberId, Mark>,
) -> Vec<SealedDelta> {
    let wanted = wants.iter().filter_map(|owner| views.get(*owner));
    let ours = wanted.filter(|view| view.identity.cluster() == cluster);
    ours.filter_map(|view| {
        let (have, known) = (view.mark(), known.get(&view.identity.id).copied().unwrap_or_default());
        let from = if known.incarnation == have.incarnation { known.version } else { 0 };
        // What came unsigned from its owner is nothing to be passed on.
        let sealed = is_behind(known, have).then(|| view.sealed(from)).flatten();
        sealed.filter(|sealed| !sealed.delta.facts.is_empty())
    })
    .collect()
}

/// Whether a delta concerns others than its owner.
#[must_use]
pub fn concerns_all(delta: &Delta) -> bool {
    // The first of a life replaces whatever was known.
    delta.from == 0 || delta.facts.iter().any(|(key, ..)| FactScope::of(key) == FactScope::Fleet)
}
