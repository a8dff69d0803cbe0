//! Network Management and Adaptation (NetMA): measures this member's links and publishes the results.
//!
//! The pure core, [`Netma`], receives the transport's counters and the members' liveness at least once a
//! second. It keeps a [`Link`] for each member it has been connected to, and updates its own network
//! coordinate, or point ([`vivaldi`]). It reports either one when it has changed enough to matter to other
//! members. Its shell is `actor.rs`.
//!
//! | file | concept |
//! |---|---|
//! | `links` | round trip, jitter, loss and state of one link |
//! | `vivaldi` | network coordinates |
//! | `probing` | scheduling of probes |

mod links;
mod probing;
pub mod vivaldi;

use std::collections::{BTreeMap, BTreeSet};

use crate::Liveness;
use codeco_protocol::backoff::Backoff;
use codeco_protocol::coordinate::{Coordinate, ERROR_USABLE_PERMILLE, RESOLUTION};
use codeco_protocol::ids::MemberId;
use codeco_protocol::path::PathSample;
use codeco_protocol::units::{BootTime, Micros};

pub use links::{Link, LinkState};
use vivaldi::Vivaldi;

/// Maximum number of links tracked.
pub const LINKS_MAX: usize = 8_192;
/// Number of links up to which new ones are probed at the full pace.
const HURRIED_LINKS_MAX: usize = 128;
/// Maximum number of round trips reported to a lead.
pub const ROUND_TRIPS_REPORTED_MAX: usize = 64;
/// Time for which a link is remembered after its connection has closed.
const IDLE_LINK_TTL: Micros = Micros::from_secs(600);
/// A round trip that has changed by less than this share, or by less than [`CHANGE_MIN`], is not reported.
const CHANGE_SHARE: f64 = 0.25;
/// See [`CHANGE_SHARE`].
const CHANGE_MIN: Micros = Micros(1_000);
/// Minimum interval between reports of large changes in round trips.
const ROUND_TRIPS_EVERY: Micros = Micros::from_secs(5);
/// Minimum interval between reports of small changes. A lead receives all facts this often anyway.
const ROUND_TRIPS_EVERY_SMALL: Micros = Micros::from_secs(20);
/// Minimum interval between reports that include new members. Short, because placement waits for them.
const ROUND_TRIPS_EVERY_NEW: Micros = Micros::from_millis(250);
/// A change is large if it exceeds both this value and the smaller of the two round trips.
const CHANGE_MUCH: Micros = Micros(5_000);
/// Maximum interval between reports of the own coordinate. The interval starts at one pace (the probe period)
/// per link and doubles with each report.
const POINT_EVERY_MAX: Micros = Micros::from_secs(240);

/// One reading of the link to one member.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct PeerSample {
    /// Path statistics of the connection, if there is one.
    pub path: Option<PathSample>,
    /// The member's liveness according to the membership core.
    pub liveness: Option<Liveness>,
    /// The network coordinate that the member has published.
    pub point: Option<Coordinate>,
    /// The round trip that an own probe has measured since the previous reading.
    pub echo: Option<Micros>,
}

/// The outputs of one update of the core.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct NetmaOutput {
    /// For the lead: all round trips, if some have changed.
    pub round_trips: Option<Vec<(MemberId, Micros)>>,
    /// For all peers: the own coordinate, if it has moved.
    pub coordinate: Option<Coordinate>,
    /// Members to send a probe to.
    pub probe: Vec<MemberId>,
}

/// The pure core of NetMA: link statistics and the own network coordinate.
#[derive(Debug, Clone)]
pub struct Netma {
    links: BTreeMap<MemberId, Link>,
    point: Vivaldi,
    prober: probing::Prober,
    reported_round_trips: Vec<(MemberId, Micros)>,
    last_round_trips: Option<BootTime>,
    pace: Micros,
    reported_point: Option<Coordinate>,
    next_point: BootTime,
    point_reports: u32,
}

