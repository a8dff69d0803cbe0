//! The hub's cost for the sources of all sites, and the speed of its queries over them.

use std::collections::BTreeMap;
use std::time::Duration;

use codeco_console::local::Api;
use codeco_fabric::clock::wall_now;
use codeco_fabric::process::Member;
use codeco_protocol::api::{AppView, List, QueryView, codes};
use codeco_protocol::extension::Extensions;
use codeco_protocol::gossip::{Fact, FactKey};
use codeco_protocol::sources::{
    ClassReport, NODE_SOURCES_MAX, NodeSources, Reach, Source, SourceState, WatchState,
};
use serde_json::{Value, json};

use super::stage::Stage;
use super::{latencies, list, quantile, row, until};
use crate::report::Report;
use crate::testbed::{self, Error};
use crate::usage::usage;

const CASE: &str = "sources";
const AFTER_RESTART: &str = "sources after a restart";
/// Number of times that each query is timed.
const ROUNDS: usize = 70;
/// Number of changes of one site's sources whose cost is measured, and the time between two.
const CHANGES: u32 = 100;
const CHANGE_PAUSE: Duration = Duration::from_millis(100);
/// Age of the last data of a stale source.
const SILENCE_MS: u64 = 240_000;

/// A query, and the same written as a program over the JSON of the plain list.
struct Query {
    condition: &'static str,
    /// The parameter `columns` or `countBy`, with fields of the source.
    output: Option<(&'static str, &'static str)>,
    /// `None` stands for unknown.
    matches: fn(&Value) -> Option<bool>,
}

/// Each reads all sources, and has fewer matches than one answer holds.
const QUERIES: [Query; 3] = [
    Query {
        condition: r#"attributes.line == "l3" && state == "Stale""#,
        output: None,
        matches: |source| {
            if source["state"] == "Stale" {
                Some(source["attributes"].get("line")? == "l3")
            } else {
                Some(false)
            }
        },
    },
    Query {
        condition: r#"lastDataAgeMs > 60000 && id.matches("7$")"#,
        output: Some(("columns", "cluster,class,id")),
        matches: |source| {
            if source["id"].as_str()?.ends_with('7') {
                Some(source["lastDataAgeMs"].as_u64()? > 60_000)
            } else {
                Some(false)
            }
        },
    },
    Query {
        condition: "size(usedBy) == 0",
        output: Some(("countBy", "class,state")),
        matches: |_| Some(true),
    },
];

/// Returns the fact of a site with these sources: devices for the even numbers, and streams for the odd ones.
fn fact(numbers: std::ops::Range<usize>) -> NodeSources {
    let mut classes: BTreeMap<String, ClassReport> = BTreeMap::new();
    for number in numbers {
        let is_stream = number % 2 == 1;
        let state = if is_stream && number % 13 == 0 { SourceState::Stale } else { SourceState::Fresh };
        let mut source = Source {
            id: format!("SN-{number:08}"),
            state: state.into(),
            since_ms: wall_now().0 - SILENCE_MS,
            ..Source::default()
        };
        let mut attributes = if is_stream {
            source.address = format!("mqtt://broker.local:1883/line/{number}/press");
            vec![("broker", "broker.local:1883".to_owned()), ("topic", format!("line/{number}/press"))]
        } else {
            source.device = format!("/dev/video{}", number % 64);
            vec![("vendor", "046d".to_owned()), ("product", "0825".to_owned())]
        };
        attributes.extend((number % 7 != 0).then(|| ("line", format!("l{}", number % 5))));
        source.attributes = attributes.into_iter().map(|(name, value)| (name.to_owned(), value)).collect();
        let (class, reach) = if is_stream { ("press", Reach::Cluster) } else { ("camera", Reach::Node) };
        let report = classes.entry(class.to_owned()).or_insert_with(|| ClassReport {
            watch: WatchState::Watching.into(),
            reach: reach.into(),
            stale_after_us: 30_000_000,
            settle_us: 10_000_000,
            ..ClassReport::default()
        });
        report.sources.push(source);
    }
    NodeSources { classes }
}

