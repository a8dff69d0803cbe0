//! Stores the load history and the forecast model on disk. Writes are not synced: the page cache survives
//! kill -9, and an error only loses advice, never a decision.
//!
//! After its header, a history file holds two ring buffers of fixed-size slots. A step is the time unit of
//! load data.

use std::fs::{File, OpenOptions};
use std::io::Read;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use codeco_learning::forecaster::Forecaster;
use codeco_learning::history::{History, RINGS_LEN, SlotWrite};
use codeco_protocol::atomic_file::{self, Durability};
use codeco_protocol::gossip::ModelFact;
use codeco_protocol::wire::{self, WireMessage as _};

const MAGIC: &[u8; 8] = b"cdcoLD01";
/// Size of the header: the magic and the step length.
const HEADER_LEN: usize = 12;

/// The file that stores a load history.
#[derive(Debug)]
pub struct HistoryFile {
    file: File,
}

impl HistoryFile {
    /// Opens or creates the file and returns its history. A file with another step length or format is reset.
    ///
    /// # Errors
    /// Any I/O error.
    pub fn open(path: &Path, step_ms: u32) -> std::io::Result<(Self, History)> {
        let mut file = OpenOptions::new().create(true).read(true).write(true).truncate(false).open(path)?;
        let mut bytes = Vec::with_capacity(HEADER_LEN + RINGS_LEN);
        (&mut file).take((HEADER_LEN + RINGS_LEN) as u64).read_to_end(&mut bytes)?;
        let header = [&MAGIC[..], &step_ms.to_le_bytes()].concat();
        let history = match bytes.strip_prefix(header.as_slice()) {
            Some(rings) => History::restore(step_ms, rings),
            None => {
                if !bytes.is_empty() {
                    tracing::warn!(file = %path.display(), "the load history has another step length or is damaged; it starts anew");
                }
                file.set_len(0)?;
                file.write_all_at(&header, 0)?;
                file.set_len((HEADER_LEN + RINGS_LEN) as u64)?;
                History::new(step_ms)
            }
        };
        Ok((Self { file }, history))
    }

    /// Writes slots.
    ///
    /// # Errors
    /// Any I/O error; the history in memory is unaffected.
    pub fn write(&self, writes: &[SlotWrite]) -> std::io::Result<()> {
        writes
            .iter()
            .try_for_each(|write| self.file.write_all_at(&write.bytes, HEADER_LEN as u64 + write.offset))
    }
}

/// Reads a file up to `limit` bytes. A longer one is cut, and so fails to decode.
pub(super) fn read_at_most(path: &Path, limit: usize) -> std::io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    File::open(path)?.take(limit as u64).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Saves a model for use while no hub is reachable.
///
/// # Errors
/// A description of the failure; the previously saved model is left intact.
pub fn save_model(path: &Path, fact: &ModelFact) -> Result<(), String> {
    let bytes = wire::encode(fact).map_err(|e| e.to_string())?;
    atomic_file::replace(path, &bytes, atomic_file::ORDINARY, Durability::Unsynced).map_err(|e| e.to_string())
}

/// Loads and validates the saved model, if there is one.
///
/// # Errors
/// A description of the problem if the file exists but holds no valid model.
pub fn load_model(path: &Path) -> Result<Option<ModelFact>, String> {
    let Ok(file) = File::open(path) else { return Ok(None) };
    let refused = |e: &dyn std::fmt::Display| format!("{}: {e}", path.display());
    let mut bytes = Vec::new();
    // One byte more than the maximum, so that an oversized file fails to decode.
    let limit = (ModelFact::MAX_LEN + wire::ENVELOPE_LEN + 1) as u64;
    file.take(limit).read_to_end(&mut bytes).map_err(|e| refused(&e))?;
    let fact: ModelFact = wire::decode(&bytes).map_err(|e| refused(&e))?;
    Forecaster::decode(&fact).map_err(|e| refused(&e))?;
    Ok(Some(fact))
}

#[cfg(test)]
mod tests {
    use codeco_protocol::units::WallTime;

    use super::*;
    use codeco_learning::forecaster::WEIGHTS;
    use codeco_learning::history::LoadSample;

    #[test]
    fn history_file_survives_reopening_and_resets_for_another_step_length() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("history");
        let (file, mut history) = HistoryFile::open(&path, 600).unwrap();
        // Fifty steps of 600 ms, with a measurement every 10 ms.
        for at in 0..3_000_u64 {
            let writes = history.add(WallTime(at * 10), LoadSample { cpu: 700, ..LoadSample::default() });
            file.write(&writes).unwrap();
        }
        // Nothing is closed or synced, as after kill -9.
        let (_, reopened) = HistoryFile::open(&path, 600).unwrap();
        assert_eq!(reopened.step(40).map(|m| m.cpu), Some(700));
        assert_eq!(std::fs::metadata(&path).unwrap().len(), (HEADER_LEN + RINGS_LEN) as u64);
        let (_, other) = HistoryFile::open(&path, 1_200).unwrap();
        assert_eq!(other, History::new(1_200));
    }

    #[test]
    fn saved_model_is_read_back_unless_damaged() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("model");
        assert_eq!(load_model(&path), Ok(None));
        let (artefact, checksum) = Forecaster::new(vec![0.5; WEIGHTS]).unwrap().encode().unwrap();
        let fact = ModelFact {
            version: 3,
            artefact,
            checksum,
            at: WallTime(1),
            windows: 10,
            nodes: 2,
            step_ms: 600,
            losses: vec![("model".into(), 5)],
            activity: "waits".into(),
        };
        save_model(&path, &fact).unwrap();
        assert_eq!(load_model(&path), Ok(Some(fact)));
        let mut bytes = std::fs::read(&path).unwrap();
        // A byte among the weights.
        bytes[4_000] ^= 1;
        std::fs::write(&path, bytes).unwrap();
        assert!(load_model(&path).unwrap_err().contains("checksum"));
    }
}
