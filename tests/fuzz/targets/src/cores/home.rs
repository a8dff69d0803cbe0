//! Fuzz targets for the home core.

use codeco_placement::home::{ClusterFacts, Home, HomeConfig, HomeInput, HomeOutput, HomeRecord};
use codeco_protocol::ids::MemberId;
use codeco_protocol::units::{BootTime, Micros};

use crate::samples;

fn config() -> HomeConfig {
    // The `7` seeds the home's random numbers.
    HomeConfig::new(samples::OWN, 7)
}

/// An input that announces clusters with free capacity, each with a different lead.
fn clusters() -> HomeInput {
    let facts = |(name, lead): (&str, MemberId)| ClusterFacts {
        carbon: None,
        taint: None,
        name: samples::cluster(name),
        lead,
        term: samples::term(1, lead),
        capacity: samples::resources(8_000),
        free: samples::resources(8_000),
        labels: Default::default(),
        round_trip: Some(Micros(300)),
        coordinate: None,
        age: Micros(0),
        reachable: true,
        traits: Default::default(),
    };
    HomeInput::Clusters([("c", samples::OTHER), ("d", MemberId(3)), ("e", MemberId(4))].map(facts).to_vec())
}

/// Recovers a home from arbitrary records.
pub(crate) mod recover_home {
    use super::{BootTime, Home, HomeInput, HomeRecord, clusters, config, samples};
    use crate::cores::{extreme_records, records};
    use crate::input::Seed;

    pub(crate) fn run(data: &[u8]) {
        let journal = records::<HomeRecord>(data);
        let mut home = Home::recover(config(), &journal);
        let snapshot = home.snapshot();
        let from_snapshot = Home::recover(config(), &snapshot);
        let apps =
            |home: &Home| home.apps().map(|(uid, app)| (uid, app.epoch, app.generation)).collect::<Vec<_>>();
        assert_eq!(apps(&from_snapshot), apps(&home), "no application is lost by compaction");
        let mut out = Vec::new();
        for (millis, input) in
            [(1, clusters()), (2, HomeInput::Keepers(vec![samples::OTHER])), (3_000, HomeInput::Tick)]
        {
            home.handle(BootTime(millis * 1_000), input, &mut out);
        }
        let _ = home.next_tick(BootTime(1));
        for (uid, _) in home.apps() {
            let _ = Home::app_of(uid, &home.records_of(uid), &[]);
        }
    }

    pub(crate) fn seeds() -> Vec<Vec<u8>> {
        let all = samples::home_records();
        let seed = |records: &[HomeRecord]| records.iter().fold(Seed::default(), Seed::message).0;
        // All records; those up to the loss of the first mandate; only the application; and the last three (a
        // backup, a deletion, a retirement) without the application.
        vec![seed(&all), seed(&all[..6]), seed(&all[..1]), seed(&all[15..])]
    }

    pub(crate) fn extremes() -> Vec<Vec<u8>> {
        extreme_records(&samples::home_records())
    }
}

/// Sends arbitrary inputs to a home that has one application.
pub(crate) mod play_home {
    use codeco_placement::home::PeerOverview;
    use codeco_protocol::messages::{Addressee, ControlMessage};
    use codeco_protocol::units::WallTime;

    use super::{BootTime, Home, HomeInput, HomeOutput, clusters, config, samples};
    use crate::cores::{STEPS_MAX, advance_clock, extreme_sequences, member, messages};
    use crate::input::{Input, Seed};

