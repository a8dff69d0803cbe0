//! Checks and records the orders that members give each other, and answers those that every member has in common.
//!
//! In a fleet with rules, a node's own word orders nothing: it must show the proof that a person gave to its API.

use std::sync::Arc;

use async_trait::async_trait;
use codeco_api::{ApiRole, ApiTokens, AuditEntry, AuditQuery, Bearer};
use codeco_fabric::cores::shell::ask;
use codeco_fabric::evidence::Poll;
use codeco_fabric::peers::{ActorRequest, HomeOrder, InspectRequest, Inspector, ModelsRequest, SharedState};
use codeco_fabric::process::Member;
use codeco_protocol::api::ExecStep;
use codeco_protocol::gossip::{Fact, FactKey};
use codeco_protocol::ids::{Identity, MemberId, Namespace};
use codeco_protocol::wire;
use codeco_transport::identity::TokenKey;

use super::answers::{display_name, site_page};
use super::apps::page;
use super::home_orders::obey;
use super::parcels::answer_parcel;
use super::passing::pass_on;
use super::privacy::Exit;
use crate::pdlc::federation::answer_summer;
use crate::pdlc::models::answer_models;
use crate::pdlc::scaling::{self, Scalers};
use crate::pdlc::usage::{Learner, receive_profiles};
use crate::swm::keep_events;
use crate::swm::reasons::answer_choices;

/// Maximum number of entries of the trail that fit into one answer.
const AUDIT_ENTRIES_MAX: u32 = 1_000;

/// The senders of an order besides hubs and the member itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Sender {
    Nobody,
    /// A node, for a person of this role. Without rules the person may be left out.
    Person(ApiRole),
}

/// Returns the name of an order, who may give it, and whether it changes anything. `None` for a view that shows
/// neither specifications nor logs.
fn classify(request: &InspectRequest) -> Option<(&'static str, Sender, bool)> {
    use InspectRequest as R;
    use Sender::{Nobody, Person};
    Some(match request {
        R::Maintenance(_) => ("maintenance", Person(ApiRole::Admin), true),
        R::Leave => ("leave", Person(ApiRole::Admin), true),
        R::ReleaseBrake => ("release brake", Person(ApiRole::Operator), true),
        R::Rebalance { apply: true, .. } => ("rebalance", Person(ApiRole::Operator), true),
        R::Logs { .. } | R::FollowLogs { .. } | R::LogPage(..) => ("logs", Person(ApiRole::Viewer), false),
        R::Apps(_) => ("list applications", Person(ApiRole::Viewer), false),
        R::Measure(_) => ("measure", Person(ApiRole::Operator), false),
        R::Channels | R::Runs(..) | R::Usage(..) | R::Profiles { .. } | R::ShareProfiles(_) => return None,
        R::Changes(_) | R::Endpoints(..) | R::ScheduledJobs => return None,
        R::Scalers(_) | R::Scaling(_) => return None,
        R::Federate(_) | R::Models(ModelsRequest::List) => return None,
        R::Models(ModelsRequest::Export(_)) => ("export model", Person(ApiRole::Operator), false),
        R::Models(ModelsRequest::Promote(_)) => ("promote model", Person(ApiRole::Operator), true),
        R::Models(ModelsRequest::RollBack) => ("roll back model", Person(ApiRole::Operator), true),
        // No role gives a right to a parcel: only a member's part in the application does.
        R::Parcel(_) => return None,
        // The hub records the tokens that it makes, and not each question.
        R::StandingToken { .. } => return None,
        R::Site(_) | R::PassOn { .. } | R::SelectEvents(_) | R::KeepEvents(_) => return None,
        R::Actor(ActorRequest::Digest | ActorRequest::Tree | ActorRequest::Hubs) => return None,
        R::Actor(ActorRequest::Restart(_)) => ("restart actor", Person(ApiRole::Operator), true),
        R::Choices(_) | R::JudgeNodes(_) | R::Classes | R::LostNodes => return None,
        R::Audit(_) => ("audit", Person(ApiRole::Admin), false),
        R::Home(HomeOrder::Drain(_)) => ("drain cluster", Person(ApiRole::Admin), true),
        R::Home(HomeOrder::Uncordon(_)) => ("uncordon cluster", Person(ApiRole::Admin), true),
        R::Home(HomeOrder::Lost(_)) => ("cluster lost", Person(ApiRole::Admin), true),
        R::Home(HomeOrder::ReleaseBrake(_)) => ("release brake", Person(ApiRole::Operator), true),
        R::Home(HomeOrder::Forget(_)) => ("forget node", Person(ApiRole::Operator), true),
        R::Delete(..) => ("delete application", Nobody, true),
        R::Exec(_, step) => ("exec", Nobody, matches!(step, ExecStep::Command(_))),
        R::Unenrol { .. } => ("forget node", Nobody, true),
        R::ReplaceElectorate { .. } => ("replace electorate", Nobody, true),
        R::Fault(_) | R::Panic { .. } => ("fault", Nobody, true),
        R::Events | R::Decisions(_) | R::Actors | R::Links | R::Doctor | R::Shadow | R::Rebalance { .. } => {
            return None;
        }
        R::Renew { .. } | R::Trust | R::Life | R::Rules | R::Forget(_) | R::ForPerson { .. } => return None,
    })
}