fn publish(member: &Member, sources: &NodeSources) {
    member.shared_state.publish_fact(&FactKey::Sources, Fact::Extensions(Extensions::of(sources)));
}

/// The sources that the sites have published.
pub(super) struct Published {
    count: usize,
}

/// Deals `wanted` sources out to the sites, as far as a node's limit allows, and measures the hub with them. It
/// adds one application.
pub(super) fn measure(stage: &Stage, wanted: usize, report: &mut Report) -> Result<Published, Error> {
    let (api, pid, sites) = (&stage.api, stage.hub_pid()?, stage.members().len());
    let count = wanted.min(sites * NODE_SOURCES_MAX);
    let of_site = |site: usize| fact(count * site / sites..count * (site + 1) / sites);
    eprintln!("hub: measuring {count} sources");
    let without = usage(pid)?.memory;
    let last = stage.members().last().ok_or("there is no site")?;
    publish(last, &of_site(sites - 1));
    apply_reader(api)?;
    let change_alone = time_changes(last, of_site(sites - 1), pid)?;
    for (site, member) in stage.members().enumerate() {
        publish(member, &of_site(site));
    }
    let published = Published { count };
    published.measure_queries(api, CASE, report)?;
    measure_runaways(api, report)?;
    let change_among_all = time_changes(last, of_site(sites - 1), pid)?;
    let change = |case, millis| row(case, "CPU for a change of one site", "ms", millis);
    report.compare(&change(CASE, change_among_all), &change("sources of that site alone", change_alone));
    let added = (usage(pid)?.memory - without) * 1_048_576.0 / 1e6;
    report.against(&row(CASE, "memory added, after all queries", "MB", added), "allowed: 20 MB", 20.0);
    Ok(published)
}

/// Applies the classes, and an application that needs a source, so that the hub's home follows them all.
fn apply_reader(api: &Api) -> Result<(), Error> {
    let class = |name: &str| json!({"apiVersion": "codeco.he-codeco.eu/v1alpha1", "kind": "SourceClass", "metadata": {"name": name}, "spec": {"folder": {}}});
    let classes = json!({"classes": [class("camera"), class("press")]});
    api.request::<Value>("source-classes", Some(classes.to_string().as_bytes()))?;
    let container = json!({"name": "work", "command": ["work"], "resources": {"requests": {"cpu": "1m", "memory": "1Mi"}}});
    let manifest =
        testbed::app("reader", &container, &json!({"replicas": 1, "needs": [{"source": "press"}]}));
    api.request::<Value>("apps", Some(manifest.to_string().as_bytes()))?;
    until("the reader is ready", || {
        let found: List<AppView> = api.request("apps?namespace=default&app=reader", None)?;
        Ok(found.items.iter().any(|app| app.replicas_ready == 1))
    })
}

/// Changes a site's sources again and again. Returns the hub's processor time for each change, its rest included.
fn time_changes(member: &Member, mut sources: NodeSources, pid: u32) -> Result<f64, Error> {
    let before = usage(pid)?.seconds;
    for _ in 0..CHANGES {
        for source in sources.classes.values_mut().filter_map(|report| report.sources.first_mut()) {
            source.since_ms += 1;
        }
        publish(member, &sources);
        std::thread::sleep(CHANGE_PAUSE);
    }
    Ok((usage(pid)?.seconds - before) * 1e3 / f64::from(CHANGES))
}

impl Published {
    /// Repeats the queries at a hub that has been killed and started again. Then the sites withdraw their sources.
    pub(super) fn measure_after_restart(self, stage: &Stage, report: &mut Report) -> Result<(), Error> {
        self.measure_queries(&stage.api, AFTER_RESTART, report)?;
        for member in stage.members() {
            member.shared_state.publish(|state| _ = state.remove(&FactKey::Sources));
        }
        Ok(())
    }

