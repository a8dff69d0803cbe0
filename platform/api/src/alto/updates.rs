//! An update stream (RFC 8895): server-sent events with each resource whole, and then its changes.

use std::net::IpAddr;

use serde_json::{Map, Value, json};

use super::network::Network;
use super::request::{AltoError, Field};
use super::resources::Resource;

/// Maximum number of resources in one stream.
const SUBSTREAMS_MAX: usize = 8;
const CONTROL: &str = "application/alto-updatestreamcontrol+json";

#[derive(Debug)]
struct Substream {
    id: String,
    resource: Resource,
    input: Value,
    is_incremental: bool,
    /// The version that the client had at the start.
    tag: Value,
    sent: Option<Value>,
}

/// The state of one client's stream.
#[derive(Debug)]
pub struct UpdateStream {
    substreams: Vec<Substream>,
    client: IpAddr,
}

/// One event of a stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Update {
    /// The media type of `data` and, after a comma, the id that the client gave the resource.
    pub kind: String,
    /// A resource, a merge patch, or news about the stream itself.
    pub data: Value,
}

fn control(data: Value) -> Update {
    Update { kind: CONTROL.to_owned(), data }
}

/// Returns the merge patch (RFC 7396) from one document without nulls to another.
fn difference(before: &Value, after: &Value) -> Value {
    let (Some(before), Some(after)) = (before.as_object(), after.as_object()) else { return after.clone() };
    let removed = before.keys().filter(|key| !after.contains_key(*key)).map(|key| (key.clone(), Value::Null));
    let changed = after.iter().filter(|(key, value)| before.get(*key) != Some(value));
    let changed =
        changed.map(|(key, value)| (key.clone(), difference(before.get(key).unwrap_or(&Value::Null), value)));
    removed.chain(changed).collect::<Map<_, _>>().into()
}

impl UpdateStream {
    /// Reads a request. Returns the stream and its first events.
    ///
    /// # Errors
    /// The request, or the input for one of its resources, is wrong.
    pub fn open(
        network: &Network,
        request: &Value,
        client: IpAddr,
    ) -> Result<(Self, Vec<Update>), AltoError> {
        let (add, mut substreams) = (Field::root(request).get("add")?, Vec::new());
        let ids = add.typed(Value::as_object)?;
        // An empty object counts as none (§6.6).
        if ids.is_empty() {
            return Err(add.missing());
        }
        // An id becomes part of an event's name.
        let is_id = |id: &String| {
            (1..=64).contains(&id.len())
                && id.chars().all(|c| c.is_ascii_alphanumeric() || "-:@_".contains(c))
        };
        if ids.len() > SUBSTREAMS_MAX || !ids.keys().all(is_id) {
            return Err(add.invalid());
        }
        for id in ids.keys() {
            let fields = add.get(id)?;
            let resource = fields.get("resource-id")?.text(Resource::named)?;
            // A tag must stand for the input too (§6.7.1), and a filtered map has that of the whole one.
            let tag = if resource.takes_input() { Value::Null } else { fields.get("tag")?.value.clone() };
            substreams.push(Substream {
                id: id.clone(),
                resource,
                input: fields.get("input")?.value.clone(),
                is_incremental: *fields.get("incremental-changes")?.value != false,
                tag,
                sent: None,
            });
        }
        // A network map goes before the costs that depend on it.
        substreams.sort_by_key(|substream| substream.resource);
        let mut stream = Self { substreams, client };
        let mut first = vec![control(json!({ "control-uri": null }))];
        first.extend(stream.changes(network)?);
        Ok((stream, first))
    }

    /// Returns the events for all that has changed.
    ///
    /// # Errors
    /// An answer has grown too large.
    pub fn changes(&mut self, network: &Network) -> Result<Vec<Update>, AltoError> {
        let mut events = Vec::new();
        for Substream { id, resource, input, is_incremental, tag, sent } in &mut self.substreams {
            let answer = resource.answer(network, input, self.client)?;
            match sent {
                Some(sent) if *sent == answer => {}
                None if tag.is_string() && *tag == answer["meta"]["vtag"]["tag"] => {}
                Some(sent) if *is_incremental => {
                    let kind = format!("application/merge-patch+json,{id}");
                    events.push(Update { kind, data: difference(sent, &answer) });
                }
                _ => events
                    .push(Update { kind: format!("{},{id}", resource.media_type()), data: answer.clone() }),
            }
            *sent = Some(answer);
        }
        Ok(events)
    }

    /// Returns the last event.
    #[must_use]
    pub fn stop(self, why: &str) -> Update {
        let ids: Vec<_> = self.substreams.into_iter().map(|substream| substream.id).collect();
        control(json!({ "stopped": ids, "description": why }))
    }
}
