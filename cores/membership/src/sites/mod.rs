//! Connections between clusters, so that homes and leads reach each other without a hub. A *site* is another
//! cluster.
//!
//! A lead, and any member that is a home, stays connected to the leads of a few *neighbours*: the nearest
//! sites on both sides of the [ring](position). In a small fleet those are all sites. A home also connects to
//! the sites that its applications need. While it cannot place a replica, it *searches*: it visits the other
//! sites, a few at a time, and lets each go again.
//!
//! Addresses are only hints. A peer's certificate proves its identity, and only its own facts, sent over its
//! own connection, show that it leads. Each lead names its neighbours, so a search finds every site by going
//! round the ring; a hub names all at once.

mod directory;
mod ring;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use codeco_protocol::gossip::Hint;
use codeco_protocol::ids::{ClusterName, Identity, MemberId, Role};
use codeco_protocol::units::{BootTime, Micros};
pub use directory::{Directory, Listing};
pub use ring::position;
use ring::{Place, after, nearest, place};

/// Default number of neighbours.
pub const NEIGHBOURS_DEFAULT: usize = 8;
/// Maximum number of neighbours.
pub const NEIGHBOURS_MAX: usize = 256;
/// Maximum number of sites whose addresses are stored.
pub const SITES_MAX: usize = 16_384;
/// Number of sites that are known for each neighbour, so that those which are off can be replaced.
const KNOWN_PER_NEIGHBOUR: usize = 3;
/// Number of sites about which a peer gets hints unless it asks for another number.
pub const SITES_HINTED: usize = KNOWN_PER_NEIGHBOUR * NEIGHBOURS_DEFAULT;
/// Maximum number of members stored for each site: its lead and deputies.
const MEMBERS_MAX: usize = 5;
/// Time without a new site after which neighbours are chosen, and the longest wait for that. Each choice
/// costs handshakes, and sites arrive in a crowd when a fleet or a hub starts.
const SETTLE: (Micros, Micros) = (Micros::from_secs(3), Micros::from_secs(20));
/// Time after which a neighbour without a connected lead is replaced.
const REPLACE_AFTER: Micros = Micros::from_secs(10);
/// Interval between attempts to reach a replaced neighbour; each lasts `REPLACE_AFTER`.
const RETRY_EVERY: Micros = Micros::from_secs(90);
/// Time for which a connection is kept after its last need. A home asks a visited site within it.
const LINGER: Micros = Micros::from_secs(3);
/// Time for which a replica must have waited before a search begins.
const SEARCH_AFTER: Micros = Micros::from_secs(1);
/// Maximum number of sites that a search has dialled and not yet let go.
pub const VISITS_MAX: usize = 48;
/// Time after which a search gives up a site that does not answer.
const VISIT_MAX: Micros = Micros::from_secs(6);
/// Time after which a search that goes on visits a site again.
const VISIT_EVERY: Micros = Micros::from_secs(600);

/// The sites and members that a home needs.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Needs {
    /// True if the member is the home of any application.
    pub is_home: bool,
    /// Clusters that hold its mandates.
    pub clusters: BTreeSet<ClusterName>,
    /// Its keepers, and the homes whose backups it keeps.
    pub members: BTreeSet<MemberId>,
    /// The keepers for whose answer a deletion waits, and other homes of its applications.
    pub awaited: BTreeSet<MemberId>,
    /// Set while it looks for further clusters. A new value begins the search afresh.
    pub search: Option<u64>,
}

/// A connected member of another cluster.
#[derive(Debug, Clone)]
pub struct SitePeer {
    /// The member.
    pub identity: Identity,
    /// True if its own facts show that it leads.
    pub is_lead: bool,
    /// True if this member has dialled it. Only that end lets a connection go.
    pub is_dialled: bool,
}

/// The changes to make to the connections.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct SitePlan {
    /// Members to dial.
    pub dial: Vec<Hint>,
    /// Members whose connection is not needed.
    pub release: Vec<MemberId>,
    /// True if the plan will soon change by time alone.
    pub is_busy: bool,
}

#[derive(Debug, Default)]
struct Site {
    /// The newest comes last.
    members: Vec<(MemberId, SocketAddr)>,
    /// Time since which it is wanted without a connected lead.
    missed_since: Option<BootTime>,
    /// Start of the last visit of the current search.
    visited_at: Option<BootTime>,
}

/// The other clusters that a member knows of, and its choice among them.
#[derive(Debug)]
pub struct Sites {
    own: Place,
    neighbours: usize,
    known: BTreeMap<Place, Site>,
    /// Times of the first and the last new site since the neighbours were chosen.
    unsettled: Option<(BootTime, BootTime)>,
    chosen: Vec<Place>,
    /// The current search and its start.
    search: Option<(u64, BootTime)>,
    /// Sites that the search has dialled, and whose lead is not connected yet.
    visiting: BTreeSet<Place>,
    unneeded_since: BTreeMap<MemberId, BootTime>,
}

