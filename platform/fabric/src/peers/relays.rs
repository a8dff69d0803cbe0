//! Selection of the relays that this member uses, and of the peers that it relays for.
//!
//! Hubs and leads relay for every member that is connected to them. A member prefers its configured relays,
//! then hubs, then its lead. It accepts relayed packets from these, and from members that claim to lead their
//! cluster. The usable relays follow from the current connections.
//!
//! A virtual address stands for a member that is reached through a relay. It is valid only in this process,
//! and `is_relayed` recognises it.
//!
//! A relay does not answer for a member that it does not know, so such a dial fails only by its timeout.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use codeco_membership::View;
use codeco_protocol::channels::Agent;
use codeco_protocol::gossip::{Hint, NOWHERE};
use codeco_protocol::ids::{ClusterName, Identity, MemberId};
use codeco_transport::identity::ExpectedPeer;
use codeco_transport::{ConnectError, PeerConnection, RelayError, is_relayed};

use super::routes::RouteKind;
use super::shared_state::SharedState;

/// One attempt to reach a member.
#[derive(Debug, Clone)]
pub(super) struct DialAttempt {
    pub(super) way: RouteKind,
    /// The member's address, or its virtual address if it has none.
    pub(super) address: SocketAddr,
    /// The member and the relays to ask, for [`RouteKind::Relayed`].
    pub(super) through: Option<(MemberId, Vec<MemberId>)>,
    pub(super) expected: ExpectedPeer,
}

impl SharedState {
    /// Returns `true` if `peer` may relay for this member.
    fn is_relay(&self, peer: &Identity, lead: Option<MemberId>, configured: &BTreeSet<MemberId>) -> bool {
        // The lead of the own cluster is known; for other clusters, rely on the peer's own claim.
        let in_other_cluster = peer.cluster() != self.own.cluster();
        let claims_to_lead = |view: &View| view.member().is_some_and(|fact| fact.lead == Some(peer.id));
        peer.is_hub()
            || configured.contains(&peer.id)
            || lead == Some(peer.id)
            || (in_other_cluster && self.with_views(|views| views.get(peer.id).is_some_and(claims_to_lead)))
    }

    /// Updates which connected peers may relay for this member, and whether this member relays. Must be
    /// called periodically.
    pub(super) fn update_relays(&self, lead: Option<MemberId>, configured: &BTreeSet<MemberId>) {
        let relaying = self.transport.relaying();
        relaying.set_serves(self.own.is_hub() || lead == Some(self.own.id));
        let (links, mut relays) = (self.links(), Vec::new());
        for linked in links.values().filter(|linked| !linked.connection.is_relayed()) {
            let peer = linked.connection.identity();
            let is_relay = self.is_relay(peer, lead, configured);
            relaying.admit(&linked.connection, is_relay);
            // A lower rank is preferred: configured relays, then hubs, then leads.
            let rank = match (configured.contains(&peer.id), peer.is_hub()) {
                (true, _) => 0,
                (false, true) => 1,
                (false, false) => 2,
            };
            // Packets relayed by the leads of other clusters are accepted, but those leads are never asked to
            // relay.
            if is_relay && (rank < 2 || lead == Some(peer.id)) {
                relays.push((rank, peer.id));
            }
        }
        relays.sort_unstable();
        self.set_relays(relays.into_iter().map(|(_, id)| id).collect());
    }

    /// Returns the relays to use for reaching `member`, the best first, without `member` itself.
    pub(super) fn relays_to(&self, member: MemberId) -> Vec<MemberId> {
        self.relays().into_iter().filter(|relay| *relay != member).collect()
    }

    /// Returns the relay that a connection goes through; `None` for a direct connection.
    #[must_use]
    pub fn via(&self, connection: &PeerConnection) -> Option<MemberId> {
        connection.is_relayed().then(|| self.transport.relaying().via(connection.remote_addr())).flatten()
    }

    /// Returns the address at which members of `from_cluster` can dial the owner of `view`: the address it
    /// publishes, or, if it listens on all addresses, the one that its connection comes from. Returns the
    /// placeholder [`NOWHERE`] if there is no such address, or if only its own cluster can dial it. Other
    /// clusters get the advertised address, if there is one.
    pub(super) fn dialable(&self, view: &View, from_cluster: Option<&ClusterName>) -> Option<SocketAddr> {
        let published = view.member()?.address;
        if view.dials_out_only() && view.identity.cluster() != from_cluster {
            return Some(view.advertised_address().unwrap_or(NOWHERE));
        }
        let published = published.filter(|address| !address.ip().is_unspecified());
        let observed = self.link(view.identity.id).map(|connection| connection.remote_addr());
        let observed = observed.filter(|observed| !is_relayed(*observed));
        // Behind NAT, a hub observes the router's outer address, which neighbours cannot use.
        let is_observed_better = !view.dials_out_only() && view.details().listens_on_all;
        Some(
            if is_observed_better { observed.or(published) } else { published.or(observed) }
                .unwrap_or(NOWHERE),
        )
    }

    /// Returns the owner of `view` as channels reach it.
    pub fn agent_of(&self, view: &View) -> Option<Agent> {
        let cluster = view.identity.cluster()?;
        let advertised = view.advertised_address();
        let address = advertised.or_else(|| self.dialable(view, Some(cluster)));
        Some(Agent {
            identity: view.identity.clone(),
            name: format!("{cluster}/{:.253}", view.member()?.name),
            address: address.filter(|address| *address != NOWHERE),
            is_public: advertised.is_some() || !view.dials_out_only(),
        })
    }

    /// Returns the address at which this member can reach `agent` without a relay.
    pub fn direct_address(&self, agent: &Agent) -> Option<SocketAddr> {
        let cluster = self.own.cluster();
        if agent.identity.cluster() != cluster {
            return if agent.is_public { agent.address } else { None };
        }
        // An advertised address may be unreachable from inside, as behind a NAT without hairpinning.
        let inside = self.with_views(|views| self.dialable(views.get(agent.identity.id)?, cluster));
        inside.filter(|address| *address != NOWHERE).or(agent.address)
    }

    /// Translates received hints (addresses of members, as another member reports them) to local addresses: a
    /// member that cannot be dialled gets its virtual address.
    pub(super) fn read_hints(&self, hints: Vec<Hint>) -> Vec<Hint> {
        // Another member's virtual address means nothing here.
        let usable = hints.into_iter().filter(|hint| !is_relayed(hint.address));
        usable
            .map(|hint| {
                let address = if hint.has_address() {
                    hint.address
                } else {
                    self.transport.relaying().address_of(hint.identity.id)
                };
                Hint { address, ..hint }
            })
            .collect()
    }

    /// Carries out a dial attempt.
    pub(super) async fn dial(&self, attempt: DialAttempt) -> Result<PeerConnection, ConnectError> {
        let DialAttempt { address, through, expected, .. } = attempt;
        let Some((member, relays)) = through else {
            return self.transport.connect(address, expected).await;
        };
        let relaying = self.transport.relaying();
        let failed = |error: RelayError| ConnectError::Local { addr: address, detail: error.to_string() };
        let mut last_error = failed(RelayError::NotConnected);
        for relay in relays {
            match relaying.open(member, relay) {
                Err(error) => last_error = failed(error),
                Ok(address) => match self.transport.connect(address, expected.clone()).await {
                    Ok(connection) => return Ok(connection),
                    Err(error) => last_error = error,
                },
            }
        }
        Err(last_error)
    }
}
