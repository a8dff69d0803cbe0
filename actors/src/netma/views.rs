//! API views of links: measured ones, and estimates between members that were never connected. An estimate is
//! the distance between two network coordinates, which members choose so that distances match round-trip
//! times.

use std::collections::BTreeSet;

use codeco_fabric::peers::SharedState;
use codeco_membership::Liveness;
use codeco_membership::network::{Link, LinkState, Netma};
use codeco_protocol::api::{LinkSource, LinkStatus, LinkView};
use codeco_protocol::coordinate::Coordinate;
use codeco_protocol::ids::{ClusterName, MemberId};
use codeco_protocol::units::{BootTime, Micros};

/// Maximum number of estimated pairs in one response.
pub const ESTIMATES_MAX: usize = 4_096;

/// Returns the links of one member, whose display name is `from`.
pub(super) fn link_views(
    shared_state: &SharedState,
    core: &Netma,
    from: &str,
    now: BootTime,
) -> Vec<LinkView> {
    let mut contacts = None;
    let views = core.links().map(|(member, link)| {
        let connection = shared_state.link(member);
        let is_given_up = link.state() == LinkState::Down
            && connection.is_none()
            && cluster_of(shared_state, member).is_some_and(|cluster| {
                contacts.get_or_insert_with(|| Contacts::of(shared_state, now)).is_done_with(&cluster)
            });
        let status = if is_given_up { LinkStatus::Idle } else { status(link.state(), connection.is_some()) };
        let relay = connection.and_then(|connection| shared_state.via(&connection));
        let via = relay.map(|relay| shared_state.name_of(relay));
        LinkView { via, ..link_view(from, shared_state.name_of(member), status, link, now) }
    });
    views.collect()
}

fn cluster_of(shared_state: &SharedState, member: MemberId) -> Option<ClusterName> {
    shared_state.with_views(|views| views.get(member)?.identity.cluster().cloned())
}

/// This member's standing towards other clusters.
#[derive(Debug)]
struct Contacts {
    /// `None` on a hub.
    own: Option<ClusterName>,
    is_lead: bool,
    /// The clusters with a node that is connected and alive.
    reached: BTreeSet<ClusterName>,
}

impl Contacts {
    fn of(shared_state: &SharedState, now: BootTime) -> Self {
        let links = shared_state.links();
        let alive =
            links.iter().filter(|(member, _)| shared_state.liveness(**member) == Some(Liveness::Alive));
        Self {
            own: shared_state.own.cluster().cloned(),
            is_lead: shared_state.own_view(now).cluster().is_some(),
            reached: alive
                .filter_map(|(_, linked)| linked.connection.identity().cluster().cloned())
                .collect(),
        }
    }

    /// Returns `true` if a lost node of `cluster` is not this member's to judge. Clusters are joined by their leads, so
    /// after a change of either lead the old pair is not dialled again, and its last verdict would stand for ever.
    fn is_done_with(&self, cluster: &ClusterName) -> bool {
        let is_foreign = self.own.as_ref().is_some_and(|own| own != cluster);
        is_foreign && (!self.is_lead || self.reached.contains(cluster))
    }
}

/// Combines the last sampled state with the current connection. Otherwise a relayed connection that has since
/// ended would show as a direct link that is up.
fn status(state: LinkState, is_connected: bool) -> LinkStatus {
    match state {
        LinkState::Up if is_connected => LinkStatus::Up,
        LinkState::Silent => LinkStatus::Silent,
        LinkState::Down => LinkStatus::Down,
        LinkState::Up | LinkState::Idle => LinkStatus::Idle,
    }
}

fn link_view(from: &str, to: String, status: LinkStatus, link: &Link, now: BootTime) -> LinkView {
    let micros = |value: Option<Micros>| value.map(|value| value.0);
    LinkView {
        from: from.to_owned(),
        to,
        status,
        source: LinkSource::Measured,
        via: None,
        rtt_us: micros(link.round_trip()),
        rtt_min_us: micros(link.min_round_trip()),
        jitter_us: micros(link.jitter()),
        loss: link.loss(),
        error: None,
        mtu: link.mtu(),
        age_ms: link.measured().map(|measured| now.since(measured).0 / 1_000),
    }
}

/// A member and its network coordinate, as input for estimates.
#[derive(Debug, Clone, PartialEq)]
pub struct MemberLocation {
    /// The member's display name.
    pub name: String,
    /// Its network coordinate, if it has published one.
    pub point: Option<Coordinate>,
    /// Age of the coordinate.
    pub age_ms: u64,
    /// True if the query asks for pairs that include this member.
    pub wanted: bool,
}

