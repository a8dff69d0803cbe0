//! Joins the datagrams that a relay forwards. Those that have arrived in one batch leave in one call, as long as they
//! take the same hop; a call for each would be most of a relay's work.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use std::ops::Range;

use super::Hop;

/// The largest payload of one call: that of a UDP datagram over IPv4 (RFC 768, RFC 791).
const RUN_BYTES_MAX: usize = 65_507;

/// Neighbouring datagrams of a batch with one hop.
#[derive(Debug, PartialEq, Eq)]
pub(in super::super) struct Run {
    pub(in super::super) hop: Hop,
    /// Their place in the batch.
    pub(in super::super) bytes: Range<usize>,
    pub(in super::super) count: usize,
}

/// The run that may still grow.
#[derive(Debug)]
pub(in super::super) struct Convoy {
    open: Option<Run>,
    count_max: usize,
}

impl Convoy {
    /// Begins a batch of datagrams of `stride` bytes, for a socket that takes `segments_max` in one call.
    pub(in super::super) fn new(stride: usize, segments_max: usize) -> Self {
        Self { open: None, count_max: segments_max.min(RUN_BYTES_MAX / stride.max(1)) }
    }

    /// Adds the datagram at `place`. Returns the run before it, if the datagram cannot join that.
    pub(in super::super) fn add(&mut self, hop: Hop, place: Range<usize>) -> Option<Run> {
        match &mut self.open {
            Some(run) if run.hop == hop && run.bytes.end == place.start && run.count < self.count_max => {
                run.bytes.end = place.end;
                run.count += 1;
                None
            }
            open => open.replace(Run { hop, bytes: place, count: 1 }),
        }
    }

    /// Returns the last run.
    pub(in super::super) fn finish(self) -> Option<Run> {
        self.open
    }
}

#[cfg(test)]
mod tests {
    use super::super::HEADER_LEN;
    use super::*;

    fn runs(stride: usize, segments_max: usize, ports: &[Option<u16>]) -> Vec<(u16, usize, usize)> {
        let mut convoy = Convoy::new(stride, segments_max);
        let mut runs = Vec::new();
        for (index, port) in ports.iter().enumerate() {
            let Some(port) = port else { continue };
            let hop = Hop { to: ([192, 0, 2, 1], *port).into(), source: None, header: [0; HEADER_LEN] };
            runs.extend(convoy.add(hop, index * stride..(index + 1) * stride));
        }
        runs.extend(convoy.finish());
        runs.iter().map(|run| (run.hop.to.port(), run.bytes.start / stride, run.count)).collect()
    }

    #[test]
    fn run_ends_at_another_hop_at_a_dropped_datagram_and_at_the_limits_of_a_call() {
        let (one, two) = (Some(1), Some(2));
        assert_eq!(runs(100, 64, &[one, one, two, two, None, two]), [(1, 0, 2), (2, 2, 2), (2, 5, 1)]);
        assert_eq!(runs(100, 1, &[one, one]), [(1, 0, 1), (1, 1, 1)]);
        assert_eq!(runs(1_456, 64, &[one; 45]), [(1, 0, 44), (1, 44, 1)]);
        assert_eq!(runs(100, 64, &[None]), []);
    }
}
