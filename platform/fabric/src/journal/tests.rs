//! Tests of journal files.

use bincode::{Decode, Encode};

use super::*;

#[derive(Debug, Clone, PartialEq, Encode, Decode)]
struct Line(String);

impl WireMessage for Line {
    const KIND: u16 = 900;
    const MAX_LEN: usize = 1_000;
    codeco_protocol::codec!();
}

fn line(text: &str) -> Line {
    Line(text.into())
}

fn open(path: &Path) -> OpenedJournal<Line> {
    Journal::open(path, "test").unwrap()
}

#[test]
fn journal_survives_truncation_anywhere_in_its_last_batch() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("j");
    let mut journal = open(&path).journal;
    journal.append(&[line("one"), line("two")]).unwrap();
    let first_batch_end = std::fs::metadata(&path).unwrap().len();
    journal.append(&[line("three")]).unwrap();
    let whole = std::fs::read(&path).unwrap();
    for cut in usize::try_from(first_batch_end).unwrap()..whole.len() {
        std::fs::write(&path, &whole[..cut]).unwrap();
        let opened = open(&path);
        assert_eq!(opened.records, [line("one"), line("two")], "cut at {cut}");
        let mut journal = opened.journal;
        journal.append(&[line("four")]).unwrap();
        assert_eq!(open(&path).records.len(), 3, "appending works after the cut");
    }
    std::fs::write(&path, &whole).unwrap();
    assert_eq!(open(&path).records.len(), 3);
}

#[test]
fn opening_writes_the_last_batch_again_and_makes_the_file_private() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("j");
    let mut journal = open(&path).journal;
    assert_eq!(format::start_of_last_write(&std::fs::read(&path).unwrap()), 0);
    journal.append(&[line("one")]).unwrap();
    let first_batch_end = std::fs::read(&path).unwrap().len();
    journal.append(&[line("two"), line("three")]).unwrap();
    let whole = std::fs::read(&path).unwrap();
    assert_eq!(format::start_of_last_write(&whole), first_batch_end);

    journal.file.set_modified(std::time::UNIX_EPOCH).unwrap();
    journal.file.set_permissions(std::fs::Permissions::from_mode(0o644)).unwrap();
    let mut journal = open(&path).journal;
    let metadata = || std::fs::metadata(&path).unwrap();
    assert_ne!(metadata().modified().unwrap(), std::time::UNIX_EPOCH, "nothing was written");
    assert_eq!(std::fs::read(&path).unwrap(), whole);
    assert_eq!(metadata().permissions().mode() & 0o777, 0o600);
    journal.compact(&[line("one")], "test").unwrap();
    assert_eq!(metadata().permissions().mode() & 0o777, 0o600);
}

/// Returns the contents of the files in `folder` whose names start with `prefix`.
fn copies(folder: &Path, prefix: &str) -> Vec<Vec<u8>> {
    let entries = std::fs::read_dir(folder).unwrap().map(Result::unwrap);
    let kept = entries.filter(|entry| entry.file_name().to_string_lossy().starts_with(prefix));
    kept.inspect(|entry| assert_eq!(entry.metadata().unwrap().permissions().mode() & 0o777, 0o600))
        .map(|entry| std::fs::read(entry.path()).unwrap())
        .collect()
}

#[test]
fn journal_with_a_flipped_bit_is_refused_left_untouched_and_copied_aside() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("j");
    let mut journal = open(&path).journal;
    journal.append(&[line("one")]).unwrap();
    journal.append(&[line("two")]).unwrap();
    let whole = std::fs::read(&path).unwrap();
    // Bytes 10 to 31 name the writer, which nothing depends on.
    for at in (0..10).chain(HEADER_LEN..whole.len()) {
        let mut bytes = whole.clone();
        bytes[at] ^= 1;
        std::fs::write(&path, &bytes).unwrap();
        let error = Journal::<Line>::open(&path, "test").unwrap_err().to_string();
        assert!(error.contains("corrupt") && error.contains("j.damaged-"), "byte {at}: {error}");
        assert_eq!(std::fs::read(&path).unwrap(), bytes);
        let kept = copies(folder.path(), "j.damaged-");
        assert!(kept.contains(&bytes) && kept.len() <= aside::COPIES_MAX, "byte {at}: {} copies", kept.len());
    }
}

