//! Drives a simulated elector and the lead inside it.

use codeco_placement::election::elector::{ElectorInput, ElectorNote, ElectorOutput};
use codeco_placement::facts::{LeadDigest, brake_fact, cluster_fact, electorate_fact};
use codeco_placement::lead::{LeadNote, LeadOutput};
use codeco_protocol::gossip::{Fact, FactKey};
use codeco_protocol::ids::NodeName;
use codeco_protocol::messages::ControlMessage;
use codeco_protocol::units::{Micros, WallTime};

use super::super::disks::SyncOutcome;
use super::super::invariants::{BrakeOracle, NodeReportSummary, check_links};
use super::super::machine::Machine;
use super::super::world::{Core, Event, World};
use super::StepExtent;
use crate::engine::invariant::Violation;

/// Interval at which a lead publishes the non-urgent facts about its cluster.
const PUBLISH_INTERVAL: Micros = Micros::from_millis(250);

impl World {
    pub(crate) fn feed_elector(&mut self, at: usize, input: ElectorInput) -> Result<(), Violation> {
        self.feed_elector_all(at, vec![input])
    }

    /// Feeds inputs that arrived together.
    pub(crate) fn feed_elector_all(&mut self, at: usize, inputs: Vec<ElectorInput>) -> Result<(), Violation> {
        let Some(process) = &mut self.machines[at].process else { return Ok(()) };
        let heard = |input| process.syncing.elector.pass_or_queue(input);
        let inputs: Vec<ElectorInput> = inputs.into_iter().filter_map(heard).collect();
        let Some(one) = self.pick_random(&inputs) else { return Ok(()) };
        let now = self.read_clock(at);
        let replayed =
            (matches!(one, ElectorInput::Message { .. }) && self.should_replay()).then(|| one.clone());
        let cluster = self.machines[at].cluster().unwrap_or_default();
        let Some(process) = &mut self.machines[at].process else { return Ok(()) };
        let Some(elector) = &mut process.elector else { return Ok(()) };
        let renews = inputs.iter().all(|input| {
            matches!(input, ElectorInput::Message { message: ControlMessage::LeaseRequest { .. }, .. })
        });
        let waiting = elector.elected_lead().map(BrakeOracle::before_step).unwrap_or_default();
        let office = elector.elected_lead().map(codeco_placement::lead::Lead::term);
        let led = elector.is_leading(now);
        let was_ready = elector.lead().is_ready();
        let before =
            replayed.as_ref().and_then(|input| crate::engine::replay::clone_before_step(elector, now, input));
        let told = node_report_of(&inputs);
        for input in &inputs {
            let ElectorInput::Message { message, .. } = input else { continue };
            if let ControlMessage::Report { facts, .. }
            | ControlMessage::LeaseRequest { facts: Some(facts), .. } = message
            {
                self.oracles.known.record_report(at, facts.incarnation);
            }
        }
        let mut out = Vec::new();
        elector.handle_all(now, inputs, &mut out);
        // A plain lease renewal changes nothing that is checked here.
        let calm = renews && out.iter().all(is_plain_grant);
        if let Some(lead) = elector.elected_lead().filter(|_| !calm) {
            check_links(lead)?;
            let pace = (now, cluster, self.scenario.fleet.moves_per_second);
            self.oracles.brakes.check_step(pace, lead, &waiting, &self.oracles.places, &told)?;
            self.oracles.stops.note_silence(self.now, now, at, lead);
        }
        // Skip the replay if the lead became ready in this step: it did not answer the input before that.
        if let Some(input) = replayed.filter(|_| elector.lead().is_ready() == was_ready) {
            self.counts.replays += 1;
            crate::engine::replay::elector_or_after_time(elector, before, now, &input, &out)?;
        }
        let changed = elector.elected_lead().map(codeco_placement::lead::Lead::term) != office;
        // Checking each lead when it begins to act is enough: of two leads, the second is caught.
        if elector.is_leading(now) && !led {
            self.check_one_lead(at)?;
        }
        self.execute_elector_outputs(at, out, calm)?;
        if changed {
            self.mark_views_changed(at);
        }
        Ok(())
    }

