//! The versions on disk: one file each, numbered by arrival. A lead's own versions and a hub's may have the same
//! number, if they were made while the two were apart.

use std::path::{Path, PathBuf};

use codeco_protocol::atomic_file::{self, Durability};
use codeco_protocol::gossip::StoredModel;

use super::Version;
use crate::pdlc::store::read_at_most;

/// Number of versions that a member keeps.
const VERSIONS_MAX: usize = 8;

#[derive(Debug)]
pub(super) struct Files(pub(super) PathBuf);

fn read(path: &Path) -> Result<Version, String> {
    let bytes = read_at_most(path, StoredModel::LEN_MAX).map_err(|error| error.to_string())?;
    let (fact, signed) = StoredModel::from_bytes(&bytes)?;
    Version::join(fact, signed)
}

impl Files {
    /// Returns the numbers of the files, newest first.
    fn numbers(&self) -> Vec<u64> {
        let entries = std::fs::read_dir(&self.0).into_iter().flatten().flatten();
        let mut numbers: Vec<u64> =
            entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok()).collect();
        numbers.sort_unstable_by(|left, right| right.cmp(left));
        numbers
    }

    /// Reads the versions, newest first.
    pub(super) fn versions(&self) -> impl Iterator<Item = Version> {
        self.numbers().into_iter().take(VERSIONS_MAX).filter_map(|number| {
            let path = self.0.join(number.to_string());
            read(&path)
                .inspect_err(|why| tracing::warn!(path = %path.display(), %why, "a model is left out"))
                .ok()
        })
    }

    /// Adds a version, and removes the oldest beyond the limit.
    pub(super) fn add(&self, version: &Version) -> Result<(), String> {
        std::fs::create_dir_all(&self.0).map_err(|error| format!("{}: {error}", self.0.display()))?;
        let numbers = self.numbers();
        let path = self.0.join(numbers.first().map_or(1, |newest| newest.saturating_add(1)).to_string());
        let bytes = StoredModel::to_bytes(&version.fact, &version.signed)?;
        atomic_file::replace(&path, &bytes, atomic_file::ORDINARY, Durability::Unsynced)
            .map_err(|it| it.to_string())?;
        for number in numbers.iter().skip(VERSIONS_MAX - 1) {
            // A file that stays is not read, and is tried again with the next version.
            let _ = std::fs::remove_file(self.0.join(number.to_string()));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::version::tests::version;
    use super::*;

    #[test]
    fn last_eight_versions_are_kept_in_the_order_of_arrival_and_a_damaged_one_is_left_out() {
        let folder = tempfile::tempdir().unwrap();
        let files = Files(folder.path().join("models"));
        let kept = || files.versions().map(|it| it.card.version).collect::<Vec<_>>();
        for number in (1..=9).chain([4]) {
            files.add(&version(number, 0.5)).unwrap();
        }
        assert_eq!(kept(), [4, 9, 8, 7, 6, 5, 4, 3]);
        assert_eq!(files.numbers().len(), VERSIONS_MAX);
        let mut bytes = std::fs::read(files.0.join("9")).unwrap();
        bytes[4_000] ^= 1;
        std::fs::write(files.0.join("9"), bytes).unwrap();
        assert_eq!(kept(), [4, 8, 7, 6, 5, 4, 3]);
    }
}