/// Returns `true` if a node needs a person for this request also in a fleet without rules.
fn always_needs_person(request: &InspectRequest) -> bool {
    matches!(
        request,
        InspectRequest::Audit(_)
            | InspectRequest::Home(_)
            | InspectRequest::Actor(ActorRequest::Restart(_))
            | InspectRequest::Models(ModelsRequest::Promote(_) | ModelsRequest::RollBack)
    )
}

/// Adds the current person's proof to a request, if its receiver will ask for one.
pub(super) fn with_person(
    shared_state: &SharedState,
    to: MemberId,
    request: InspectRequest,
) -> InspectRequest {
    // A member without rules asks for a proof only where one is always needed.
    let has_rules =
        shared_state.with_views(|views| views.get(to).is_some_and(|view| view.rules_version() > 0));
    let is_needed = !shared_state.own.is_hub()
        && matches!(classify(&request), Some((_, Sender::Person(_), _)))
        && (has_rules || always_needs_person(&request));
    let own = shared_state.own.id;
    let proof = |credential: &String| match TokenKey::verify(credential, own) {
        Some(_) => Some(credential.clone()),
        None => TokenKey::of(credential).map(|key| key.proof_for(own)),
    };
    match is_needed
        .then(|| codeco_api::with_credential(proof).flatten().zip(wire::encode(&request).ok()))
        .flatten()
    {
        Some((proof, request)) => InspectRequest::ForPerson { proof, request },
        None => request,
    }
}

/// The inspector of every member, in front of that of a hub or an agent.
pub struct OrderGate<I> {
    /// The member.
    pub member: Arc<Member>,
    /// The tokens whose proofs count.
    pub tokens: Arc<ApiTokens>,
    /// Answers all that is not common to every member.
    pub inner: I,
}

impl<I: Inspector> OrderGate<I> {
    /// Checks that a person may have a request made.
    fn check_person(
        &self,
        person: Option<&Bearer>,
        needed: ApiRole,
        request: &InspectRequest,
    ) -> Result<(), String> {
        let Some(Bearer { name, role, scope }) = person else {
            return Err(
                "only a hub may ask this, or a node for a person whose token is known here".to_owned()
            );
        };
        let is_in_scope = scope.namespaces.is_empty()
            || match request {
                InspectRequest::Apps(_) => true,
                InspectRequest::Logs { replica, .. } | InspectRequest::FollowLogs { replica, .. } => {
                    let fact = self.member.shared_state.own_fact(&FactKey::Replica(replica.clone()));
                    matches!(fact, Some(Fact::Replica(fact)) if scope.namespaces.contains(&fact.namespace))
                }
                // The copy may have left this node.
                InspectRequest::LogPage(replica, _) => {
                    self.member.namespace_of(replica.app).is_some_and(|it| scope.namespaces.contains(&it))
                }
                _ => false,
            };
        if scope.is_expired(self.member.shared_state.transport.clock().now()) {
            Err(format!("token {name:?} has expired"))
        } else if *role < needed {
            Err(format!("token {name:?} is of role {role}, this needs {needed}"))
        } else if is_in_scope {
            Ok(())
        } else {
            Err(format!("token {name:?} is confined to other namespaces"))
        }
    }

