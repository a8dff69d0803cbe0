//! Passes an operator's order on to every home, and names those that it does not reach.
//!
//! Only a drain is delivered later too. Any other order states what is true now, and could stop or double the work of
//! a cluster that has been rebuilt by the time it arrives.

use std::collections::BTreeSet;

use codeco_api::fleet::{ApiError, Filter};
use codeco_api::{LostView, MaintenanceView};
use codeco_fabric::peers::{HomeOrder, InspectRequest};
use codeco_membership::View;
use codeco_placement::every_home::{Recipients, disputed_drains};
use codeco_protocol::api::codes;
use codeco_protocol::ids::{ClusterName, MemberId};
use futures::future::join_all;

use super::fleet::{MemberFleet, error};
use super::naming::display_name;
use super::rules::cut;
use crate::acm::directory::Directory;
use crate::acm::home_orders::obey;

/// Maximum number of nodes in one order, so that it fits into a request.
const FORGOTTEN_PER_ORDER_MAX: usize = 512;

/// The outcome of an order at the other homes.
#[derive(Debug, Default)]
pub(super) struct Delivery {
    /// Number of replicas or brakes that they have released.
    pub(super) released: u64,
    /// A warning for each that has not confirmed it.
    pub(super) warnings: Vec<String>,
}

impl MemberFleet {
    /// Has this member's own home obey an order about `cluster`.
    pub(super) async fn obey_here(&self, order: &HomeOrder, cluster: &ClusterName) -> Result<u64, ApiError> {
        obey(&self.member, &self.home, order.clone()).await.map_err(|why| {
            let message =
                format!("it is not known whether the order for cluster {cluster} took effect: {why}");
            error(
                503,
                codes::HOME_UNAVAILABLE,
                Some(format!("cluster/{cluster}")),
                message,
                "it is safe to retry",
            )
        })
    }

    /// Returns the members to which an order is passed on, without those of the cluster `except`.
    fn recipients(&self, except: Option<&ClusterName>) -> Recipients {
        let shared_state = &self.member.shared_state;
        let forgotten = shared_state.forgotten();
        let peers: Vec<MemberId> = shared_state.links().keys().copied().collect();
        let recipients = Directory::read(shared_state, |entries, views| {
            let owners = entries.holdings(&Filter::default()).into_iter().map(|(home, _)| home);
            Recipients::of(shared_state.own.id, views, owners, &peers, except)
        });
        recipients.without(|id| forgotten.contains(&id) || self.trust().is_member_revoked(id))
    }

    async fn tell_home(&self, id: MemberId, order: &HomeOrder) -> Result<u64, String> {
        self.member.shared_state.link(id).ok_or("it is not connected")?;
        let answer = self.inspect_node(id, InspectRequest::Home(order.clone())).await;
        let count = <[u8; 8]>::try_from(answer.map_err(|error| error.to_string())?);
        count.map(u64::from_le_bytes).map_err(|_| "its answer cannot be read".to_owned())
    }

    /// Gives `order` to all other homes but those in the cluster `except`.
    pub(super) async fn tell_other_homes(&self, order: &HomeOrder, except: Option<&ClusterName>) -> Delivery {
        let shared_state = &self.member.shared_state;
        let Recipients { homes, all } = self.recipients(except);
        let answers = join_all(all.iter().map(|id| self.tell_home(*id, order))).await;
        let is_published =
            shared_state.own.is_hub() && matches!(order, HomeOrder::Drain(_) | HomeOrder::Uncordon(_));
        let remedy = if is_published {
            "an agent of this version follows once it reaches this hub; for any other home, run the command \
             against that home"
        } else {
            "repeat the command when it answers, or give it at that home"
        };
        let mut delivery = Delivery::default();
        for (id, answer) in all.into_iter().zip(answers) {
            match answer {
                Ok(released) => delivery.released = delivery.released.saturating_add(released),
                Err(why) if homes.contains(&id) => {
                    let name = shared_state.with_views(|views| views.get(id).map(display_name));
                    let name = name.unwrap_or_else(|| id.to_string());
                    delivery.warnings.push(format!("home {name} was not reached: {why}; {remedy}"));
                }
                Err(_) => {}
            }
        }
        delivery.warnings = cut(delivery.warnings);
        if !shared_state.own.is_hub() {
            let own = self.member.full_name();
            delivery
                .warnings
                .push(format!("{own} is no hub and may not know every home: repeat the command at a hub"));
        }
        delivery
    }