impl Netma {
    /// Creates a core without measurements.
    #[must_use]
    pub fn new(seed: u64, now: BootTime) -> Self {
        Self {
            links: BTreeMap::new(),
            point: Vivaldi::new(seed),
            prober: probing::Prober::new(now),
            reported_round_trips: Vec::new(),
            last_round_trips: None,
            pace: Micros::from_secs(1),
            reported_point: None,
            next_point: now,
            point_reports: 0,
        }
    }

    /// Sets the pace: the own coordinate is reported at most once per `pace` times the number of links.
    pub fn set_pace(&mut self, pace: Micros) {
        self.pace = pace;
    }

    /// Updates all links from one reading. A member missing from `samples` is neither connected nor known any
    /// more.
    pub fn update(&mut self, now: BootTime, samples: &BTreeMap<MemberId, PeerSample>) -> NetmaOutput {
        self.remove_stale_links(now, samples);
        let (mut measurements, mut fresh) = (Vec::new(), Vec::new());
        for (member, sample) in samples {
            if !self.links.contains_key(member) && (sample.path.is_none() || self.links.len() >= LINKS_MAX) {
                continue;
            }
            let link = self.links.entry(*member).or_insert_with(|| Link::new(now));
            let is_fresh = link.update(now, sample.path, sample.liveness, sample.echo);
            if let (LinkState::Up, Some(point), Some(min_round_trip)) =
                (link.state(), sample.point, link.min_round_trip())
            {
                measurements.push((point, min_round_trip));
                fresh.push(is_fresh);
            }
        }
        // Outliers are judged among all measurements, but only fresh ones move the point.
        let fitting = self.point.fitting(&measurements);
        for ((point, min_round_trip), _) in measurements
            .into_iter()
            .zip(fitting.into_iter().zip(fresh))
            .filter(|(_, (fits, fresh))| *fits && *fresh)
        {
            self.point.observe(point, min_round_trip);
        }
        self.point.settle();
        let error = self.point.coordinate().error_permille;
        let probe = self.prober.due(now, self.pace, error, &mut self.links);
        NetmaOutput {
            round_trips: self.round_trips_to_report(now),
            coordinate: self.point_to_report(now),
            probe,
        }
    }

    fn remove_stale_links(&mut self, now: BootTime, samples: &BTreeMap<MemberId, PeerSample>) {
        self.links.retain(|member, link| match samples.get(member) {
            None => false,
            // The member left cleanly: there is nothing to measure and no failure to show.
            Some(PeerSample { path: None, liveness: Some(Liveness::Left), .. }) => false,
            Some(_) => {
                let is_expired = link.measured().is_none_or(|measured| now.since(measured) > IDLE_LINK_TTL);
                link.state() != LinkState::Idle || !is_expired
            }
        });
    }

    /// Returns the round trips of the links that are up, if a report is due. New members are reported
    /// soonest, then large changes and lost members, then small changes.
    fn round_trips_to_report(&mut self, now: BootTime) -> Option<Vec<(MemberId, Micros)>> {
        let since = self.last_round_trips.map(|last| now.since(last));
        if since.is_some_and(|since| since < ROUND_TRIPS_EVERY_NEW) {
            return None;
        }
        let ignores_small_changes = since.is_some_and(|since| since < ROUND_TRIPS_EVERY_SMALL);
        let round_trips: Vec<(MemberId, Micros)> = self
            .links
            .iter()
            .filter(|(_, link)| link.state() == LinkState::Up)
            .filter_map(|(member, link)| Some((*member, link.round_trip()?)))
            .take(ROUND_TRIPS_REPORTED_MAX)
            .collect();
        let members = |list: &[(MemberId, Micros)]| list.iter().map(|(m, _)| *m).collect::<BTreeSet<_>>();
        let (current, reported) = (members(&round_trips), members(&self.reported_round_trips));
        // Before `ROUND_TRIPS_EVERY` has passed, only a new member justifies a report.
        if since.is_some_and(|since| since < ROUND_TRIPS_EVERY) && current.is_subset(&reported) {
            return None;
        }
        // Unchanged means the same members, each with a round trip whose change is negligible, or small and
        // not yet due.
        let is_unchanged = current == reported
            && round_trips.iter().zip(&self.reported_round_trips).all(
                |((_, current_trip), (_, reported_trip))| {
                    !differs(*current_trip, *reported_trip)
                        || (ignores_small_changes && !differs_much(*current_trip, *reported_trip))
                },
            );
        if is_unchanged {
            return None;
        }
        self.last_round_trips = Some(now);
        self.reported_round_trips.clone_from(&round_trips);
        Some(round_trips)
    }

