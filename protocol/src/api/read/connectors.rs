//! Reads the connector of a class of sources. No problem quotes a password.

use std::net::Ipv6Addr;

use super::placement::read_switch;
use super::source_class::read_selector_text;
use super::{Fields, Node};
use crate::api::selector::{LabelCondition, Selector};
use crate::passwords::without_passwords;
use crate::sources::{Connector, Mqtt, Probe, ProbeTarget, SOURCE_TEXT_MAX, Subsystem, Sysfs};

/// The fields of which a class has exactly one.
pub(super) const CONNECTORS: [&str; 9] =
    ["usb", "pci", "serial", "video", "folder", "resource", "labels", "mqtt", "probe"];
const PROBES: [&str; 4] = ["tcp", "http", "file", "prometheus"];
const USE_CREDENTIALS: &str = "every viewer can read a class, so put it into a file on the nodes, and name that folder in `credentials`";
const SECRET_FIELDS: [(&str, &str); 3] =
    [("username", USE_CREDENTIALS), ("password", USE_CREDENTIALS), ("token", USE_CREDENTIALS)];
/// Longest query of Prometheus, in bytes.
const QUERY_BYTES_MAX: usize = 2_048;

pub(super) fn read_connector(spec: &Fields<'_>) -> Option<Connector> {
    let (key, node) = exactly_one(spec, &CONNECTORS)?;
    match key {
        "usb" => read_sysfs(&node, Subsystem::Usb),
        "pci" => read_sysfs(&node, Subsystem::Pci),
        "serial" => read_sysfs(&node, Subsystem::Serial),
        "video" => read_sysfs(&node, Subsystem::Video),
        "folder" => read_folder(&node),
        "resource" => read_resource(&node).map(Connector::Resource),
        "labels" => read_selector_text(&node).map(Connector::Labels),
        "mqtt" => read_mqtt(&node).map(Connector::Mqtt),
        _ => read_probe(&node).map(Connector::Probe),
    }
}

/// Returns the one field of `keys` that is set, or reports that there are none or several.
fn exactly_one<'a>(fields: &Fields<'a>, keys: &[&'static str]) -> Option<(&'static str, Node<'a>)> {
    let mut given = keys.iter().filter_map(|key| Some((*key, fields.get(key)?)));
    let (parent, expected) = (&fields.node, format!("exactly one of {}", keys.join(", ")));
    let Some((first, node)) = given.next() else {
        let empty = fields.each().find(|(key, _)| keys.contains(&key.as_str()));
        let hint =
            empty.map(|(key, _)| format!("{key} has no value; an object without fields is written {{}}"));
        parent.report.add(&parent.path, "none of them", expected, hint);
        return None;
    };
    if let Some((second, other)) = given.next() {
        let hint = "write a class for each".to_owned();
        parent.report.add(&other.path, format!("both {first} and {second}"), expected, Some(hint));
        return None;
    }
    Some((first, node))
}

/// Reads a text, without the blanks around it, that `is_valid` accepts.
fn read_checked(node: &Node<'_>, expected: &str, is_valid: impl Fn(&str) -> bool) -> Option<String> {
    let text = node.text()?.trim().to_owned();
    if text.len() > SOURCE_TEXT_MAX {
        let found = format!("{} bytes", text.len());
        node.report.add(&node.path, found, format!("at most {SOURCE_TEXT_MAX}"), None);
        return None;
    }
    if text.contains(char::is_control) || !is_valid(&text) {
        node.report_expected(expected);
        return None;
    }
    Some(text)
}

/// Returns the node, unless its text has a user or a password in it.
pub(super) fn without_password<'n, 'a>(node: &'n Node<'a>) -> Option<&'n Node<'a>> {
    let text = node.value.as_str().unwrap_or_default();
    if without_passwords(text) == text {
        return Some(node);
    }
    let hint = Some(USE_CREDENTIALS.to_owned());
    node.report.add(&node.path, "a user, a password or a token", "an address without them", hint);
    None
}

