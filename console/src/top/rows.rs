//! Converts API responses to rows and to detail pages.

use std::collections::BTreeMap;

use codeco_api::ActorTreeView;
use codeco_api::fleet::ReplicaName;
use codeco_protocol::api::{
    ActorState, ActorView, DecisionLevel, DecisionView, EventType, EventView, LinkStatus, LinkView,
    NodeStatus, ReplicaView,
};
use codeco_protocol::ids::ClusterName;
use codeco_protocol::units::WallTime;

use super::state::{View, ViewData};
use super::words;
use crate::render::actors::{finding, micros, per_second, state_tone};
use crate::render::apps::health_tone;
use crate::render::nodes::status_labels;
use crate::render::numbers::{age, millis, since};
use crate::render::{Cell, Column, Row, TableOptions, Tone, actor_detail, explain, table};

/// The object of a row, as far as a key leads on from it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Subject {
    Hub(String),
    /// `CLUSTER/NODE`.
    Node(String),
    Actor {
        member: String,
    },
    /// A replica, or the first one of an application.
    Replica(ReplicaName),
    Other,
}

/// A table row.
#[derive(Debug, Clone)]
pub(super) struct Line {
    /// Unique identifier of the object in this row.
    pub(super) key: String,
    pub(super) subject: Subject,
    pub(super) cells: Vec<Cell>,
    /// True if the row is a heading for the rows below it.
    pub(super) is_heading: bool,
}

fn plain_line(key: String, cells: Vec<Cell>) -> Line {
    Line { key, subject: Subject::Other, cells, is_heading: false }
}

/// Groups items in their order. Rows are built at each redraw, so none may search a list of the whole fleet.
fn grouped<'a, T, K: Ord>(
    items: impl IntoIterator<Item = &'a T>,
    key_of: impl Fn(&'a T) -> K,
) -> BTreeMap<K, Vec<&'a T>> {
    let mut groups: BTreeMap<K, Vec<&'a T>> = BTreeMap::new();
    for item in items {
        groups.entry(key_of(item)).or_default().push(item);
    }
    groups
}

/// Returns the column titles of a view.
pub(super) fn titles(view: View) -> &'static [&'static str] {
    match view {
        View::Fleet => &["NAME", "STATUS", "ROLE", "CPU TAKEN", "MEMORY TAKEN", "REPLICAS", "HEARD", "LINKS"],
        View::Actors => {
            &["ACTOR", "STATE", "WAITING", "MESSAGES", "LONG WAIT", "LONG WORK", "RESTARTS", "TROUBLE"]
        }
        View::Apps => &["NAME", "STATUS", "READY", "CLUSTER", "NODE", "RESTARTS", "AGE", "REASON"],
        View::Decisions => &["AGE", "REPLICA", "CHOICE OF", "CHOSEN", "NEXT BEST", "REASON"],
        View::Events => &["AGE", "MEMBER", "EVENT", "ABOUT", "MESSAGE"],
    }
}

/// Returns the rows of a view, in order.
pub(super) fn lines(data: &ViewData, now: WallTime) -> Vec<Line> {
    match data.view {
        View::Fleet => data.hubs.iter().map(|name| hub(data, name)).chain(clusters(data)).collect(),
        View::Actors => actors(&data.actors),
        View::Apps => apps(data, now),
        View::Decisions => decisions(data, now),
        View::Events => data.events.iter().rev().map(|it| event(it, now)).collect(),
    }
}

/// Returns the row of a hub. One that does not answer itself is seen through the links of the nodes.
fn hub(data: &ViewData, name: &str) -> Line {
    let mut links = measured(data, |link| link.from == name);
    let has_answered = !links.is_empty() || data.nodes.is_empty();
    if !has_answered {
        links = measured(data, |link| link.to == name);
    }
    let status = if has_answered {
        Cell::toned("answers", Tone::Good)
    } else if links.iter().any(|link| link.status == LinkStatus::Up) {
        Cell::new("connected")
    } else if links.is_empty() {
        Cell::new("unknown")
    } else {
        Cell::toned("silent", Tone::Bad)
    };
    let mut cells = vec![Cell::new(name), status, Cell::new("hub")];
    cells.extend([Cell::new(""), Cell::new(""), Cell::new(""), Cell::new(""), links_cell(&links)]);
    Line {
        is_heading: true,
        subject: Subject::Hub(name.to_owned()),
        ..plain_line(format!("hub/{name}"), cells)
    }
}

