//! Fuzz targets for the elector (the core that votes and replicates records) and the lead inside it.

use codeco_placement::election::elector::{
    ElectionRecord, Elector, ElectorConfig, ElectorInput, ElectorOutput, RecoveredJournal, founding_journal,
};
use codeco_placement::election::electorate::Voter;
use codeco_placement::lead::LeadConfig;
use codeco_placement::rules::lease::LeaseConfig;
use codeco_protocol::units::BootTime;

use crate::samples;

fn config() -> ElectorConfig {
    let lead = LeadConfig::new(samples::OWN, samples::cluster("c"), LeaseConfig::default());
    // The `7` seeds the elector's random numbers.
    ElectorConfig::new(lead, 0, 7)
}

/// Recovers an elector from arbitrary records.
pub(crate) mod recover_elector {
    use super::{BootTime, ElectionRecord, Elector, ElectorInput, RecoveredJournal, config, samples};
    use crate::cores::{extreme_records, records};
    use crate::input::Seed;

    pub(crate) fn run(data: &[u8]) {
        let journal = records::<ElectionRecord>(data);
        let parsed = RecoveredJournal::read(&journal);
        let recovered = Elector::recover(config(), &journal, samples::INCARNATION, BootTime(0));
        assert_eq!(parsed.is_ok(), recovered.is_ok(), "a journal recovers exactly if it parses");
        let Ok((mut elector, mut out)) = recovered else { return };
        let snapshot = elector.snapshot();
        let from_snapshot = Elector::recover(config(), &snapshot, samples::INCARNATION, BootTime(0));
        // The snapshot must recover too, unless the input left no valid electorate.
        assert!(
            elector.electorate().is_none_or(|electorate| !electorate.is_valid()) || from_snapshot.is_ok(),
            "a compacted journal must recover: {:?}",
            from_snapshot.err()
        );
        let mut now = BootTime(0);
        for _ in 0..8 {
            now.0 += 2_000_000;
            elector.handle(now, ElectorInput::Tick, &mut out);
            let _ = elector.next_tick(now);
        }
        // Only check that these calls do not panic.
        let _ = (elector.lead().snapshot(), elector.peers().count(), elector.last());
    }

    pub(crate) fn seeds() -> Vec<Vec<u8>> {
        let all = samples::elector_records();
        let seed = |records: &[ElectionRecord]| records.iter().fold(Seed::default(), Seed::message).0;
        // All records, two prefixes of them, and a journal that lacks its first three.
        vec![seed(&all), seed(&all[..3]), seed(&all[..5]), seed(&all[3..])]
    }

    pub(crate) fn extremes() -> Vec<Vec<u8>> {
        extreme_records(&samples::elector_records())
    }
}

/// Sends arbitrary inputs to an elector that is the sole voter, one of several, or not yet a voter.
pub(crate) mod play_elector {
    use codeco_placement::election::electorate::{Electorate, VoterRole};
    use codeco_protocol::messages::{Addressee, ControlMessage};

    use super::{
        BootTime, ElectionRecord, Elector, ElectorInput, ElectorOutput, RecoveredJournal, Voter, config,
        founding_journal, samples,
    };
    use crate::cores::{STEPS_MAX, advance_clock, extreme_sequences, member, messages};
    use crate::input::{Input, Seed};

    fn me() -> Voter {
        Voter { member: samples::OWN, incarnation: samples::INCARNATION }
    }

