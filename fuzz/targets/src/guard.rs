//! Fuzz target for the socket between agent and guard.

/// Parses a message stream in either direction.
pub(crate) mod guard_messages {
    use codeco_node_agent::guard::hostile::{guard_samples, guard_stream};

    use crate::samples;

    pub(crate) fn run(data: &[u8]) {
        guard_stream(data);
    }

    pub(crate) fn seeds() -> Vec<Vec<u8>> {
        guard_samples(&samples::workload()).to_vec()
    }
}