fn read_sysfs(node: &Node<'_>, subsystem: Subsystem) -> Option<Connector> {
    let fields = node.object()?;
    fields.reject_unknown(&["vendor", "product", "class"], &[], &[]);
    let code =
        |key, lengths: &[usize], expected| fields.get(key).and_then(|it| read_hex(&it, lengths, expected));
    let id = "four hexadecimal digits, such as \"046d\", as lsusb and lspci -n print them";
    Some(Connector::Sysfs(Sysfs {
        subsystem,
        vendor: code("vendor", &[4], id),
        product: code("product", &[4], id),
        class: code("class", &[2, 4, 6], "two, four or six hexadecimal digits, such as \"0e\""),
    }))
}

fn read_hex(node: &Node<'_>, lengths: &[usize], expected: &str) -> Option<String> {
    let digits = |text: &str| {
        let text = text.to_ascii_lowercase();
        text.strip_prefix("0x").unwrap_or(&text).to_owned()
    };
    let is_valid = |text: &str| {
        let digits = digits(text);
        lengths.contains(&digits.len()) && digits.bytes().all(|byte| byte.is_ascii_hexdigit())
    };
    read_checked(node, expected, is_valid).map(|text| digits(&text))
}

fn read_folder(node: &Node<'_>) -> Option<Connector> {
    if !node.value.as_object().is_some_and(serde_json::Map::is_empty) {
        node.report_expected_with_hint("{}", "each agent names its folder with --features-dir");
        return None;
    }
    Some(Connector::Folder)
}

fn is_word(text: &str) -> bool {
    text.starts_with(|c: char| c.is_ascii_alphanumeric())
        && text.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.'))
}

fn read_resource(node: &Node<'_>) -> Option<String> {
    let is_valid =
        |text: &str| text.split_once('/').is_some_and(|(domain, name)| is_word(domain) && is_word(name));
    read_checked(node, "the name of an extended resource, such as nvidia.com/gpu", is_valid)
}

fn read_credentials(fields: &Fields<'_>) -> Option<String> {
    let node = fields.get("credentials")?;
    let name = node.value.as_str().filter(|name| name.len() <= SOURCE_TEXT_MAX && is_word(name));
    if name.is_none() {
        // The value is not quoted: whoever mistakes this field may have put a password here.
        let expected = "the name of a folder: letters, digits, '-', '_' and '.'";
        let hint = "the folder lies in each agent's --source-credentials".to_owned();
        node.report.add(&node.path, "a path or another value", expected, Some(hint));
    }
    name.map(ToOwned::to_owned)
}

fn is_host(host: &str) -> bool {
    let bracketed = host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
    bracketed.map_or_else(|| is_word(host), |address| address.parse::<Ipv6Addr>().is_ok())
}

fn is_host_and_port(text: &str) -> bool {
    let is_port = |port: &str| !port.starts_with('+') && port.parse::<u16>().is_ok_and(|port| port > 0);
    text.rsplit_once(':').is_some_and(|(host, port)| is_host(host) && is_port(port))
}

fn read_url(node: &Node<'_>) -> Option<String> {
    let is_valid = |url: &str| {
        let rest = url.strip_prefix("http://").or_else(|| url.strip_prefix("https://"));
        let authority = rest.and_then(|rest| rest.split(['/', '?', '#']).next());
        !url.contains(' ') && authority.is_some_and(|it| is_host(it) || is_host_and_port(it))
    };
    read_checked(without_password(node)?, "an http:// or https:// URL", is_valid)
}

/// Returns `true` for a topic filter of MQTT 3.1.1, section 4.7.1: a wildcard is a whole level, and `#` the last.
/// A level `*` is legal there, but is no wildcard, and is surely meant as one.
fn is_topic_filter(filter: &str) -> bool {
    let before_last = filter.strip_suffix("/#").unwrap_or(filter);
    let is_level = |level: &str| level == "+" || (level != "*" && !level.contains(['+', '#']));
    filter == "#" || (!filter.is_empty() && before_last.split('/').all(is_level))
}

