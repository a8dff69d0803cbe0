//! The sources of a copy, as its node tells them to it.

use std::collections::BTreeMap;

use crate::extension::{Content, numbers};
use crate::text::one_line;
use crate::workload::WorkloadSpec;

/// Beginning of the name of each variable that describes a source.
pub const ENV_SOURCE: &str = "CODECO_SOURCE";

/// The source for one need of a copy, as its node has found it at the copy's start.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct GivenSource {
    /// Name of the class.
    #[prost(string, tag = "1")]
    pub class: String,
    /// Id of the source; empty for a preference that is not met.
    #[prost(string, tag = "2")]
    pub id: String,
    /// Its address; may be empty.
    #[prost(string, tag = "3")]
    pub address: String,
    /// Path of its device file; may be empty.
    #[prost(string, tag = "4")]
    pub device: String,
    /// Its attributes.
    #[prost(btree_map = "string, string", tag = "5")]
    pub attributes: BTreeMap<String, String>,
    /// Inode of `device`, if that is a device of the kernel among the node's device files. Another device that
    /// takes the path later has another one.
    #[prost(uint64, optional, tag = "6")]
    pub inode: Option<u64>,
    /// The extended resource of which the source is a unit.
    #[prost(string, optional, tag = "7")]
    pub resource: Option<String>,
}

/// The sources of a copy, in the order of its needs. Only the copy's runtime stores them, so that a later life
/// of the agent knows what the copy was told.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct GivenSources {
    /// One for each need.
    #[prost(message, repeated, tag = "1")]
    pub list: Vec<GivenSource>,
}

impl Content for GivenSources {
    const NUMBER: u16 = numbers::GIVEN_SOURCES;
}

impl GivenSources {
    /// Returns the copy's variables. Each value is one line, and is meant literally.
    #[must_use]
    pub fn variables(&self) -> BTreeMap<String, String> {
        let prefix = |source: &GivenSource| format!("{ENV_SOURCE}_{}", name_part(&source.class));
        let mut variables = BTreeMap::new();
        let mut set = |name: String, value: &str| variables.insert(name, one_line(format_args!("{value}")));
        // Attributes come first, so that none of them replaces an id, an address or a path.
        for source in &self.list {
            for (name, value) in &source.attributes {
                set(format!("{}_{}", prefix(source), name_part(name)), value);
            }
        }
        let by_class = self.list.iter().map(|source| (prefix(source), source));
        let first = self.list.first().map(|source| (ENV_SOURCE.to_owned(), source));
        for (prefix, source) in by_class.chain(first) {
            set(format!("{prefix}_ID"), &source.id);
            set(format!("{prefix}_ADDRESS"), &source.address);
            set(format!("{prefix}_DEVICE"), &source.device);
        }
        variables
    }
}

/// Returns `text` as a shell allows it in the name of a variable.
fn name_part(text: &str) -> String {
    text.chars().map(|c| if c.is_ascii_alphanumeric() { c.to_ascii_uppercase() } else { '_' }).collect()
}

impl WorkloadSpec {
    /// Returns what the copy was told of its sources, if this is the specification that a runtime has.
    #[must_use]
    pub fn given_sources(&self) -> GivenSources {
        self.extensions.get().ok().flatten().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn variables_are_named_by_class_and_no_attribute_replaces_an_id_or_a_path() {
        let attributes = [("camera-id", "forged"), ("device", "/dev/sda"), ("line.no", "a\n\0b")];
        let front = GivenSource {
            class: "front".into(),
            id: "7".into(),
            device: "/dev/video0".into(),
            attributes: attributes.map(|(name, value)| (name.to_owned(), value.to_owned())).into(),
            ..GivenSource::default()
        };
        let camera = GivenSource {
            class: "front-camera".into(),
            id: "$(HOME)".into(),
            address: "rtsp://c".into(),
            ..GivenSource::default()
        };
        let variables = GivenSources { list: vec![front, camera] }.variables();
        let lines: Vec<String> = variables.iter().map(|(name, value)| format!("{name}={value}")).collect();
        let expected = [
            "CODECO_SOURCE_ADDRESS=",
            "CODECO_SOURCE_DEVICE=/dev/video0",
            "CODECO_SOURCE_FRONT_ADDRESS=",
            "CODECO_SOURCE_FRONT_CAMERA_ADDRESS=rtsp://c",
            "CODECO_SOURCE_FRONT_CAMERA_DEVICE=",
            "CODECO_SOURCE_FRONT_CAMERA_ID=$(HOME)",
            "CODECO_SOURCE_FRONT_DEVICE=/dev/video0",
            "CODECO_SOURCE_FRONT_ID=7",
            "CODECO_SOURCE_FRONT_LINE_NO=a\\n\\u0000b",
            "CODECO_SOURCE_ID=7",
        ];
        assert_eq!(lines, expected);
    }
}
