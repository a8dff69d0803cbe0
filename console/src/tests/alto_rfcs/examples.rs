//! Finds the example messages of HTTP in the text of an RFC.

use serde_json::Value;

/// A request or a response.
#[derive(Debug)]
pub(super) struct Message {
    /// The words of its first line.
    pub(super) start: Vec<String>,
    headers: Vec<String>,
    /// The lines after its headers, which may run on into prose.
    rest: Vec<String>,
}

/// A response, and the request before it if its section has one.
#[derive(Debug)]
pub(super) struct Example {
    pub(super) section: String,
    pub(super) request: Option<Message>,
    pub(super) response: Message,
}

/// A server-sent event.
#[derive(Debug)]
pub(super) struct Event {
    pub(super) kind: String,
    data: String,
}

/// Reads the JSON object with which `text` begins.
fn leading_object(text: &str) -> Option<Value> {
    serde_json::Deserializer::from_str(text).into_iter::<Value>().next()?.ok().filter(Value::is_object)
}

impl Event {
    /// Returns its document; `None` where an RFC has put dots in its place.
    pub(super) fn json(&self) -> Option<Value> {
        leading_object(&self.data)
    }
}

impl Message {
    /// Reads the message with which `lines` begin.
    pub(super) fn read(lines: &[&str]) -> Self {
        let mut lines = lines.iter().map(|line| line.trim().to_owned());
        let start = lines.next().unwrap().split(' ').map(str::to_owned).collect();
        // One example has an empty line before its headers.
        let headers =
            lines.by_ref().skip_while(String::is_empty).take_while(|line| !line.is_empty()).collect();
        Self { start, headers, rest: lines.filter(|line| !line.is_empty()).collect() }
    }

    /// Returns the value of a header, which may be folded over several lines.
    pub(super) fn header(&self, name: &str) -> Option<String> {
        let has_name = |line: &str| line.split_once(':').is_some_and(|(it, _)| it.eq_ignore_ascii_case(name));
        let mut lines = self.headers.iter().skip_while(|line| !has_name(line));
        let first = lines.next()?.split_once(':')?.1.trim().to_owned();
        Some(lines.take_while(|line| !line.contains(':')).fold(first, |value, line| value + line))
    }

    /// Returns its body, if that is JSON. One example has a comma before a closing brace.
    pub(super) fn json(&self) -> Option<Value> {
        leading_object(&self.rest.concat().replace(",}", "}"))
    }

    /// Returns the events in its body.
    pub(super) fn events(&self) -> Vec<Event> {
        let mut events = Vec::new();
        for line in &self.rest {
            if let Some(kind) = line.strip_prefix("event: ") {
                events.push(Event { kind: kind.to_owned(), data: String::new() });
            } else if let Some((event, data)) = events.last_mut().zip(line.strip_prefix("data:")) {
                event.data += data;
            }
        }
        events
    }
}

fn is_request(line: &str) -> bool {
    matches!(line.split_whitespace().collect::<Vec<_>>()[..], ["GET" | "POST", _, "HTTP/1.1"])
}

fn is_response(line: &str) -> bool {
    line.trim_start().starts_with("HTTP/1.1 ")
}

fn is_heading(line: &str) -> bool {
    line.starts_with(|c: char| c.is_ascii_digit())
}

/// Returns all examples in `text`.
pub(super) fn examples(text: &str) -> Vec<Example> {
    let is_margin = |line: &str| line.starts_with("RFC ") || (line.ends_with(']') && line.contains("[Page "));
    let lines: Vec<&str> = text.lines().filter(|line| !is_margin(line)).collect();
    let mut section = "";
    let mut request = None;
    let mut all = Vec::new();
    for part in lines.chunk_by(|_, next| !(is_heading(next) || is_request(next) || is_response(next))) {
        if is_request(part[0]) {
            assert!(request.replace(Message::read(part)).is_none(), "a request in {section} has no response");
        } else if is_response(part[0]) {
            all.push(Example {
                section: section.to_owned(),
                request: request.take(),
                response: Message::read(part),
            });
        } else if is_heading(part[0]) {
            assert!(request.is_none(), "a request in {section} has no response");
            section = part[0].split(' ').next().unwrap().trim_end_matches('.');
        }
    }
    all
}
