//! The two homes of a schedule. Each owns applications and keeps the backups of the other.

use codeco_placement::home::{App, Home, HomeInput, PeerOverview, ReportedNode};
use codeco_protocol::ids::{AppUid, MemberId};

use crate::engine::invariant::Violation;
use crate::operations::Environment;
use crate::places::Scene;
use crate::schedules::environment::{FIRST_HOME, SECOND_HOME};
use crate::schedules::peer::gossip_view_of;
use crate::schedules::world::World;

impl World {
    /// Returns an application, unless its home is down.
    pub(crate) fn app(&self, uid: AppUid) -> Option<&App> {
        self.home_of(uid).map(|(_, app)| app)
    }

    /// Gives each home new rules together with the labels that they correct, as its shell does.
    pub(super) fn tell_homes_rules(&mut self) -> Result<(), Violation> {
        for seat in [FIRST_HOME, SECOND_HOME] {
            let Some(home) = self.home_at(seat) else { continue };
            let mut clusters: Vec<_> = home.clusters().cloned().collect();
            self.describe_clusters(&mut clusters);
            let rules = self.shared.setup.rules.clone();
            self.command_home(seat, |home, now, out| {
                home.set_fleet_rules(rules);
                home.handle(now, HomeInput::Clusters(clusters), out);
            })?;
        }
        Ok(())
    }

    /// Tells each home the time, the rules, the nodes that it can reach, and the state of the other home.
    pub(super) fn inform_homes(&mut self) -> Result<(), Violation> {
        let nodes = self.reachable_nodes();
        self.setting.forgotten.retain(|member| nodes.iter().all(|node| node.id != *member));
        for seat in [FIRST_HOME, SECOND_HOME] {
            let Some(home) = self.home_at(seat) else { continue };
            let mut inputs = vec![HomeInput::Wall(self.wall_of(self.home_machine()))];
            if home.wants_nodes() {
                inputs.push(HomeInput::Nodes(nodes.clone()));
            }
            if home.wants_sources() {
                inputs.push(HomeInput::Sources(self.sources_seen_by_homes()));
            }
            let view = self.view_from(seat);
            inputs.push(HomeInput::Keepers(view.alive.iter().copied().collect()));
            inputs.push(HomeInput::Peers(view));
            let rules = self.shared.setup.rules.clone();
            self.command_home(seat, |home, now, out| {
                home.set_fleet_rules(rules);
                home.handle_all(now, inputs, out);
            })?;
        }
        Ok(())
    }

    pub(super) fn reachable_nodes(&self) -> Vec<ReportedNode> {
        let reachable = (0..self.nodes.len()).filter(|node| !self.network.is_cut(*node, self.home_machine()));
        let report = |node: usize| {
            let host = &self.nodes[node];
            let cluster = self.clusters[host.cluster].name.clone();
            Some(ReportedNode { cluster, id: host.config.id, facts: host.ledger.as_ref()?.facts() })
        };
        reachable.filter_map(report).collect()
    }

    /// Returns what the home at `seat` knows of the other members. Both homes count as hubs.
    fn view_from(&self, seat: usize) -> PeerOverview {
        let other: Option<(MemberId, &Home)> = match seat {
            _ if self.split_cluster().is_some() => None,
            FIRST_HOME => self.peer.as_ref().map(|peer| (peer.id, &peer.home)),
            _ => self.home.home.as_ref().map(|home| (self.home.config.id, home)),
        };
        let mut view = other.map_or_default(|(id, home)| gossip_view_of(id, home));
        view.claims
            .retain(|claim| other.and_then(|(_, home)| home.app(claim.uid)).is_some_and(|app| !app.retired));
        for claim in &view.claims {
            view.holders.entry(claim.uid).or_default().push((claim.epoch.owner, claim.epoch));
        }
        view.hubs.clone_from(&view.alive);
        view.forgotten.clone_from(&self.setting.forgotten);
        view
    }
}
