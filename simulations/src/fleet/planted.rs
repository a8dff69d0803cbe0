//! Deliberately planted defects, which prove that the simulator finds bugs. Each makes the fleet behave as if
//! a core had it. A `host` is the index of a machine.

use codeco_placement::election::elector::ElectorInput;
use codeco_placement::ledger::{Ledger, LedgerConfig, LedgerInput, LedgerOutput, LedgerRecord, RuntimeFact};
use codeco_protocol::gossip::SealedDelta;
use codeco_protocol::ids::MemberId;
use codeco_protocol::messages::{ClosedReason, ControlMessage, NodeFacts, ReportOrder};
use codeco_protocol::token::Term;
use codeco_protocol::units::Micros;
use serde::{Deserialize, Serialize};

use super::process::SimGossipState;
use super::world::{Event, World};
use crate::engine::invariant::Violation;
use crate::engine::runtime::State;
use crate::places::Scene;

/// A planted defect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum PlantedDefect {
    /// A ledger's records are not synced before the outputs that depend on them are executed.
    LedgerForgetsToSync,
    /// A new lead does not wait until each node has reported or has been waited out.
    LeadSkipsTheWait,
    /// Deltas are merged into a state map by version alone, ignoring the owner's life.
    MergeIgnoresTheIncarnation,
    /// A node remembers a closed attempt only for the lifetime of a reservation.
    ClosedIsForgotten,
    /// Nodes count their lease from the arrival of the grant.
    LeaseFromReceipt,
    /// A lead that reconnects to a hub drops the applications that the hub does not list.
    ReconnectDropsUnlisted,
    /// Leads have no brake.
    BrakeIsOff,
}

impl PlantedDefect {
    /// All defects.
    pub const ALL: [Self; 7] = [
        Self::LedgerForgetsToSync,
        Self::LeadSkipsTheWait,
        Self::MergeIgnoresTheIncarnation,
        Self::ClosedIsForgotten,
        Self::LeaseFromReceipt,
        Self::ReconnectDropsUnlisted,
        Self::BrakeIsOff,
    ];
}

impl World {
    /// Plants `LeadSkipsTheWait`: feeds a new lead forged messages from each node, saying that its copies
    /// have stopped and it holds nothing.
    pub(crate) fn skip_the_wait(&mut self, host: usize, term: Term) -> Result<(), Violation> {
        if self.planted != Some(PlantedDefect::LeadSkipsTheWait) {
            return Ok(());
        }
        let Some(elector) = self.machines[host].process.as_ref().and_then(|process| process.elector.as_ref())
        else {
            return Ok(());
        };
        // The nodes that have not yet reported to this lead, with their last known facts.
        let members: Vec<(MemberId, NodeFacts, ReportOrder)> = elector
            .lead()
            .members()
            .filter(|(_, member)| member.reported.is_none())
            .filter_map(|(node, member)| Some((node, member.facts.clone()?, member.order)))
            .collect();
        let copies = elector
            .lead()
            .mandates()
            .filter_map(|(replica, m)| Some((replica.clone(), m.stage.placement()?)));
        let copies: Vec<_> = copies.collect();
        for (from, facts, order) in members {
            for (replica, p) in copies.iter().filter(|(_, p)| p.node == from) {
                let (replica, free) = (replica.clone(), facts.free.clone());
                let message =
                    ControlMessage::Closed { replica, token: p.token, reason: ClosedReason::Stopped, free };
                self.feed_elector(host, ElectorInput::Message { from, message })?;
            }
            let message = ControlMessage::Report { term, facts, held: Vec::new(), order };
            self.feed_elector(host, ElectorInput::Message { from, message })?;
        }
        Ok(())
    }