    /// Returns the own coordinate, if it has changed enough and the back-off has elapsed.
    fn point_to_report(&mut self, now: BootTime) -> Option<Coordinate> {
        let point = self.point.coordinate();
        let has_changed = match self.reported_point {
            // The first coordinate is not accurate yet, but peers that measure this member need one to start
            // from.
            None => !self.links.is_empty(),
            Some(reported) => {
                let usable = |c: Coordinate| c.error_permille <= ERROR_USABLE_PERMILLE;
                // A halved error counts only if the reported error was above 25 %.
                let has_halved_error =
                    reported.error_permille > 250 && point.error_permille * 2 < reported.error_permille;
                usable(reported) != usable(point)
                    || has_halved_error
                    || displacement(reported, point) > self.report_threshold()
            }
        };
        if !has_changed || now < self.next_point {
            return None;
        }
        let links = self.links.values().filter(|link| link.state() == LinkState::Up).count();
        // The interval starts at one pace per link, counting 2 to 16 links, and doubles with each report.
        let first = Micros(self.pace.0.saturating_mul(links.clamp(2, 16) as u64));
        self.next_point = now + Backoff { first, max: POINT_EVERY_MAX }.delay(self.point_reports);
        self.point_reports += 1;
        self.reported_point = Some(point);
        Some(point)
    }

    /// Returns the distance that the coordinate must move to be reported: a share of the median round trip.
    fn report_threshold(&self) -> f64 {
        let mut round_trips: Vec<u64> =
            self.links.values().filter_map(Link::min_round_trip).map(|least| least.0).collect();
        round_trips.sort_unstable();
        let median = round_trips.get(round_trips.len() / 2).copied().unwrap_or(0);
        (Micros(median).as_f64() * CHANGE_SHARE).max(RESOLUTION.as_f64())
    }

    /// Returns `true` while a link is new. Updates should then come once a pace, to send its first probes.
    /// Among many links an update costs too much for that, and the peers' probes measure them as well.
    #[must_use]
    pub fn has_new_links(&self) -> bool {
        self.links.len() <= HURRIED_LINKS_MAX && self.links.values().any(probing::is_new)
    }

    /// All links, by member.
    pub fn links(&self) -> impl Iterator<Item = (MemberId, &Link)> {
        self.links.iter().map(|(member, link)| (*member, link))
    }

    /// The link to a member.
    #[must_use]
    pub fn link(&self, member: MemberId) -> Option<&Link> {
        self.links.get(&member)
    }

    /// Returns this member's network coordinate.
    #[must_use]
    pub fn coordinate(&self) -> Coordinate {
        self.point.coordinate()
    }
}

/// Returns `true` if `a` differs enough from the reported round trip `b` to be reported.
fn differs(a: Micros, b: Micros) -> bool {
    let change = a.0.abs_diff(b.0);
    change > CHANGE_MIN.0 && Micros(change).as_f64() > b.as_f64() * CHANGE_SHARE
}

/// Returns `true` if the round trips differ by more than `CHANGE_MUCH` and by more than the smaller one.
fn differs_much(a: Micros, b: Micros) -> bool {
    let change = a.0.abs_diff(b.0);
    change > CHANGE_MUCH.0 && change > b.0.min(a.0)
}

/// Returns the distance between two coordinates of one member.
fn displacement(a: Coordinate, b: Coordinate) -> f64 {
    let plane = a.position.iter().zip(b.position).map(|(a, b)| (f64::from(*a) - f64::from(b)).powi(2));
    plane.sum::<f64>().sqrt() + (f64::from(a.height) - f64::from(b.height)).abs()
}

#[cfg(test)]
mod tests;
