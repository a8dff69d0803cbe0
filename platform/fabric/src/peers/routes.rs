//! Chooses between dialling a member directly and through a relay.
//!
//! The direct route is tried first. After two failures in a row the routes alternate, the one with fewer
//! failures first, and a route that works stays in use.
//!
//! While a member is connected through a relay, the direct route is retried (an "upgrade") after a minute,
//! then at doubling intervals of up to an hour. If the direct route has never been tried, the first attempt
//! follows at once: a member that cannot be dialled from outside its site may still be able to dial out.
//!
//! A member that accepts the connection and then refuses it is retried with a growing back-off, because it is
//! unlikely to decide differently soon.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use std::collections::BTreeMap;

use codeco_protocol::backoff::Backoff;
use codeco_protocol::ids::MemberId;
use codeco_protocol::units::{BootTime, Micros};
use codeco_transport::PeerConnection;

/// Consecutive direct attempts that must fail before a relay is asked.
const DIRECT_TRIES: u32 = 2;
/// Relays asked in sequence during one attempt.
pub(super) const RELAYS_PER_TRY: usize = 2;
/// Delay from opening a relayed connection to the first direct attempt, if there was none before.
const UPGRADE_SOON: Micros = Micros::from_millis(500);
/// Interval between direct attempts while a relayed connection is up.
const UPGRADE_INTERVAL: Backoff = Backoff { first: Micros::from_secs(60), max: Micros::from_secs(3_600) };
/// Back-off after a member has refused this one.
const REFUSED_WAIT: Backoff = Backoff { first: Micros::from_millis(500), max: Micros::from_secs(30) };
/// Maximum number of members tracked. An evicted member is tried directly first.
const MEMBERS_MAX: usize = codeco_membership::MEMBERS_MAX;

/// The kind of route to a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RouteKind {
    /// To the member's own address.
    Direct,
    /// Through a relay.
    Relayed,
}

impl RouteKind {
    pub(super) fn of(connection: &PeerConnection) -> Self {
        if connection.is_relayed() { Self::Relayed } else { Self::Direct }
    }
}

#[derive(Debug, Clone, Copy, Default)]
struct Route {
    direct_failures: u32,
    relay_failures: u32,
    /// The time of the next direct attempt while relayed, and the interval to the one after it.
    upgrade: Option<(BootTime, Micros)>,
}

/// The failure counts and back-offs that determine the route to each member.
#[derive(Debug, Default)]
pub(super) struct Routes {
    members: BTreeMap<MemberId, Route>,
    /// Members that have refused this one: the end of the back-off, and its length.
    refused: BTreeMap<MemberId, (BootTime, Micros)>,
}

impl Routes {
    /// Returns the route to try next; `None` if there is none. `relays` is the number of available relays.
    pub(super) fn choose(&self, member: MemberId, has_address: bool, relays: usize) -> Option<RouteKind> {
        let route = self.members.get(&member).copied().unwrap_or_default();
        match (has_address, relays > 0) {
            (false, false) => None,
            (false, true) => Some(RouteKind::Relayed),
            (true, false) => Some(RouteKind::Direct),
            (true, true) => {
                let direct =
                    route.direct_failures < DIRECT_TRIES || route.relay_failures >= route.direct_failures;
                Some(if direct { RouteKind::Direct } else { RouteKind::Relayed })
            }
        }
    }

    /// Picks the relays to ask now from `relays`, which is sorted best first. Each failed attempt starts
    /// further down the list.
    pub(super) fn pick(&self, member: MemberId, relays: &[MemberId]) -> Vec<MemberId> {
        let failed = self.members.get(&member).map_or(0, |route| route.relay_failures) as usize;
        let first = failed.saturating_mul(RELAYS_PER_TRY).checked_rem(relays.len()).unwrap_or(0);
        relays.iter().cycle().skip(first).take(relays.len().min(RELAYS_PER_TRY)).copied().collect()
    }

