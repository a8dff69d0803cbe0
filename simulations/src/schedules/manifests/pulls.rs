//! Nodes that pull images, and the invariant that a copy outlasts the pull for its successor. Times are in
//! microseconds.

use std::collections::BTreeMap;

use codeco_protocol::extension::Extension;
use codeco_protocol::ids::{MemberId, ReplicaId};
use codeco_protocol::image_pulls::{ImageNeeds, ImageStock, ImagesState};
use codeco_protocol::messages::ControlMessage;
use codeco_protocol::token::Token;

use crate::engine::invariant::{Invariant, Violation, check};
use crate::generator::Sight;
use crate::operations::Weather;
use crate::oracles::StopCause;
use crate::places::Scene as _;
use crate::schedules::world::World;

/// The longest pull. It is short beside the deadlines of rollouts.
const PULL_TIME_MAX: u64 = 1_200_000;

/// The pulls that leads have asked for.
#[derive(Debug, Default)]
pub(crate) struct Pulls {
    /// The time from which a node has an image.
    arrivals: BTreeMap<(usize, String), u64>,
    /// The latest request about each replica.
    requests: BTreeMap<ReplicaId, Request>,
}

#[derive(Debug, Clone, Copy)]
struct Request {
    node: usize,
    generation: u64,
    ends_at: u64,
}

impl World {
    /// Lets the nodes of every seventeenth seed pull images, so that pulls meet every other choice.
    pub(crate) fn draw_pulls(&mut self, seed: u64) {
        if seed % 17 != 5 {
            return;
        }
        for host in &mut self.nodes {
            host.config.labels.push(("fact/runtime".to_owned(), "containers".to_owned()));
        }
    }

    /// Begins the pulls that a lead asks for, and answers it as an agent does.
    pub(crate) fn fetch_images(
        &mut self,
        node: usize,
        lead: MemberId,
        replica: &ReplicaId,
        needs: &ImageNeeds,
    ) {
        if needs.is_stock_question {
            // Copies do not wait for images here, so a node never gives the lead a reason to move one.
            let state = ImagesState::of_stock(replica, needs.generation, ImageStock::Held);
            return self.send(node, lead, &ControlMessage::Extension(Extension::of(&state)));
        }
        let pulls = &mut self.history.pulls;
        let mut ends_at = 0;
        for needed in &needs.images {
            let arrival = pulls.arrivals.entry((node, needed.image.clone()));
            ends_at = ends_at.max(*arrival.or_insert_with(|| self.now + self.rng.u64(..PULL_TIME_MAX)));
        }
        let lack = (self.now < ends_at).then(|| "is pulling".to_owned());
        if !needs.is_spare {
            pulls.requests.insert(replica.clone(), Request { node, generation: needs.generation, ends_at });
            if lack.is_some() {
                self.shared.drawn.count_sight(Sight::CopyOutlastedPull);
            }
        }
        let state = ImagesState::new(replica, needs.generation, lack);
        self.send(node, lead, &ControlMessage::Extension(Extension::of(&state)));
    }

    /// Checks that a copy is not stopped while the pull for which its lead waits is under way. With faults, a new lead
    /// may have asked another node, and the copy may have failed.
    pub(crate) fn check_pull_has_ended(
        &self,
        node: usize,
        replica: &ReplicaId,
        token: Token,
    ) -> Result<(), Violation> {
        let Some(request) = self.history.pulls.requests.get(replica) else { return Ok(()) };
        if self.shared.setup.weather != Weather::Calm
            || self.shared.oracles.history.has_cause(replica, token, StopCause::Preempted)
        {
            return Ok(());
        }
        let lead = self.lead_of(self.nodes[node].cluster);
        let mandate = lead.and_then(|(_, lead)| lead.mandates().find(|(other, _)| *other == replica));
        let is_awaited = mandate.is_some_and(|(_, mandate)| {
            mandate.fetching_node() == Some(self.nodes[request.node].config.id)
                && mandate.spec.generation == request.generation
                && !mandate.recalled
                && !mandate.is_parked()
        });
        let is_replaced = self
            .copies()
            .any(|(_, other)| other.workload.replica == *replica && other.workload.token > token);
        check(!is_awaited || is_replaced || self.now >= request.ends_at, Invariant::Pulled, || {
            format!("{replica} {token} is stopped during {request:?}")
        })
    }
}