    pub(crate) fn execute_elector_outputs(
        &mut self,
        at: usize,
        out: Vec<ElectorOutput>,
        calm: bool,
    ) -> Result<(), Violation> {
        let sort = |output, records: &mut Vec<_>, others: &mut Vec<_>| match output {
            ElectorOutput::Journal(record) => records.push(record),
            other => others.push(other),
        };
        let Some((records, others, step)) = self.split_outputs(at, Core::Elector, out, sort) else {
            return Ok(());
        };
        let wrote = !records.is_empty();
        for record in records {
            self.on_election_record(at, &record);
            self.machines[at].disk.election.records.push(record);
        }
        match self.sync(at, Core::Elector, step, wrote) {
            SyncOutcome::Synced => self.finish_elector_step(at, others, step, calm),
            SyncOutcome::Pending => {
                if let Some(process) = &mut self.machines[at].process {
                    process.syncing.elector.defer_outputs(others);
                }
                Ok(())
            }
            SyncOutcome::Torn => self.crash(at),
        }
    }

    /// Executes the remaining outputs of an elector once its records are synced.
    pub(crate) fn finish_elector_step(
        &mut self,
        at: usize,
        mut others: Vec<ElectorOutput>,
        step: StepExtent,
        calm: bool,
    ) -> Result<(), Violation> {
        if let Some(process) = &mut self.machines[at].process {
            process.synced_leader_term = process.leader_term();
        }
        for output in &others {
            if let ElectorOutput::Send { to, message: ControlMessage::Commit { replica, .. } } = output {
                self.oracles.brakes.ordered.insert(replica.clone(), *to);
            }
        }
        if let StepExtent::CrashWhileSending(some) = step {
            others.truncate(some);
        }
        if step == StepExtent::Whole && !calm {
            self.compact_election(at);
            self.publish_elector(at);
        }
        let mut letters = Vec::new();
        for output in others {
            match output {
                ElectorOutput::Send { to, message } => {
                    self.check_lead_orders(at, &message)?;
                    letters.extend(self.machine(to).map(|to| (to, message)));
                }
                ElectorOutput::Lead(LeadOutput::Note(note)) => {
                    self.on_lead_note(at, &note)?;
                    self.note(at, format_args!("lead notes {note:?}"));
                }
                ElectorOutput::Note(note) => {
                    if let ElectorNote::ElectorateChanged { added, removed, .. } = &note {
                        self.counts.voters_added += u64::from(added.is_some());
                        self.counts.voters_removed += u64::from(removed.is_some());
                    }
                    self.note(at, format_args!("elector notes {note:?}"));
                }
                ElectorOutput::Lead(_) | ElectorOutput::Journal(_) => {}
            }
        }
        self.send_control(at, letters);
        if step != StepExtent::Whole {
            return self.crash(at);
        }
        if !calm {
            self.schedule_elector_tick(at);
        }
        Ok(())
    }

    fn schedule_elector_tick(&mut self, at: usize) {
        let now = self.read_clock(at);
        let elector = self.machines[at].process.as_ref().and_then(|process| process.elector.as_ref());
        if let Some(next) = elector.map(|elector| elector.next_tick(now)) {
            self.schedule_tick(at, next, |ticks| &mut ticks.elector, |life| Event::Elector { at, life });
        }
    }

    fn compact_election(&mut self, at: usize) {
        let Machine { process, disk, .. } = &mut self.machines[at];
        let elector = process.as_ref().and_then(|process| process.elector.as_ref());
        self.counts.compactions += u64::from(disk.election.compact(elector.map(|core| || core.snapshot())));
    }

