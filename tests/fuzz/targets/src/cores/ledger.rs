//! Fuzz targets for a node's ledger.

use codeco_placement::ledger::{Ledger, LedgerConfig, LedgerInput, LedgerOutput, LedgerRecord, SLOTS_MAX};
use codeco_placement::rules::lease::LeaseConfig;
use codeco_protocol::ids::ReplicaId;
use codeco_protocol::token::Token;
use codeco_protocol::units::BootTime;

use crate::samples;

fn config() -> LedgerConfig {
    LedgerConfig {
        id: samples::OWN,
        name: samples::node_name("n1"),
        labels: vec![],
        power: None,
        traits: Default::default(),
        lease: LeaseConfig::default(),
        failover: None,
        first_nonce: 0,
    }
}

fn capacity() -> LedgerInput {
    LedgerInput::Capacity { capacity: samples::resources(4_000), foreign: Default::default() }
}

/// Checks that a ledger recovered from its compacted journal is equivalent to the original.
fn check(ledger: &Ledger) {
    assert!(ledger.entries().count() <= SLOTS_MAX, "replicas are bounded");
    let snapshot = ledger.snapshot();
    let (recovered, _) = Ledger::recover(config(), &snapshot, samples::INCARNATION);
    assert_eq!((recovered.term(), recovered.incarnation()), (ledger.term(), ledger.incarnation()));
    assert_eq!(committed(&recovered), committed(ledger), "no promise is lost by compaction");
}

/// The committed copies. Reservations are not journalled.
fn committed(ledger: &Ledger) -> Vec<(ReplicaId, Token)> {
    ledger.held().into_iter().map(|held| (held.brief.replica, held.brief.token)).collect()
}

/// Recovers a ledger from arbitrary records.
pub(crate) mod recover_ledger {
    use super::{BootTime, Ledger, LedgerInput, LedgerRecord, capacity, check, config, samples};
    use crate::cores::{extreme_records, records};
    use crate::input::Seed;

    pub(crate) fn run(data: &[u8]) {
        let journal = records::<LedgerRecord>(data);
        let (mut ledger, mut out) = Ledger::recover(config(), &journal, samples::INCARNATION);
        check(&ledger);
        // The ledger must keep working, even if the journal holds absurd resource amounts.
        for input in [LedgerInput::Listed(vec![]), LedgerInput::LeadIs(samples::OTHER), LedgerInput::Tick] {
            ledger.handle(BootTime(1_000), input, &mut out);
        }
        // Only check that these calls do not panic.
        let _ = (ledger.facts(), ledger.free(), ledger.held(), ledger.next_tick());
        let promises_nothing = journal
            .iter()
            .all(|record| !matches!(record, LedgerRecord::Committed { .. } | LedgerRecord::Reserved { .. }));
        // The capacity is reported only if the journal promises no resources.
        if promises_nothing {
            ledger.handle(BootTime(2_000), capacity(), &mut out);
        }
    }

    pub(crate) fn seeds() -> Vec<Vec<u8>> {
        let all = samples::ledger_records();
        let seed = |records: &[LedgerRecord]| records.iter().fold(Seed::default(), Seed::message).0;
        // All records; those up to the first commit; and all but the opening, the term and the admission.
        vec![seed(&all), seed(&all[..5]), seed(&all[3..])]
    }

    pub(crate) fn extremes() -> Vec<Vec<u8>> {
        extreme_records(&samples::ledger_records())
    }
}

/// Sends arbitrary inputs to an empty ledger.
pub(crate) mod play_ledger {
    use codeco_placement::ledger::{Maintenance, RuntimeFact};
    use codeco_protocol::messages::Addressee;
    use codeco_protocol::workload::Workload;

    use super::{BootTime, Ledger, LedgerInput, LedgerOutput, capacity, check, config, samples};
    use crate::cores::{STEPS_MAX, advance_clock, extreme_sequences, member, messages};
    use crate::input::{Input, Seed};