fn clusters(data: &ViewData) -> Vec<Line> {
    let nodes_by_cluster = grouped(data.nodes.iter(), |node| &node.cluster);
    let links_by_source = grouped(measured(data, |_| true), |link| link.from.as_str());
    let mut lines = Vec::new();
    for cluster in &data.clusters {
        let tone = if cluster.nodes_ready == cluster.nodes { Tone::Good } else { Tone::Bad };
        let shortfall = match cluster.nodes.saturating_sub(cluster.nodes_ready) {
            0 => String::new(),
            down => format!(", {down} of {} down", cluster.nodes),
        };
        let nodes = || nodes_by_cluster.get(&cluster.name).into_iter().flatten().copied();
        // The cluster's capacity leaves out the nodes that are not heard.
        let taken = || nodes().filter(|node| node.status != NodeStatus::Unknown).map(|node| &node.used);
        let cells = vec![
            Cell::new(&cluster.name),
            Cell::toned(words::of_variant(&cluster.status) + &shortfall, tone),
            Cell::new("cluster"),
            Cell::new(words::cores(taken().map(|used| used.cpu).sum(), cluster.capacity.cpu)),
            Cell::new(words::memory(taken().map(|used| used.memory).sum(), cluster.capacity.memory)),
            Cell::new(cluster.replicas),
            heard(cluster.age_ms),
            Cell::new(""),
        ];
        lines.push(Line { is_heading: true, ..plain_line(format!("cluster/{}", cluster.name), cells) });
        lines.extend(nodes().map(|node| {
            let name = format!("{}/{}", node.cluster, node.name);
            let status: Vec<String> = status_labels(node).iter().map(|it| words::of_name(it)).collect();
            let tone = if node.ready { Tone::Good } else { Tone::Bad };
            let cells = vec![
                Cell::new(format!("  {}", node.name)),
                Cell::toned(status.join(", "), tone),
                Cell::new(if node.lead { "lead" } else { "node" }),
                Cell::new(words::cores(node.used.cpu, node.capacity.cpu)),
                Cell::new(words::memory(node.used.memory, node.capacity.memory)),
                Cell::new(node.replicas),
                heard(node.age_ms),
                links_cell(links_by_source.get(name.as_str()).map_or(&[], Vec::as_slice)),
            ];
            let key = format!("node/{name}");
            Line { subject: Subject::Node(name), ..plain_line(key, cells) }
        }));
    }
    lines
}

fn heard(age_ms: u64) -> Cell {
    Cell::new(if age_ms < 1_000 { "now".to_owned() } else { age(age_ms) })
}

fn measured(data: &ViewData, is_wanted: impl Fn(&LinkView) -> bool) -> Vec<&LinkView> {
    data.links.iter().filter(|link| link.status != LinkStatus::Unmeasured && is_wanted(link)).collect()
}

/// Returns the number of links that are up, and the slowest round trip.
fn links_cell(links: &[&LinkView]) -> Cell {
    if links.is_empty() {
        return Cell::new("");
    }
    let up = links.iter().filter(|link| link.status == LinkStatus::Up).count();
    let has_bad_link = links.iter().any(|link| matches!(link.status, LinkStatus::Down | LinkStatus::Silent));
    let slowest = links.iter().filter_map(|link| link.rtt_us).max();
    let slowest = slowest.map_or_default(|time| format!(", within {}", millis(time)));
    Cell::toned(
        format!("{up} of {} up{slowest}", links.len()),
        if has_bad_link { Tone::Bad } else { Tone::Plain },
    )
}

/// Builds the supervision tree of each member, with every actor below its supervisor.
fn actors(actors: &[ActorView]) -> Vec<Line> {
    let members = grouped(actors, |actor| actor.member.as_str());
    let mut lines = Vec::new();
    for (member, mut tree) in members {
        // Sorting by path segment puts each actor directly below its supervisor.
        tree.sort_by(|a, b| a.name.split('/').cmp(b.name.split('/')));
        let not_running = tree.iter().filter(|actor| actor.state != ActorState::Running).count();
        let (status, tone) = if not_running == 0 {
            ("all running".to_owned(), Tone::Good)
        } else {
            (format!("{not_running} not running"), Tone::Bad)
        };
        let waiting: u64 = tree.iter().map(|actor| actor.mailbox_depth).sum();
        let rate: f64 = tree.iter().map(|actor| actor.handled_per_second).sum();
        let restarts: u64 = tree.iter().map(|actor| actor.restarts).sum();
        let troubled = tree.iter().filter(|actor| actor.finding.is_some()).count();
        // The member's row holds sums, which times have none of.
        let mut cells = vec![
            Cell::new(member),
            Cell::toned(status, tone),
            Cell::new(waiting),
            Cell::new(per_second(rate)),
        ];
        cells.extend([Cell::new(""), Cell::new(""), Cell::new(restarts)]);
        cells.push(if troubled == 0 {
            Cell::new("")
        } else {
            Cell::toned(format!("{troubled} below"), Tone::Busy)
        });
        lines.push(Line { is_heading: true, ..plain_line(format!("member/{member}"), cells) });
        lines.extend(tree.into_iter().map(actor));
    }
    lines
}

