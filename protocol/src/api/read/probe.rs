//! Reads a [`Probe`], and a [`Hook`], which has the same actions.

use std::time::Duration;

use super::pod_fields::report_misspellings;
use super::{Fields, Node};
use crate::api::lifecycle::Hook;
use crate::api::pod::CONTAINER_ITEMS_MAX;
use crate::api::probe::{Probe, ProbeAction, ProbeKind};

/// The kinds of check, of which a probe has exactly one.
const CHECKS: [&str; 4] = ["exec", "httpGet", "tcpSocket", "grpc"];
const NUMBERS: [&str; 6] = [
    "initialDelaySeconds",
    "periodSeconds",
    "timeoutSeconds",
    "successThreshold",
    "failureThreshold",
    "terminationGracePeriodSeconds",
];
/// Kubernetes keeps these numbers in 32 bits.
const NUMBER_MAX: u64 = i32::MAX as u64;

pub(crate) fn read_probe(container: &Fields<'_>, kind: ProbeKind) -> Option<Probe> {
    let fields = container.get(kind.field())?.object()?;
    report_misspellings(&fields, &[CHECKS.as_slice(), NUMBERS.as_slice()].concat());
    // Go programs write zero for an unset number.
    let [delay, period, timeout, successes, failures, grace] =
        NUMBERS.map(|key| fields.get(key).and_then(|node| node.integer(0, NUMBER_MAX)).filter(|n| *n > 0));
    let present_checks: Vec<&str> = CHECKS.into_iter().filter(|key| fields.get(key).is_some()).collect();
    let [check] = present_checks[..] else {
        let found =
            if present_checks.is_empty() { "no check".to_owned() } else { present_checks.join(" and ") };
        fields.node.report.add(&fields.node.path, found, format!("one of {}", CHECKS.join(", ")), None);
        return None;
    };
    // The defaults are those of Kubernetes.
    Some(Probe {
        check: read_check(check, &fields.get(check)?.object()?, container)?,
        initial_delay: Duration::from_secs(delay.unwrap_or(0)),
        period: Duration::from_secs(period.unwrap_or(10)),
        timeout: Duration::from_secs(timeout.unwrap_or(1)),
        successes: successes.unwrap_or(1),
        failures: failures.unwrap_or(3),
        grace: grace.map(Duration::from_secs),
    })
}

/// Reads the hook `key` of `lifecycle`. Returns `None` unless it has exactly one action that Kubernetes carries out.
pub(crate) fn read_hook(container: &Fields<'_>, key: &str) -> Option<Hook> {
    let hook = container.get("lifecycle")?.object()?.get(key)?.object()?;
    let actions: Vec<&str> =
        ["exec", "httpGet", "sleep"].into_iter().filter(|key| hook.get(key).is_some()).collect();
    let [action] = actions[..] else { return None };
    let fields = hook.get(action)?.object()?;
    if action == "sleep" {
        return Some(Hook::Sleep(Duration::from_secs(fields.get("seconds")?.integer(0, NUMBER_MAX)?)));
    }
    read_check(action, &fields, container).map(Hook::Action)
}

fn read_check(check: &str, fields: &Fields<'_>, container: &Fields<'_>) -> Option<ProbeAction> {
    report_misspellings(fields, &["command", "host", "httpHeaders", "path", "port", "scheme", "service"]);
    let text = |key| fields.non_empty(key).and_then(|node| node.text());
    let port = || read_port(&fields.require("port", "a port's number or name")?, container);
    Some(match check {
        "exec" => {
            ProbeAction::Exec(read_command(&fields.require("command", "a program and its arguments")?)?)
        }
        "httpGet" => ProbeAction::Http {
            tls: fields
                .non_empty("scheme")
                .is_some_and(|node| node.one_of(&["HTTP", "HTTPS"]) == Some("HTTPS")),
            host: text("host"),
            port: port()?,
            path: text("path").unwrap_or_default(),
            headers: fields.get("httpHeaders").map_or_default(|node| read_headers(&node)),
        },
        "tcpSocket" => ProbeAction::Tcp { host: text("host"), port: port()? },
        _ => ProbeAction::Grpc { port: port()?, service: text("service").unwrap_or_default() },
    })
}

fn read_command(node: &Node<'_>) -> Option<Vec<String>> {
    if node.value.as_array().is_some_and(Vec::is_empty) {
        node.report.add(&node.path, "an empty list", "a program and its arguments", None);
        return None;
    }
    Some(node.list(CONTAINER_ITEMS_MAX).iter().filter_map(Node::text).collect())
}

fn read_headers(node: &Node<'_>) -> Vec<(String, String)> {
    let header = |fields: Fields<'_>| {
        Some((
            fields.require("name", "the name of a header")?.text()?,
            fields.text("value").unwrap_or_default(),
        ))
    };
    node.list(CONTAINER_ITEMS_MAX).iter().filter_map(Node::object).filter_map(header).collect()
}

/// Reads a port, given as a number or as the name of one of the container's ports.
fn read_port(node: &Node<'_>, container: &Fields<'_>) -> Option<u16> {
    let Some(name) = node.value.as_str() else {
        return node.integer(1, u64::from(u16::MAX)).and_then(|port| u16::try_from(port).ok());
    };
    let mut ports = container.node.value["ports"].as_array().into_iter().flatten();
    let named = ports.find(|port| port["name"] == name).and_then(|port| port["containerPort"].as_u64());
    // A string that names no port may still be a number in quotes.
    let port = named.and_then(|port| u16::try_from(port).ok()).or_else(|| name.parse().ok());
    if port.is_none() {
        node.report_expected("a number, or the name of one of the container's ports");
    }
    port
}
