//! Fuzz targets for the socket between agent and guard, and for the answers of probes and of the kernel.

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

/// Finds the user that an image names in its own accounts.
pub(crate) mod image_accounts {
    pub(crate) fn run(data: &[u8]) {
        codeco_node_agent::guard::hostile::image_accounts(&String::from_utf8_lossy(data));
    }

    pub(crate) fn seeds() -> Vec<Vec<u8>> {
        vec![b"web:staff\nweb:x:33:34::/srv:\nstaff:x:50:web,db\n".to_vec(), b"7:4294967295\n".to_vec()]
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

/// Reads the answers of `sock_diag` and of nftables.
pub(crate) mod kernel_answers {
    pub(crate) fn run(data: &[u8]) {
        std::hint::black_box(codeco_actors::netma::channels::read_diagnosis(data));
        codeco_node_agent::guard::hostile::nftables_answer(data);
    }

    fn attribute(kind: u16, value: &[u8]) -> Vec<u8> {
        let len = u16::try_from(4 + value.len()).unwrap_or(0);
        [&len.to_ne_bytes()[..], &kind.to_ne_bytes(), value].concat()
    }

    pub(crate) fn seeds() -> Vec<Vec<u8>> {
        let socket = [&[0; 4][..], &20_u16.to_ne_bytes(), &[1; 82]].concat();
        let diagnosis = [socket, attribute(7, &[1; 36]), attribute(21, &[2; 8])].concat();
        vec![diagnosis, attribute(3, &attribute(1, &attribute(5, &[0; 8])))]
    }
}
