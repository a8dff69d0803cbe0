//! Parsers for the values of single options.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::ops::RangeInclusive;

use crate::runtime::Subnet;
use codeco_fabric::process::ConfigError;
use codeco_learning::{LOAD_STEP_MS, LOAD_STEP_MS_DEFAULT, is_load_step};
use codeco_protocol::api::{Quantity as _, parse_count};
use codeco_protocol::demands::Level;
use codeco_protocol::gossip::HOST_ITEMS_MAX;
use codeco_protocol::ids::ClusterName;
use codeco_protocol::resources::EXTENDED_MAX;
use codeco_protocol::units::{BitsPerSecond, MilliWatts};
use codeco_transport::identity::JoinToken;

pub(super) fn invalid_value(field: &'static str, found: &str, expected: &str) -> ConfigError {
    ConfigError::Value { field, found: format!("{found:?}"), expected: expected.to_owned() }
}

pub(super) fn container_subnet(text: Option<&str>) -> Result<Subnet, ConfigError> {
    let Some(text) = text else { return Ok(Subnet::default()) };
    Subnet::parse(text).ok_or_else(|| invalid_value("container-subnet", text, Subnet::EXPECTED))
}

/// Maximum number of configured relays.
const RELAYS_MAX: usize = 16;

pub(super) fn relays(addresses: &[SocketAddr]) -> Result<Vec<SocketAddr>, ConfigError> {
    if addresses.len() > RELAYS_MAX {
        return Err(invalid_value("relay", &addresses.len().to_string(), "at most 16 of them"));
    }
    match addresses.iter().find(|address| address.port() == 0 || address.ip().is_unspecified()) {
        Some(address) => {
            Err(invalid_value("relay", &address.to_string(), "an address and a port that can be dialled"))
        }
        None => Ok(addresses.to_vec()),
    }
}

/// The default is that of kube-apiserver's `--service-node-port-range`, so one manifest fits both kinds of cluster.
pub(super) fn node_ports(text: Option<&str>) -> Result<Option<RangeInclusive<u16>>, ConfigError> {
    let text = text.unwrap_or("30000-32767");
    if text == "none" {
        return Ok(None);
    }
    let read = || -> Option<RangeInclusive<u16>> {
        let (first, last) = text.split_once('-')?;
        Some(first.parse().ok()?..=last.parse().ok()?)
    };
    let range = read().filter(|range| !range.is_empty() && *range.start() > 0);
    range.map(Some).ok_or_else(|| invalid_value("node-ports", text, "FIRST-LAST from 1 to 65535, or none"))
}

pub(super) fn node_port_addresses(
    given: &[IpAddr],
    listen: Option<SocketAddr>,
) -> Result<Vec<IpAddr>, ConfigError> {
    if given.is_empty() {
        return Ok(vec![listen.map_or(Ipv4Addr::UNSPECIFIED.into(), |address| address.ip())]);
    }
    // The sockets of these would be in each other's way.
    let overlaps = |(index, ip): &(usize, &IpAddr)| {
        given[..*index].contains(*ip) || (ip.is_unspecified() && given.len() > 1)
    };
    match given.iter().enumerate().find(overlaps) {
        Some((_, ip)) => Err(invalid_value(
            "node-port-addresses",
            &ip.to_string(),
            "each address once, or 0.0.0.0 or :: alone",
        )),
        None => Ok(given.to_vec()),
    }
}

pub(super) fn load_step_ms(configured: Option<u32>) -> Result<u32, ConfigError> {
    let step = configured.unwrap_or(LOAD_STEP_MS_DEFAULT);
    if !is_load_step(step) {
        let expected = format!("a multiple of 60 from {} to {}", LOAD_STEP_MS.start(), LOAD_STEP_MS.end());
        return Err(invalid_value("load-step-ms", &step.to_string(), &expected));
    }
    Ok(step)
}

pub(super) fn api(text: Option<&str>) -> Result<Option<SocketAddr>, ConfigError> {
    match text {
        None => Ok(Some(SocketAddr::from(([127, 0, 0, 1], 7402)))),
        Some("none") => Ok(None),
        Some(text) => text.parse().map(Some).map_err(|_| invalid_value("api", text, "HOST:PORT, or none")),
    }
}

pub(super) fn accept_homes(texts: Option<&[String]>) -> Result<Option<Vec<ClusterName>>, ConfigError> {
    let Some(texts) = texts else { return Ok(None) };
    let names: Vec<&str> = texts.iter().flat_map(|text| text.split(',')).map(str::trim).collect();
    let cluster = |name: &&str| {
        let cluster = ClusterName::new(*name).ok().filter(|_| !["all", "none"].contains(name));
        cluster.ok_or_else(|| invalid_value("accept-homes", name, "all, none, or names of clusters"))
    };
    match names[..] {
        ["all"] => Ok(None),
        [] | ["none"] => Ok(Some(Vec::new())),
        _ => names.iter().map(cluster).collect::<Result<_, _>>().map(Some),
    }
}

