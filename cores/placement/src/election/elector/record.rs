//! The journal records of the elector (a member's part in the election), and their encoding for replication:
//! single entries, or snapshots split into pages of one message each.

use bincode::{Decode, Encode};
use codeco_protocol::election::{PAGE_BYTES_MAX, PAGES_MAX, Position};
use codeco_protocol::ids::Incarnation;
use codeco_protocol::token::Term;
use codeco_protocol::wire::{self, ENVELOPE_LEN, Opaque, WireError, WireMessage};

use super::super::electorate::{Electorate, Voter};
use crate::extensions::{ExtensionChange, JournalledExtensions};
use crate::lead::LeadRecord;

/// An entry of the log that is replicated to a majority of the voters. Variants are append-only.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Encode, Decode)]
pub enum Entry {
    /// A record of the lead.
    Lead(LeadRecord),
    /// The new electorate.
    Electorate(Electorate),
}

/// One record of an elector's journal. Its variants and their fields are fixed; new state goes into `Extended`.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Encode, Decode)]
pub enum ElectionRecord {
    /// Starts an incarnation of this journal. Always the first record.
    Incarnation(Incarnation),
    /// The vote was given for this term.
    Promised(Term),
    /// Part of a snapshot.
    Page {
        /// The position of the snapshot's last record.
        at: Position,
        /// The page number, from zero.
        number: u32,
        /// A chunk of the concatenated encoded entries. An entry may span pages.
        bytes: Opaque,
    },
    /// All pages of a snapshot have arrived. The snapshot replaces the previous state.
    Installed {
        /// The position of the snapshot's last record.
        at: Position,
        /// The number of pages.
        pages: u32,
    },
    /// This member was elected for a new term. Its current state is the term's first snapshot.
    Elected(Term),
    /// The next entry.
    Appended {
        /// The entry's position.
        at: Position,
        /// The entry.
        entry: Entry,
    },
    /// A later version's record about this voter alone, which is not replicated; see [`crate::extensions`].
    Extended(ExtensionChange),
}

// `KIND` tags the type of an encoded record: never reuse a number. `MAX_LEN` is in bytes.
impl WireMessage for ElectionRecord {
    const KIND: u16 = 35;
    /// One KiB more than an `Entry`, which a record may contain.
    const MAX_LEN: usize = 513 << 10;
    codeco_protocol::codec!();
}

impl WireMessage for Entry {
    const KIND: u16 = 36;
    const MAX_LEN: usize = 512 << 10;
    codeco_protocol::codec!();
}

/// Returns the initial journal of a member that founds its cluster's electorate as the only voter. `records`
/// are those of a previous lead, if there was one.
#[must_use]
pub fn founding_journal(voter: Voter, records: Vec<LeadRecord>) -> Vec<ElectionRecord> {
    let mut journal = vec![ElectionRecord::Incarnation(voter.incarnation)];
    journal.extend(snapshot_records(Position::default(), &Electorate::of_one(voter), records));
    journal
}

/// Encodes a whole state as journal records.
pub(super) fn snapshot_records(
    at: Position,
    electorate: &Electorate,
    records: Vec<LeadRecord>,
) -> Vec<ElectionRecord> {
    let pages = to_pages(electorate, records);
    let count = u32::try_from(pages.len()).unwrap_or(u32::MAX);
    let mut journal: Vec<ElectionRecord> =
        (0..).zip(pages).map(|(number, bytes)| ElectionRecord::Page { at, number, bytes }).collect();
    journal.push(ElectionRecord::Installed { at, pages: count });
    journal
}

/// Encodes the electorate and the records, and splits them into pages.
pub(super) fn to_pages(electorate: &Electorate, records: Vec<LeadRecord>) -> Vec<Opaque> {
    let entries =
        std::iter::once(Entry::Electorate(electorate.clone())).chain(records.into_iter().map(Entry::Lead));
    // Encoding cannot fail: these records were within the size limit when they were written.
    let bytes = entries.filter_map(|entry| wire::encode(&entry).ok()).collect::<Vec<_>>().concat();
    bytes.chunks(PAGE_BYTES_MAX).map(|page| Opaque(page.to_vec())).collect()
}

/// An error in decoding a snapshot.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PageError {
    /// An entry does not decode.
    #[error("an entry of a snapshot: {0}")]
    Wire(String),
    /// The electorate is missing or invalid.
    #[error("a snapshot begins with {0}, expected an electorate of one to five members, each listed once")]
    Electorate(&'static str),
    /// Too large.
    #[error("a snapshot of {0} pages, expected at most {PAGES_MAX}")]
    TooLong(usize),
}