    /// Plants `ClosedIsForgotten`: the ledger forgets a closed attempt after a reservation's lifetime, and
    /// treats a later order as new.
    pub(crate) fn forget_closed(&mut self, host: usize, order: &ControlMessage) {
        let ControlMessage::Reserve { replica, token, ttl, .. } = order else { return };
        if self.planted != Some(PlantedDefect::ClosedIsForgotten) {
            return;
        }
        let now = self.clock(host);
        let machine = &mut self.machines[host];
        let (Some(process), Some(node)) = (&mut machine.process, &mut machine.node) else { return };
        // Leave a ledger alone while it is down or syncing.
        let (Some(ledger), false) = (&mut process.ledger, process.syncing.ledger.is_syncing()) else {
            return;
        };
        let slot = ledger.entries().find(|(id, _)| *id == replica).map(|(_, entry)| entry.slot);
        // Go on only if the attempt is closed, the replica has no other one here, and the closing is older
        // than the reservation's lifetime (`ttl`).
        let Some(closed) = slot.filter(|slot| slot.held.is_none() && slot.is_closed(*token)) else { return };
        let since = closed.closed.and_then(|closed| self.oracles.closed.closed_at(host, replica, closed));
        if since.is_none_or(|since| self.now < since + ttl.0) {
            return;
        }
        // A ledger cannot forget, so replace it with one recovered from a journal without the record, and
        // give it the same lease.
        let mut records = ledger.snapshot();
        records.retain(|record| !matches!(record, LedgerRecord::Closed { replica: id, .. } if id == replica));
        let config = LedgerConfig { first_nonce: self.rng.u64(..), ..node.ledger.clone() };
        let (term, lease_left) = (ledger.term(), ledger.lease_until().since(now));
        let (mut forgetful, mut out) = Ledger::recover(config, &records, ledger.incarnation());
        let (capacity, foreign) = (node.capacity.clone(), node.foreign.clone());
        let running = node.runtime.processes().map(|process| process.workload.clone()).collect();
        forgetful.handle(now, LedgerInput::Capacity { capacity, foreign }, &mut out);
        forgetful.handle(now, LedgerInput::Listed(running), &mut out);
        for ready in node.runtime.processes().filter(|process| process.state == State::Ready) {
            let (replica, token) = (ready.workload.replica.clone(), ready.workload.token);
            let input = LedgerInput::Runtime { replica, token, fact: RuntimeFact::Ready };
            forgetful.handle(now, input, &mut out);
        }
        // Grant the new ledger what was left of the old one's lease.
        if let Some(from) = process.lead {
            forgetful.handle(now, LedgerInput::LeadIs(from), &mut out);
            let request_nonce = out.iter().find_map(|output| match output {
                LedgerOutput::Send { message, .. } => match message.plain() {
                    ControlMessage::LeaseRequest { nonce, .. } => Some(*nonce),
                    _ => None,
                },
                _ => None,
            });
            if let Some(nonce) = request_nonce {
                let message =
                    ControlMessage::LeaseGrant { nonce, term, duration: lease_left, revoke: Vec::new() };
                forgetful.handle(now, LedgerInput::Message { from, message }, &mut out);
            }
        }
        machine.disk.ledger.replace(forgetful.snapshot());
        *ledger = forgetful;
    }

    /// Plants `LeaseFromReceipt`: extends the guard's lease to a full duration from now.
    pub(crate) fn lease_from_receipt(&mut self, host: usize, duration: Micros) {
        if self.planted == Some(PlantedDefect::LeaseFromReceipt) {
            let until = self.clock(host) + duration;
            self.extend_lease(host, until);
        }
    }

    /// Plants `ReconnectDropsUnlisted`: a lead that reconnects to a hub gives up the mandates of applications
    /// that the hub does not list.
    pub(crate) fn drop_unlisted(&mut self, host: usize, hub: usize) -> Result<(), Violation> {
        if self.planted != Some(PlantedDefect::ReconnectDropsUnlisted) || self.machines[hub].node.is_some() {
            return Ok(());
        }
        let listed = self.machines[hub].process.as_ref().and_then(|process| process.home.as_ref());
        let listed: Vec<_> =
            listed.into_iter().flat_map(codeco_placement::home::Home::apps).map(|(uid, _)| uid).collect();
        let Some(elector) = self.machines[host].process.as_ref().and_then(|process| process.elector.as_ref())
        else {
            return Ok(());
        };
        let Some(lead) = elector.elected_lead() else { return Ok(()) };
        let recalls: Vec<_> = lead
            .mandates()
            .filter(|(replica, _)| !listed.contains(&replica.app))
            .map(|(replica, mandate)| {
                let (epoch, mandate) = (mandate.epoch, mandate.mandate);
                (epoch.owner, ControlMessage::Recall { epoch, mandate, replica: replica.clone() })
            })
            .collect();
        for (from, message) in recalls {
            self.feed_elector(host, ElectorInput::Message { from, message })?;
        }
        Ok(())
    }

    /// Plants `BrakeIsOff`: releases a brake as soon as it engages.
    pub(crate) fn take_the_brake_off(&mut self, host: usize) {
        if self.planted == Some(PlantedDefect::BrakeIsOff) {
            let life = self.machines[host].life;
            self.after(1, Event::ReleaseBrake { host, life });
        }
    }

    pub(crate) fn release_brake(&mut self, host: usize) -> Result<(), Violation> {
        let now = self.clock(host);
        let Some(elector) = self.machines[host].process.as_mut().and_then(|process| process.elector.as_mut())
        else {
            return Ok(());
        };
        let mut out = Vec::new();
        // An elector that no longer leads has no brake, so the error is ignored.
        let _ = elector.command(now, &mut out, codeco_placement::lead::Lead::release_brake);
        self.execute_elector_outputs(host, out, false)?;
        self.feed_elector(host, ElectorInput::Tick)
    }
}

impl SimGossipState {
    /// Plants `MergeIgnoresTheIncarnation`, for a delta (a change to a member's facts) from another life than
    /// the known one.
    ///
    /// A delta with all facts (from version 0) and a higher version replaces the known facts, even if its
    /// life is older. Any other delta is treated as belonging to the known life.
    pub(crate) fn confuse_lives(&mut self, sealed: &mut SealedDelta) {
        let owner = sealed.owner.id;
        let Some(known) = self.mark(owner).filter(|known| known.life != sealed.delta.life) else {
            return;
        };
        if sealed.delta.from == 0 && sealed.delta.to > known.version {
            self.views.forget(owner);
            self.member_count -= 1;
        } else {
            sealed.delta.life = known.life;
        }
    }
}
