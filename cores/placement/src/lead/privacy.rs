//! The figures that the lead of a private cluster tells: those that it would have if it had learned nothing.
//!
//! It still chooses nodes and admits replicas by learned use. Only the score of its bid and its free resources
//! count each copy with its request.

use codeco_protocol::resources::Resources;
use codeco_protocol::usage::Use;

use super::constraints::NodeRequest;
use super::{Lead, Member};
use crate::ranking::advice::Outlook;
use crate::ranking::score::Site;
use crate::ranking::usage::SiteUsage;

/// Returns `free` less the amounts by which promises are below their requests.
fn less_trimmed<'a>(free: &Resources, copies: impl Iterator<Item = (&'a Resources, &'a Resources)>) -> Use {
    copies.fold(Use::of(free), |free, (promise, request)| {
        free.beyond(Use::of(request).beyond(Use::of(promise)))
    })
}

impl Lead {
    pub(crate) fn set_private(&mut self, is_private: bool) {
        self.is_private = is_private;
    }

    /// Returns `true` if the cluster's measurements must stay in it.
    #[must_use]
    pub fn is_private(&self) -> bool {
        self.is_private
    }

    /// Returns the free resources that a node has reported, as other clusters may know them.
    pub(crate) fn public_free(&self, member: &Member) -> Option<Resources> {
        let free = &member.facts.as_ref()?.free;
        if !self.is_private {
            return Some(free.clone());
        }
        let mandates = member.held.keys().filter_map(|replica| self.mandates.get(replica));
        Some(less_trimmed(free, mandates.map(super::Mandate::promise_and_request)).within(free))
    }

    /// Returns a node as it would be without learning. One that has room only by learned use is just full.
    pub(super) fn unlearned(&self, site: &Site, request: &NodeRequest<'_>) -> Site {
        let is_there = |m: &&super::Mandate| m.stage.placement().is_some_and(|place| place.node == site.id);
        let held = self.members.get(&site.id).into_iter().flat_map(|member| member.held.keys());
        let resting = held.filter_map(|replica| self.mandates.resting(replica));
        let mandates = resting.chain(self.mandates.awake().map(|(_, m)| m)).filter(is_there);
        let tentative = request.tentative.iter().filter(|copy| copy.node == site.id);
        let copies = mandates
            .map(super::Mandate::promise_and_request)
            .chain(tentative.map(|copy| (copy.promised, copy.requested)));
        let free = less_trimmed(&site.free, copies).max_each(Use::of(request.resources));
        Site {
            free: free.within(&site.free),
            usage: SiteUsage { has_failed: site.usage.has_failed, ..SiteUsage::default() },
            outlook: Outlook::Off,
            ..site.clone()
        }
    }
}
