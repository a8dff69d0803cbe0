//! Drives a simulated elector (a voter's election core) and the lead inside it.
//!
//! A `host` is the index of a machine. An oracle is an observer that keeps the history needed to check an
//! invariant. A plain lease renewal is a step with only lease requests, and grants that revoke nothing.

use codeco_placement::election::elector::{ElectionRecord, ElectorInput, ElectorNote, ElectorOutput, Entry};
use codeco_placement::facts::{LeadDigest, brake_fact, cluster_fact, electorate_fact};
use codeco_placement::lead::{LeadNote, LeadOutput, LeadRecord};
use codeco_protocol::gossip::{Fact, FactKey};
use codeco_protocol::ids::NodeName;
use codeco_protocol::messages::ControlMessage;
use codeco_protocol::units::{Micros, WallTime};

use super::super::disks::SyncOutcome;
use super::super::invariants::{BrakeOracle, NodeReportSummary};
use super::super::machine::Machine;
use super::super::world::{Core, Event, World};
use super::StepExtent;
use crate::engine::invariant::Violation;
use crate::operations::{Environment, leaders};
use crate::oracles::{Observation, check_links, check_one_lead};
use crate::places::Scene;

/// Interval at which a lead publishes the non-urgent facts about its cluster.
const PUBLISH_INTERVAL: Micros = Micros::from_millis(250);

impl World {
    pub(crate) fn feed_elector(&mut self, host: usize, input: ElectorInput) -> Result<(), Violation> {
        self.feed_elector_all(host, vec![input])
    }

    /// Feeds inputs that arrived together.
    pub(crate) fn feed_elector_all(
        &mut self,
        host: usize,
        inputs: Vec<ElectorInput>,
    ) -> Result<(), Violation> {
        let Some(process) = &mut self.machines[host].process else { return Ok(()) };
        // While the journal is being synced, inputs are queued instead of passed on.
        let pass_or_queue = |input| process.syncing.elector.pass_or_queue(input);
        let inputs: Vec<ElectorInput> = inputs.into_iter().filter_map(pass_or_queue).collect();
        // One input of the batch may be delivered again afterwards, to check that a repeat changes nothing.
        let Some(sample) = self.pick_random(&inputs) else { return Ok(()) };
        let now = self.clock(host);
        let replayed =
            (matches!(sample, ElectorInput::Message { .. }) && self.should_replay()).then(|| sample.clone());
        let cluster = self.machines[host].cluster().unwrap_or_default();
        let Some(process) = &mut self.machines[host].process else { return Ok(()) };
        let Some(elector) = &mut process.elector else { return Ok(()) };
        let only_renewals = inputs.iter().all(|input| {
            matches!(input, ElectorInput::Message { message, .. } if matches!(message.plain(), ControlMessage::LeaseRequest { .. }))
        });
        // The state before the step is kept for the checks after it.
        let waiting = elector.elected_lead().map_or_default(BrakeOracle::before_step);
        let term_before = elector.elected_lead().map(codeco_placement::lead::Lead::term);
        let was_leading = elector.is_leading(now);
        let was_resting = elector.is_resting();
        let was_ready = elector.lead().is_ready();
        let clone_before =
            replayed.as_ref().and_then(|input| crate::engine::replay::clone_before_step(elector, now, input));
        let node_report = node_report_of(&inputs);
        for input in &inputs {
            let ElectorInput::Message { message, .. } = input else { continue };
            if let ControlMessage::Report { facts, .. }
            | ControlMessage::LeaseRequest { facts: Some(facts), .. } = message.plain()
            {
                self.oracles.reported.record_report(host, facts.incarnation);
            }
        }
        let mut out = Vec::new();
        elector.handle_all(now, inputs, &mut out);
        // A plain lease renewal changes nothing that is checked here.
        let is_plain_renewal =
            only_renewals && out.iter().all(is_plain_grant) && elector.is_resting() == was_resting;
        if let Some(lead) = elector.elected_lead().filter(|_| !is_plain_renewal) {
            check_links(lead)?;
            // The brake check also enforces the limit on moves per second, which needs these three values.
            let pace = (now, cluster, self.scenario.fleet.moves_per_second);
            self.oracles.brakes.check_step(pace, lead, &waiting, &self.oracles.places, &node_report)?;
        }
        // Skip the replay if the lead became ready in this step: it did not answer the input before that.
        if let Some(input) = replayed.filter(|_| elector.lead().is_ready() == was_ready) {
            self.counts.replays += 1;
            crate::engine::replay::elector_with_retry(elector, clone_before, now, &input, &out)?;
        }
        let leadership_changed =
            elector.elected_lead().map(codeco_placement::lead::Lead::term) != term_before;
        // It is enough to check each lead when it begins to act: if two overlap, the second one fails the
        // check.
        if elector.is_leading(now) && !was_leading {
            check_one_lead(self, host)?;
        }
        self.execute_elector_outputs(host, out, is_plain_renewal)?;
        if leadership_changed {
            self.mark_views_changed(host);
        }
        Ok(())
    }

