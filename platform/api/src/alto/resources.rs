//! The resources of the server. Section numbers are those of RFC 7285.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use codeco_protocol::api::http_date;
use codeco_protocol::units::{Micros, WallTime};
use serde_json::{Map, Value, json};

use super::network::{HOUR_MS, HOURS, Network, Node, OTHER_PID};
use super::request::{AltoError, Constraint, Field, endpoint};

/// Maximum number of costs in one answer: 512 clusters by 512.
const COSTS_MAX: usize = 1 << 18;
/// Maximum number of constraints in one request.
const CONSTRAINTS_MAX: usize = 8;
/// The one endpoint property.
const PID_PROPERTY: &str = "network-map.pid";
/// The cost types: name, mode and metric. `routingcost` is the round trip in milliseconds, and `delay-rt` the
/// same in microseconds (RFC 9439 §4.2).
const COST_TYPES: [(&str, &str, &str); 3] = [
    ("num-routingcost", "numerical", "routingcost"),
    ("ord-routingcost", "ordinal", "routingcost"),
    ("num-delay-rt", "numerical", "delay-rt"),
];

/// A resource that answers with one document.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Resource {
    /// §11.2.1.
    NetworkMap,
    /// §11.3.1.
    FilteredNetworkMap,
    /// §11.2.3.
    CostMap,
    /// §11.3.2.
    FilteredCostMap,
    /// §11.4.1.
    EndpointProperties,
    /// §11.5.1.
    EndpointCosts,
}

/// Each resource with its id, which is its path too, and the media types of its answer and its request.
const RESOURCES: [(Resource, &str, &str, Option<&str>); 6] = [
    (Resource::NetworkMap, "network-map", "networkmap", None),
    (Resource::FilteredNetworkMap, "filtered-network-map", "networkmap", Some("networkmapfilter")),
    (Resource::CostMap, "cost-map", "costmap", None),
    (Resource::FilteredCostMap, "filtered-cost-map", "costmap", Some("costmapfilter")),
    (Resource::EndpointProperties, "endpoint-properties", "endpointprop", Some("endpointpropparams")),
    (Resource::EndpointCosts, "endpoint-costs", "endpointcost", Some("endpointcostparams")),
];

fn media_type(name: &str) -> String {
    format!("application/alto-{name}+json")
}

/// Returns the information resource directory (§9). Its URIs are relative to its own.
#[must_use]
pub fn directory() -> Value {
    let names = COST_TYPES.map(|(name, ..)| name);
    let calendars = json!([{
        "cost-type-names": [names[0], names[2]], "time-interval-size": HOUR_MS / 1_000, "number-of-intervals": HOURS,
    }]);
    let mut resources = Map::new();
    for (resource, id, answer, request) in RESOURCES {
        let mut entry = json!({ "uri": id, "media-type": media_type(answer) });
        if let Some(request) = request {
            entry["accepts"] = media_type(request).into();
        }
        if matches!(resource, Resource::FilteredNetworkMap | Resource::CostMap | Resource::FilteredCostMap) {
            entry["uses"] = json!(["network-map"]);
        }
        entry["capabilities"] = match resource {
            Resource::NetworkMap | Resource::FilteredNetworkMap => json!({}),
            Resource::CostMap => json!({ "cost-type-names": [names[0]] }),
            Resource::EndpointProperties => json!({ "prop-types": [PID_PROPERTY] }),
            Resource::FilteredCostMap | Resource::EndpointCosts => {
                json!({ "cost-type-names": names, "cost-constraints": true, "calendar-attributes": calendars })
            }
        };
        resources.insert(id.to_owned(), entry);
    }
    let ids = RESOURCES.map(|(_, id, ..)| id);
    let patches: BTreeMap<_, _> = ids.iter().map(|id| (id, "application/merge-patch+json")).collect();
    let updates = json!({
        "uri": "updates", "media-type": "text/event-stream", "accepts": media_type("updatestreamparams"), "uses": ids,
        "capabilities": { "incremental-change-media-types": patches, "support-stream-control": false },
    });
    resources.insert("updates".to_owned(), updates);
    let cost_types =
        COST_TYPES.map(|(name, mode, metric)| (name, json!({ "cost-mode": mode, "cost-metric": metric })));
    json!({
        "meta": { "cost-types": BTreeMap::from(cost_types), "default-alto-network-map": "network-map" },
        "resources": resources,
    })
}

impl Resource {
    /// Returns the resource with this id.
    #[must_use]
    pub fn named(id: &str) -> Option<Self> {
        RESOURCES.iter().find(|entry| entry.1 == id).map(|entry| entry.0)
    }