    /// Returns `true` if this member and `from` are nodes of different clusters.
    fn is_of_another_cluster(&self, from: &Identity) -> bool {
        from.cluster().zip(self.member.shared_state.own.cluster()).is_some_and(|(theirs, own)| theirs != own)
    }

    /// Carries a request out as far as the privacy of this member's cluster allows.
    async fn carry_out(
        &self,
        from: &Identity,
        request: InspectRequest,
        only: Vec<Namespace>,
    ) -> Result<Vec<u8>, String> {
        let shared_state = &self.member.shared_state;
        if !shared_state.is_closed_to(from) {
            return self.dispatch(from, request, only).await;
        }
        let exit = Exit::of(shared_state, &request)?;
        match exit.refusal(shared_state) {
            Some(refusal) => refusal,
            None => exit.reduce(self.dispatch(from, request, only).await?),
        }
    }

    async fn dispatch(
        &self,
        from: &Identity,
        request: InspectRequest,
        only: Vec<Namespace>,
    ) -> Result<Vec<u8>, String> {
        let home = || self.member.shared_state.router.home().ok_or("this member has no home yet");
        match request {
            InspectRequest::Rules => {
                wire::encode(&self.member.rules().signed().ok_or("no rules are known here")?)
                    .map_err(|e| e.to_string())
            }
            InspectRequest::Classes => {
                wire::encode(&self.member.classes().signed().ok_or("no source classes are known here")?)
                    .map_err(|e| e.to_string())
            }
            InspectRequest::Apps(after) => {
                let pages = ask(&home()?, move |home, _, _| page(home, after, &only)).await;
                let pages = pages.map_err(|e| e.to_string())?;
                wire::encode(&pages).map_err(|e| e.to_string())
            }
            InspectRequest::Delete(namespace, name) if from.is_hub() => {
                let deleted =
                    ask(&home()?, move |home, now, out| home.delete(now, &namespace, &name, out)).await;
                deleted.map_err(|e| e.to_string())?.map(|_| Vec::new()).map_err(|e| e.to_string())
            }
            InspectRequest::Delete(..) => Err("only hubs may end another home's application".to_owned()),
            InspectRequest::Home(order) => {
                obey(&self.member, &home()?, order).await.map(|released| released.to_le_bytes().to_vec())
            }
            InspectRequest::Actor(ActorRequest::Restart(_)) if self.is_of_another_cluster(from) => {
                Err("only hubs and nodes of the same cluster may have an actor restarted".to_owned())
            }
            InspectRequest::Actor(request) => super::introspection::answer(&self.member, request).await,
            InspectRequest::Audit(query) => {
                let mut query: AuditQuery = serde_json::from_str(&query).map_err(|e| e.to_string())?;
                query.limit = query.limit.map(|limit| limit.min(AUDIT_ENTRIES_MAX));
                let audit = Arc::clone(&self.member.audit);
                let entries = tokio::task::spawn_blocking(move || audit.read(&query)).await;
                serde_json::to_vec(&entries.map_err(|e| e.to_string())?).map_err(|e| e.to_string())
            }
            InspectRequest::Usage(namespace, app) => {
                let report = Learner::of(&self.member).report(namespace.as_ref(), app.as_ref()).await;
                serde_json::to_vec(&report).map_err(|e| e.to_string())
            }
            InspectRequest::Profiles { namespace, app, after } => Ok(Learner::of(&self.member)
                .page(namespace.as_ref(), app.as_ref(), after.as_ref())
                .to_bytes()),
            InspectRequest::Scalers(query) => Scalers::of(&self.member).answer(&self.member, &query),
            InspectRequest::Scaling(request) => scaling::answer(&self.member, from, request).await,
            InspectRequest::Choices(request) => answer_choices(&self.member, from, request).await,
            InspectRequest::Parcel(request) => answer_parcel(&self.member, from, request).await,
            InspectRequest::ShareProfiles(batch) => receive_profiles(&self.member, from, &batch),
            InspectRequest::Federate(call) => answer_summer(&self.member, from.id, &call).await,
            InspectRequest::Models(request) => answer_models(&self.member, from, request).await,
            InspectRequest::Changes(query) => super::answers::answer_changes(&self.member, &query).await,
            InspectRequest::Site(after) => site_page(&self.member.shared_state, after),
            InspectRequest::PassOn { route, request } => {
                pass_on(&self.member.shared_state, from, &route, request).await
            }
            InspectRequest::KeepEvents(events) => keep_events(&self.member, from, &events),
            other => self.inner.answer(from, other).await,
        }
    }

