//! Table rows and fields of sources.

use codeco_protocol::api::{SourceStatus, SourceUser, SourceView, rfc3339};
use codeco_protocol::units::WallTime;

use super::numbers::{age, since};
use super::{Cell, Column, Fields, Row, Tone};

/// Maximum number of nodes or copies in a cell.
const NAMED_MAX: usize = 3;

/// Joins the first few names, and counts the others.
fn abridged(names: impl ExactSizeIterator<Item = String>) -> String {
    let more = names.len().saturating_sub(NAMED_MAX);
    let first = names.take(NAMED_MAX).collect::<Vec<_>>().join(",");
    if more == 0 { first } else { format!("{first},+{more}") }
}

fn replica_name(user: &SourceUser) -> String {
    format!("{}/{}-{}", user.app, user.service, user.index)
}

/// Names each replica once. A silent node's last report still has the copy that another has replaced.
fn replicas(users: &[SourceUser]) -> String {
    let mut names: Vec<_> = users.iter().map(|user| (&user.namespace, replica_name(user))).collect();
    names.dedup();
    abridged(names.into_iter().map(|(_, name)| name))
}

fn attributes(source: &SourceView) -> Vec<String> {
    source.attributes.iter().map(|(name, value)| format!("{name}={value}")).collect()
}

/// Returns the age of the last data. A watcher reports only changes, so for a fresh stream that is a bound. A device
/// that is plugged in has none.
fn last_data(source: &SourceView) -> Option<String> {
    let has_bound =
        source.state == SourceStatus::Fresh && source.device.is_none() && source.address.is_some();
    source.last_data_age_ms.map(age).or_else(|| has_bound.then(|| format!("<{}", age(source.stale_after_ms))))
}

fn residency(source: &SourceView) -> String {
    match source.residency.as_deref() {
        None => "unknown".to_owned(),
        Some([]) => "any".to_owned(),
        Some(regions) => regions.join(","),
    }
}

impl Row for SourceView {
    const PATH: &'static str = "sources";
    const COLUMNS: &'static [Column] = &[
        Column::new("CLASS"),
        Column::new("ID"),
        Column::new("CLUSTER"),
        Column::new("NODES"),
        Column::new("STATE"),
        Column::new("LAST DATA").volatile(),
        Column::new("USED BY"),
        Column::new("SEEN").volatile(),
        Column::wide("ADDRESS"),
        Column::wide("DEVICE"),
        Column::wide("RESIDENCY"),
        Column::wide("ATTRIBUTES"),
        Column::wide("MESSAGE").volatile(),
    ];

    fn cells(&self, _: WallTime) -> Vec<Cell> {
        let tone = match self.state {
            SourceStatus::Fresh => Tone::Good,
            SourceStatus::Unknown => Tone::Busy,
            SourceStatus::Stale | SourceStatus::Gone => Tone::Bad,
        };
        vec![
            Cell::new(&self.class),
            Cell::new(&self.id),
            Cell::new(&self.cluster),
            Cell::new(abridged(self.nodes.iter().map(ToString::to_string))),
            Cell::toned(format!("{:?}", self.state), tone),
            Cell::maybe(last_data(self).as_ref()),
            Cell::new(replicas(&self.used_by)),
            Cell::new(age(self.age_ms)),
            Cell::maybe(self.address.as_ref()),
            Cell::maybe(self.device.as_ref()),
            Cell::new(residency(self)),
            Cell::new(attributes(self).join(",")),
            Cell::maybe(self.message.as_ref()),
        ]
    }

    fn full_name(&self) -> Option<String> {
        Some(self.name())
    }

    /// Matches `CLASS` or `CLASS/ID`.
    fn matches_name(&self, name: &str) -> bool {
        self.class == name || self.name() == name
    }
}

/// Returns the fields that `describe` shows.
pub(crate) fn source_fields(source: &SourceView, now: WallTime) -> Fields {
    let nodes: Vec<String> = source.nodes.iter().map(ToString::to_string).collect();
    let user = |user: &SourceUser| format!("{}/{} on {}", user.namespace, replica_name(user), user.node);
    let is_known = source.state != SourceStatus::Unknown;
    Fields::default()
        .with("Name", source.name())
        .with("Cluster", &source.cluster)
        .with("Nodes", nodes.join(", "))
        .with("State", format!("{:?}", source.state))
        .if_known("Reason", source.message.clone())
        .if_known("Last state", source.last_state.map(|state| format!("{state:?}")))
        .if_known(
            "Since",
            is_known.then(|| format!("{} ({} ago)", rfc3339(source.since), since(source.since, now))),
        )
        .if_known("Last data", last_data(source).map(|age| format!("{age} ago")))
        .if_known("Address", source.address.clone())
        .if_known("Device", source.device.clone())
        .with("Attributes", attributes(source).join(", "))
        .with("Exclusive", if source.exclusive { "yes" } else { "no" })
        .with("Residency", residency(source))
        .with("Used by", source.used_by.iter().map(user).collect::<Vec<_>>().join(", "))
        .with("Seen", format!("{} ago", age(source.age_ms)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replica_with_a_lost_copy_and_its_successor_is_named_once() {
        let user = |index, node: &str| SourceUser {
            namespace: "plant".parse().unwrap(),
            app: "line".parse().unwrap(),
            service: "reader".parse().unwrap(),
            index,
            node: node.parse().unwrap(),
        };
        assert_eq!(
            replicas(&[user(0, "lost"), user(0, "next"), user(1, "next")]),
            "line/reader-0,line/reader-1"
        );
    }
}
