//! The two homes of a schedule. Each owns applications and keeps the backups of the other.

use codeco_placement::home::{App, Home, HomeInput, HomeOutput, PeerOverview, ReportedNode};
use codeco_protocol::ids::ReplicaId;
use codeco_protocol::ids::{AppUid, MemberId};
use codeco_protocol::token::MandateId;
use codeco_protocol::units::BootTime;

use crate::engine::invariant::Violation;
use crate::oracles::{Answer, Request};
use crate::schedules::peer::gossip_view_of;
use crate::schedules::world::World;

/// One of the two homes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Seat {
    /// The home that crashes.
    First,
    /// The home that never fails. Not every schedule has it.
    Second,
}

impl Seat {
    pub(super) const BOTH: [Self; 2] = [Self::First, Self::Second];
}

impl World {
    /// Returns a home that is up.
    pub(super) fn home_at(&self, seat: Seat) -> Option<&Home> {
        match seat {
            Seat::First => self.home.home.as_ref(),
            Seat::Second => self.peer.as_ref().map(|peer| &peer.home),
        }
    }

    /// Returns the applications of the homes that are up, without those that another home has taken.
    pub(crate) fn apps(&self) -> impl Iterator<Item = (Seat, AppUid, &App)> {
        Seat::BOTH.into_iter().flat_map(move |seat| {
            let apps = self.home_at(seat).into_iter().flat_map(Home::apps);
            apps.filter(|(_, app)| !app.retired).map(move |(uid, app)| (seat, uid, app))
        })
    }

    /// Returns an application, unless its home is down.
    pub(crate) fn app(&self, uid: AppUid) -> Option<&App> {
        self.apps().find(|(_, other, _)| *other == uid).map(|(.., app)| app)
    }

    /// Returns `true` for a mandate that its home has given up as `autonomous`, and still waits for. Its lead may
    /// still have an earlier version with `fence`.
    pub(crate) fn may_stay_in_lost_cluster(&self, replica: &ReplicaId, mandate: MandateId) -> bool {
        let entry =
            self.app(replica.app).and_then(|app| app.replicas.get(&(replica.service.clone(), replica.index)));

        let mut held = entry.into_iter().flat_map(|entry| entry.mandate.iter().chain(&entry.lost));
        self.history.spared_mandates.contains(&(replica.clone(), mandate))
            && held.any(|held| held.id == mandate)
    }

    /// Runs a command on a home that is up, and executes its outputs.
    pub(super) fn command_home(
        &mut self,
        seat: Seat,
        command: impl FnOnce(&mut Home, BootTime, &mut Vec<HomeOutput>),
    ) -> Result<(), Violation> {
        let now = self.read_clock(self.home_machine());
        let mut out = Vec::new();
        match (seat, &mut self.home.home, &mut self.peer) {
            (Seat::First, Some(home), _) => {
                command(home, now, &mut out);
                self.execute_home_outputs_or_crash(out)
            }
            (Seat::Second, _, Some(peer)) => {
                command(&mut peer.home, now, &mut out);
                let id = peer.id;
                self.execute_peer_outputs(id, out)
            }
            _ => Ok(()),
        }
    }

    /// Tells the oracle of a request that the home at `seat` has just accepted.
    pub(super) fn note_request(&mut self, seat: Seat, app: AppUid, request: Request) {
        let home = match (seat, &self.peer) {
            (Seat::Second, Some(peer)) => peer.id,
            _ => self.home.config.id,
        };
        let answer = if self.home_at(seat).is_some() { Answer::Acknowledged } else { Answer::Missing };
        self.history.requests.note_request(app, home, request, answer);
    }

    /// Gives each home new rules together with the labels that they correct, as its shell does.
    pub(super) fn tell_homes_rules(&mut self) -> Result<(), Violation> {
        for seat in Seat::BOTH {
            let Some(home) = self.home_at(seat) else { continue };
            let mut clusters: Vec<_> = home.clusters().cloned().collect();
            self.describe_clusters(&mut clusters);
            let rules = self.setting.rules.clone();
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
        for seat in Seat::BOTH {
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
            let rules = self.setting.rules.clone();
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
    fn view_from(&self, seat: Seat) -> PeerOverview {
        let other: Option<(MemberId, &Home)> = match seat {
            _ if self.split_cluster().is_some() => None,
            Seat::First => self.peer.as_ref().map(|peer| (peer.id, &peer.home)),
            Seat::Second => self.home.home.as_ref().map(|home| (self.home.config.id, home)),
        };
        let mut view = other.map(|(id, home)| gossip_view_of(id, home)).unwrap_or_default();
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