    /// Has the homes outside `cluster` forget nodes of it, for which they may keep replicas and deletions waiting.
    pub(super) async fn forget_at_other_homes(
        &self,
        cluster: &ClusterName,
        nodes: &[MemberId],
    ) -> Vec<String> {
        let mut warnings = BTreeSet::new();
        for part in nodes.chunks(FORGOTTEN_PER_ORDER_MAX) {
            warnings.extend(
                self.tell_other_homes(&HomeOrder::Forget(part.to_vec()), Some(cluster)).await.warnings,
            );
        }
        warnings.into_iter().collect()
    }

    /// Tells every home an operator's word that nothing runs in the cluster.
    pub(super) async fn declare_cluster_lost(&self, cluster: ClusterName) -> Result<LostView, ApiError> {
        let order = HomeOrder::Lost(cluster.clone());
        let here = self.obey_here(&order, &cluster).await?;
        let Delivery { released, mut warnings } = self.tell_other_homes(&order, Some(&cluster)).await;
        let replicas = here.saturating_add(released);
        // No error, because another home may know the cluster, or it may have been forgotten already.
        if replicas == 0 && self.ensure_cluster_known(&cluster).await.is_err() {
            warnings
                .push(format!("no cluster {cluster} is known; check the name with `codeco get clusters`"));
        }
        Ok(LostView { cluster, replicas, warnings })
    }

    pub(super) async fn set_cluster_drained(
        &self,
        cluster: ClusterName,
        drained: bool,
    ) -> Result<MaintenanceView, ApiError> {
        self.ensure_cluster_known(&cluster).await?;
        let order =
            if drained { HomeOrder::Drain(cluster.clone()) } else { HomeOrder::Uncordon(cluster.clone()) };
        self.obey_here(&order, &cluster).await?;
        Ok(MaintenanceView { warnings: self.tell_other_homes(&order, None).await.warnings })
    }

    /// Returns a hub's warnings about the drains and uncordons that only agents have received.
    pub(super) fn warn_of_disputed_drains(&self, drained: &[ClusterName]) -> Vec<String> {
        if !self.member.shared_state.own.is_hub() {
            return Vec::new();
        }
        let warning = |(cluster, agent): (ClusterName, &View)| {
            let state = if drained.contains(&cluster) { "uncordoned" } else { "drained" };
            format!(
                "cluster {cluster} is {state} at agent {}, but not at this hub; run `codeco drain cluster/{cluster}` \
                 or `codeco uncordon cluster/{cluster}` here",
                display_name(agent)
            )
        };
        cut(self
            .member
            .shared_state
            .with_views(|views| disputed_drains(views, drained).into_iter().map(warning).collect()))
    }

    /// Fails unless this member lists the cluster, or its home remembers it.
    pub(super) async fn ensure_cluster_known(&self, cluster: &ClusterName) -> Result<(), ApiError> {
        // The home learns of a cluster slightly after `get clusters` lists it.
        let filter = Filter { cluster: Some(cluster.clone()), ..Filter::default() };
        if !self.nodes_of_fleet(&filter, None).await.0.is_empty() {
            return Ok(());
        }
        let name = cluster.clone();
        let is_remembered = self.read_home(move |home| {
            home.is_founded(&name)
                || home.clusters().any(|facts| facts.name == name)
                || home.drained().any(|drained| *drained == name)
        });
        if is_remembered.await? {
            return Ok(());
        }
        let message = format!("cluster {cluster} is not known here");
        let object = Some(format!("cluster/{cluster}"));
        Err(error(404, codes::MEMBER_NOT_FOUND, object, message, "`codeco get clusters` lists them"))
    }
}