    pub(crate) fn run(data: &[u8]) {
        let mut input = Input::new(data);
        // The first byte selects the journal: 0 that of a sole voter, 1 that of a voter that is receiving
        // member 2's snapshot, 2 that of a member that is not yet a voter.
        let mut journal = match input.byte() % 3 {
            0 => founding_journal(me(), Vec::new()),
            1 => samples::elector_records()[..5].to_vec(),
            _ => vec![ElectionRecord::Incarnation(samples::INCARNATION)],
        };
        let mut now = BootTime(1_000_000);
        let (mut elector, mut out) = Elector::recover(config(), &journal, samples::INCARNATION, now)
            .unwrap_or_else(|error| unreachable!("the samples' journal: {error}"));
        // Let enough time pass for a sole voter to elect itself.
        now.0 += 30_000_000;
        elector.handle(now, ElectorInput::Tick, &mut out);
        for _ in 0..STEPS_MAX {
            // Each step starts with a byte: 0 to 3 delivers messages, 4 advances the clock, 5 gossips an
            // electorate.
            match input.byte() % 6 {
                0..=3 => {
                    let from = member(input.byte());
                    for message in messages(&mut input) {
                        elector.handle(now, ElectorInput::Message { from, message }, &mut out);
                    }
                }
                4 => {
                    advance_clock(&mut now, &mut input);
                    elector.handle(now, ElectorInput::Tick, &mut out);
                }
                _ => {
                    let (number, version) = (input.read_u16(), input.byte());
                    let voter = |id| {
                        (Voter { member: member(id), incarnation: samples::INCARNATION }, VoterRole::Member)
                    };
                    // The electorate has up to three voters.
                    let electorate =
                        Electorate::from_unchecked(u64::from(version), (1..=version % 4).map(voter));
                    let term = samples::term(u64::from(number), samples::OTHER);
                    elector.handle(now, ElectorInput::GossipedElectorate { term, electorate }, &mut out);
                }
            }
            for output in out.drain(..) {
                if let ElectorOutput::Journal(record) = output {
                    journal.push(record);
                }
            }
            if input.is_empty() {
                break;
            }
        }
        let persisted = RecoveredJournal::read(&journal).expect("the elector's own journal parses");
        assert_eq!(persisted.promised, elector.voter_state().promised(), "the vote is on disk");
        assert_eq!(persisted.last, elector.last(), "every record is on disk");
        assert_eq!(persisted.electorate.as_ref(), elector.electorate(), "the electorate is on disk");
    }

    pub(crate) fn seeds() -> Vec<Vec<u8>> {
        // The bytes are steps of `run`: deliver the message from member 2, then advance the clock by 50 ms.
        let send = |seed: Seed, message: ControlMessage| {
            seed.byte(0).byte(1).message(&samples::batch(vec![message])).byte(4).push_u16(50)
        };
        let lead_messages =
            || samples::control().into_iter().filter(|message| message.addressee() == Addressee::Lead);
        let elections = || samples::election().into_iter().map(ControlMessage::Election);
        // The first byte of each seed selects the journal: 0 sole voter, 1 one of several, 2 not yet a voter.
        let lead = lead_messages().fold(Seed::default().byte(0), send);
        let twice = lead_messages().chain(lead_messages()).fold(Seed::default().byte(0), send);
        let voter = elections().fold(Seed::default().byte(1), send);
        let non_voter = elections().fold(Seed::default().byte(2), send);
        let slow = lead_messages()
            .fold(Seed::default().byte(0), |seed, message| send(seed, message).byte(4).push_u16(3_500));
        [lead, twice, voter, non_voter, slow].map(|seed| seed.0).to_vec()
    }

    pub(crate) fn extremes() -> Vec<Vec<u8>> {
        let (lead, elections): (Vec<_>, Vec<_>) = samples::control()
            .into_iter()
            .filter(|message| message.addressee() == Addressee::Lead)
            .partition(|message| !matches!(message, ControlMessage::Election(_)));
        // Step 4 advances the clock, here by milliseconds.
        let short_wait = |seed: Seed| seed.byte(4).push_u16(50);
        let long_wait = |seed: Seed| seed.byte(4).push_u16(1_200);
        [
            // The prefix selects the journal: 0 sole voter, 1 one of several.
            extreme_sequences(&Seed::default().byte(0), &lead, &short_wait),
            extreme_sequences(&Seed::default().byte(1), &elections, &short_wait),
            extreme_sequences(&Seed::default().byte(1), &elections, &long_wait),
        ]
        .concat()
    }
}