/// Returns an estimated link for each unmeasured pair of `locations` that includes a wanted member, and the
/// number of pairs left out because of [`ESTIMATES_MAX`].
#[must_use]
pub fn estimates(locations: &[MemberLocation], measured: &[LinkView]) -> (Vec<LinkView>, usize) {
    let measured_pairs: BTreeSet<(&str, &str)> =
        measured.iter().flat_map(|link| [(&*link.from, &*link.to), (&*link.to, &*link.from)]).collect();
    let (mut rows, mut left_out) = (Vec::new(), 0);
    for (index, first) in locations.iter().enumerate() {
        for second in &locations[index + 1..] {
            if !(first.wanted || second.wanted) || measured_pairs.contains(&(&*first.name, &*second.name)) {
                continue;
            }
            if rows.len() >= ESTIMATES_MAX {
                left_out += 1;
                continue;
            }
            let (from, to) = if first.wanted { (first, second) } else { (second, first) };
            rows.push(estimate(from, to));
        }
    }
    (rows, left_out)
}

fn estimate(from: &MemberLocation, to: &MemberLocation) -> LinkView {
    let estimate = from.point.zip(to.point).and_then(|(from, to)| from.estimate(&to));
    LinkView {
        from: from.name.clone(),
        to: to.name.clone(),
        status: LinkStatus::Unmeasured,
        source: if estimate.is_some() { LinkSource::Estimated } else { LinkSource::Unknown },
        via: None,
        rtt_us: estimate.map(|estimate| estimate.round_trip.0),
        rtt_min_us: None,
        jitter_us: None,
        loss: None,
        error: estimate.map(|estimate| f64::from(estimate.error_permille) / 1_000.0),
        mtu: None,
        age_ms: estimate.map(|_| from.age_ms.max(to.age_ms)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn location(name: &str, wanted: bool) -> MemberLocation {
        // All points coincide, so an estimate is the sum of the two heights: 4,000 µs.
        let point = Coordinate { position: [0; 3], height: 2_000, error_permille: 100 };
        MemberLocation { name: name.into(), point: Some(point), age_ms: 7, wanted }
    }

    #[test]
    fn link_is_not_up_once_its_connection_has_ended() {
        assert_eq!(status(LinkState::Up, true), LinkStatus::Up);
        assert_eq!(status(LinkState::Up, false), LinkStatus::Idle);
        assert_eq!(status(LinkState::Down, false), LinkStatus::Down);
    }

    #[test]
    fn only_a_lead_that_reaches_no_node_of_another_cluster_shows_one_as_down() {
        let [east, west, north] = ["east", "west", "north"].map(|name| name.parse::<ClusterName>().unwrap());
        let lead =
            Contacts { own: Some(east.clone()), is_lead: true, reached: [east.clone(), west.clone()].into() };
        let done = |contacts: &Contacts| [&east, &west, &north].map(|cluster| contacts.is_done_with(cluster));
        assert_eq!(done(&lead), [false, true, false]);
        let follower = Contacts { is_lead: false, ..lead };
        assert_eq!(done(&follower), [false, true, true]);
        assert_eq!(done(&Contacts { own: None, ..follower }), [false; 3], "a hub");
    }

    #[test]
    fn estimates_cover_unmeasured_pairs_and_mark_unknown_ones() {
        // Only a and b are wanted, b has no coordinate, and the pair of c and a counts as measured.
        let mut places =
            vec![location("a", true), location("b", true), location("c", false), location("d", false)];
        places[1].point = None;
        let mut measured = estimate(&places[2], &places[0]);
        measured.status = LinkStatus::Down;
        let (rows, left_out) = estimates(&places, &[measured]);
        let summary: Vec<_> = rows.iter().map(|row| (&*row.from, &*row.to, row.source, row.rtt_us)).collect();
        let expected = [
            ("a", "b", LinkSource::Unknown, None),
            ("a", "d", LinkSource::Estimated, Some(4_000)),
            ("b", "c", LinkSource::Unknown, None),
            ("b", "d", LinkSource::Unknown, None),
        ];
        assert_eq!(summary, expected, "not a pair that is down, not one that nobody asked for");
        assert_eq!(left_out, 0);
    }

    #[test]
    fn estimates_are_bounded_and_count_the_omitted_pairs() {
        let places: Vec<MemberLocation> = (0..200).map(|at| location(&format!("n{at}"), true)).collect();
        let (rows, left_out) = estimates(&places, &[]);
        assert_eq!((rows.len(), rows.len() + left_out), (ESTIMATES_MAX, 200 * 199 / 2));
    }
}