    /// Publishes the cluster's facts if this process leads it.
    fn publish_elector(&mut self, at: usize) {
        let now = self.read_clock(at);
        let machine = &mut self.machines[at];
        let (Some(process), Some(node)) = (&mut machine.process, &machine.node) else { return };
        let Some(elector) = &process.elector else { return };
        let Some(lead) = elector.elected_lead() else {
            if process.lead_digest.take().is_some() {
                process.knowledge.publish(now, |state| {
                    for key in &FactKey::OF_A_LEAD {
                        state.remove(key);
                    }
                });
                self.schedule_flush(at);
            }
            return;
        };
        if !elector.is_leading(now) {
            return;
        }
        let gist = LeadDigest::of(lead, elector);
        if process
            .lead_digest
            .is_some_and(|(told, known)| known == gist && now.since(told) < PUBLISH_INTERVAL)
        {
            return;
        }
        process.lead_digest = Some((now, gist));
        let cluster = &self.clusters[node.cluster];
        let name: &NodeName = &node.ledger.name;
        let fact = cluster_fact(cluster, name, &node.cluster_labels, lead);
        let before = process.knowledge.own_fact(&FactKey::Cluster);
        let known = matches!(&before, Some(Fact::Cluster(known)) if (known.term, known.ready) == (fact.term, fact.ready));
        process.knowledge.publish_fact(now, &FactKey::Cluster, Fact::Cluster(Box::new(fact)));
        if let Some(fact) = electorate_fact(lead, elector, now) {
            process.knowledge.publish_fact(now, &FactKey::Electorate, Fact::Electorate(Box::new(fact)));
        }
        match lead.brake() {
            Some(brake) => {
                let fact = brake_fact(lead, brake.missing, brake.held, WallTime(brake.since.0 / 1_000));
                process.knowledge.publish_fact(now, &FactKey::Brake, Fact::Brake(Box::new(fact)));
            }
            None => {
                process.knowledge.publish(now, |state| {
                    state.remove(&FactKey::Brake);
                });
            }
        }
        // Publish a new or newly ready lead at once: members cannot follow it before they learn of it.
        if !known && process.knowledge.flush_facts() {
            self.wake_gossip(at);
        }
        self.schedule_flush(at);
    }

    fn on_lead_note(&mut self, at: usize, note: &LeadNote) -> Result<(), Violation> {
        let cluster = self.machines[at].cluster().unwrap_or(0);
        match note {
            LeadNote::TermStarted(term) => {
                let knew = self.machines[at]
                    .process
                    .as_ref()
                    .and_then(|process| process.elector.as_ref())
                    .is_some_and(|elector| elector.lead().members().next().is_some());
                self.counts.takeovers += u64::from(knew);
                self.check_succession(at)?;
                self.skip_the_wait(at, *term)?;
            }
            LeadNote::NodeLost(_) => self.counts.nodes_lost += 1,
            LeadNote::NodeBack(_) => self.counts.nodes_back += 1,
            LeadNote::BrakeEngaged(_) => {
                self.counts.brakes_engaged += 1;
                self.take_the_brake_off(at);
            }
            LeadNote::BrakeReleased { .. } => self.counts.brakes_released += 1,
            LeadNote::Revoked(..) => self.counts.revocations += 1,
            LeadNote::Overlaps(..) => self.counts.overlaps += 1,
            LeadNote::Adopted(..) => self.counts.taken_over += 1,
            LeadNote::HomeLost(_) => self.counts.homes_lost += 1,
            LeadNote::Placed(replica, node, token) => {
                self.counts.placements += 1;
                let (moved, migrated) = self.oracles.places.placed(replica, cluster, node, token.mandate);
                self.counts.moves += u64::from(moved);
                self.counts.migrations += u64::from(migrated);
            }
            _ => {}
        }
        Ok(())
    }
}

fn is_plain_grant(output: &ElectorOutput) -> bool {
    matches!(
        output,
        ElectorOutput::Send { message: ControlMessage::LeaseGrant { revoke, .. }, .. } if revoke.is_empty()
    )
}

/// Collects the replicas that these inputs report on, and the sending node if it reported all its copies.
fn node_report_of(inputs: &[ElectorInput]) -> NodeReportSummary {
    let mut said = NodeReportSummary::default();
    for input in inputs {
        let ElectorInput::Message { from, message } = input else { continue };
        if matches!(message, ControlMessage::Report { .. } | ControlMessage::LeaseRequest { .. }) {
            said.by = Some(*from);
        }
        match message {
            ControlMessage::Closed { replica, .. } => said.replicas.push(replica.clone()),
            ControlMessage::LeaseRequest { held, .. } => {
                said.replicas.extend(held.iter().map(|held| held.replica.clone()));
            }
            ControlMessage::Report { held, .. } => {
                said.replicas.extend(held.iter().map(|held| held.brief.replica.clone()));
            }
            _ => {}
        }
    }
    said
}