pub(super) fn parse_join(text: &str) -> Result<JoinToken, ConfigError> {
    text.trim().parse().map_err(|e| ConfigError::Value {
        field: "join",
        found: format!("{} characters ({e})", text.len()),
        expected: "a token made by `codeco token create`".into(),
    })
}

/// Parses labels. An entry from the file may hold several comma-separated labels, as a flag may.
pub(super) fn labels(field: &'static str, texts: &[String]) -> Result<Vec<(String, String)>, ConfigError> {
    let mut all = Vec::new();
    for text in texts {
        match text.split(',').map(|part| pair(field, part)).collect::<Result<Vec<_>, _>>() {
            Ok(several) => all.extend(several),
            // Not every part is a pair, so the commas belong to the value of a single label.
            Err(_) => all.push(pair(field, text)?),
        }
    }
    Ok(all)
}

/// Parses the labels of the cluster. A wrong window is refused here, because it would hold back every update.
pub(super) fn cluster_labels(texts: &[String]) -> Result<Vec<(String, String)>, ConfigError> {
    use codeco_protocol::api::{WINDOW_LABEL, Window};
    let all = labels("cluster-label", texts)?;
    for (_, value) in all.iter().filter(|(key, _)| key == WINDOW_LABEL) {
        value.parse::<Window>().map_err(|expected| invalid_value("cluster-label", value, &expected))?;
    }
    Ok(all)
}

fn pair(field: &'static str, text: &str) -> Result<(String, String), ConfigError> {
    match text.split_once('=') {
        Some((key, value)) if !key.trim().is_empty() => Ok((key.trim().to_owned(), value.trim().to_owned())),
        _ => Err(invalid_value(field, text, "key=value")),
    }
}

/// Parses data sources. Their number is limited, and their names follow the syntax of label keys.
pub(super) fn data_sources(texts: &[String]) -> Result<Vec<(String, String)>, ConfigError> {
    if texts.len() > HOST_ITEMS_MAX {
        return Err(invalid_value("data-source", &texts.len().to_string(), "at most 64 of them"));
    }
    let sources = texts.iter().map(|text| pair("data-source", text)).collect::<Result<Vec<_>, _>>()?;
    for (name, value) in &sources {
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
        if name.len() > 63 || !name.chars().all(is_allowed) || value.len() > 200 {
            let expected =
                "name=value: a name of at most 63 letters, digits, - _ . and a value of at most 200 bytes";
            return Err(invalid_value("data-source", name, expected));
        }
    }
    Ok(sources)
}

/// Parses extended resources. As in Kubernetes, their names have a domain and their amounts are whole.
pub(super) fn resources(texts: &[String]) -> Result<BTreeMap<String, u64>, ConfigError> {
    let mut all = BTreeMap::new();
    for (name, amount) in labels("resource", texts)? {
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_./".contains(c);
        let is_name = name.contains('/') && name.len() <= 253 && name.chars().all(is_allowed);
        let Some(count) = parse_count(&amount).ok().filter(|_| is_name) else {
            let expected = "a name with a domain and a whole number, such as nvidia.com/gpu=2";
            return Err(invalid_value("resource", &format!("{name}={amount}"), expected));
        };
        all.insert(name, count);
    }
    // An amount of zero means the same as none.
    all.retain(|_, count| *count > 0);
    if all.len() > EXTENDED_MAX {
        return Err(invalid_value(
            "resource",
            &all.len().to_string(),
            &format!("at most {EXTENDED_MAX} of them"),
        ));
    }
    Ok(all)
}

pub(super) fn level(field: &'static str, text: &str) -> Result<Level, ConfigError> {
    text.parse().map_err(|()| invalid_value(field, text, "None, Low, Medium, Good or High"))
}

pub(super) fn bandwidth(field: &'static str, text: &str) -> Result<BitsPerSecond, ConfigError> {
    BitsPerSecond::parse_quantity(text)
        .map_err(|e| invalid_value(field, &e.found, "bit/s such as 100M or 1G"))
}

/// Parses a price into thousandths, exactly and without floating point.
pub(super) fn cost(text: &str) -> Result<u64, ConfigError> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let is_digits = |text: &str| text.chars().all(|c| c.is_ascii_digit());
    let is_valid = !whole.is_empty()
        && whole.len() <= 9
        && fraction.len() <= 3
        && is_digits(whole)
        && is_digits(fraction);
    // Pad the fraction to three digits: `0.05` becomes `0050`.
    is_valid
        .then(|| format!("{whole}{fraction:0<3}").parse().ok())
        .flatten()
        .ok_or_else(|| invalid_value("cost", text, "a price with at most three decimals, such as 0.05"))
}

pub(super) fn power(text: &str) -> Result<(MilliWatts, MilliWatts), ConfigError> {
    let watts = |part: &str| part.trim().parse::<u32>().ok().map(|w| MilliWatts(u64::from(w) * 1_000));
    text.split_once(',')
        .and_then(|(idle, full)| Some((watts(idle)?, watts(full)?)))
        .filter(|(idle, full)| idle <= full)
        .ok_or_else(|| invalid_value("power-watts", text, "two whole numbers, idle and full, such as 60,180"))
}
