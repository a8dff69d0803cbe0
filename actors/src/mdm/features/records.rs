//! Reads the JSON files in which other programs list sources.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use std::collections::BTreeMap;
use std::path::{Component, Path};

use codeco_protocol::api::parse_rfc3339;
use codeco_protocol::passwords::{attribute_without_passwords, without_passwords};
use codeco_protocol::sources::{ATTRIBUTES_MAX, SOURCE_TEXT_MAX, Source, SourceState};
use codeco_protocol::units::WallTime;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer};
use serde_json::Value;

use super::LineError;

/// A source as a file states it, without its passwords.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Record {
    /// Name of its class.
    pub class: String,
    /// The source, in the state that the file claims.
    pub source: Source,
    /// The writer's time of the last data.
    pub last_data: Option<WallTime>,
    /// The time from which the record no longer counts.
    pub expires: Option<WallTime>,
}

/// Every check is part of deserializing, because serde_json then adds the line to its error.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase", expecting = "an object with `class` and `id`")]
struct Written {
    class: Name,
    id: Name,
    attributes: Option<Attributes>,
    address: Option<Text>,
    device: Option<Text>,
    state: Option<State>,
    last_data: Option<Time>,
    expires: Option<Time>,
}

/// A bounded text. A number or a Boolean counts as its spelling.
struct Text(String);
/// A text that is not empty.
struct Name(String);
struct Attributes(BTreeMap<String, String>);
struct State(SourceState);
struct Time(WallTime);

impl<'de> Deserialize<'de> for Text {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = match Value::deserialize(deserializer)? {
            Value::String(text) => text.trim().to_owned(),
            plain @ (Value::Number(_) | Value::Bool(_)) => plain.to_string(),
            _ => return Err(D::Error::custom("expected a text")),
        };
        if text.len() > SOURCE_TEXT_MAX || text.contains(char::is_control) {
            let expected = format!("expected at most {SOURCE_TEXT_MAX} bytes without control characters");
            return Err(D::Error::custom(expected));
        }
        Ok(Self(text))
    }
}

impl<'de> Deserialize<'de> for Name {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let Text(text) = Text::deserialize(deserializer)?;
        if text.is_empty() {
            Err(D::Error::custom("expected a text that is not empty"))
        } else {
            Ok(Self(text))
        }
    }
}

impl<'de> Deserialize<'de> for Attributes {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let written = BTreeMap::<String, Text>::deserialize(deserializer)?;
        let is_name =
            |name: &String| (1..=SOURCE_TEXT_MAX).contains(&name.len()) && !name.contains(char::is_control);
        if written.len() > ATTRIBUTES_MAX || !written.keys().all(is_name) {
            return Err(D::Error::custom(format!(
                "expected at most {ATTRIBUTES_MAX} attributes, with names of 1 to {SOURCE_TEXT_MAX} bytes"
            )));
        }
        let hide = |(name, Text(value)): (String, Text)| {
            let value = attribute_without_passwords(&name, &value);
            (name, value)
        };
        Ok(Self(written.into_iter().map(hide).collect()))
    }
}

impl<'de> Deserialize<'de> for State {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        match Text::deserialize(deserializer)?.0.to_ascii_lowercase().as_str() {
            "fresh" => Ok(Self(SourceState::Fresh)),
            "stale" => Ok(Self(SourceState::Stale)),
            "gone" => Ok(Self(SourceState::Gone)),
            "unknown" => Ok(Self(SourceState::Unknown)),
            _ => Err(D::Error::custom("expected the state fresh, stale, gone or unknown")),
        }
    }
}

impl<'de> Deserialize<'de> for Time {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let time = parse_rfc3339(&Text::deserialize(deserializer)?.0);
        time.map(Self).ok_or_else(|| D::Error::custom("expected a time such as 2030-01-31T12:00:00Z"))
    }
}

/// Reads a file with one source or a list of them. `leads_out` tells if a link takes a path out of `dev_root`.
///
/// # Errors
/// The first mistake. No part of such a file counts, because it may be half written.
pub fn read_records(
    text: &str,
    dev_root: &Path,
    leads_out: impl Fn(&Path) -> bool,
) -> Result<Vec<Record>, LineError> {
    let written: Result<Vec<Written>, _> = if text.trim_start().starts_with('[') {
        serde_json::from_str(text)
    } else {
        serde_json::from_str(text).map(|one| vec![one])
    };
    let records: Vec<Record> = written.map_err(|error| line_error(&error))?.into_iter().map(record).collect();
    let is_allowed = |device: &Path| is_under(device, dev_root) && !leads_out(device);
    let mut devices = records.iter().map(|record| record.source.device.as_str());
    match devices.find(|device| !device.is_empty() && !is_allowed(Path::new(device))) {
        None => Ok(records),
        Some(device) => {
            // Some encoders escape slashes.
            let quoted = format!("\"{device}");
            let position = text.lines().position(|line| line.replace("\\/", "/").contains(&quoted));
            let message = format!("expected a device under {}, found {device:?}", dev_root.display());
            Err(LineError { line: position.unwrap_or(0) + 1, message })
        }
    }
}