    fn measure_queries(&self, api: &Api, case: &str, report: &mut Report) -> Result<(), Error> {
        until("all sources are listed and known", || {
            let known =
                ask(api, r#"state != "Unknown""#, Some(("countBy", "class")))?.query.unwrap_or_default();
            Ok(known.matched == self.count as u64)
        })?;
        let all = list::<Value>(api, "sources")?;
        let mut differing = 0;
        for query in &QUERIES {
            if all.len() != self.count || !query.agrees(ask(api, query.condition, query.output)?, &all) {
                eprintln!("hub: the answer to {} differs from a filter over the list", query.condition);
                differing += 1;
            }
        }
        let differing = row(case, "answers that differ from a filter", "queries", f64::from(differing));
        report.against(&differing, "allowed: fewer than 1", 1.0);
        let times = latencies(0..ROUNDS * QUERIES.len(), |number| {
            let query = &QUERIES[number % QUERIES.len()];
            ask(api, query.condition, query.output).map(drop)
        })?;
        report.add(&row(case, "query, p50", "ms", quantile(&times, 50)));
        report.against(&row(case, "query, p99", "ms", quantile(&times, 99)), "allowed: 200 ms", 200.0);
        Ok(())
    }
}

impl Query {
    fn agrees(&self, answer: List<Value>, all: &[Value]) -> bool {
        let with = |result: Option<bool>| all.iter().filter(move |source| (self.matches)(source) == result);
        // The ages in two lists differ, so whole items are compared by their names.
        let (form, fields) = self.output.unwrap_or(("", "cluster,class,id"));
        let values = |source: &Value| fields.split(',').map(|field| source[field].clone()).collect::<Value>();
        let QueryView { matched, not_matched, unknown, rows, counts, .. } = *answer.query.unwrap_or_default();
        let mut expected: Vec<String> = with(Some(true)).map(|source| values(source).to_string()).collect();
        let mut found: Vec<String> = answer.items.iter().map(|source| values(source).to_string()).collect();
        found.extend(rows.iter().map(|row| json!(row).to_string()));
        found.extend(
            counts.iter().flat_map(|group| (0..group.count).map(|_| json!(group.values).to_string())),
        );
        if form == "countBy" {
            expected.sort();
            found.sort();
        }
        let numbers = [Some(true), Some(false), None].map(|result| with(result).count() as u64);
        found == expected && numbers == [matched, not_matched, unknown] && answer.continue_from.is_none()
    }
}

/// Times the refusal of expressions that would run for hours, build gigabytes, or be slow only in their sum.
fn measure_runaways(api: &Api, report: &mut Report) -> Result<(), Error> {
    let nested = |depth: usize| {
        format!(
            "{}true{}",
            "[0,1,2,3,4,5,6,7,8,9,0,1,2,3,4,5,6,7,8,9].all(x,".repeat(depth),
            ")".repeat(depth)
        )
    };
    let growing = format!("[id]{}.size() > 0", ".map(a, a+a+a+a+a+a+a+a)".repeat(12));
    let runaways = [nested(9), growing, format!("{} && false", nested(3))];
    let times = latencies(0..runaways.len(), |number| match ask(api, &runaways[number], None) {
        Err(refusal) if refusal.to_string().contains(codes::QUERY_TOO_COSTLY.as_str()) => Ok(()),
        Err(other) => Err(other),
        Ok(_) => Err(format!("{} was not refused", runaways[number]).into()),
    })?;
    let slowest = row(CASE, "refusal of a runaway query, worst", "ms", quantile(&times, 100));
    report.against(&slowest, "allowed: 1 s", 1_000.0);
    Ok(())
}

fn ask(api: &Api, condition: &str, output: Option<(&str, &str)>) -> Result<List<Value>, Error> {
    let escaped = |text: &str| text.bytes().map(|byte| format!("%{byte:02X}")).collect::<Vec<_>>().concat();
    let output = output.map_or_default(|(name, fields)| format!("&{name}={}", escaped(fields)));
    Ok(api.request(&format!("sources?where={}{output}", escaped(condition)), None)?)
}
