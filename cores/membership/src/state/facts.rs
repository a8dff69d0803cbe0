//! Typed accessors for the facts in a view.
//!
//! A new kind of fact is published as `Fact::Extensions`, and a new field with `OwnState::set_fields`. A fact
//! and its fields may arrive separately, so readers must treat a missing one as unknown.

use std::collections::BTreeSet;

use codeco_protocol::carbon::{CarbonForecast, CarbonReading};
use codeco_protocol::claims::{Claims, NODE_CLAIMS_MAX};
use codeco_protocol::extension::Extensions;
use codeco_protocol::gossip;
use codeco_protocol::gossip::{Fact, FactKey};
use codeco_protocol::ids::ReplicaId;
use codeco_protocol::node_ports::NodePortsFact;
use codeco_protocol::privacy::{Grounds, PrivacyFact};
use codeco_protocol::scaling::ScalersFact;
use codeco_protocol::services::UnreachableFact;
use codeco_protocol::sources::{BoundSource, BoundSources, ClassesVersion, NodeSources};
use codeco_protocol::units::WallTime;

use super::View;

impl View {
    /// Returns the content of a fact whose kind was added after 0.2.0.
    #[must_use]
    pub fn extensions(&self, key: &FactKey) -> Option<&Extensions> {
        match self.fact(key) {
            Some(Fact::Extensions(extensions)) => Some(extensions),
            _ => None,
        }
    }

    /// Returns the fields that were added to a fact after 0.2.0.
    #[must_use]
    pub fn fields(&self, key: &FactKey) -> Option<&Extensions> {
        match &*self.map.facts.get(&key.text_of_fields())?.1 {
            Fact::Extensions(fields) => Some(fields),
            _ => None,
        }
    }

    /// Returns the member's description of itself.
    #[must_use]
    pub fn member(&self) -> Option<&gossip::MemberFact> {
        match self.fact(&FactKey::Member) {
            Some(Fact::Member(fact)) => Some(fact),
            _ => None,
        }
    }

    /// Returns `true` if the member declares that members of other clusters cannot dial it.
    #[must_use]
    pub fn dials_out_only(&self) -> bool {
        matches!(self.fact(&FactKey::Dialable), Some(Fact::Dialable(false)))
    }

    /// Returns the address that the member advertises to other clusters. It overrides [`Self::dials_out_only`].
    #[must_use]
    pub fn advertised_address(&self) -> Option<std::net::SocketAddr> {
        let advertised: gossip::AdvertisedAddress = self.fields(&FactKey::Dialable)?.get().ok()??;
        advertised.address.parse().ok()
    }

    /// Returns the further fields of the member's description.
    #[must_use]
    pub fn details(&self) -> gossip::MemberDetails {
        self.fields(&FactKey::Member).and_then(|fields| fields.get().ok()?).unwrap_or_default()
    }

    /// Returns `true` if the member may rest, and lets its peers rest.
    #[must_use]
    pub fn is_frugal(&self) -> bool {
        self.fact(&FactKey::Frugal).is_some()
    }

    /// Returns the reason why the member is private, if it is.
    #[must_use]
    pub fn privacy(&self) -> Option<Grounds> {
        let fact: PrivacyFact = self.extensions(&FactKey::Privacy)?.get().ok().flatten().unwrap_or_default();
        Some(fact.grounds())
    }

    /// Returns the time since which the member is private, if it tells that.
    #[must_use]
    pub fn private_since(&self) -> Option<WallTime> {
        let fact: PrivacyFact = self.extensions(&FactKey::Privacy)?.get().ok().flatten()?;
        fact.since_ms.map(WallTime)
    }

    /// Returns the cluster's summary, if the member is the lead.
    #[must_use]
    pub fn cluster(&self) -> Option<&gossip::ClusterFact> {
        match self.fact(&FactKey::Cluster) {
            Some(Fact::Cluster(fact)) => Some(fact),
            _ => None,
        }
    }

    /// Returns the member's certificate.
    #[must_use]
    pub fn certificate(&self) -> Option<&gossip::CertificateFact> {
        match self.fact(&FactKey::Certificate) {
            Some(Fact::Certificate(fact)) => Some(fact),
            _ => None,
        }
    }