    /// Returns the object of an order, as the audit trail names it.
    fn object_of(&self, request: &InspectRequest) -> Option<String> {
        use HomeOrder::{Drain, Lost, ReleaseBrake, Uncordon};
        match request {
            InspectRequest::Actor(ActorRequest::Restart(actor)) => {
                self.member.actors.find(actor).ok().map(|entry| format!("actor/{}", entry.name()))
            }
            InspectRequest::Delete(namespace, name) => Some(format!("app/{namespace}/{name}")),
            InspectRequest::Home(
                Drain(cluster) | Uncordon(cluster) | Lost(cluster) | ReleaseBrake(cluster),
            ) => Some(format!("cluster/{cluster}")),
            InspectRequest::Logs { replica, .. }
            | InspectRequest::FollowLogs { replica, .. }
            | InspectRequest::Exec(replica, _)
            | InspectRequest::LogPage(replica, _) => {
                Some(format!("replica/{}", self.member.replica_name(replica)))
            }
            _ => None,
        }
    }

    /// Records a read of a log. A reader that follows it is recorded once a minute.
    fn record_read(&self, entry: &AuditEntry) {
        let poll = Poll {
            name: entry.name.clone(),
            sender: entry.via.clone().unwrap_or_default(),
            source: entry.objects.last().cloned().unwrap_or_default(),
            is_answered: true,
        };
        if !self.member.audit.is_repeat(poll, entry.at) {
            self.member.audit.record(entry, false);
        }
    }

    fn entry(&self, from: &Identity, person: Option<&Bearer>, order: &str) -> AuditEntry {
        let shared_state = &self.member.shared_state;
        let now = shared_state.transport.clock().now();
        let mut entry = AuditEntry::of_member(now, self.member.full_name(), from, order);
        // A member chooses its own name, so the trail has it only beside the id in its certificate.
        let name = shared_state.with_views(|views| views.get(from.id).map(display_name));
        entry.objects.extend(name.map(|name| format!("by {name:.200}")));
        AuditEntry {
            name: person.map(|person| person.name.clone()),
            role: person.map(|person| person.role),
            ..entry
        }
    }
}

#[async_trait]
impl<I: Inspector> Inspector for OrderGate<I> {
    async fn answer(&self, from: &Identity, request: InspectRequest) -> Result<Vec<u8>, String> {
        let (person, request) = match request {
            InspectRequest::ForPerson { proof, request } => {
                (self.tokens.check_proof(&proof, from.id), wire::decode(&request).map_err(|e| e.to_string())?)
            }
            plain => (None, plain),
        };
        // Requests to the member's own API are in the trail already.
        let Some((order, sender, is_change)) =
            classify(&request).filter(|_| *from != self.member.shared_state.own)
        else {
            return self.carry_out(from, request, Vec::new()).await;
        };
        let needs_person = self.member.rules().get().is_some() || always_needs_person(&request);
        if let Sender::Person(needed) = sender
            && !from.is_hub()
            && needs_person
            && let Err(why) = self.check_person(person.as_ref(), needed, &request)
        {
            self.member.audit.record_refusal(&self.entry(from, person.as_ref(), order));
            return Err(why);
        }
        let only = person.as_ref().map_or_default(|person| person.scope.namespaces.clone());
        let object = self.object_of(&request);
        let reads_log = matches!(
            request,
            InspectRequest::Logs { .. } | InspectRequest::FollowLogs { .. } | InspectRequest::LogPage(..)
        );
        let answer = self.carry_out(from, request, only).await;
        if answer.is_ok() && (is_change || reads_log) {
            let mut entry =
                AuditEntry { allowed: true, status: Some(200), ..self.entry(from, person.as_ref(), order) };
            entry.objects.extend(object);
            if is_change {
                self.member.audit.record(&entry, true);
            } else {
                self.record_read(&entry);
            }
        } else if answer.is_err() && sender == Sender::Nobody && !from.is_hub() {
            self.member.audit.record_refusal(&self.entry(from, person.as_ref(), order));
        }
        answer
    }
}
