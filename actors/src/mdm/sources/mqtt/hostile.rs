//! The entry for fuzzing what a broker sends.

use bytes::BytesMut;
use codeco_protocol::ids::MemberId;
use codeco_protocol::sources::{NODE_SOURCES_MAX, SOURCE_TEXT_MAX};
use codeco_protocol::units::{BootTime, Micros, WallTime};
use rumqttc::{Publish, QoS};

use super::broker::Broker;
use super::topics::Filter;
use super::watcher::Watcher;
use crate::mdm::sources::moment::Moment;

/// Bytes that arrive in each second.
const PIECE_BYTES: usize = 9;

/// Passes `bytes` to a watcher of plain topics and to one of Sparkplug.
///
/// # Panics
/// If a report is out of its bounds.
pub fn broker_stream(bytes: &[u8]) {
    for filter in [Filter::Plain("#".into()), Filter::Sparkplug("spBv1.0/+/+/+/#".into())] {
        let broker = Broker { host: "broker".into(), port: 1883, is_tls: false };
        let mut watcher = Watcher::new(MemberId(1), filter, broker, Micros::from_secs(3));
        let mut now = Moment { boot: BootTime(0), wall: WallTime(1) };
        let mut output = BytesMut::new();
        let mut result = watcher.handle_connected(now, "codeco".into(), None, &mut output);
        for piece in bytes.chunks(PIECE_BYTES) {
            now.boot = now.boot + Micros::from_secs(1);
            result = result
                .and_then(|()| watcher.handle_bytes(now, piece, &mut output))
                .and_then(|_| watcher.handle_tick(now, &mut output));
        }
        let sources = watcher.take_report().unwrap_or_default().sources;
        assert!(sources.len() <= NODE_SOURCES_MAX);
        assert!(sources.is_sorted_by(|a, b| a.id < b.id));
        assert!(
            sources.iter().all(|source| !source.id.is_empty() && source.address.len() <= SOURCE_TEXT_MAX)
        );
    }
}

/// Returns a valid input of [`broker_stream`].
#[must_use]
pub fn broker_samples() -> Vec<Vec<u8>> {
    // The answers to CONNECT and to three pings, a message that fills their piece, and the answer to SUBSCRIBE.
    let mut stream = BytesMut::from(&b"\x20\x02\0\0\xd0\0\xd0\0\xd0\0\x30\x06\0\x04line\x90\x03\0\x01\0"[..]);
    for topic in ["line/7", "spBv1.0/g/NBIRTH/n", "spBv1.0/g/DDATA/n/d", "spBv1.0/g/NDEATH/n"] {
        let message = Publish::new(topic, QoS::AtMostOnce, b"\x12\x09\x0a\x05bdSeq\x58\x01".to_vec());
        // It fails only for a missing identifier, which QoS 0 does not need.
        let _ = message.write(&mut stream);
        stream.extend_from_slice(b"\xd0\0");
    }
    vec![stream.to_vec()]
}