    /// Returns the state of the route to `member`. A full table is cleared to make room.
    fn route(&mut self, member: MemberId) -> &mut Route {
        if self.members.len() >= MEMBERS_MAX && !self.members.contains_key(&member) {
            self.members.clear();
        }
        self.members.entry(member).or_default()
    }

    /// Records a failed attempt to reach `member` by this route.
    pub(super) fn failed(&mut self, member: MemberId, way: RouteKind) {
        let route = self.route(member);
        let failures = match way {
            RouteKind::Direct => &mut route.direct_failures,
            RouteKind::Relayed => &mut route.relay_failures,
        };
        *failures = failures.saturating_add(1);
    }

    /// Records that `member` accepted the connection and then closed it because of this member's identity or
    /// messages.
    pub(super) fn refused(&mut self, now: BootTime, member: MemberId) {
        // The back-off doubles if the previous one ended recently; otherwise it starts afresh.
        let recent = self.refused.get(&member).filter(|(until, _)| now.since(*until) < REFUSED_WAIT.max);
        let wait = recent.map_or(REFUSED_WAIT.first, |(_, wait)| REFUSED_WAIT.after(*wait));
        if self.refused.len() >= MEMBERS_MAX && !self.refused.contains_key(&member) {
            self.refused.clear();
        }
        self.refused.insert(member, (now + wait, wait));
    }

    /// Returns `true` during the back-off after a refusal by `member`.
    pub(super) fn is_backing_off(&self, now: BootTime, member: MemberId) -> bool {
        self.refused.get(&member).is_some_and(|(until, _)| now < *until)
    }

    /// Records that `member` is connected by this route.
    pub(super) fn connected(&mut self, now: BootTime, member: MemberId, way: RouteKind) {
        if way == RouteKind::Direct {
            self.members.remove(&member);
            return;
        }
        let route = self.route(member);
        route.relay_failures = 0;
        if route.upgrade.is_none() {
            let wait = if route.direct_failures == 0 { UPGRADE_SOON } else { UPGRADE_INTERVAL.first };
            route.upgrade = Some((now + wait, UPGRADE_INTERVAL.first));
        }
    }

    /// Returns `true` if a direct attempt is due for a relayed member, and schedules the next one in that
    /// case.
    pub(super) fn upgrade_due(&mut self, now: BootTime, member: MemberId) -> bool {
        let Some(route) = self.members.get_mut(&member) else { return false };
        let Some((due, interval)) = route.upgrade.filter(|(due, _)| *due <= now) else { return false };
        debug_assert!(due <= now);
        route.upgrade = Some((now + interval, UPGRADE_INTERVAL.after(interval)));
        true
    }

    /// Returns the time of the next direct attempt that lies ahead.
    pub(super) fn next_upgrade(&self, now: BootTime) -> Option<BootTime> {
        self.members
            .values()
            .filter_map(|route| route.upgrade)
            .map(|(due, _)| due)
            .filter(|due| *due > now)
            .min()
    }

