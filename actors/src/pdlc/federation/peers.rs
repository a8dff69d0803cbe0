//! The members with which this one federates. Only one that announces it is ever called, so older ones are not.

use std::collections::BTreeMap;

use codeco_fabric::process::Member;
use codeco_federation::{Notary, PROTOCOL};
use codeco_protocol::extension::Extensions;
use codeco_protocol::gossip::{Fact, FactKey, Federating};
use codeco_protocol::ids::{ClusterName, MemberId};
use codeco_transport::identity::{Credentials, Trust};

use crate::pdlc::models::chain_of;

/// The lead of each cluster of a group.
pub(super) type Leads = BTreeMap<ClusterName, MemberId>;

/// The connected members that federate with the same messages and the same load step.
#[derive(Debug, Default)]
pub(super) struct Peers {
    /// Hubs do not hear each other, so a site follows the one with the lowest id.
    pub(super) hub: Option<MemberId>,
    /// The leads of other clusters, by group.
    pub(super) groups: BTreeMap<String, Leads>,
}

impl Peers {
    pub(super) fn of(member: &Member, step_ms: u32) -> Self {
        let links = member.shared_state.links();
        let mut peers = Self::default();
        member.shared_state.with_views(|views| {
            for view in links.keys().filter_map(|id| views.get(*id)) {
                let fact = view.federating().filter(|it| it.protocol == PROTOCOL && it.step_ms == step_ms);
                let Some(fact) = fact else { continue };
                match view.identity.cluster() {
                    None => peers.hub = peers.hub.or(Some(view.identity.id)),
                    Some(cluster)
                        if view.cluster().is_some() && Some(cluster) != member.shared_state.own.cluster() =>
                    {
                        peers.groups.entry(fact.group).or_default().insert(cluster.clone(), view.identity.id);
                    }
                    Some(_) => {}
                }
            }
        });
        peers
    }

    /// Returns the leads of `group` that this lead reaches, and itself.
    pub(super) fn neighbourhood(mut self, member: &Member, group: &str) -> Leads {
        let own = &member.shared_state.own;
        let mut leads = self.groups.remove(group).unwrap_or_default();
        leads.extend(own.cluster().map(|cluster| (cluster.clone(), own.id)));
        leads
    }
}

pub(super) fn announce(member: &Member, group: &str, step_ms: u32, rounds: u32, activity: String) {
    let mut fact =
        Federating { protocol: PROTOCOL, group: group.to_owned(), step_ms, rounds, ..Federating::default() };
    fact.set_activity(activity);
    member.shared_state.publish_fact(&FactKey::Federation, Fact::Extensions(Extensions::of(&fact)));
}

/// The fleet's certificates as the notary of rounds.
pub(super) struct FleetNotary {
    credentials: Credentials,
    trust: Trust,
}

impl FleetNotary {
    pub(super) fn of(member: &Member) -> Self {
        let transport = &member.shared_state.transport;
        Self { credentials: transport.credentials(), trust: transport.trust().clone() }
    }
}

impl Notary for FleetNotary {
    fn chain(&self) -> Vec<Vec<u8>> {
        chain_of(&self.credentials)
    }

    fn sign(&self, text: &[u8]) -> Option<Vec<u8>> {
        self.credentials.sign(text)
    }

    fn key_of(&self, chain: &[Vec<u8>]) -> Option<(ClusterName, Vec<u8>)> {
        let (summary, key) = self.trust.key_of(chain).ok()?;
        Some((summary.id.identity.cluster()?.clone(), key))
    }
}
