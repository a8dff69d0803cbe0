//! NetMA's answers: the traffic of channels, measured bandwidth, and the picture for ALTO.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use codeco_api::alto::{Network, Node};
use codeco_api::fleet::{ApiError, Filter};
use codeco_fabric::clock::{boot_now, wall_now};
use codeco_fabric::peers::InspectRequest;
use codeco_membership::{Liveness, View};
use codeco_protocol::api::{BandwidthView, LinkSource, LinkStatus, TrafficView, codes};
use codeco_protocol::units::Micros;

use super::fleet::{MemberFleet, error};
use super::listing::ASK_ALL_MAX;
use super::naming::display_name;
use super::node_views::liveness;
use super::referrals::TakenFrom;
use crate::acm::directory::own_node_view;
use crate::netma::NetworkMonitor;

/// Interval between questions for the result of a measurement.
const MEASURE_POLL: Duration = Duration::from_millis(200);
/// Time for which ALTO's picture is used again, so that its clients cause no more questions than one would.
const PICTURE_LIFE: Micros = Micros::from_secs(2);

impl MemberFleet {
    pub(super) async fn traffic_now(&self, filter: &Filter) -> (Vec<TrafficView>, Vec<String>) {
        let (mut views, warnings) = self.ask_nodes::<TrafficView>(filter, InspectRequest::Channels).await;
        // A hub carries none, and refuses the question.
        let own = self.inspect_node(self.member.shared_state.own.id, InspectRequest::Channels).await;
        let own = own.ok().and_then(|bytes| serde_json::from_slice(&bytes).ok());
        views.extend(self.local_items(filter, own.unwrap_or_default()));
        views.retain(|view| filter.includes_app(&view.namespace, &view.app));
        views.sort_by(|a, b| {
            (&a.namespace, &a.app, &a.name, &a.node).cmp(&(&b.namespace, &b.app, &b.name, &b.node))
        });
        (views, warnings)
    }

    pub(super) async fn measure_now(&self, from: &str, to: &str) -> Result<BandwidthView, ApiError> {
        let (from_id, from) = self.find_node_for(from, TakenFrom::OwnCluster).await?;
        let (to_id, to) = self.find_node(to).await?;
        if from_id == to_id {
            return Err(ApiError::invalid(format!("{from} is both ends: name two nodes")));
        }
        let failed = |why: String| {
            let message = format!("{from} could not measure the way to {to}: {why}");
            error(
                503,
                codes::NODE_UNREACHABLE,
                Some(format!("node/{to}")),
                message,
                "`codeco get links` shows what is connected",
            )
        };
        let shared_state = &self.member.shared_state;
        let view = if to_id == shared_state.own.id {
            Some(shared_state.own_view(boot_now()))
        } else {
            shared_state.view(to_id)
        };
        let agent = view
            .and_then(|view| shared_state.agent_of(&view))
            .ok_or_else(|| failed("it has not reported yet".into()))?;
        // The node ends a measurement before the request's own deadline does.
        loop {
            let answer = self.inspect_node(from_id, InspectRequest::Measure(agent.clone())).await;
            let answer = answer.map_err(|error| failed(error.to_string()))?;
            match serde_json::from_slice(&answer).map_err(|error| failed(error.to_string()))? {
                Some(view) => return Ok(view),
                None => tokio::time::sleep(MEASURE_POLL).await,
            }
        }
    }

    pub(super) async fn network_now(&self) -> Arc<Network> {
        let monitor = NetworkMonitor::of(&self.member);
        let mut exposed = monitor.exposed.lock().await;
        if let Some((_, network)) = exposed.as_ref().filter(|(at, _)| boot_now().since(*at) < PICTURE_LIFE) {
            return Arc::clone(network);
        }
        let nodes = self.located_nodes();
        // A large fleet is not asked: its costs are estimates.
        let links =
            if nodes.len() <= ASK_ALL_MAX { self.links_now(&Filter::default()).await.0 } else { Vec::new() };
        let ids: BTreeMap<_, _> = nodes.iter().map(|(name, node)| (name, node.id)).collect();
        let measured = links.iter().filter(|link| link.source == LinkSource::Measured).filter_map(|link| {
            let round_trip = if link.status == LinkStatus::Down { None } else { Some(Micros(link.rtt_us?)) };
            Some(((*ids.get(&link.from)?, *ids.get(&link.to)?), round_trip))
        });
        let measured = measured.collect();
        let nodes: Vec<Node> = nodes.into_iter().map(|(_, node)| node).collect();
        let network = Arc::new(Network::new(wall_now(), &nodes, measured, monitor.history().clone()));
        *exposed = Some((boot_now(), Arc::clone(&network)));
        network
    }

    /// Returns the nodes that are alive, with their names. Leads go first, because they measure each other.
    fn located_nodes(&self) -> Vec<(String, Node)> {
        let shared_state = &self.member.shared_state;
        let locate = |view: &View| {
            let (id, member) = (view.identity.id, view.member()?);
            let point = if id == shared_state.own.id {
                Some(NetworkMonitor::of(&self.member).coordinate())
            } else {
                shared_state.point(id)
            };
            let address = member.address.map(|address| address.ip()).filter(|ip| !ip.is_unspecified());
            let prefixes = view.node_addresses().map_or_default(|node| node.prefixes(address));
            let node = Node { id, pid: view.identity.cluster()?.to_string(), address, prefixes, point };
            let is_alive = matches!(liveness(shared_state, view), Some(Liveness::Alive | Liveness::Suspect));
            is_alive.then(|| ((member.lead != Some(id), display_name(view)), node))
        };
        let own = own_node_view(shared_state, boot_now());
        let nodes: BTreeMap<_, _> =
            shared_state.with_views(|views| views.iter().chain([&own]).filter_map(locate).collect());
        nodes.into_iter().map(|((_, name), node)| (name, node)).collect()
    }
}