#[test]
fn repeated_refusal_keeps_one_copy() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("j");
    std::fs::write(&path, "hello, this is not a journal at all, is it?").unwrap();
    for _ in 0..2 {
        assert!(Journal::<Line>::open(&path, "test").is_err());
    }
    assert_eq!(copies(folder.path(), "j.damaged-").len(), 1);
}

#[test]
fn torn_end_is_kept_aside() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("j");
    open(&path).journal.append(&[line("one")]).unwrap();
    let whole = std::fs::read(&path).unwrap();
    let torn_end = format::batch(&[line("two")]).unwrap()[..18].to_vec();
    std::fs::write(&path, [&whole[..], &torn_end].concat()).unwrap();
    assert_eq!(open(&path).records, [line("one")]);
    assert_eq!(std::fs::read(&path).unwrap(), whole);
    assert_eq!(copies(folder.path(), "j.torn-"), [torn_end]);
}

#[test]
fn journal_drops_trailing_zeros() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("j");
    open(&path).journal.append(&[line("one")]).unwrap();
    let mut bytes = std::fs::read(&path).unwrap();
    bytes.extend([0; 300]);
    std::fs::write(&path, &bytes).unwrap();
    let opened = open(&path);
    assert_eq!((opened.records.len(), opened.torn), (1, 300));
}

/// A file may grow to its new length before the whole batch reaches the disk; the missing bytes read as
/// zeros.
#[test]
fn journal_drops_a_partly_zeroed_last_batch() {
    let one = format::batch(&[line("one")]).unwrap();
    let two = format::batch(&[line("two"), line("three")]).unwrap();
    let mut whole = format::header("test").to_vec();
    let path = Path::new("journal");
    // First the header: its first `torn` bytes reached the disk, and the rest is zeros.
    for torn in 1..HEADER_LEN {
        let bytes = [&whole[..torn], &vec![0; HEADER_LEN - torn][..]].concat();
        let (records, _) = format::read::<Line>(path, &bytes).unwrap();
        assert!(records.is_empty(), "header torn at {torn}");
    }
    whole.extend(one);
    let first_batch_end = whole.len();
    // Then the same for the second batch, after an intact header and first batch.
    for torn in 0..two.len() {
        let bytes = [&whole[..], &two[..torn], &vec![0; two.len() - torn][..]].concat();
        let read = format::read::<Line>(path, &bytes);
        let (records, valid_len) = read.unwrap_or_else(|error| panic!("torn at {torn}: {error}"));
        assert_eq!((records, valid_len), (vec![line("one")], first_batch_end as u64), "torn at {torn}");
    }
}

#[test]
fn journal_of_an_unknown_format_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("j");
    open(&path);
    let mut bytes = std::fs::read(&path).unwrap();
    // The format number follows the eight magic bytes.
    bytes[8] = 99;
    std::fs::write(&path, &bytes).unwrap();
    let error = Journal::<Line>::open(&path, "test").unwrap_err().to_string();
    assert!(error.contains("format 99"), "{error}");
    std::fs::write(&path, "hello, this is not a journal at all, is it?").unwrap();
    assert!(Journal::<Line>::open(&path, "test").is_err());
}

#[test]
fn journal_accepts_appends_after_compaction() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("j");
    let mut journal = open(&path).journal;
    for _ in 0..100 {
        journal.append(&[line("history")]).unwrap();
    }
    journal.compact(&[line("state")], "test").unwrap();
    journal.append(&[line("next")]).unwrap();
    assert_eq!(open(&path).records, [line("state"), line("next")]);
}
