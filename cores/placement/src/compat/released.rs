//! Tests against the journals that the releases have stored, in `tests/released`.

use std::fmt::Debug;
use std::process::Command;

use codeco_protocol::api::CodecoApp;
use codeco_protocol::journal::{self, HEADER_LEN};
use codeco_protocol::wire::{self, WireMessage};

use crate::election::elector::{ElectionRecord, Entry, RecoveredJournal};
use crate::home::{AppRecords, HomeRecord};
use crate::lead::LeadRecord;
use crate::ledger::LedgerRecord;
use crate::spec::app_spec;

const RELEASES: [&str; 3] = ["9b392f5", "35b26b3", "9a2661a"];

/// Returns the content of every file called `name` in the stored fleets.
fn stored_files(name: &str) -> Vec<Vec<u8>> {
    let mut files = Vec::new();
    for release in RELEASES {
        let archive = format!("{}/../../tests/released/{release}/state.tgz", env!("CARGO_MANIFEST_DIR"));
        let tar = |mode: &str, member: Option<&str>| {
            let output = Command::new("tar").args([mode, &archive]).args(member).output().unwrap();
            assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
            output.stdout
        };
        let listing = String::from_utf8(tar("-tzf", None)).unwrap();
        files
            .extend(listing.lines().filter(|path| path.ends_with(name)).map(|path| tar("-xzOf", Some(path))));
    }
    assert!(files.len() > RELEASES.len(), "{name}");
    files
}

/// Returns each record of a journal with the bytes in which the release has written it.
fn stored_records<R: WireMessage>(file: &[u8]) -> Vec<(R, &[u8])> {
    let len_at = |bytes: &[u8], at: usize| u32::from_le_bytes(bytes[at..at + 4].try_into().unwrap()) as usize;
    assert_eq!(journal::read::<R>("journal".as_ref(), file).unwrap().1, file.len() as u64);
    let mut records = Vec::new();
    let mut batches = &file[HEADER_LEN..];
    // A batch's head and a frame's envelope both have eight bytes.
    while !batches.is_empty() {
        let mut frames;
        (frames, batches) = batches[8..].split_at(len_at(batches, 0));
        while !frames.is_empty() {
            let frame;
            (frame, frames) = frames.split_at(8 + len_at(frames, 4));
            records.push((wire::decode(frame).unwrap(), frame));
        }
    }
    records
}

/// The variables of an offered specification may change their order, which no release depends on.
fn assert_same_but_for_order<R: WireMessage + PartialEq + Debug>(record: &R, stored: &[u8]) {
    let mut written = wire::encode(record).unwrap();
    assert_eq!(wire::decode::<R>(&written).unwrap(), *record);
    let mut stored = stored.to_vec();
    written.sort_unstable();
    stored.sort_unstable();
    assert_eq!(written, stored, "{record:?}");
}

#[test]
fn homes_records_and_backups_are_written_again_in_the_same_bytes() {
    for file in stored_files("home.journal") {
        for (record, stored) in stored_records::<HomeRecord>(&file) {
            assert_eq!(wire::encode(&record).unwrap(), stored, "{record:?}");
            if let HomeRecord::BackupStored { records, .. } = record {
                assert_eq!(wire::encode(&wire::decode::<AppRecords>(&records).unwrap()).unwrap(), *records);
            }
        }
    }
}

#[test]
fn stored_workload_equals_the_one_that_its_manifest_gives() {
    let mut with_settings = 0;
    for file in stored_files("home.journal") {
        for (record, _) in stored_records::<HomeRecord>(&file) {
            let HomeRecord::Applied { app, spec, .. } = record else { continue };
            let manifest: CodecoApp = serde_json::from_str(&spec.manifest_json).unwrap();
            let derived = app_spec(manifest.resolve(0).unwrap(), &manifest, app);
            for (stored, mut derived) in spec.services.into_iter().zip(derived.services) {
                derived.spec.generation = stored.spec.generation;
                assert_eq!(derived.spec, stored.spec);
                with_settings += usize::from(*stored.spec.settings != Default::default());
            }
        }
    }
    assert!(with_settings >= 3, "`each`, a schedule and `followCarbon` are stored");
}

#[test]
fn ledgers_and_leads_records_are_written_again_with_nothing_lost_or_added() {
    for file in stored_files("ledger.journal") {
        for (record, stored) in stored_records::<LedgerRecord>(&file) {
            assert_same_but_for_order(&record, stored);
        }
    }
    let mut of_leads = Vec::new();
    for file in stored_files("election.journal") {
        let mut records = Vec::new();
        for (record, stored) in stored_records::<ElectionRecord>(&file) {
            if matches!(
                record,
                ElectionRecord::Appended { entry: Entry::Lead(LeadRecord::Mandated { .. }), .. }
            ) {
                assert_same_but_for_order(&record, stored);
            } else {
                assert_eq!(wire::encode(&record).unwrap(), stored, "{record:?}");
            }
            records.push(record);
        }
        of_leads.extend(RecoveredJournal::read(&records).unwrap().records);
    }
    assert!(of_leads.iter().any(|record| matches!(record, LeadRecord::LongestLease { .. })));
    assert!(of_leads.iter().any(|record| matches!(record, LeadRecord::JobFinished { .. })));
}
