//! The cluster's standing join token, with which nodes join that come after the installation. The lead keeps it in a
//! Secret, and asks a hub whether it is still good whenever that may have changed. A new agent reads it there.

use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use codeco_actors::swm::AgentWatcher;
use codeco_fabric::evidence::NewEvent;
use codeco_fabric::peers::{InspectError, InspectRequest, LinksObserver as _, StandingAnswer, inspect};
use codeco_fabric::process::{Cadence, IntervalBounds, Member, Routine, routine_child};
use codeco_fabric::supervision::{ChildSpec, Policy};
use codeco_protocol::api::EventType;
use codeco_protocol::backoff::{Backoff, Retries};
use codeco_protocol::ids::MemberId;
use codeco_protocol::units::Micros;
use codeco_transport::PeerConnection;
use codeco_transport::identity::JoinToken;
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use kube::Client;
use kube::api::{Api, Patch, PatchParams};
use serde_json::json;

use super::AgentConfig;
use crate::kubernetes::call::call;

const KEY: &str = "token";
/// Pause after an attempt that got no answer.
const RETRY_PAUSE: Backoff = Backoff { first: Micros::from_secs(1), max: Micros::from_secs(600) };
/// Pause after a hub's refusal, which only an operator can lift.
const REFUSAL_PAUSE: Duration = Duration::from_secs(3_600);
/// Bounds on the time between two questions about a good token. The hub replaces it once half of its life is over.
const QUESTION_PAUSE: (Duration, Duration) = (Duration::from_secs(60), Duration::from_secs(6 * 3_600));

/// Returns the token in the Secret. A damaged one counts as none, so that the lead replaces it.
async fn read(secrets: &Api<Secret>, name: &str) -> Result<Option<JoinToken>, String> {
    let secret = call(secrets.get(name)).await.map_err(|error| format!("Secret {name}: {error}"))?;
    let bytes = secret.data.unwrap_or_default().remove(KEY);
    Ok(bytes.and_then(|ByteString(bytes)| String::from_utf8_lossy(&bytes).parse().ok()))
}

/// Fetches the token for an agent that has not joined yet.
pub(super) async fn fetch(kubeconfig: &str, name: &str) -> Result<JoinToken, String> {
    let secrets = Api::default_namespaced(codeco_fabric::kubernetes::client(kubeconfig).await?);
    read(&secrets, name).await?.ok_or_else(|| format!("no leader has put one into the Secret {name}"))
}

/// Returns the actor `join-token`, if the agent is to keep a standing token while it leads.
pub(super) fn child(
    config: &AgentConfig,
    client: Client,
    member: &Arc<Member>,
    watcher: &Arc<AgentWatcher>,
) -> Option<ChildSpec> {
    let name = config.standing_token_secret.clone()?;
    let secrets: Api<Secret> = Api::default_namespaced(client);
    let intervals = IntervalBounds { min: Duration::from_secs(1), max: Duration::from_secs(2) };
    let cadence = Cadence::OnChange(intervals, vec![member.shared_state.subscribe_fleet_changes()]);
    let (member, watcher) = (Arc::clone(member), Arc::clone(watcher));
    Some(routine_child("join-token", Policy::default(), cadence, move || Keeper {
        secrets: secrets.clone(),
        name: name.clone(),
        member: Arc::clone(&member),
        watcher: Arc::clone(&watcher),
        asked: None,
        retries: Retries::new(RETRY_PAUSE),
        reported: None,
    }))
}

/// The circumstances whose change may spoil a token.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Circumstances {
    /// Each hub has its own tokens.
    hub: MemberId,
    /// Revocations and a new authority close tokens.
    trust_version: u64,
    /// New nodes use the token up.
    nodes: Vec<MemberId>,
}

enum Failure {
    Refused(String),
    Inconclusive(String),
}

struct Keeper {
    secrets: Api<Secret>,
    name: String,
    member: Arc<Member>,
    watcher: Arc<AgentWatcher>,
    /// The circumstances of the last question, and the time of the next.
    asked: Option<(Circumstances, Instant)>,
    retries: Retries,
    /// The last failure that has become an event.
    reported: Option<String>,
}

