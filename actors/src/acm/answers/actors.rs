//! The worst actors of a fleet, the tree of one member, and an operator's restart of an actor.

use std::collections::BTreeMap;
use std::time::Duration;

use codeco_api::fleet::{ApiError, Filter};
use codeco_api::{ActorGroupView, ActorTreeView};
use codeco_fabric::peers::{ActorRequest, InspectError, InspectRequest};
use codeco_protocol::api::{List, NodeView, codes};
use codeco_protocol::ids::{ClusterName, MemberId};
use futures::{FutureExt as _, StreamExt as _};
use serde::de::DeserializeOwned;

use super::fleet::{MemberFleet, error};
use super::referrals::TakenFrom;
use crate::acm::introspection::{Digest, Ranking, routes_to_hubs};
use crate::acm::passing::ask_along;

/// Maximum number of members that are asked at once.
const ASKED_AT_ONCE_MAX: usize = 64;
/// Time for all members together. A silent one takes two seconds.
const RANKED_WITHIN: Duration = Duration::from_secs(15);
/// Maximum number of members that the warnings name.
const WARNED_MEMBERS_MAX: usize = 20;

fn parse<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    serde_json::from_slice(bytes).map_err(|error| format!("its answer cannot be read ({error})"))
}

/// A member, and the way to it.
enum Target {
    /// A node, or this member.
    Known(MemberId),
    /// Another hub, at the end of this route.
    Hub(Vec<MemberId>),
}

impl MemberFleet {
    async fn ask_target(&self, target: &Target, request: InspectRequest) -> Result<Vec<u8>, InspectError> {
        match target {
            Target::Known(id) => self.inspect_node(*id, request).await,
            Target::Hub(route) => ask_along(&self.member.shared_state, route, request).await,
        }
    }

    async fn ask_about_actors<T: DeserializeOwned>(
        &self,
        target: Target,
        request: ActorRequest,
    ) -> Result<T, String> {
        let answer = self.ask_target(&target, InspectRequest::Actor(request)).await;
        parse(&answer.map_err(|error| error.to_string())?)
    }

    /// Returns the hubs by name, with this member if it is one.
    async fn hub_targets(&self) -> BTreeMap<String, Target> {
        let own = &self.member.shared_state.own;
        let others =
            routes_to_hubs(&self.member).await.into_iter().map(|(name, route)| (name, Target::Hub(route)));
        others.chain(own.is_hub().then(|| (self.member.name.clone(), Target::Known(own.id)))).collect()
    }

    /// Finds a hub by name. No node is asked for one that is this member, or cannot be a hub.
    async fn find_hub(&self, name: &str) -> Option<Target> {
        if name == self.member.full_name() {
            return Some(Target::Known(self.member.shared_state.own.id));
        }
        if name.contains('/') { None } else { self.hub_targets().await.remove(name) }
    }

    pub(super) async fn rank_actors(&self, cluster: Option<ClusterName>) -> List<ActorGroupView> {
        let mut members = if cluster.is_none() { self.hub_targets().await } else { BTreeMap::new() };
        let filter = Filter { cluster, ..Filter::default() };
        let (mut nodes, mut warnings) = self.nodes_of_fleet(&filter, None).await;
        NodeView::drop_predecessors(&mut nodes);
        warnings.extend(self.drop_silent(&filter, &mut nodes).await);
        members.extend(
            nodes.into_iter().map(|node| (format!("{}/{}", node.cluster, node.name), Target::Known(node.id))),
        );

        let mut unanswered = members.len();
        let questions = members.into_iter().map(|(name, target)| {
            self.ask_about_actors::<Vec<Digest>>(target, ActorRequest::Digest)
                .map(|answer| (name, answer))
                .boxed()
        });
        let answers =
            futures::stream::iter(questions.collect::<Vec<_>>()).buffer_unordered(ASKED_AT_ONCE_MAX);
        let mut answers = answers.take_until(tokio::time::sleep(RANKED_WITHIN).boxed());
        let mut ranking = Ranking::default();
        while let Some((name, answer)) = answers.next().await {
            unanswered -= 1;
            let actors = match answer {
                Ok(actors) => actors,
                Err(why) => {
                    warnings.push(format!("{name}: {why}: not included"));
                    continue;
                }
            };
            if !ranking.add(&name, actors) {
                warnings.push(format!("{name}: there are too many different actors: not all are included"));
            }
        }
        warnings.sort();
        if warnings.len() > WARNED_MEMBERS_MAX {
            let more = warnings.split_off(WARNED_MEMBERS_MAX).len();
            warnings.push(format!("there are {more} more such warnings: name a cluster"));
        }
        if unanswered > 0 {
            warnings.push(format!("{unanswered} members had not answered in time: name a cluster"));
        }
        List { warnings, ..List::new("ActorGroup", ranking.worst_first()) }
    }

    pub(super) async fn tree_of(&self, member: Option<String>) -> Result<ActorTreeView, ApiError> {
        let member = member.unwrap_or_else(|| self.member.full_name());
        let (target, name) = match self.find_hub(&member).await {
            Some(target) => (target, member),
            None => self.find_node(&member).await.map(|(id, name)| (Target::Known(id), name))?,
        };
        match self.ask_about_actors(target, ActorRequest::Tree).await {
            Ok(tree) => Ok(ActorTreeView { member: name, ..tree }),
            Err(why) => {
                let next = "retry when `codeco get links` shows it Up";
                Err(error(
                    503,
                    codes::NODE_UNREACHABLE,
                    Some(format!("member/{name}")),
                    format!("{name}: {why}"),
                    next,
                ))
            }
        }
    }

    pub(super) async fn order_actor_restart(&self, member: &str, actor: String) -> Result<(), ApiError> {
        let object = Some(format!("actor/{actor}"));
        let (target, name) = match self.find_hub(member).await {
            Some(Target::Hub(_)) if self.member.shared_state.own.is_hub() => {
                let message = format!("{member} is another hub, and hubs have no connection for orders");
                return Err(error(
                    409,
                    codes::ACTOR_NOT_RESTARTED,
                    object,
                    message,
                    "use a context of that hub",
                ));
            }
            Some(target) => (target, member.to_owned()),
            None => {
                let (id, name) = self.find_node_for(member, TakenFrom::OwnCluster).await?;
                (Target::Known(id), name)
            }
        };
        match self.ask_target(&target, InspectRequest::Actor(ActorRequest::Restart(actor))).await {
            Ok(_) => Ok(()),
            Err(InspectError::Refused(why)) => Err(error(
                409,
                codes::ACTOR_NOT_RESTARTED,
                object,
                format!("{name}: {why}"),
                "nothing was changed",
            )),
            Err(unreachable) => {
                let next =
                    "if the order has arrived, `codeco get events` has ActorRestartOrdered; otherwise retry";
                Err(error(503, codes::NODE_UNREACHABLE, object, format!("{name}: {unreachable}"), next))
            }
        }
    }
}