    /// Journals an elector's records, then executes its other outputs. After a plain lease renewal,
    /// compaction, publishing and rescheduling are skipped.
    pub(crate) fn execute_elector_outputs(
        &mut self,
        host: usize,
        out: Vec<ElectorOutput>,
        is_plain_renewal: bool,
    ) -> Result<(), Violation> {
        leaders::check_ranges(
            self,
            host,
            !(0..self.scenario.fleet.hubs).any(|hub| self.can_call(host, hub)),
        )?;
        let is_leader = self.elector(host).is_some_and(|elector| elector.elected_lead().is_some());
        if is_leader && !is_plain_renewal {
            self.observe(Observation::LeadStep { host })?;
        }
        let classify = |output, records: &mut Vec<_>, others: &mut Vec<_>| match output {
            ElectorOutput::Journal(record) => records.push(record),
            other => others.push(other),
        };
        let Some((records, others, step)) = self.split_outputs(host, Core::Elector, out, classify) else {
            return Ok(());
        };
        let wrote = !records.is_empty();
        for record in records {
            if let ElectionRecord::Appended { entry: Entry::Lead(record), .. } = &record
                && is_leader
            {
                self.counts.handed_back += u64::from(matches!(record, LeadRecord::HandedBack { .. }));
                self.observe(Observation::LeadRecord { host, record })?;
            }
            self.machines[host].disk.election.records.push(record);
        }
        match self.sync(host, Core::Elector, step, wrote) {
            SyncOutcome::Synced => self.finish_elector_step(host, others, step, is_plain_renewal),
            SyncOutcome::Pending => {
                if let Some(process) = &mut self.machines[host].process {
                    process.syncing.elector.defer_outputs(others);
                }
                Ok(())
            }
            SyncOutcome::Torn => self.crash(host),
        }
    }

    /// Executes the remaining outputs of an elector once its records are synced.
    pub(crate) fn finish_elector_step(
        &mut self,
        host: usize,
        mut others: Vec<ElectorOutput>,
        step: StepExtent,
        is_plain_renewal: bool,
    ) -> Result<(), Violation> {
        if let Some(process) = &mut self.machines[host].process {
            process.synced_leader_rank = process.leader_rank();
        }
        for output in &others {
            if let ElectorOutput::Send { to, message: ControlMessage::Commit { replica, .. } } = output {
                self.oracles.brakes.ordered.insert(replica.clone(), *to);
            }
        }
        if let StepExtent::CrashWhileSending(count) = step {
            others.truncate(count);
        }
        if step == StepExtent::Whole && !is_plain_renewal {
            self.compact_election(host);
            self.publish_elector(host);
        }
        let mut messages = Vec::new();
        for output in others {
            match output {
                ElectorOutput::Send { to, message } => {
                    self.check_known(host, &message)?;
                    if !is_plain_renewal {
                        self.observe(Observation::LeadMessage { host, message: &message })?;
                    }
                    messages.extend(self.host_of(to).map(|to| (to, message)));
                }
                ElectorOutput::Lead(LeadOutput::Note(note)) => {
                    self.on_lead_note(host, &note)?;
                    self.note(host, format_args!("lead notes {note:?}"));
                }
                ElectorOutput::Note(note) => {
                    if let ElectorNote::ElectorateChanged { added, removed, .. } = &note {
                        self.counts.voters_added += u64::from(added.is_some());
                        self.counts.voters_removed += u64::from(removed.is_some());
                    }
                    self.note(host, format_args!("elector notes {note:?}"));
                }
                ElectorOutput::Lead(_) | ElectorOutput::Journal(_) => {}
            }
        }
        self.send_control(host, messages);
        if step != StepExtent::Whole {
            return self.crash(host);
        }
        if !is_plain_renewal {
            self.schedule_elector_tick(host);
        }
        Ok(())
    }

    fn schedule_elector_tick(&mut self, host: usize) {
        let now = self.clock(host);
        if let Some(next) = self.elector(host).map(|elector| elector.next_tick(now)) {
            self.schedule_tick(host, next, |ticks| &mut ticks.elector, |life| Event::Elector { host, life });
        }
    }

    fn compact_election(&mut self, host: usize) {
        let Machine { process, disk, .. } = &mut self.machines[host];
        let elector = process.as_ref().and_then(|process| process.elector.as_ref());
        self.counts.compactions += u64::from(disk.election.compact(elector.map(|core| || core.snapshot())));
    }