    pub(crate) fn run(data: &[u8]) {
        let mut input = Input::new(data);
        let (mut ledger, mut out) = Ledger::recover(config(), &[], samples::INCARNATION);
        let mut now = BootTime(1_000_000);
        ledger.handle(now, capacity(), &mut out);
        ledger.handle(now, LedgerInput::Listed(vec![]), &mut out);
        ledger.handle(now, LedgerInput::LeadIs(samples::OTHER), &mut out);
        let (mut started, mut stopping): (Vec<Workload>, Vec<_>) = (Vec::new(), Vec::new());
        let mut journal = Vec::new();
        for _ in 0..STEPS_MAX {
            let mut step_inputs = Vec::new();
            // Each step starts with a byte: 0 to 3 delivers messages, 4 advances the clock, 5 reports on the
            // copy started last, 6 completes a stop, 7 sets the maintenance state.
            match input.byte() % 8 {
                0..=3 => {
                    let from = member(input.byte());
                    let inputs = messages(&mut input).into_iter();
                    step_inputs.extend(inputs.map(|message| LedgerInput::Message { from, message }));
                }
                4 => {
                    advance_clock(&mut now, &mut input);
                    step_inputs.push(LedgerInput::Tick);
                }
                5 => {
                    let facts = [
                        RuntimeFact::Starting,
                        RuntimeFact::Ready,
                        RuntimeFact::Finished,
                        RuntimeFact::Failed,
                        RuntimeFact::Fenced,
                        RuntimeFact::Stopped,
                    ];
                    let fact = facts[usize::from(input.byte()) % facts.len()].clone();
                    if let Some(workload) = started.last() {
                        let (replica, token) = (workload.replica.clone(), workload.token);
                        step_inputs.push(LedgerInput::Runtime { replica, token, fact });
                    }
                }
                6 => step_inputs.extend(stopping.pop().map(|(replica, token)| LedgerInput::Runtime {
                    replica,
                    token,
                    fact: RuntimeFact::Stopped,
                })),
                _ => {
                    let maintenance = [Maintenance::Open, Maintenance::Cordoned, Maintenance::Draining]
                        [usize::from(input.byte() % 3)];
                    step_inputs.push(LedgerInput::Maintenance(maintenance));
                }
            }
            for step_input in step_inputs {
                ledger.handle(now, step_input, &mut out);
            }
            for output in out.drain(..) {
                match output {
                    LedgerOutput::Journal(record) => journal.push(record),
                    LedgerOutput::Start(workload) => started.push(workload),
                    LedgerOutput::Stop { replica, token } => stopping.push((replica, token)),
                    _ => {}
                }
            }
            if input.is_empty() {
                break;
            }
        }
        check(&ledger);
        let (recovered, _) = Ledger::recover(config(), &journal, samples::INCARNATION);
        assert_eq!(recovered.term(), ledger.term(), "the accepted term is on disk");
        let held = |ledger: &Ledger| {
            ledger.held().into_iter().map(|held| (held.brief.replica, held.brief.token)).collect::<Vec<_>>()
        };
        // A restart ends all reservations, so the copies are compared only if there are none.
        let has_reservation = ledger
            .held_briefs()
            .iter()
            .any(|held| held.phase == codeco_protocol::messages::HeldPhase::Reserved);
        assert!(has_reservation || held(&recovered) == held(&ledger), "every promise is on disk");
    }

    pub(crate) fn seeds() -> Vec<Vec<u8>> {
        // The bytes are steps of `run`. Samples 0 to 4 are `Fence`, `LeaseGrant`, `Reserve`, `Commit` and
        // `Close`.
        let send = |seed: Seed, index: usize| {
            let message = samples::control().swap_remove(index);
            // Step 0 with argument 1 delivers a message from member 2.
            seed.byte(0).byte(1).message(&samples::batch(vec![message]))
        };
        let committed = send(send(send(send(Seed::default(), 0), 1), 2), 3);
        // The copy is reported as `Ready`.
        let ready = committed.clone().byte(5).byte(1);
        // Close the copy, complete its stop, and wait many hours.
        let ended = send(ready.clone(), 4).byte(6).byte(4).push_u16(61_000);
        // Set `Draining`, then wait 400 ms and 5 s.
        let drained = ready.clone().byte(7).byte(2).byte(4).push_u16(400).byte(4).push_u16(5_000);
        let all = samples::control().into_iter().fold(Seed::default(), |seed, message| {
            seed.byte(0).byte(1).message(&samples::batch(vec![message]))
        });
        [committed, ready, ended, drained, all].map(|seed| seed.0).to_vec()
    }

    pub(crate) fn extremes() -> Vec<Vec<u8>> {
        let all = samples::control();
        let orders: Vec<_> =
            all.into_iter().filter(|message| message.addressee() == Addressee::Ledger).collect();
        // After each message, 30 ms pass.
        extreme_sequences(&Seed::default(), &orders, &|seed| seed.byte(4).push_u16(30))
    }
}
