//! Views returned by the HTTP API and printed by the command line. Each carries its age and may be stale.
//! Times are wall-clock milliseconds; [`rfc3339`](super::rfc3339) formats them.

mod actor;
mod app;
mod certs;
mod decision;
mod difference;
mod doctor;
mod endpoint;
mod fleet;
mod health;
mod line;
mod links;
mod list;
mod log_page;
mod loss;
mod model;
mod namesakes;
mod output;
mod plan;
mod privacy;
mod query;
mod readiness;
mod rollout;
mod run;
mod scaler;
mod shadow;
mod source;
mod traffic;
mod usage;
mod values;

pub use actor::{ActorState, ActorTrouble, ActorView};
pub use app::{
    AppPhase, AppView, ChannelView, Condition, ConditionStatus, DataView, EnergyView, IntentView, JobKind,
    ObjectView, RESIDENCY_INHERITED, ReplicaPhase, ReplicaView, SOURCES_AVAILABLE, ServiceView, UsedEnergy,
};
pub use certs::{CaView, CertState, CertView, RevokedView};
pub use decision::{
    AGE_UNKNOWN, Bid, BidAnswer, Candidate, CandidateCounts, DecisionLevel, DecisionView, FilterCount,
    Footprint, InputAge, PlaceFigures, ScorePart, Standing, SumError,
};
pub use difference::{DIFFERENCES_MAX, Difference, RevisionView, differences};
pub use doctor::{CheckUp, CheckView, DoctorView, Verdict};
pub use endpoint::{EndpointKind, ServiceEndpointView};
pub use fleet::{
    ClusterEnergy, ClusterStatus, ClusterView, ElectorateView, EventObject, EventType, EventView, FactSource,
    FactView, NodeStatus, NodeView, VoterView,
};
pub use health::{AppHealth, Problem, StatusReason};
pub use line::JsonLine;
pub use links::{LinkSource, LinkStatus, LinkView};
pub use list::{ErrorBody, List, Referral, ReferredAgent};
pub use log_page::{LogPage, LogSelection, PreviousRun};
pub use loss::{ChannelLossView, LossReason};
pub use model::{
    LossView, ModelCard, ModelExport, ModelOrigin, ModelRounds, ModelState, ModelTensor, ModelVersionView,
    ModelView,
};
pub use output::{ExecStep, ExecView, LogMark};
pub use plan::{PlanView, PlannedAction, PlannedReplica};
pub use privacy::{ClusterPrivacy, PRIVATE, PrivacyView, TopicView};
pub use query::{GroupCount, QueryView, SilentSite};
pub use readiness::Readiness;
pub use rollout::{RolloutPhase, RolloutView, SiteState, SiteView};
pub use run::{RunResult, RunTrigger, RunView, StopCause};
pub use scaler::{SCALING_ACTIVE, ScalerPlot, ScalerView, ScalingFault, ScalingLimits, ScalingProblem};
pub use shadow::{Dissent, ShadowReport, ShadowView};
pub use source::{SourceStatus, SourceUser, SourceView};
pub use traffic::{BandwidthView, ReceiverView, TrafficStatus, TrafficView};
pub use usage::{
    ContainerRequests, NodeUsageView, RecommendationView, ReplicaUsageView, ServiceUsageView, UsageFigures,
    WeekView,
};
pub use values::{
    Bar, ComplianceView, FailedRule, Freshness, Portability, ServiceCompliance, SourceFreshness, ValuesView,
};