    /// Returns the media type of its answers.
    #[must_use]
    pub fn media_type(self) -> String {
        media_type(RESOURCES[self as usize].2)
    }

    /// Returns `true` if it is asked by POST.
    #[must_use]
    pub fn takes_input(self) -> bool {
        RESOURCES[self as usize].3.is_some()
    }

    /// Answers a request of `client`.
    ///
    /// # Errors
    /// The request is wrong, or asks for too much.
    pub fn answer(self, network: &Network, input: &Value, client: IpAddr) -> Result<Value, AltoError> {
        let input = Field::root(input);
        match self {
            Self::NetworkMap => {
                Ok(json!({ "meta": { "vtag": vtag(network) }, "network-map": groups(network) }))
            }
            Self::FilteredNetworkMap => filtered_network_map(network, &input),
            Self::CostMap => {
                let all = json!({ "cost-type": { "cost-mode": "numerical", "cost-metric": "routingcost" } });
                cost_map(network, &Field::root(&all))
            }
            Self::FilteredCostMap => cost_map(network, &input),
            Self::EndpointProperties => endpoint_properties(network, &input),
            Self::EndpointCosts => endpoint_costs(network, &input, client),
        }
    }
}

fn family(address: IpAddr) -> &'static str {
    if address.is_ipv4() { "ipv4" } else { "ipv6" }
}

/// Returns the prefixes by PID and address type.
fn groups(network: &Network) -> BTreeMap<&str, BTreeMap<&'static str, Vec<String>>> {
    let mut groups: BTreeMap<_, BTreeMap<_, Vec<_>>> =
        network.pids.keys().map(|pid| (&**pid, [].into())).collect();
    groups.insert(OTHER_PID, [("ipv4", vec!["0.0.0.0/0".into()]), ("ipv6", vec!["::/0".into()])].into());
    for (prefix, pid) in network.prefixes() {
        groups.entry(pid).or_default().entry(family(prefix.first())).or_default().push(prefix.to_string());
    }
    groups
}

/// Returns the version of the network map. It follows from the content, so all members agree on it.
fn vtag(network: &Network) -> Value {
    let text = json!(groups(network)).to_string();
    json!({ "resource-id": "network-map", "tag": format!("{:08x}{:x}", crc32fast::hash(text.as_bytes()), text.len()) })
}

fn filtered_network_map(network: &Network, input: &Field<'_>) -> Result<Value, AltoError> {
    let pids: BTreeSet<_> = input.get("pids")?.required()?.texts(Some)?;
    let kinds: BTreeSet<_> = input.get("address-types")?.texts(Some)?;
    let mut groups = groups(network);
    groups.retain(|pid, group| {
        group.retain(|kind, _| kinds.is_empty() || kinds.contains(kind));
        pids.is_empty() || pids.contains(pid)
    });
    Ok(json!({ "meta": { "vtag": vtag(network) }, "network-map": groups }))
}

fn cost_map(network: &Network, input: &Field<'_>) -> Result<Value, AltoError> {
    let pids = input.get("pids")?;
    let side = |name| -> Result<Vec<_>, AltoError> {
        let wanted: BTreeSet<_> = pids.get(name)?.texts(Some)?;
        let known = network.pids.iter().filter(|(pid, _)| wanted.is_empty() || wanted.contains(pid.as_str()));
        Ok(known.map(|(pid, node)| (pid.clone(), node)).collect())
    };
    let (mut meta, costs) =
        costs(network, input, BesideCalendar::Refused, &pids, [&side("srcs")?, &side("dsts")?])?;
    meta["dependent-vtags"] = json!([vtag(network)]);
    Ok(json!({ "meta": meta, "cost-map": costs }))
}

fn endpoint_properties(network: &Network, input: &Field<'_>) -> Result<Value, AltoError> {
    let properties: Vec<_> =
        input.get("properties")?.required()?.texts(|it| (it == PID_PROPERTY).then_some(it))?;
    let endpoints: Vec<_> = input.get("endpoints")?.required()?.texts(endpoint)?;
    let values = endpoints.into_iter().map(|(text, address)| {
        let pid = network.node_at(address).map_or(OTHER_PID, |node| &node.pid);
        (text, if properties.is_empty() { json!({}) } else { json!({ PID_PROPERTY: pid }) })
    });
    Ok(
        json!({ "meta": { "dependent-vtags": [vtag(network)] }, "endpoint-properties": values.collect::<Map<_, _>>() }),
    )
}

