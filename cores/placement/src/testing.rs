//! Checks and samples that the tests of several cores share.

use std::fmt::Debug;

use codeco_protocol::extension::Extension;
use codeco_protocol::extension::numbers::UNASSIGNED;
use codeco_protocol::journal::{self, HEADER_LEN};
use codeco_protocol::wire::WireMessage;

use crate::extensions::ExtensionChange;

/// Returns a change as a later version makes it.
pub(crate) fn unknown(key: &str, content: &[u8]) -> ExtensionChange {
    let extension = Extension { number: UNASSIGNED, bytes: content.to_vec().into() };
    ExtensionChange::Set { key: key.to_owned(), extension }
}

fn file_of<R: WireMessage>(records: &[R], batch_len: usize) -> Vec<u8> {
    let batches = records.chunks(batch_len).flat_map(|batch| journal::batch(batch).unwrap());
    journal::header("test").into_iter().chain(batches).collect()
}

/// Writes `records` as a journal file, and reads them again.
pub(crate) fn through_a_file<R: WireMessage>(records: &[R]) -> Vec<R> {
    journal::read("journal".as_ref(), &file_of(records, 2)).unwrap().0
}

/// Flips each bit of a journal of `records` in turn, written in small batches and as a compaction's single one.
/// The journal must be refused, with two exceptions: the header's name of the writer counts for nothing, and a
/// flip that only lengthens the zeros at the end of the file looks like a crash, and costs the last batch.
pub(crate) fn assert_every_flipped_bit_is_noticed<R: WireMessage + PartialEq + Debug>(records: &[R]) {
    assert!(records.len() > 2, "{records:?}");
    for batch_len in [2, records.len()] {
        let mut file = file_of(records, batch_len);
        let before_last_batch = &records[..(records.len() - 1) / batch_len * batch_len];
        for bit in 0..file.len() * 8 {
            file[bit / 8] ^= 1 << (bit % 8);
            if let Ok((read, _)) = journal::read::<R>("journal".as_ref(), &file) {
                let looks_torn = file[bit / 8..].iter().all(|byte| *byte == 0);
                assert!(bit / 8 < HEADER_LEN || looks_torn, "bit {bit} of {} bytes", file.len());
                assert_eq!(read, if looks_torn { before_last_batch } else { records }, "bit {bit}");
            }
            file[bit / 8] ^= 1 << (bit % 8);
        }
    }
}

/// Sources of a volume, for [`pod_with`].
pub(crate) const CLAIM: &str = r#""persistentVolumeClaim":{"claimName":"books"}"#;
pub(crate) const HOST_PATH: &str = r#""hostPath":{"path":"/srv/db","type":"DirectoryOrCreate"}"#;

/// Returns the pod spec of a container that writes to one volume.
pub(crate) fn pod_with(source: &str) -> String {
    let container = r#"{"name":"db","volumeMounts":[{"name":"v","mountPath":"/data"}]}"#;
    format!(r#"{{"containers":[{container}],"volumes":[{{"name":"v",{source}}}]}}"#)
}

/// Asserts that a scenario ends well, which it tells by returning `true`, and that it does not without `rule`.
#[track_caller]
pub(crate) fn assert_needs(rule: crate::rules::Rule, scenario: impl Fn() -> bool) {
    assert!(scenario(), "the scenario ends badly in spite of {rule:?}");
    #[cfg(debug_assertions)]
    assert!(!rule.with_disabled(&scenario), "the scenario does not need {rule:?}");
}