    /// Returns the cluster's brake, if the member is the lead and the brake is engaged.
    #[must_use]
    pub fn brake(&self) -> Option<&gossip::BrakeFact> {
        match self.fact(&FactKey::Brake) {
            Some(Fact::Brake(fact)) => Some(fact),
            _ => None,
        }
    }

    /// Returns the cluster's electorate, if the member is the lead.
    #[must_use]
    pub fn electorate(&self) -> Option<&gossip::ElectorateFact> {
        match self.fact(&FactKey::Electorate) {
            Some(Fact::Electorate(fact)) => Some(fact),
            _ => None,
        }
    }

    /// Returns the description of the member's host.
    #[must_use]
    pub fn host(&self) -> Option<&gossip::HostFact> {
        match self.fact(&FactKey::Host) {
            Some(Fact::Host(fact)) => Some(fact),
            _ => None,
        }
    }

    /// Returns the member's load, if it is a node.
    #[must_use]
    pub fn load(&self) -> Option<&gossip::LoadFact> {
        match self.fact(&FactKey::Load) {
            Some(Fact::Load(fact)) => Some(fact),
            _ => None,
        }
    }

    /// Returns the member's forecast model, if it is a hub.
    #[must_use]
    pub fn model(&self) -> Option<&gossip::ModelFact> {
        match self.fact(&FactKey::Model) {
            Some(Fact::Model(fact)) => Some(fact),
            _ => None,
        }
    }

    /// Returns the card of a hub's model; `None` for an older hub. One that cannot be decoded is empty.
    #[must_use]
    pub fn model_card(&self) -> Option<gossip::SignedCard> {
        self.fields(&FactKey::Model)?.get().unwrap_or_else(|_| Some(gossip::SignedCard::default()))
    }

    /// Returns the member's part in federated rounds, if it has one.
    #[must_use]
    pub fn federating(&self) -> Option<gossip::Federating> {
        self.extensions(&FactKey::Federation)?.get().ok()?.filter(gossip::Federating::is_valid)
    }

    /// Returns the cluster's gate, if the member is the lead. The gate decides if the model for load
    /// forecasts is used.
    #[must_use]
    pub fn gate(&self) -> Option<&gossip::GateFact> {
        match self.fact(&FactKey::Gate) {
            Some(Fact::Gate(fact)) => Some(fact),
            _ => None,
        }
    }

    /// Iterates over the replicas that the member holds.
    pub fn replicas(&self) -> impl Iterator<Item = &gossip::ReplicaFact> {
        self.facts_of_copies().filter_map(|fact| match fact {
            Fact::Replica(replica) => Some(&**replica),
            _ => None,
        })
    }

    /// Returns the member's energy report, if it is a node.
    #[must_use]
    pub fn energy(&self) -> Option<&gossip::EnergyFact> {
        match self.fact(&FactKey::Energy) {
            Some(Fact::Energy(fact)) => Some(fact),
            _ => None,
        }
    }

    /// Returns the member's accounts of energy and carbon, if it is a node.
    #[must_use]
    pub fn accounts(&self) -> Option<&gossip::AccountsFact> {
        match self.fact(&FactKey::Accounts) {
            Some(Fact::Accounts(fact)) => Some(fact),
            _ => None,
        }
    }

    /// Returns the carbon intensity that the member expects. It counts only while the member leads.
    #[must_use]
    pub fn carbon(&self) -> Option<&CarbonForecast> {
        match self.fact(&FactKey::Carbon) {
            Some(Fact::Carbon(forecast)) if forecast.is_valid() => Some(forecast),
            _ => None,
        }
    }

    /// Returns the way in which the member reads its carbon intensities. It counts only while the member leads.
    #[must_use]
    pub fn carbon_reading(&self) -> Option<CarbonReading> {
        self.fields(&FactKey::Carbon)?.get().ok()?
    }

    /// Returns the addresses of the member's Kubernetes node; `None` if they are unknown.
    #[must_use]
    pub fn node_addresses(&self) -> Option<gossip::NodeAddresses> {
        self.fields(&FactKey::Host)?.get().ok()?
    }

    /// Returns the claims that the node has; `None` if they are unknown.
    #[must_use]
    pub fn claims(&self) -> Option<BTreeSet<String>> {
        let Claims { names } = self.extensions(&FactKey::Claims)?.get().ok()??;
        (names.len() <= NODE_CLAIMS_MAX).then(|| names.into_iter().collect())
    }