fn is_under(path: &Path, root: &Path) -> bool {
    let is_plain = |rest: &Path| rest.components().all(|part| matches!(part, Component::Normal(_)));
    path.strip_prefix(root).is_ok_and(|rest| !rest.as_os_str().is_empty() && is_plain(rest))
}

fn record(written: Written) -> Record {
    let source = Source {
        id: written.id.0,
        state: written.state.map_or(SourceState::Fresh, |State(state)| state).into(),
        since_ms: 0,
        attributes: written.attributes.map_or_default(|Attributes(all)| all),
        address: written.address.map_or_default(|Text(address)| without_passwords(&address)),
        device: written.device.map_or_default(|Text(device)| device),
    };
    Record {
        class: written.class.0,
        source,
        last_data: written.last_data.map(|Time(time)| time),
        expires: written.expires.map(|Time(time)| time),
    }
}

fn line_error(error: &serde_json::Error) -> LineError {
    let text = error.to_string();
    let message = text.rsplit_once(" at line ").map_or(text.as_str(), |(message, _)| message);
    // serde quotes a text that stands in the wrong place, and that may be a password.
    let message =
        match message.strip_prefix("invalid type: string ").and_then(|it| it.rsplit_once(", expected ")) {
            Some((_, expected)) => format!("found a text, expected {expected}"),
            None => message.chars().take(SOURCE_TEXT_MAX).collect(),
        };
    LineError { line: error.line().max(1), message }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<Vec<Record>, LineError> {
        read_records(text, Path::new("/dev"), |path| path.ends_with("link"))
    }

    #[test]
    fn one_source_and_a_list_are_read_without_their_passwords() {
        let one = r#"{"class": "plc", "id": 7, "state": "Stale", "lastData": "1970-01-01T00:00:01Z", "expires": null,
            "address": "opc.tcp://me:hunter2@plc:4840", "device": "/dev/serial/by-id/a",
            "attributes": {"line": 2, "Password": "hunter2", "page": "http://c/?pwd=hunter2", "keys": "12"}}"#;
        let records = read(one).unwrap();
        assert_eq!(read(&format!("\n[{one}]")).unwrap(), records);
        let Record { source, last_data, .. } = &records[0];
        assert_eq!((source.id.as_str(), source.state()), ("7", SourceState::Stale));
        assert_eq!(*last_data, Some(WallTime(1_000)));
        assert_eq!([&source.attributes["line"], &source.attributes["keys"]], ["2", "12"]);
        assert!(!format!("{records:?}").contains("hunter2"), "{records:?}");
        assert_eq!(read("[]"), Ok(Vec::new()));
    }

    #[test]
    fn mistake_is_named_with_its_line() {
        let long = format!(r#""address": "{}""#, "a".repeat(SOURCE_TEXT_MAX + 1));
        for (field, expected) in [
            (r#""adress": "a""#, "unknown field `adress`"),
            (r#""state": "up""#, "fresh, stale, gone or unknown"),
            (r#""expires": "soon""#, "a time such as"),
            (r#""address": "a\nb""#, "control characters"),
            (long.as_str(), "at most 253 bytes"),
            (r#""attributes": "hunter2""#, "found a text, expected a map"),
            (r#""device": "/etc/shadow""#, "under /dev"),
            (r#""device": "\/dev\/..\/etc""#, "under /dev"),
            (r#""device": "/devices/a""#, "under /dev"),
            (r#""device": "/dev/""#, "under /dev"),
            (r#""device": "/dev/link""#, "under /dev"),
        ] {
            let error = read(&format!("[\n{{\"class\": \"c\",\n{field},\n\"id\": \"1\"}}]")).unwrap_err();
            assert!(error.line == 3 && error.message.contains(expected), "{field}: {error:?}");
        }
    }

    #[test]
    fn no_beginning_of_a_file_is_taken_for_the_whole() {
        let text = r#"[{"class": "c", "id": "1"}, {"class": "c", "id": "2"}]"#;
        assert!((0..text.len()).all(|length| read(&text[..length]).is_err()));
    }
}