    pub(crate) fn run(data: &[u8]) {
        let mut input = Input::new(data);
        let mut home = Home::recover(config(), &[]);
        let (mut now, mut out) = (BootTime(1_000_000), Vec::new());
        home.handle(now, clusters(), &mut out);
        home.handle(now, HomeInput::Keepers(vec![samples::OTHER, member(3)]), &mut out);
        let _ = home.apply(now, WallTime(1), samples::app_spec(), &mut out);
        let mut journal = Vec::new();
        for _ in 0..STEPS_MAX {
            // Each step starts with a byte: 0 to 2 delivers messages, 3 advances the clock, 4 reports the
            // live peers as a bit mask, 5 rescales the application.
            match input.byte() % 6 {
                0..=2 => {
                    let from = member(input.byte());
                    for message in messages(&mut input) {
                        home.handle(now, home_input(from, message), &mut out);
                    }
                }
                3 => {
                    advance_clock(&mut now, &mut input);
                    home.handle(now, HomeInput::Tick, &mut out);
                }
                4 => {
                    let mask = input.byte();
                    let alive = (0..6).filter(|n| mask & (1 << n) != 0).map(member).collect();
                    home.handle(
                        now,
                        HomeInput::Peers(PeerOverview { alive, ..PeerOverview::default() }),
                        &mut out,
                    );
                }
                _ => {
                    let mut spec = samples::app_spec();
                    spec.services[0].replicas = u32::from(input.byte() % 4);
                    let _ = home.apply(now, WallTime(1), spec, &mut out);
                }
            }
            for output in out.drain(..) {
                if let HomeOutput::Journal(record) = output {
                    journal.push(record);
                }
            }
            if input.is_empty() {
                break;
            }
        }
        let recovered = Home::recover(config(), &journal);
        let apps = |home: &Home| {
            let app = |(uid, app): (_, &codeco_placement::home::App)| {
                (uid, app.epoch, app.generation, app.deleting)
            };
            home.apps().map(app).collect::<Vec<_>>()
        };
        assert_eq!(apps(&recovered), apps(&home), "every application is on disk");
    }

    /// Wraps a message as the input that the home expects. Messages from a lead also need the sender's
    /// cluster.
    fn home_input(from: codeco_protocol::ids::MemberId, message: ControlMessage) -> HomeInput {
        // `Backup` needs no cluster, so it also carries the messages that are not meant for a home.
        if message.is_between_homes() || message.addressee() != Addressee::Home {
            return HomeInput::Backup { from, message };
        }
        // Member 2 (`OTHER`) speaks for `c`, which it leads. Other senders get a cluster by id, not always
        // one that they lead.
        let name = ["c", "d", "e"][usize::try_from(from.0 % 3).unwrap_or(0)];
        let cluster = samples::cluster(if from == samples::OTHER { "c" } else { name });
        HomeInput::Message { from, cluster, message }
    }

    pub(crate) fn seeds() -> Vec<Vec<u8>> {
        // The bytes are steps of `run`. Step 0 with argument 1 delivers a message from member 2. Step 3
        // waits. Step 4 with mask 1 reports only this member as alive. Step 5 with argument `n` scales to `n`
        // replicas.
        let send = |seed: Seed, message: &ControlMessage| {
            seed.byte(0).byte(1).message(&samples::batch(vec![message.clone()]))
        };
        let all = samples::control();
        let home_messages: Vec<_> =
            all.iter().filter(|message| message.addressee() == Addressee::Home).collect();
        let wait = |seed: Seed| seed.byte(3).push_u16(400);
        let all_messages =
            home_messages.iter().fold(wait(Seed::default()), |seed, message| wait(send(seed, message)));
        // Store a backup, then let its home stay silent for longer than `adoptAfter`. Waits above 60,000 are
        // in seconds.
        let adopted =
            home_messages.iter().filter(|message| matches!(message, ControlMessage::StoreBackup { .. }));
        let adopted = adopted
            .fold(Seed::default(), |seed, message| send(seed, message))
            .byte(4)
            .byte(1)
            .byte(3)
            .push_u16(61_000)
            .byte(4)
            .byte(1)
            .byte(3)
            .push_u16(65_000);
        // After all messages, scale to one replica and then to three.
        let scaled = wait(wait(all_messages.clone()).byte(5).byte(1)).byte(5).byte(3);
        // A backup that nests 400 others.
        let nested = send(Seed::default(), &samples::store_backup(samples::nested_backups(400)));
        let packed = send(Seed::default(), &samples::packed_backup());
        [all_messages, adopted, scaled, nested, packed].map(|seed| seed.0).to_vec()
    }

    pub(crate) fn extremes() -> Vec<Vec<u8>> {
        let all = samples::control();
        let home_messages: Vec<_> =
            all.into_iter().filter(|message| message.addressee() == Addressee::Home).collect();
        let prefix = Seed::default().byte(3).push_u16(400);
        // After each message: wait 400 ms, scale to one replica, then to three.
        extreme_sequences(&prefix, &home_messages, &|seed| {
            seed.byte(3).push_u16(400).byte(5).byte(1).byte(5).byte(3)
        })
    }
}