    /// Returns the node's sources; `None` if they are unknown.
    #[must_use]
    pub fn sources(&self) -> Option<NodeSources> {
        self.extensions(&FactKey::Sources)?.get().ok()?
    }

    /// Returns the sources of the node's copy of `replica`; none if it has none, or they are not known yet.
    #[must_use]
    pub fn bound_sources(&self, replica: &ReplicaId) -> Vec<BoundSource> {
        let fields = self.fields(&FactKey::Replica(replica.clone()));
        let BoundSources { list } = fields.and_then(|fields| fields.get().ok()?).unwrap_or_default();
        list
    }

    /// Returns the new copy that starts beside the node's copy of `replica`, if there is one.
    #[must_use]
    pub fn next_copy(&self, replica: &ReplicaId) -> Option<codeco_protocol::workload::NextCopy> {
        self.fields(&FactKey::Replica(replica.clone()))?.get().ok()?
    }

    /// Returns the nodes that the member's cluster has removed lately, if the member leads it.
    #[must_use]
    pub fn forgotten_nodes(&self) -> Option<gossip::ForgottenNodes> {
        self.extensions(&FactKey::Forgotten)?.get().ok()?
    }

    /// Returns the services at zero and the problems of the member's scalers, if it leads and has any.
    #[must_use]
    pub fn scalers(&self) -> Option<ScalersFact> {
        self.extensions(&FactKey::Scalers)?.get().ok()?
    }

    /// Returns the exposed ports of the member's cluster, if it leads one that has any.
    #[must_use]
    pub fn node_ports(&self) -> Option<NodePortsFact> {
        self.extensions(&FactKey::NodePorts)?.get().ok()?
    }

    /// Returns the Services that a node fails to reach.
    #[must_use]
    pub fn unreachable_services(&self) -> Option<UnreachableFact> {
        self.extensions(&FactKey::Unreachable)?.get().ok()?
    }

    /// Returns the member's use of its cluster's uplink, if it has any to tell.
    #[must_use]
    pub fn uplink(&self) -> Option<gossip::UplinkFact> {
        match self.fact(&FactKey::Uplink) {
            Some(Fact::Uplink(fact)) => Some(*fact),
            _ => None,
        }
    }

    /// Returns the status of the member's learner, if it is a hub.
    #[must_use]
    pub fn learner(&self) -> Option<&gossip::LearnerFact> {
        match self.fact(&FactKey::Learner) {
            Some(Fact::Learner(fact)) if self.identity.is_hub() => Some(fact),
            _ => None,
        }
    }

    /// Returns the applications for which the member is the home or a keeper.
    pub fn apps(&self) -> impl Iterator<Item = &gossip::AppFact> {
        self.facts().filter_map(|(_, fact)| match fact {
            Fact::App(app) => Some(&**app),
            _ => None,
        })
    }

    /// Returns the API tokens that the member has issued, or `None` if it publishes none or is not a hub.
    #[must_use]
    pub fn api_tokens(&self) -> Option<&[gossip::ApiTokenFact]> {
        match self.fact(&FactKey::ApiTokens) {
            Some(Fact::ApiTokens(tokens)) if self.identity.is_hub() => Some(tokens),
            _ => None,
        }
    }

    /// Returns the version of the fleet's rules that the member enforces; zero without any.
    #[must_use]
    pub fn rules_version(&self) -> u64 {
        match self.fact(&FactKey::Rules) {
            Some(Fact::RulesVersion(version)) => *version,
            _ => 0,
        }
    }

    /// Returns the version of the classes of sources that the member has; zero without any.
    #[must_use]
    pub fn classes_version(&self) -> u64 {
        let fact = self.extensions(&FactKey::Classes).and_then(|fact| fact.get::<ClassesVersion>().ok()?);
        fact.map_or(0, |fact| fact.version)
    }

    /// Returns the address of the member's HTTP API.
    #[must_use]
    pub fn api(&self) -> Option<std::net::SocketAddr> {
        match self.fact(&FactKey::Api) {
            Some(Fact::Api(address)) => Some(*address),
            _ => None,
        }
    }
}