/// Decodes a snapshot from its pages.
pub(super) fn from_pages(pages: &[Opaque]) -> Result<(Electorate, Vec<LeadRecord>), PageError> {
    if pages.len() > PAGES_MAX as usize {
        return Err(PageError::TooLong(pages.len()));
    }
    let bytes = pages.iter().map(|page| &**page).collect::<Vec<_>>().concat();
    let mut rest = bytes.as_slice();
    let (mut electorate, mut records) = (None, Vec::new());
    while !rest.is_empty() {
        match next_entry(&mut rest).map_err(|e| PageError::Wire(e.to_string()))? {
            Entry::Electorate(found) if electorate.is_none() && records.is_empty() => {
                electorate = Some(found);
            }
            Entry::Electorate(_) => return Err(PageError::Electorate("two electorates")),
            Entry::Lead(record) => records.push(record),
        }
    }
    match electorate {
        Some(electorate) if electorate.is_valid() => Ok((electorate, records)),
        Some(_) => Err(PageError::Electorate("an impossible electorate")),
        None => Err(PageError::Electorate("no electorate")),
    }
}

/// Decodes the first entry of `rest`, and advances `rest` past it.
fn next_entry(rest: &mut &[u8]) -> Result<Entry, WireError> {
    let truncated = || WireError::Truncated { found: rest.len(), expected: ENVELOPE_LEN };
    let envelope = rest.get(..ENVELOPE_LEN).ok_or_else(truncated)?;
    // The envelope is the header of an encoded entry. Its bytes 4 to 7 are the length of the body.
    let len = u32::from_le_bytes([envelope[4], envelope[5], envelope[6], envelope[7]]) as usize;
    let end = ENVELOPE_LEN.saturating_add(len);
    let Some(frame) = rest.get(..end) else {
        return Err(WireError::Truncated { found: rest.len(), expected: end });
    };
    let entry = wire::decode(frame)?;
    *rest = &rest[end..];
    Ok(entry)
}

/// The state recovered from an elector's journal.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct RecoveredJournal {
    /// The journal's incarnation; `None` if the journal is empty.
    pub incarnation: Option<Incarnation>,
    /// The latest term voted for.
    pub promised: Term,
    /// The position of the last record.
    pub last: Position,
    /// The electorate; `None` if this member has never received one.
    pub electorate: Option<Electorate>,
    /// Records of leads, in order.
    pub records: Vec<LeadRecord>,
    /// The records of later versions about this voter.
    pub extensions: JournalledExtensions,
}

impl RecoveredJournal {
    /// Reads a journal. Incomplete snapshots are ignored.
    ///
    /// # Errors
    /// [`PageError`] if an installed snapshot cannot be decoded.
    pub fn read(journal: &[ElectionRecord]) -> Result<Self, PageError> {
        let mut recovered = Self::default();
        let mut partial_snapshot: Option<(Position, Vec<Opaque>)> = None;
        for record in journal {
            match record {
                ElectionRecord::Incarnation(incarnation) => recovered.incarnation = Some(*incarnation),
                ElectionRecord::Promised(term) => recovered.promised = *term,
                ElectionRecord::Extended(change) => recovered.extensions.apply(change),
                ElectionRecord::Page { at, number, bytes } => match &mut partial_snapshot {
                    // A page continues the snapshot, starts a new one, or is out of sequence and voids it.
                    Some((position, pages)) if position == at && pages.len() == *number as usize => {
                        pages.push(bytes.clone());
                    }
                    _ if *number == 0 => partial_snapshot = Some((*at, vec![bytes.clone()])),
                    _ => partial_snapshot = None,
                },
                ElectionRecord::Installed { at, pages } => {
                    let is_complete = |(position, collected): &(Position, Vec<_>)| {
                        position == at && collected.len() == *pages as usize
                    };
                    if let Some((_, pages)) = partial_snapshot.take().filter(is_complete) {
                        let (electorate, records) = from_pages(&pages)?;
                        recovered.last = *at;
                        recovered.electorate = Some(electorate);
                        recovered.records = records;
                    }
                }
                ElectionRecord::Elected(term) => {
                    recovered.promised = recovered.promised.max(*term);
                    recovered.last = Position { term: *term, sequence: 0 };
                }
                ElectionRecord::Appended { at, entry } => {
                    recovered.last = *at;
                    match entry {
                        Entry::Lead(record) => recovered.records.push(record.clone()),
                        Entry::Electorate(electorate) => recovered.electorate = Some(electorate.clone()),
                    }
                }
            }
        }
        Ok(recovered)
    }
}