    /// Publishes the cluster's facts if this process leads it.
    fn publish_elector(&mut self, host: usize) {
        let now = self.clock(host);
        let machine = &mut self.machines[host];
        let (Some(process), Some(node)) = (&mut machine.process, &machine.node) else { return };
        let Some(elector) = &process.elector else { return };
        let Some(lead) = elector.elected_lead() else {
            // A former lead withdraws its facts.
            if process.lead_digest.take().is_some() {
                process.knowledge.publish(now, |state| {
                    for key in &FactKey::OF_A_LEAD {
                        state.remove(key);
                    }
                });
                self.schedule_flush(host);
            }
            return;
        };
        if !elector.is_in_charge(now) {
            return;
        }
        // The digest summarises the lead's state, to detect changes.
        let digest = LeadDigest::of(lead, elector);
        // Publish when the digest changes, and otherwise once per interval.
        if process.lead_digest.is_some_and(|(published_at, published)| {
            published == digest && now.since(published_at) < PUBLISH_INTERVAL
        }) {
            return;
        }
        process.lead_digest = Some((now, digest));
        let cluster = &self.clusters[node.cluster];
        let name: &NodeName = &node.ledger.name;
        let fact = cluster_fact(cluster, name, &node.cluster_labels, lead);
        let previous = process.knowledge.own_fact(&FactKey::Cluster);
        // The status is the term and the readiness of the lead.
        let same_status = matches!(&previous, Some(Fact::Cluster(same_status)) if (same_status.term, same_status.ready) == (fact.term, fact.ready));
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
        if !same_status && process.knowledge.flush_facts() {
            self.wake_gossip(host);
        }
        self.schedule_flush(host);
    }

    fn on_lead_note(&mut self, host: usize, note: &LeadNote) -> Result<(), Violation> {
        let cluster = self.machines[host].cluster().unwrap_or(0);
        self.observe(Observation::LeadNote { host, note })?;
        match note {
            LeadNote::TermStarted(term) => {
                let knows_nodes = self.elector(host).is_some_and(|it| it.lead().members().next().is_some());
                self.counts.takeovers += u64::from(knows_nodes);
                self.counts.successions += u64::from(self.shared.oracles.leaders.note_leader(cluster, host));
                // `skip_the_wait` and `take_the_brake_off` below are deliberate defects. They do nothing
                // unless a test has switched them on.
                self.skip_the_wait(host, *term)?;
            }
            LeadNote::NodeLost(_) => self.counts.nodes_lost += 1,
            LeadNote::NodeBack(_) => self.counts.nodes_back += 1,
            LeadNote::BrakeEngaged(_) => {
                self.counts.brakes_engaged += 1;
                self.take_the_brake_off(host);
            }
            LeadNote::BrakeReleased { .. } => self.counts.brakes_released += 1,
            LeadNote::Revoked(..) => self.counts.revocations += 1,
            LeadNote::Overlaps(..) => self.counts.overlaps += 1,
            LeadNote::Adopted(..) => self.counts.taken_over += 1,
            LeadNote::HomeLost(_) => self.counts.homes_lost += 1,
            LeadNote::Placed(replica, node, token) => {
                self.counts.placements += 1;
                // `moved` is true if the node has changed, and `migrated` if the cluster has.
                let (moved, migrated) = self.oracles.places.placed(replica, cluster, node, token.mandate);
                self.counts.moves += u64::from(moved);
                self.counts.migrations += u64::from(migrated);
            }
            _ => {}
        }
        Ok(())
    }
}

/// Returns `true` for a lease grant that revokes nothing.
fn is_plain_grant(output: &ElectorOutput) -> bool {
    matches!(
        output,
        ElectorOutput::Send { message: ControlMessage::LeaseGrant { revoke, .. }, .. } if revoke.is_empty()
    )
}

/// Collects the replicas that these inputs report on, and the nodes that reported all their copies.
fn node_report_of(inputs: &[ElectorInput]) -> NodeReportSummary {
    let mut summary = NodeReportSummary::default();
    for input in inputs {
        let ElectorInput::Message { from, message } = input else { continue };
        let message = message.plain();
        if matches!(message, ControlMessage::Report { .. } | ControlMessage::LeaseRequest { .. }) {
            summary.full_reports_from.push(*from);
        }
        match message {
            ControlMessage::Closed { replica, .. } => summary.replicas.push(replica.clone()),
            ControlMessage::LeaseRequest { held, .. } => {
                summary.replicas.extend(held.iter().map(|held| held.replica.clone()));
            }
            ControlMessage::Report { held, .. } => {
                summary.replicas.extend(held.iter().map(|held| held.brief.replica.clone()));
            }
            _ => {}
        }
    }
    summary
}