fn actor_key(actor: &ActorView) -> String {
    format!("actor/{}:{}", actor.member, actor.name)
}

fn actor(actor: &ActorView) -> Line {
    let depth = actor.name.split('/').count();
    let name = actor.name.rsplit('/').next().unwrap_or_default();
    let mailbox_tone = if actor.mailbox_depth > 0 { Tone::Busy } else { Tone::Plain };
    // An actor of an earlier version has no finding, and its error is all that tells why it is down.
    let error = actor.last_error.as_deref().filter(|_| actor.state != ActorState::Running);
    let cells = vec![
        Cell::new(format!("{}{name}", "  ".repeat(depth))),
        Cell::toned(actor_detail::state_words(actor.state), state_tone(actor.state)),
        Cell::toned(actor.mailbox_depth, mailbox_tone),
        Cell::new(per_second(actor.handled_per_second)),
        micros(actor.wait_p99_us),
        micros(actor.handler_p99_us),
        Cell::toned(actor.restarts, if actor.restarts > 0 { Tone::Busy } else { Tone::Plain }),
        finding(actor.finding.as_deref().or(error), actor.trouble),
    ];
    Line { subject: Subject::Actor { member: actor.member.clone() }, ..plain_line(actor_key(actor), cells) }
}

/// Returns a key that a copy keeps while other rows come and go. A replica that moves has two copies.
fn replica_key(replica: &ReplicaView) -> String {
    let ReplicaView { namespace, app, service, index, cluster, node, .. } = replica;
    format!("replica/{namespace}/{app}/{service}-{index} {cluster:?} {node:?}")
}

fn replica_subject(replica: &ReplicaView) -> Subject {
    Subject::Replica((replica.namespace.clone(), replica.app.clone(), replica.service.clone(), replica.index))
}

fn apps(data: &ViewData, now: WallTime) -> Vec<Line> {
    let replicas_by_app = grouped(data.replicas.iter(), |it| (&it.namespace, &it.app));
    let mut lines = Vec::new();
    for app in &data.apps {
        let (ready, wanted) = app.ready_of_wanted();
        let clusters: Vec<&str> = app.clusters.iter().map(ClusterName::as_str).collect();
        let cells = vec![
            Cell::new(format!("{}/{}", app.namespace, app.name)),
            Cell::toned(words::of_name(&app.status()), health_tone(app)),
            Cell::new(format!("{ready} of {wanted}")),
            Cell::new(clusters.join(",")),
            Cell::new(""),
            Cell::new(""),
            Cell::new(since(app.created_at, now)),
            Cell::maybe(app.problems.first().map(|problem| &problem.reason)),
        ];
        let replicas = || replicas_by_app.get(&(&app.namespace, &app.name)).into_iter().flatten().copied();
        lines.push(Line {
            is_heading: true,
            subject: replicas().next().map_or(Subject::Other, replica_subject),
            ..plain_line(format!("app/{}/{}", app.namespace, app.name), cells)
        });
        lines.extend(replicas().map(|replica| {
            let tone = if replica.ready { Tone::Good } else { Tone::Bad };
            let stale = if replica.stale { " (stale)" } else { "" };
            let cells = vec![
                Cell::new(format!("  {}-{}", replica.service, replica.index)),
                Cell::toned(words::of_name(&replica.status()) + stale, tone),
                Cell::new(if replica.ready { "yes" } else { "no" }),
                Cell::maybe(replica.cluster.as_ref()),
                Cell::maybe(replica.node.as_ref()),
                Cell::new(replica.restarts),
                Cell::new(since(replica.since, now)),
                Cell::maybe(replica.reason.as_ref()),
            ];
            Line { subject: replica_subject(replica), ..plain_line(replica_key(replica), cells) }
        }));
    }
    lines
}