fn read_topic(node: &Node<'_>) -> Option<String> {
    // A shared subscription (MQTT 5.0, section 4.8.2) gives each message to only one of its subscribers.
    if node.value.as_str().is_some_and(|topic| topic.trim_start().starts_with("$share/")) {
        let hint = "the watcher would take messages away from the other subscribers";
        node.report_expected_with_hint("a filter without $share", hint);
        return None;
    }
    let expected = "a topic filter such as line/+/press, in which + is a whole level and # the last one";
    read_checked(node, expected, is_topic_filter)
}

/// Reads a filter for the topics `spBv1.0/GROUP/TYPE/NODE[/DEVICE]` (Eclipse Sparkplug 3.0, chapter 4).
fn read_sparkplug_topic(node: &Node<'_>) -> Option<String> {
    let is_valid = |filter: &str| {
        let levels_min = if filter.ends_with('#') { 2 } else { 4 };
        let has_levels = (levels_min..=5).contains(&filter.split('/').count());
        filter.starts_with("spBv1.0/") && has_levels && is_topic_filter(filter)
    };
    read_checked(node, "a filter of Sparkplug B, such as spBv1.0/GROUP/#", is_valid)
}

fn read_mqtt(node: &Node<'_>) -> Option<Mqtt> {
    let fields = without_password(node)?.object()?;
    let known = ["broker", "brokerLabel", "topic", "sparkplug", "tls", "credentials"];
    fields.reject_unknown(&known, &[], &SECRET_FIELDS);
    let address = "HOST:PORT without a scheme, such as broker.local:1883";
    let broker = fields.require("broker", address);
    let broker = broker.and_then(|node| read_checked(without_password(&node)?, address, is_host_and_port));
    let switch = |key| fields.get(key).and_then(|node| read_switch(&node)).unwrap_or(false);
    let sparkplug = switch("sparkplug");
    let read_filter = if sparkplug { read_sparkplug_topic } else { read_topic };
    let topic = fields.require("topic", "a topic filter").and_then(|node| read_filter(&node));
    let is_key = |text: &str| {
        text.parse::<Selector>().is_ok_and(|it| matches!(it.requirements(), [(_, LabelCondition::Exists)]))
    };
    Some(Mqtt {
        broker_label: fields
            .get("brokerLabel")
            .and_then(|it| read_checked(&it, "the key of a label", is_key)),
        sparkplug,
        tls: switch("tls"),
        credentials: read_credentials(&fields),
        broker: broker?,
        topic: topic?,
    })
}

fn read_probe(node: &Node<'_>) -> Option<Probe> {
    let fields = without_password(node)?.object()?;
    let known: Vec<&str> = PROBES.into_iter().chain(["credentials"]).collect();
    fields.reject_unknown(&known, &[], &SECRET_FIELDS);
    let credentials = read_credentials(&fields);
    let (key, node) = exactly_one(&fields, &PROBES)?;
    let target = match key {
        "tcp" => ProbeTarget::Tcp(read_checked(without_password(&node)?, "HOST:PORT", is_host_and_port)?),
        "http" => ProbeTarget::Http(read_url(&node)?),
        "file" => ProbeTarget::File(read_checked(&node, "an absolute path", |path| path.starts_with('/'))?),
        _ => read_prometheus(&node)?,
    };
    if credentials.is_some() && matches!(target, ProbeTarget::Tcp(_) | ProbeTarget::File(_)) {
        let found = format!("credentials for a probe by {key}");
        node.report.add(
            &fields.node.path.key("credentials"),
            found,
            "them only with http or prometheus",
            None,
        );
    }
    Some(Probe { target, credentials })
}

fn read_prometheus(node: &Node<'_>) -> Option<ProbeTarget> {
    let fields = without_password(node)?.object()?;
    fields.reject_unknown(&["url", "query"], &[], &SECRET_FIELDS);
    let url = fields.require("url", "the URL of the server").and_then(|node| read_url(&node));
    let node = fields.require("query", "a query in PromQL")?;
    let query = node.text()?;
    if query.trim().is_empty() || query.len() > QUERY_BYTES_MAX {
        node.report_expected(format!("a query of 1 to {QUERY_BYTES_MAX} bytes"));
    }
    Some(ProbeTarget::Prometheus { url: url?, query })
}