fn endpoint_costs(network: &Network, input: &Field<'_>, client: IpAddr) -> Result<Value, AltoError> {
    let endpoints = input.get("endpoints")?.required()?;
    let sides: [BTreeSet<_>; 2] =
        [endpoints.get("srcs")?.texts(endpoint)?, endpoints.get("dsts")?.texts(endpoint)?];
    if sides.iter().all(BTreeSet::is_empty) {
        return Err(endpoints.invalid());
    }
    // An empty side stands for the client (§11.5.1.3).
    let [from, to] = sides.map(|side| {
        let client = side.is_empty().then(|| (format!("{}:{client}", family(client)), client));
        let known = |(text, address)| Some((text, network.node_at(address)?));
        side.into_iter().chain(client).filter_map(known).collect::<Vec<_>>()
    });
    let (meta, costs) = costs(network, input, BesideCalendar::Ignored, &endpoints, [&from, &to])?;
    Ok(json!({ "meta": meta, "endpoint-cost-map": costs }))
}

/// The fate of constraints in a request for a calendar. They have no meaning for an array of costs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum BesideCalendar {
    /// For a filtered cost map (RFC 8896 §3.3).
    Refused,
    /// For endpoint costs (RFC 8896 §5.2.1).
    Ignored,
}

/// Returns the `meta` of an answer, and the costs between the `sides`, which the field `filter` has chosen.
fn costs(
    network: &Network,
    input: &Field<'_>,
    beside_calendar: BesideCalendar,
    filter: &Field<'_>,
    [sources, destinations]: [&[(String, &Node)]; 2],
) -> Result<(Value, Value), AltoError> {
    let cost_type = input.get("cost-type")?.required()?;
    let metric = cost_type.get("cost-metric")?.text(|it| COST_TYPES.iter().find(|known| known.2 == it))?.2;
    let mode = cost_type
        .get("cost-mode")?
        .text(|it| COST_TYPES.iter().find(|known| (known.1, known.2) == (it, metric)))?
        .1;
    let (constraints_field, calendared) = (input.get("constraints")?, input.get("calendared")?);
    let is_calendar = match calendared.value.as_array().map(Vec::as_slice) {
        Some([Value::Bool(wanted)]) => *wanted && mode == "numerical",
        None if calendared.value.is_null() => false,
        _ => return Err(calendared.invalid()),
    };
    let are_ignored = is_calendar && beside_calendar == BesideCalendar::Ignored;
    let constraints = if are_ignored { Vec::new() } else { constraints_field.texts(Constraint::read)? };
    if constraints.len() > if is_calendar { 0 } else { CONSTRAINTS_MAX } {
        return Err(constraints_field.invalid());
    }
    let per_pair = if is_calendar { usize::try_from(HOURS).unwrap_or(usize::MAX) } else { 1 };
    if sources.len() * destinations.len() * per_pair > COSTS_MAX {
        let mut error = filter.invalid();
        error.0["meta"]["value"] =
            format!("more than {COSTS_MAX} costs: name fewer sources or destinations").into();
        return Err(error);
    }
    let pairs = || sources.iter().flat_map(|from| destinations.iter().map(move |to| (from, to)));
    let ranked =
        pairs().filter(|_| mode == "ordinal").filter_map(|(from, to)| network.round_trip(from.1, to.1));
    let ranked: Vec<Micros> = ranked.collect::<BTreeSet<_>>().into_iter().collect();
    let cost = |span: Micros| match (mode, metric) {
        ("ordinal", _) => json!(ranked.partition_point(|lower| *lower < span) + 1),
        (_, "delay-rt") => json!(span.0),
        _ => json!(span.as_f64() / 1_000.0),
    };
    let is_allowed =
        |cost: &Value| constraints.iter().all(|it| cost.as_f64().is_some_and(|cost| it.allows(cost)));
    let mut costs = json!({});
    for ((from_name, from), (to_name, to)) in pairs() {
        let value = if is_calendar {
            network.calendar(from, to).map(|spans| spans.into_iter().map(cost).collect())
        } else {
            network.round_trip(from, to).map(cost).filter(is_allowed)
        };
        if let Some(value) = value {
            costs[from_name][to_name] = value;
        }
    }
    let mut meta = json!({ "cost-type": { "cost-mode": mode, "cost-metric": metric } });
    if is_calendar {
        meta["calendar-response-attributes"] = json!([{
            "calendar-start-time": http_date(WallTime(network.now.0 / HOUR_MS * HOUR_MS)),
            "time-interval-size": HOUR_MS / 1_000,
            "number-of-intervals": HOURS,
        }]);
    }
    Ok((meta, costs))
}
