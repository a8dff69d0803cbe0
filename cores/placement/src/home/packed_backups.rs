//! The bytes of a backup. One that would be too large is *packed*: of neighbouring replicas whose records differ only
//! in the index, as those of a cluster's spares do, it has the first and their number.
//!
//! Earlier releases cannot read a packed backup, so it is written only if there would otherwise be none.

use bincode::{Decode, Encode};
use codeco_protocol::ids::ReplicaId;
use codeco_protocol::wire::{self, Opaque, WireError, WireMessage};

use super::{AppRecords, HomeRecord};

/// Maximum number of records that repetitions stand for: those of some 30,000 replicas.
const REPEATED_MAX: usize = 1 << 17;
/// Maximum number of records of a replica that is repeated.
const RECORDS_PER_REPLICA_MAX: usize = 16;

#[derive(Debug, Encode, Decode)]
struct PackedRecords(Vec<Stretch>);

/// The records of one replica, or one record that is about none.
#[derive(Debug, Encode, Decode)]
struct Stretch {
    records: Vec<HomeRecord>,
    /// The number of following indices that have the same records.
    repeats: u32,
}

impl WireMessage for PackedRecords {
    const KIND: u16 = 38;
    const MAX_LEN: usize = AppRecords::MAX_LEN;
    codeco_protocol::codec!();
}

impl HomeRecord {
    /// Returns the replica of a record about its pin or its mandates. These records are small.
    pub fn replica_mut(&mut self) -> Option<&mut ReplicaId> {
        match self {
            Self::Pinned { replica, .. }
            | Self::Mandated { replica, .. }
            | Self::Bounded { replica, .. }
            | Self::Offered { replica, .. }
            | Self::Rolling { replica, .. }
            | Self::Lost { replica, .. }
            | Self::Recalling { replica, .. }
            | Self::HandedBack { replica, .. } => Some(replica),
            _ => None,
        }
    }
}

impl Stretch {
    /// Returns the records of the replica that comes `offset` indices after the first, if there can be one.
    fn repeated(&self, offset: u32) -> Option<Vec<HomeRecord>> {
        let shifted = |record: &HomeRecord| {
            let mut record = record.clone();
            let replica = record.replica_mut()?;
            replica.index = replica.index.checked_add(offset)?;
            Some(record)
        };
        let is_repeatable = (1..=RECORDS_PER_REPLICA_MAX).contains(&self.records.len());
        is_repeatable.then(|| self.records.iter().map(shifted).collect())?
    }
}

impl PackedRecords {
    fn of(records: Vec<HomeRecord>) -> Self {
        let mut groups: Vec<(Option<ReplicaId>, Vec<HomeRecord>)> = Vec::new();
        for mut record in records {
            let replica = record.replica_mut().cloned();
            match groups.last_mut().filter(|(last, _)| replica.is_some() && *last == replica) {
                Some((_, group)) => group.push(record),
                None => groups.push((replica, vec![record])),
            }
        }
        let mut stretches: Vec<Stretch> = Vec::new();
        let mut repeated = 0;
        for (_, records) in groups {
            let last = stretches.last_mut().filter(|_| repeated + records.len() <= REPEATED_MAX);
            match last.filter(|last| last.repeated(last.repeats + 1).as_ref() == Some(&records)) {
                Some(last) => {
                    last.repeats += 1;
                    repeated += records.len();
                }
                None => stretches.push(Stretch { records, repeats: 0 }),
            }
        }
        Self(stretches)
    }

    /// Returns `None` for repetitions that no home writes.
    fn unpacked(self) -> Option<Vec<HomeRecord>> {
        let mut records = Vec::new();
        let mut repeated = 0;
        for stretch in self.0 {
            records.extend_from_slice(&stretch.records);
            for offset in 1..=stretch.repeats {
                repeated += stretch.records.len();
                records.extend(stretch.repeated(offset).filter(|_| repeated <= REPEATED_MAX)?);
            }
        }
        Some(records)
    }
}

impl AppRecords {
    /// Encodes the records as a backup.
    ///
    /// # Errors
    /// [`WireError::TooLong`] if they are too large even when packed.
    pub fn into_backup(mut self) -> Result<Opaque, WireError> {
        if let Ok(bytes) = wire::encode(&self) {
            return Ok(Opaque(bytes));
        }
        // A rollout must not cost a large application its backup.
        self.0.retain(|record| !super::last_good::is_kept_by(record));
        wire::encode(&self).or_else(|_| wire::encode(&PackedRecords::of(self.0))).map(Opaque)
    }

    /// Decodes a backup.
    ///
    /// # Errors
    /// A [`WireError`] that describes the problem with the bytes.
    pub fn from_backup(bytes: &[u8]) -> Result<Self, WireError> {
        let kind = wire::kind_of(bytes)?;
        if kind != PackedRecords::KIND {
            return wire::decode(bytes);
        }
        let records = wire::decode::<PackedRecords>(bytes)?.unpacked();
        records
            .map(Self)
            .ok_or_else(|| WireError::Undecodable { kind, detail: "it repeats too much".to_owned() })
    }
}

#[cfg(test)]
mod tests {
    use codeco_protocol::ids::{AppUid, ServiceName};
    use codeco_protocol::token::MandateId;

    use super::*;

    fn handed_back(index: u32, mandate: u64) -> HomeRecord {
        let replica = ReplicaId { app: AppUid(1), service: ServiceName::new("s").unwrap(), index };
        HomeRecord::HandedBack { replica, mandate: MandateId(mandate) }
    }

    #[test]
    fn packed_records_unpack_to_the_same_around_gaps_and_differences() {
        let mut records = vec![HomeRecord::Deleting { app: AppUid(1) }; 2];
        records.extend(
            [(0, 1), (1, 1), (2, 1), (3, 2), (5, 2), (6, 2), (6, 3)].map(|it| handed_back(it.0, it.1)),
        );
        let packed = PackedRecords::of(records.clone());
        assert_eq!(packed.0.iter().map(|stretch| stretch.repeats).collect::<Vec<_>>(), [0, 0, 2, 0, 0, 0]);
        assert_eq!(AppRecords::from_backup(&wire::encode(&packed).unwrap()).unwrap().0, records);
    }

    #[test]
    fn small_backup_has_the_bytes_of_earlier_releases() {
        let records = AppRecords(vec![handed_back(0, 1), handed_back(1, 1)]);
        assert_eq!(records.clone().into_backup().unwrap().0, wire::encode(&records).unwrap());
    }

    #[test]
    fn repetitions_that_no_home_writes_are_refused() {
        for (records, repeats) in [
            (vec![handed_back(0, 1)], u32::MAX),
            (vec![handed_back(u32::MAX, 1)], 1),
            (vec![HomeRecord::Deleting { app: AppUid(1) }], 1),
            (vec![], u32::MAX),
        ] {
            let bytes = wire::encode(&PackedRecords(vec![Stretch { records, repeats }])).unwrap();
            assert!(matches!(AppRecords::from_backup(&bytes), Err(WireError::Undecodable { .. })));
        }
    }
}