impl Sites {
    /// Creates the state of a member of `cluster` that keeps connections to `neighbours` sites.
    #[must_use]
    pub fn new(cluster: &ClusterName, neighbours: usize) -> Self {
        Self {
            own: place(cluster),
            neighbours,
            known: BTreeMap::new(),
            unsettled: None,
            chosen: Vec::new(),
            search: None,
            visiting: BTreeSet::new(),
            unneeded_since: BTreeMap::new(),
        }
    }

    /// Stores a hint. Returns `true` if it is about another cluster, and new.
    pub fn learn(&mut self, now: BootTime, Hint { identity, address }: &Hint) -> bool {
        let Some(place) = identity.cluster().map(place).filter(|place| *place != self.own) else {
            return false;
        };
        if !self.known.contains_key(&place) {
            if self.known.len() >= SITES_MAX {
                return false;
            }
            self.unsettled = Some((self.unsettled.map_or(now, |(first, _)| first), now));
        }
        let site = self.known.entry(place).or_default();
        if site.members.contains(&(identity.id, *address)) {
            return false;
        }
        // The hint replaces any older one for the same member or the same address.
        site.members.retain(|(member, known)| *member != identity.id && known != address);
        site.members.push((identity.id, *address));
        if site.members.len() > MEMBERS_MAX {
            site.members.remove(0);
        }
        site.missed_since = None;
        true
    }

    /// Returns the number of sites about which this member wants hints.
    #[must_use]
    pub fn wanted_hints(&self, now: BootTime) -> usize {
        if self.is_searching(now) { SITES_MAX } else { KNOWN_PER_NEIGHBOUR * self.neighbours }
    }

    /// Returns a hint for each of the `count` nearest sites, for a member of the own cluster that may lead next.
    /// Hints are not passed on to other clusters, so they cannot circulate.
    #[must_use]
    pub fn hints(&self, count: usize) -> Vec<Hint> {
        let sites = nearest(&self.known, &self.own, count).into_iter();
        sites.filter_map(|(place, site)| Some(hint(place, *site.members.last()?))).collect()
    }

    /// Returns all known members of the sites among which the neighbours are chosen. Any of them names its lead.
    #[must_use]
    pub fn nearest_members(&self) -> Vec<Hint> {
        let sites = nearest(&self.known, &self.own, KNOWN_PER_NEIGHBOUR * self.neighbours).into_iter();
        sites.flat_map(|(place, site)| site.members.iter().map(move |member| hint(place, *member))).collect()
    }

    /// Returns the hinted address of a member of another cluster.
    #[must_use]
    pub fn address(&self, member: &Identity) -> Option<SocketAddr> {
        let site = self.known.get(&place(member.cluster()?))?;
        site.members.iter().find(|(id, _)| *id == member.id).map(|(_, address)| *address)
    }

    fn is_small_fleet(&self) -> bool {
        self.known.len() <= self.neighbours
    }

    fn is_searching(&self, now: BootTime) -> bool {
        !self.is_small_fleet() && self.search.is_some_and(|(_, since)| now.since(since) >= SEARCH_AFTER)
    }

    /// Decides which connections to open and to close. `leads` is true on the lead of the own cluster.
    pub fn plan(&mut self, now: BootTime, leads: bool, needs: &Needs, peers: &[SitePeer]) -> SitePlan {
        let place_of = |peer: &SitePeer| peer.identity.cluster().map(place);
        let led: BTreeSet<Place> = peers.iter().filter(|peer| peer.is_lead).filter_map(place_of).collect();
        for place in &led {
            self.known.get_mut(place).into_iter().for_each(|site| site.missed_since = None);
        }
        let mut wanted: BTreeSet<Place> = needs.clusters.iter().map(place).collect();
        wanted.remove(&self.own);
        let lacks_address =
            wanted.iter().any(|place| !self.known.contains_key(place) && !led.contains(place));
        self.visit(now, needs.search.or(lacks_address.then_some(0)), &led);
        wanted.extend(self.visiting.iter().cloned());
        if leads || needs.is_home {
            self.choose_neighbours(now);
            wanted.extend(self.chosen.iter().cloned());
        }
        let connected: BTreeSet<MemberId> = peers.iter().map(|peer| peer.identity.id).collect();
        let mut plan = SitePlan::default();
        for place in wanted.difference(&led) {
            let Some(site) = self.known.get_mut(place) else { continue };
            plan.is_busy |= now.since(*site.missed_since.get_or_insert(now)) <= REPLACE_AFTER;
            let absent = site.members.iter().filter(|(id, _)| !connected.contains(id));
            plan.dial.extend(absent.map(|member| hint(place, *member)));
        }
        self.dial_members(&needs.awaited, &connected, &mut plan.dial);
        if !self.is_small_fleet() {
            self.dial_members(&needs.members, &connected, &mut plan.dial);
            // Any member of a wanted site may name its lead.
            let is_needed = |peer: &&SitePeer| {
                let is_wanted = |place| wanted.contains(&place) && (peer.is_lead || !led.contains(&place));
                !peer.is_dialled
                    || needs.members.contains(&peer.identity.id)
                    || place_of(peer).is_some_and(is_wanted)
            };
            plan.release = self.release(now, peers.iter().filter(|peer| !is_needed(peer)));
            let awaits_search = self.search.is_some() && !self.is_searching(now);
            let awaits_choice = self.unsettled.is_some() && (leads || needs.is_home);
            plan.is_busy |= awaits_search || awaits_choice || !self.unneeded_since.is_empty();
        }
        plan
    }

