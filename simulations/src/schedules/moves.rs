//! Plans of moves for leads: evacuation of drained nodes, and random plans that may be infeasible.

use codeco_placement::election::elector::ElectorInput;
use codeco_placement::lead::{Lead, LeadNote, LeadOutput, Preemption, Transfer, TransferError};
use codeco_placement::rebalance::evacuate;
use codeco_protocol::demands::Priority;
use codeco_protocol::units::BootTime;

use crate::engine::invariant::Violation;
use crate::schedules::world::World;

/// Maximum moves in a random plan.
const MOVES_MAX: usize = 4;

impl World {
    /// Gives an evacuation plan to a lead that asks for one.
    pub(crate) fn plan_for_drained_nodes(&mut self, node: usize) -> Result<(), Violation> {
        let now = self.read_clock(node);
        let lead = self.electors[node].elector.as_ref().filter(|elector| elector.is_in_charge(now));
        if !lead.is_some_and(|elector| elector.lead().needs_drain_plan(now)) {
            return Ok(());
        }
        self.command_lead(node, |lead, now, _| {
            // A survey is the lead's snapshot of its nodes and running copies.
            let steps = evacuate(&lead.survey(now)).unwrap_or_else(|error| unreachable!("{error}"));
            let transfers = steps.iter().map(|step| (step.replica.clone(), step.token, step.to.0));
            let transfers =
                transfers.map(|(replica, token, to)| Transfer { replica, token, to, gain: None }).collect();
            lead.evacuate(now, transfers)
        })
    }

    /// Gives a lead a random plan of moves or preemptions. The lead must not execute infeasible steps.
    pub(crate) fn plan_random_moves(&mut self) -> Result<(), Violation> {
        let cluster = self.rng.usize(0..self.clusters.len());
        let Some((node, _)) = self.lead_of(cluster) else { return Ok(()) };
        let mut rng = self.rng.fork();
        let mut preempted = Vec::new();
        self.command_lead(node, |lead, now, out| {
            let survey = lead.survey(now);
            let mut transfers = Vec::new();
            while !survey.running.is_empty() && transfers.len() < MOVES_MAX {
                let running = &survey.running[rng.usize(0..survey.running.len())];
                let to = survey.nodes[rng.usize(0..survey.nodes.len())].id;
                transfers.push(Transfer {
                    replica: running.replica.clone(),
                    token: running.token,
                    to,
                    gain: Some(0.0),
                });
            }
            // Half of the plans are moves; the others preempt the same copies instead.
            if rng.bool() {
                return lead.transfer(now, transfers);
            }
            let to_preemption = |Transfer { replica, token, .. }| Preemption {
                replica,
                token,
                in_favour_of: String::new(),
                class: Priority::Gold,
            };
            preempted.extend(transfers.into_iter().map(to_preemption));
            lead.preempt(now, &preempted, out);
            let was_preempted = |copy: &Preemption| {
                out.iter().any(|output| {
                    matches!(output, LeadOutput::Note(LeadNote::Preempted(replica, ..)) if *replica == copy.replica)
                })
            };
            preempted.retain(was_preempted);
            Ok(())
        })?;
        // Tell the invariant checker that the lead may stop these copies.
        self.oracle.preempted.extend(preempted.into_iter().map(|copy| (copy.replica, copy.token)));
        Ok(())
    }

    /// Runs a command on the lead at `node`, and executes its outputs.
    fn command_lead(
        &mut self,
        node: usize,
        command: impl FnOnce(&mut Lead, BootTime, &mut Vec<LeadOutput>) -> Result<(), TransferError>,
    ) -> Result<(), Violation> {
        let now = self.read_clock(node);
        let Some(elector) = &mut self.electors[node].elector else { return Ok(()) };
        let mut out = Vec::new();
        let result = elector.command(now, &mut out, command);
        self.counts.plans += u64::from(result == Some(Ok(())));
        self.log.line(self.now, format_args!("a plan of moves for the lead at node {node}: {result:?}"));
        self.execute_elector_outputs(node, out)?;
        self.feed_elector(node, ElectorInput::Tick)
    }
}