#[async_trait]
impl Routine for Keeper {
    async fn run(&mut self) -> Result<(), String> {
        let Some((hub, circumstances)) = self.hub_to_ask() else {
            self.asked = None;
            return Ok(());
        };
        if self.asked.as_ref().is_some_and(|(known, next)| *known == circumstances && Instant::now() < *next)
        {
            return Ok(());
        }
        let pause = match self.renew(&hub).await {
            Ok(token) => {
                self.retries.reset();
                self.reported = None;
                let now = self.member.shared_state.transport.clock().now();
                let left = Duration::from_millis(token.expires.0.saturating_sub(now.0));
                (left / 3).clamp(QUESTION_PAUSE.0, QUESTION_PAUSE.1)
            }
            Err(Failure::Refused(why)) => {
                self.report(why);
                REFUSAL_PAUSE
            }
            Err(Failure::Inconclusive(why)) => {
                let pause = self.retries.next_wait();
                // A hub needs a moment to hear of a new lead, so the first failures are no news.
                if pause >= QUESTION_PAUSE.0 {
                    self.report(why);
                }
                pause
            }
        };
        self.asked = Some((circumstances, Instant::now() + pause));
        Ok(())
    }
}

impl Keeper {
    /// Returns the connected hub with the lowest id, if this agent leads.
    fn hub_to_ask(&self) -> Option<(Arc<PeerConnection>, Circumstances)> {
        let shared_state = &self.member.shared_state;
        self.watcher.lead().filter(|lead| *lead == shared_state.own.id)?;
        let links = shared_state.links();
        let (hub, link) = links.iter().find(|(_, link)| link.connection.identity().is_hub())?;
        let members = shared_state.members().into_iter().map(|(identity, _)| identity);
        let nodes = members.filter(|identity| identity.cluster() == shared_state.own.cluster());
        let circumstances = Circumstances {
            hub: *hub,
            trust_version: shared_state.transport.trust().version(),
            nodes: nodes.map(|identity| identity.id).collect(),
        };
        Some((Arc::clone(&link.connection), circumstances))
    }

    /// Returns the token that the Secret holds afterwards.
    async fn renew(&self, hub: &PeerConnection) -> Result<JoinToken, Failure> {
        let held = read(&self.secrets, &self.name).await.map_err(Failure::Inconclusive)?;
        let request = InspectRequest::StandingToken { held: held.as_ref().map(|token| token.id.0) };
        let answer = inspect(hub, &request).await.map_err(|error| match error {
            InspectError::Refused(why) => Failure::Refused(why),
            InspectError::Unreachable(_) => Failure::Inconclusive(format!("the hub {error}")),
        })?;
        let unusable = |why: String| Failure::Inconclusive(format!("the hub's answer: {why}"));
        let text = match serde_json::from_slice(&answer).map_err(|error| unusable(error.to_string()))? {
            StandingAnswer::Keep => {
                return held.ok_or_else(|| unusable("there is no token to keep".to_owned()));
            }
            StandingAnswer::Later(why) => return Err(Failure::Inconclusive(why)),
            StandingAnswer::New(text) => text,
        };
        let token = text.parse::<JoinToken>().map_err(|error| unusable(error.to_string()))?;
        let change = Patch::Merge(json!({ "data": { KEY: ByteString(text.into_bytes()) } }));
        let written = call(self.secrets.patch(&self.name, &PatchParams::default(), &change)).await;
        written.map_err(|error| Failure::Inconclusive(format!("Secret {}: {error}", self.name)))?;
        let message = format!("new nodes join with token {}, from the Secret {}", token.id, self.name);
        self.record(EventType::Normal, "JoinTokenRenewed", message);
        Ok(token)
    }

    fn report(&mut self, why: String) {
        if self.reported.as_ref() != Some(&why) {
            let message = format!("the join token for new nodes is not renewed: {why}");
            self.record(EventType::Warning, "JoinTokenNotRenewed", message);
            self.reported = Some(why);
        }
    }

    fn record(&self, kind: EventType, reason: &'static str, message: String) {
        let object = self.member.shared_state.own.cluster().map_or_default(ToString::to_string);
        self.member.events.record(NewEvent { kind, reason, object_kind: "Cluster", object, message });
    }
}