    /// Removes all state of a member that was removed permanently.
    pub(super) fn forget(&mut self, member: MemberId) {
        self.members.remove(&member);
        self.refused.remove(&member);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The member to reach.
    const M: MemberId = MemberId(1);
    const RELAYS: [MemberId; 3] = [MemberId(11), MemberId(12), MemberId(13)];

    #[test]
    fn routes_alternate_after_two_direct_failures() {
        let mut routes = Routes::default();
        let mut ways = Vec::new();
        for _ in 0..8 {
            // The arguments after the member: its address is known, and there is one relay.
            let way = routes.choose(M, true, 1).unwrap();
            ways.push(way);
            routes.failed(M, way);
        }
        use RouteKind::{Direct as D, Relayed as R};
        // `D` is the direct route, and `R` the relayed one.
        assert_eq!(ways, [D, D, R, R, D, R, D, R]);
        assert_eq!(routes.choose(M, true, 0), Some(D), "no relay");
        assert_eq!(routes.choose(M, false, 1), Some(R), "nobody knows where it is");
        assert_eq!(routes.choose(M, false, 0), None);
    }

    #[test]
    fn working_route_is_reused_until_it_fails() {
        let mut routes = Routes::default();
        for _ in 0..2 {
            routes.failed(M, RouteKind::Direct);
        }
        routes.failed(M, RouteKind::Relayed);
        routes.connected(BootTime(0), M, RouteKind::Relayed);
        assert_eq!(routes.choose(M, true, 1), Some(RouteKind::Relayed));
        routes.connected(BootTime(0), M, RouteKind::Direct);
        assert_eq!(routes.choose(M, true, 1), Some(RouteKind::Direct));
        routes.failed(M, RouteKind::Direct);
        assert_eq!(routes.choose(M, true, 1), Some(RouteKind::Direct));
    }

    #[test]
    fn direct_route_is_retried_at_doubling_intervals_while_relayed() {
        let mut routes = Routes::default();
        assert!(!routes.upgrade_due(BootTime(u64::MAX), M), "not connected at all");
        routes.connected(BootTime(0), M, RouteKind::Relayed);
        let (mut now, mut tries) = (BootTime(0), Vec::new());
        while now < BootTime(0) + Micros::from_secs(4 * 3_600) {
            if routes.upgrade_due(now, M) {
                tries.push(now.0 / 1_000_000);
                routes.connected(now, M, RouteKind::Relayed);
            }
            now = now + Micros::from_millis(500);
        }
        // In seconds: one attempt at once, then intervals that double from a minute up to an hour.
        assert_eq!(tries, [0, 60, 180, 420, 900, 1_860, 3_780, 7_380, 10_980]);

        // After a direct failure, the first retry waits a minute.
        let mut failed = Routes::default();
        failed.failed(M, RouteKind::Direct);
        failed.connected(BootTime(0), M, RouteKind::Relayed);
        assert!(!failed.upgrade_due(BootTime(59_000_000), M) && failed.upgrade_due(BootTime(60_000_000), M));
    }

    #[test]
    fn refusal_back_off_doubles_and_resets_after_a_quiet_period() {
        let (mut routes, mut now, mut waits) = (Routes::default(), BootTime(0), Vec::new());
        let first_try = |routes: &Routes, from: BootTime| {
            let tries = (0..).map(|tenths| from + Micros::from_millis(100 * tenths));
            tries.into_iter().find(|at| !routes.is_backing_off(*at, M)).unwrap()
        };
        for _ in 0..8 {
            routes.refused(now, M);
            let next = first_try(&routes, now);
            waits.push(next.since(now).0 / 100_000);
            now = next;
        }
        assert_eq!(waits, [5, 10, 20, 40, 80, 160, 300, 300], "tenths of a second");
        assert!(!routes.is_backing_off(BootTime(0), RELAYS[0]), "others are dialled");
        now = now + REFUSED_WAIT.max;
        routes.refused(now, M);
        assert_eq!(first_try(&routes, now).since(now), REFUSED_WAIT.first);
    }

    #[test]
    fn relays_are_tried_in_rotation_best_first() {
        let mut routes = Routes::default();
        assert_eq!(routes.pick(M, &RELAYS), [RELAYS[0], RELAYS[1]]);
        routes.failed(M, RouteKind::Relayed);
        assert_eq!(routes.pick(M, &RELAYS), [RELAYS[2], RELAYS[0]]);
        assert_eq!(routes.pick(M, &RELAYS[..1]), [RELAYS[0]]);
        assert!(routes.pick(M, &[]).is_empty());
        for _ in 0..100 {
            routes.failed(M, RouteKind::Relayed);
            assert_eq!(routes.pick(M, &RELAYS).len(), 2);
        }
    }

    #[test]
    fn routes_are_bounded() {
        let mut routes = Routes::default();
        for member in 0..3 * MEMBERS_MAX as u128 {
            routes.failed(MemberId(member), RouteKind::Direct);
            routes.refused(BootTime(0), MemberId(member));
            assert!(routes.members.len().max(routes.refused.len()) <= MEMBERS_MAX);
        }
    }
}
