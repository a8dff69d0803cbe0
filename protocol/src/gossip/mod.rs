//! Gossip on the wire: the facts that members publish, signed deltas of them, probes and rumors.
//!
//! The protocols that exchange these messages are in `codeco-membership`.

mod addresses;
mod delta;
mod details;
mod drains;
mod energy;
mod facts;
mod forgotten;
mod homes;
mod key;
mod learning;
mod message;
mod models;

pub use addresses::{AdvertisedAddress, NODE_ADDRESSES_MAX, NodeAddresses, Prefix};
pub use delta::{Delta, DirectDelta, MapVersion, Seal, SealedDelta};
pub use details::{MemberCondition, MemberDetails};
pub use drains::{DRAINS_MAX, DrainOrder, Drains};
pub use energy::{
    APPS_METERED_MAX, AccountsFact, AppEnergy, EnergyFact, EnergySource, SERVICES_ACCOUNTED_MAX,
};
pub use facts::{
    BrakeFact, CertificateFact, ClusterFact, ElectorateFact, Fact, HOST_ITEMS_MAX, HostFact, MemberFact,
    ReplicaFact, ReplicaState, UplinkFact, VOLATILE_FACTS, VoterFact,
};
pub use forgotten::{FORGOTTEN_NODES_MAX, ForgottenNodes};
pub use homes::{ApiTokenFact, AppFact};
pub use key::{FactKey, FactScope};
pub use learning::{
    ARTEFACT_MAX, FULL_LOAD, GateFact, GateState, HORIZON, LearnerFact, LearningError, LoadFact, LoadSeries,
    LossPpm, ModelFact, WINDOW, Weights,
};
pub use message::{GossipMessage, Hint, LIST_MAX, Life, NOWHERE, Probe, Rumor};
pub use models::{Federating, SignedCard, StoredModel};
