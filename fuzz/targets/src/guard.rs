//! Fuzz targets for the socket between agent and guard, and for the answers to probes.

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

/// Follows the redirects with which a workload answers its probe.
pub(crate) mod probe_redirects {
    pub(crate) fn run(data: &[u8]) {
        codeco_node_agent::guard::hostile::probe_redirects(&String::from_utf8_lossy(data));
    }

    pub(crate) fn seeds() -> Vec<Vec<u8>> {
        let seeds = ["/app\n../a b/./c%20?d#e\n?f", "https://own:8443/a\n//user@own\nhttp://[::1]/"];
        seeds.map(|seed| seed.as_bytes().to_vec()).to_vec()
    }
}
