//! Fuzz targets for session frames, relayed packets and pulses.

/// Feeds a sequence of (sender, packet) datagrams to a relay and to a relayed endpoint.
pub(crate) mod relay_packets {
    use codeco_transport::hostile::{relayed, relayed_sample};

    use crate::input::{Input, Seed};

    pub(crate) fn run(data: &[u8]) {
        let mut input = Input::new(data);
        let mut datagrams = Vec::new();
        while !input.is_empty() && datagrams.len() < 256 {
            // Each datagram comes from one of six senders.
            datagrams.push((input.byte() % 6, input.piece()));
        }
        let _ = relayed(&datagrams);
    }

    pub(crate) fn seeds() -> Vec<Vec<u8>> {
        let inner = [0x40; 40];
        // One packet for the relay to forward, and one that has arrived at its endpoint.
        let onward = relayed_sample(3, true, 4, &inner);
        let arrived = relayed_sample(2, false, 9, &inner);
        // Each byte names the sender of the packet after it.
        let all = Seed::default().byte(3).piece(&onward).byte(2).piece(&arrived).byte(4).piece(&onward);
        vec![all.0, Seed::default().byte(3).piece(&onward).0, Seed::default().byte(2).piece(&arrived).0]
    }
}

/// Feeds a datagram to a connection that expects pulses.
pub(crate) mod pulses {
    use codeco_transport::hostile::pulse;

    pub(crate) fn run(data: &[u8]) {
        let (genuine, is_accepted) = pulse(data);
        assert_eq!(is_accepted, data == genuine, "only the genuine pulse is accepted");
    }

    pub(crate) fn seeds() -> Vec<Vec<u8>> {
        vec![pulse(&[]).0]
    }
}

/// Parses requests, responses, and the frames that carry them.
pub(crate) mod session_frames {
    use codeco_fabric::hostile::{session_answer, session_frame, session_request, session_samples};

    use crate::input::body;
    use crate::samples;

    pub(crate) fn run(data: &[u8]) {
        session_request(data);
        session_answer(data);
        session_frame(data);
    }

    pub(crate) fn seeds() -> Vec<Vec<u8>> {
        let batch = body(&samples::batch(vec![samples::control().swap_remove(0)]));
        [session_samples(&batch), session_samples(b"abc")].concat()
    }
}
