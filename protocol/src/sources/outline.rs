//! A node's sources, decoded as far as a list needs to order and sift them.
//!
//! Attributes, address and device are most of a source, and most queries want them of few sources. The messages here
//! read the bytes of [`NodeSources`], so their tags MUST be those of `fact`.

use std::collections::BTreeMap;

use prost::Message;
use prost::bytes::Bytes;

use super::{ClassReport, NodeSources, Source};
use crate::extension::{Content as _, Extensions};

#[derive(Message)]
struct PackedFact {
    #[prost(btree_map = "string, message", tag = "1")]
    classes: BTreeMap<String, PackedReport>,
}

#[derive(PartialEq, Message)]
struct PackedReport {
    #[prost(int32, tag = "1")]
    watch: i32,
    #[prost(int32, tag = "2")]
    reach: i32,
    #[prost(bytes = "bytes", repeated, tag = "3")]
    sources: Vec<Bytes>,
    #[prost(uint32, tag = "4")]
    left_out: u32,
    #[prost(string, tag = "5")]
    problem: String,
    #[prost(uint64, optional, tag = "6")]
    round_trip_us: Option<u64>,
    #[prost(bool, tag = "7")]
    exclusive: bool,
    #[prost(uint64, tag = "8")]
    stale_after_us: u64,
    #[prost(uint64, tag = "9")]
    settle_us: u64,
    #[prost(string, tag = "15")]
    broker: String,
}

#[derive(Message)]
struct Head {
    #[prost(string, tag = "1")]
    id: String,
    #[prost(int32, tag = "2")]
    state: i32,
    #[prost(uint64, tag = "3")]
    since_ms: u64,
}

/// The encoded sources of a node, by class.
#[derive(Debug, Default)]
pub struct PackedSources(BTreeMap<String, Vec<Bytes>>);

impl PackedSources {
    /// Decodes the source at a position in the report on a class.
    #[must_use]
    pub fn unpack(&self, class: &str, index: usize) -> Option<Source> {
        Source::decode(&self.0.get(class)?.get(index)?[..]).ok()
    }
}

/// Returns the [`NodeSources`] among `extensions` without attributes, addresses and devices, and the bytes that have them.
#[must_use]
pub fn outline(extensions: &Extensions) -> Option<(NodeSources, PackedSources)> {
    let extension = extensions.iter().find(|extension| extension.number == NodeSources::NUMBER)?;
    let mut fact = NodeSources::default();
    let mut packed = PackedSources::default();
    for (class, report) in PackedFact::decode(Bytes::copy_from_slice(&extension.bytes)).ok()?.classes {
        let mut sources = Vec::with_capacity(report.sources.len());
        for bytes in &report.sources {
            let Head { id, state, since_ms } = Head::decode(&bytes[..]).ok()?;
            sources.push(Source { id, state, since_ms, ..Source::default() });
        }
        let outline = ClassReport {
            watch: report.watch,
            reach: report.reach,
            sources,
            left_out: report.left_out,
            problem: report.problem,
            round_trip_us: report.round_trip_us,
            exclusive: report.exclusive,
            stale_after_us: report.stale_after_us,
            settle_us: report.settle_us,
            broker: report.broker,
            attributes_left_out: true,
        };
        packed.0.insert(class.clone(), report.sources);
        fact.classes.insert(class, outline);
    }
    Some((fact, packed))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn outline_and_packed_sources_add_up_to_the_fact() {
        let source = |id: &str| Source {
            id: id.to_owned(),
            state: 2,
            since_ms: 7,
            attributes: [("line".to_owned(), id.to_owned())].into(),
            address: "mqtt://broker:1883/a".to_owned(),
            device: "/dev/video0".to_owned(),
        };
        let whole = ClassReport {
            watch: 1,
            reach: 1,
            sources: vec![source("a"), source("b")],
            left_out: 3,
            problem: "refused".to_owned(),
            round_trip_us: Some(4),
            exclusive: true,
            stale_after_us: 5,
            settle_us: 6,
            broker: "broker:1883".to_owned(),
            attributes_left_out: false,
        };
        let extensions =
            Extensions::of(&NodeSources { classes: [("press".to_owned(), whole.clone())].into() });
        let (fact, packed) = outline(&extensions).unwrap();
        let report = fact.classes["press"].clone();
        assert_eq!(
            report.sources[1],
            Source { id: "b".to_owned(), state: 2, since_ms: 7, ..Source::default() }
        );
        let sources = (0..3).filter_map(|index| packed.unpack("press", index)).collect();
        assert_eq!(ClassReport { sources, attributes_left_out: false, ..report }, whole);
    }
}
