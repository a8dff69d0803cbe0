//! Fuzz target for what a scaler stores.

/// The byte form of a history of loads.
pub(crate) mod load_history {
    use codeco_learning::scaling::{HISTORY_BYTES_MAX, History, STEPS_PER_DAY, Scaler, Situation};
    use codeco_protocol::api::ScalingMode;

    /// Histories up to this length are also replayed.
    const REPLAYED_STEPS_MAX: usize = 64;

    pub(crate) fn run(data: &[u8]) {
        let _ = History::from_bytes(data);
        // A mutation would never pass the checksum by itself.
        let sealed = [data, &crc32fast::hash(data).to_le_bytes()].concat();
        let Ok(history) = History::from_bytes(&sealed) else { return };
        let bytes = history.to_bytes();
        assert!(bytes.len() <= HISTORY_BYTES_MAX);
        assert_eq!(History::from_bytes(&bytes).as_ref(), Ok(&history), "round trip");
        if history.steps_known() <= REPLAYED_STEPS_MAX {
            let now =
                Situation { count: 3, ready: 3, floor: 1, ceiling: 9, target: 0.8, mode: ScalingMode::Ahead };
            let mut scaler = Scaler::from_history(&history, &now);
            let verdict = scaler.step(history.last_step().unwrap_or(0) + 1, Some(2.0), &now);
            assert!((1..=9).contains(&verdict.count));
        }
    }

    pub(crate) fn seeds() -> Vec<Vec<u8>> {
        let seed = |steps: [u64; 4]| {
            let mut history = History::default();
            history.note_start(4.5);
            steps.into_iter().zip([0.0, 7.2, 7.5, 9e5]).for_each(|(step, load)| history.record(step, load));
            let mut bytes = history.to_bytes();
            bytes.truncate(bytes.len() - size_of::<u32>());
            bytes
        };
        vec![seed([10, 11, 12, 20]), seed([0, 4, STEPS_PER_DAY - 1, STEPS_PER_DAY])]
    }
}