    /// Dials keepers and homes that are not connected: a keeper must not take a home for dead that has only
    /// restarted.
    fn dial_members(
        &self,
        members: &BTreeSet<MemberId>,
        connected: &BTreeSet<MemberId>,
        dial: &mut Vec<Hint>,
    ) {
        let absent: BTreeSet<&MemberId> = members.difference(connected).collect();
        for (place, site) in self.known.iter().filter(|_| !absent.is_empty()) {
            dial.extend(site.members.iter().filter(|(id, _)| absent.contains(id)).map(|it| hint(place, *it)));
        }
    }

    /// Returns the peers that have been unneeded for `LINGER`.
    fn release<'a>(&mut self, now: BootTime, unneeded: impl Iterator<Item = &'a SitePeer>) -> Vec<MemberId> {
        let since = |id| (id, self.unneeded_since.get(&id).copied().unwrap_or(now));
        self.unneeded_since = unneeded.map(|peer| since(peer.identity.id)).collect();
        self.unneeded_since
            .iter()
            .filter(|(_, since)| now.since(**since) >= LINGER)
            .map(|(id, _)| *id)
            .collect()
    }

    /// Chooses half of the neighbours on each side, so that the choice is mutual.
    fn choose_neighbours(&mut self, now: BootTime) {
        if self.is_small_fleet() {
            (self.chosen, self.unsettled) = (self.known.keys().cloned().collect(), None);
            return;
        }
        if self
            .unsettled
            .is_some_and(|(first, last)| now.since(last) < SETTLE.0 && now.since(first) < SETTLE.1)
        {
            return;
        }
        self.unsettled = None;
        let each_side = self.neighbours.div_ceil(2);
        self.chosen = choose(now, after(&self.known, &self.own), each_side);
        self.chosen.extend(choose(now, after(&self.known, &self.own).rev(), each_side));
    }

    /// Ends the visits that are over, and begins as many as there is room for.
    fn visit(&mut self, now: BootTime, search: Option<u64>, led: &BTreeSet<Place>) {
        if self.search.map(|(number, _)| number) != search {
            if self.is_searching(now) {
                self.known.values_mut().for_each(|site| site.visited_at = None);
            }
            self.search = search.map(|number| (number, self.search.map_or(now, |(_, since)| since)));
        }
        if !self.is_searching(now) {
            return self.visiting.clear();
        }
        let visited_within = |site: &Site, span| site.visited_at.is_some_and(|at| now.since(at) < span);
        let before = self.visiting.len();
        self.visiting.retain(|place| {
            !led.contains(place) && self.known.get(place).is_some_and(|site| visited_within(site, VISIT_MAX))
        });
        // A visit that has just ended lingers from now on, so it still takes its room.
        let room = VISITS_MAX.saturating_sub(before + self.unneeded_since.len());
        let due = after(&self.known, &self.own)
            .filter(|(place, site)| !led.contains(*place) && !visited_within(site, VISIT_EVERY));
        for place in due.take(room).map(|(place, _)| place.clone()).collect::<Vec<_>>() {
            self.known.entry(place.clone()).or_default().visited_at = Some(now);
            self.visiting.insert(place);
        }
    }
}

/// Returns the first `count` sites of one side that are not known to be off, and those before them that are
/// off and due for another attempt.
fn choose<'a>(now: BootTime, side: impl Iterator<Item = (&'a Place, &'a Site)>, count: usize) -> Vec<Place> {
    let (mut chosen, mut found) = (Vec::new(), 0);
    for (place, site) in side.take(KNOWN_PER_NEIGHBOUR * count) {
        if found == count {
            break;
        }
        let missed = site.missed_since.map_or(Micros(0), |since| now.since(since));
        found += usize::from(missed < REPLACE_AFTER);
        if missed.0 % RETRY_EVERY.0 < REPLACE_AFTER.0 {
            chosen.push(place.clone());
        }
    }
    chosen
}

fn hint((_, cluster): &Place, (id, address): (MemberId, SocketAddr)) -> Hint {
    Hint { identity: Identity { role: Role::Node(cluster.clone()), id }, address }
}

#[cfg(test)]
mod tests;
