//! Fleets of one-node clusters, in which a dial succeeds at once and hints travel in one step.

use super::*;

const STEP: Micros = Micros::from_millis(500);

fn identity(site: usize) -> Identity {
    Identity { role: Role::Node(format!("site-{site}").parse().unwrap()), id: MemberId(site as u128) }
}

fn listing(site: usize) -> Listing {
    let address = SocketAddr::from(([10, 0, 0, 1], u16::try_from(site + 1).unwrap()));
    Listing { identity: identity(site), inside: address, outside: address, is_lead: true }
}

fn index(member: MemberId) -> usize {
    usize::try_from(member.0).unwrap()
}

struct Fleet {
    now: BootTime,
    sites: Vec<Sites>,
    needs: Vec<Needs>,
    /// The peers of each site; `true` if it has dialled them.
    links: Vec<BTreeMap<usize, bool>>,
    off: BTreeSet<usize>,
    hub: Option<Directory>,
    handshakes: usize,
}

impl Fleet {
    /// Starts a fleet with a hub, and lets it settle.
    fn of(size: usize) -> Self {
        let mut hub = Directory::default();
        (0..size).for_each(|site| assert!(hub.list(listing(site))));
        let sites = (0..size).map(|site| Sites::new(identity(site).cluster().unwrap(), NEIGHBOURS_DEFAULT));
        let mut fleet = Self {
            now: BootTime(0),
            sites: sites.collect(),
            needs: vec![Needs::default(); size],
            links: vec![BTreeMap::new(); size],
            off: BTreeSet::new(),
            hub: Some(hub),
            handshakes: 0,
        };
        fleet.run(5);
        fleet
    }

    fn cut(&mut self, a: usize, b: usize) {
        self.links[a].remove(&b);
        self.links[b].remove(&a);
    }

    fn step(&mut self, site: usize) {
        let (own, wanted) = (identity(site), self.sites[site].wanted_hints(self.now));
        let mut hints =
            self.hub.as_ref().map_or(Vec::new(), |hub| hub.hints_for(&identity(usize::MAX), &own, 0, wanted));
        if self.hub.is_none() {
            let named = self.links[site].keys().flat_map(|peer| self.links[*peer].keys());
            hints.extend(named.map(|it| Hint { identity: identity(*it), address: listing(*it).outside }));
        }
        for hint in &hints {
            self.sites[site].learn(self.now, hint);
        }
        let peer = |(peer, is_dialled): (&usize, &bool)| SitePeer {
            identity: identity(*peer),
            is_lead: true,
            is_dialled: *is_dialled,
        };
        let peers: Vec<SitePeer> = self.links[site].iter().map(peer).collect();
        let plan = self.sites[site].plan(self.now, true, &self.needs[site], &peers);
        plan.release.into_iter().for_each(|peer| self.cut(site, index(peer)));
        for peer in
            plan.dial.iter().map(|hint| index(hint.identity.id)).filter(|peer| !self.off.contains(peer))
        {
            self.links[site].insert(peer, true);
            self.links[peer].insert(site, false);
            self.handshakes += 1;
        }
    }

    fn run(&mut self, seconds: u64) {
        for _ in 0..2 * seconds {
            self.now = self.now + STEP;
            for site in 0..self.sites.len() {
                if !self.off.contains(&site) {
                    self.step(site);
                }
            }
        }
    }

    /// Returns the numbers of connections that occur among the sites that are on.
    fn degrees(&self) -> BTreeSet<usize> {
        let on = self.links.iter().enumerate().filter(|(site, _)| !self.off.contains(site));
        on.map(|(_, peers)| peers.len()).collect()
    }
}

#[test]
fn site_has_as_many_connections_in_a_fleet_of_any_size() {
    for (size, degree) in [(3, 2), (9, 8), (10, 8), (300, 8)] {
        let fleet = Fleet::of(size);
        assert_eq!(fleet.degrees(), [degree].into(), "{size} sites");
        assert_eq!(fleet.handshakes, size * degree / 2, "{size} sites");
        assert!(fleet.sites.iter().all(|sites| sites.known.len() <= SITES_HINTED));
    }
}

#[test]
fn neighbours_that_are_off_are_replaced_without_a_hub_and_taken_back() {
    let mut fleet = Fleet::of(60);
    let before = fleet.links.iter().map(|peers| peers.keys().copied().collect()).collect::<Vec<Vec<_>>>();
    (fleet.hub, fleet.off) = (None, (0..60).step_by(10).collect());
    for site in fleet.off.clone() {
        (0..60).for_each(|peer| fleet.cut(site, peer));
    }
    fleet.run(40);
    assert_eq!(fleet.degrees(), [8].into());
    fleet.off.clear();
    fleet.run(20);
    assert!(fleet.links.iter().zip(before).all(|(peers, before)| peers.keys().copied().eq(before)));
}

#[test]
#[ignore = "slow; `.ci/run` runs it for every change"]
fn slow_search_visits_every_site_with_or_without_a_hub_and_keeps_only_those_needed() {
    for has_hub in [true, false] {
        let mut fleet = Fleet::of(120);
        fleet.hub = fleet.hub.filter(|_| has_hub);
        fleet.needs[0] = Needs { is_home: true, search: Some(1), ..Needs::default() };
        let (mut seen, mut most) = (BTreeSet::new(), 0);
        for _ in 0..25 {
            fleet.run(1);
            seen.extend(fleet.links[0].keys().copied());
            most = most.max(fleet.links[0].len());
        }
        assert_eq!(seen.len(), 119, "hub: {has_hub}");
        assert!(most <= NEIGHBOURS_DEFAULT + VISITS_MAX, "{most}");
        let far = (1..120)
            .find(|site| !fleet.sites[0].chosen.contains(&place(identity(*site).cluster().unwrap())))
            .unwrap();
        fleet.needs[0] = Needs {
            is_home: true,
            clusters: [identity(far).cluster().unwrap().clone()].into(),
            ..Needs::default()
        };
        fleet.run(10);
        assert!(fleet.links[0].contains_key(&far));
        assert_eq!(fleet.links[0].len(), NEIGHBOURS_DEFAULT + 1);
    }
}

#[test]
fn hints_name_only_the_members_that_changed() {
    let mut directory = Directory::default();
    let node =
        |id| Listing { identity: Identity { id: MemberId(id), ..identity(0) }, is_lead: false, ..listing(0) };
    (1..=5).for_each(|id| assert!(directory.list(node(id))));
    let since = directory.changes();
    assert!(!directory.list(node(2)));
    directory.list(node(6));
    let named = |peer: usize, since| directory.hints_for(&identity(0), &identity(peer), since, 0).len();
    assert_eq!((named(0, 0), named(0, since)), (6, 1));
    assert_eq!(named(1, 0), 3, "another cluster learns of three deputies");
}