fn decisions(data: &ViewData, now: WallTime) -> Vec<Line> {
    let to_line = |decision: &DecisionView| {
        let cells = vec![
            Cell::new(since(decision.at, now)),
            Cell::new(format!("{}/{}-{}", decision.app, decision.service, decision.index)),
            Cell::new(if decision.level == DecisionLevel::Node { "node" } else { "cluster" }),
            decision.chosen.as_ref().map_or_else(|| Cell::toned("none", Tone::Busy), Cell::new),
            Cell::maybe(decision.runner_up.as_ref()),
            Cell::new(&decision.reason),
        ];
        plain_line(format!("decision/{}", decision.id), cells)
    };
    data.decisions.iter().map(to_line).collect()
}

/// Returns a key that an event keeps when it repeats.
fn event_key(event: &EventView) -> String {
    let EventView { member, first_at, reason, object, message, .. } = event;
    format!("event/{member} {} {reason} {object:?} {message}", first_at.0)
}

fn event(event: &EventView, now: WallTime) -> Line {
    let times = if event.count > 1 { format!("{} times: ", event.count) } else { String::new() };
    let name = words::of_name(&event.reason);
    let kind = event.object.kind.to_lowercase();
    let namespace = event.object.namespace.as_ref().map_or_default(|namespace| format!("{namespace}/"));
    let cells = vec![
        Cell::new(since(event.at, now)),
        Cell::new(&event.member),
        match event.kind {
            EventType::Normal => Cell::new(name),
            EventType::Warning => Cell::toned(format!("warning: {name}"), Tone::Busy),
        },
        Cell::new(format!("{kind} {namespace}{}", event.object.name)),
        Cell::new(times + &event.message),
    ];
    plain_line(event_key(event), cells)
}

/// Returns the detail page for the object of a row, as lines of text. `tree` may have the past of an actor.
pub(super) fn detail(data: &ViewData, tree: Option<&ActorTreeView>, key: &str, now: WallTime) -> Vec<String> {
    let text = match key.split_once('/') {
        Some(("decision", id)) => data
            .decisions
            .iter()
            .find(|decision| decision.id.to_string() == id)
            .map(|decision| explain::render(decision, now, false)),
        Some(("replica", _)) => {
            data.replicas.iter().find(|it| replica_key(it) == key).map(|it| fields(it, now))
        }
        Some(("event", _)) => data.events.iter().find(|it| event_key(it) == key).map(|it| fields(it, now)),
        Some(("app", name)) => data
            .apps
            .iter()
            .find(|app| format!("{}/{}", app.namespace, app.name) == name)
            .map(|app| fields(app, now)),
        Some(("cluster", name)) => {
            data.clusters.iter().find(|cluster| cluster.name.as_str() == name).map(|row| fields(row, now))
        }
        Some(("node", name)) => node(data, name, now),
        Some(("actor", _)) => {
            let with_past = tree.and_then(|tree| {
                let detail = tree.actors.iter().find(|detail| actor_key(&detail.actor) == key)?;
                Some(actor_detail::render(tree, detail))
            });
            with_past.or_else(|| data.actors.iter().find(|it| actor_key(it) == key).map(|it| fields(it, now)))
        }
        _ => None,
    };
    text.unwrap_or_else(|| "no details are available".to_owned()).lines().map(ToOwned::to_owned).collect()
}

/// Renders the detail page of a node: its columns, facts and links.
fn node(data: &ViewData, name: &str, now: WallTime) -> Option<String> {
    let node = data.nodes.iter().find(|node| format!("{}/{}", node.cluster, node.name) == name)?;
    let mut text = fields(node, now);
    for fact in &node.facts {
        text += &format!("{}: {} (at most {} old)\n", fact.name, fact.value, age(fact.age_ms));
    }
    let links: Vec<_> = data.links.iter().filter(|link| link.from == name).cloned().collect();
    text.push('\n');
    text += &table(&links, now).render(TableOptions { wide: true, ..TableOptions::default() });
    Some(text)
}

/// Renders all columns of a row, one per line.
fn fields<R: Row>(row: &R, now: WallTime) -> String {
    let titles = R::COLUMNS.iter().map(Column::title).map(|title| title.to_lowercase().replace('-', " "));
    let lines = titles.zip(row.cells(now)).map(|(title, cell)| format!("{title:<16} {}\n", cell.text));
    lines.collect()
}
