//! Generates a cluster and several days of events. Every placer (placement policy under test) gets the same
//! ones.

use codeco_protocol::messages::Profile;
use codeco_protocol::resources::Resources;
use codeco_protocol::units::{Bytes, Micros, MilliCpu, MilliWatts};
use fastrand::Rng;

/// Minutes per hour.
pub(super) const HOUR: u32 = 60;
/// Hours between two evaluations of the placement.
const EVALUATION_INTERVAL: u32 = 4;
/// Number of nodes, divided into sites of equal size.
const NODES: usize = 36;
const SITES: usize = 3;
/// Application arrivals per hour, and their mean lifetime in hours. Together they request half of the
/// cluster.
const ARRIVALS_PER_HOUR: f64 = 4.0;
const MEAN_LIFETIME_HOURS: f64 = 12.0;
/// Mean hours between two failures of the same node, and between two partitions of the same site.
const NODE_MTBF: f64 = 120.0;
const SITE_MTBF: f64 = 36.0;

/// A node.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Machine {
    pub(super) capacity: Resources,
    // Power draw when idle and at full load.
    pub(super) power: (MilliWatts, MilliWatts),
    /// Price of one core for one hour, in thousandths.
    pub(super) price: u64,
    pub(super) site: usize,
}

/// An application: a chain of services, each of which communicates with the previous one.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct App {
    pub(super) services: Vec<ChurnService>,
    pub(super) profile: Profile,
}

/// A service.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct ChurnService {
    pub(super) replicas: usize,
    pub(super) size: Resources,
    /// The longest delay to the previous service that users do not notice.
    pub(super) limit: Micros,
    /// The hour of peak usage.
    pub(super) peak: u32,
}

/// An event in the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Event {
    /// A failed node returns, empty.
    NodeRecovered(usize),
    /// A site is reachable again.
    SiteHealed(usize),
    /// A node fails, with all its replicas.
    NodeFailed(usize),
    /// A site is cut off. It keeps running, but no replica can be placed or moved there.
    SiteCut(usize),
    /// An application is deleted.
    AppDeleted(usize),
    /// An application is created.
    AppCreated(usize),
    /// An hour has passed.
    Hour,
    /// The placement is evaluated. This happens mid-hour, so that CODECO is not measured right after its
    /// hourly moves.
    Evaluate,
}

/// The cluster and all its events.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Timeline {
    pub(super) machines: Vec<Machine>,
    /// One-way delays between sites: a `SITES` × `SITES` matrix, row by row.
    delays: Vec<Micros>,
    pub(super) apps: Vec<App>,
    /// Events, sorted by minute.
    pub(super) events: Vec<(u32, Event)>,
}

impl Timeline {
    pub(super) fn new(seed: u64, hours: u32) -> Self {
        // The constant spells `churn`; it keeps these random numbers apart from others of the same seed.
        let mut rng = Rng::with_seed(seed ^ 0x6368_7572_6e00);
        // 200 µs within a site, and 4 to 20 ms between sites.
        let mut delays = vec![Micros(200); SITES * SITES];
        for (one, other) in (0..SITES).flat_map(|one| (0..one).map(move |other| (one, other))) {
            let delay = Micros(rng.u64(4_000..20_000));
            (delays[one * SITES + other], delays[other * SITES + one]) = (delay, delay);
        }
        let mut timeline = Self {
            machines: (0..NODES).map(|node| random_machine(node, &mut rng)).collect(),
            delays,
            apps: Vec::new(),
            events: (1..=hours).map(|hour| (hour * HOUR, Event::Hour)).collect(),
        };
        let evaluations = (1..=hours / EVALUATION_INTERVAL)
            .map(|time| (time * EVALUATION_INTERVAL * HOUR - HOUR / 2, Event::Evaluate));
        timeline.events.extend(evaluations);
        timeline.generate_applications(hours, &mut rng);
        for node in 0..NODES {
            // A node is down for 60 to 240 minutes.
            timeline.generate_outages(
                hours,
                NODE_MTBF,
                (60, 240),
                &mut rng,
                [Event::NodeFailed(node), Event::NodeRecovered(node)],
            );
        }
        for site in 0..SITES {
            // A site is cut off for 10 to 60 minutes.
            timeline.generate_outages(
                hours,
                SITE_MTBF,
                (10, 60),
                &mut rng,
                [Event::SiteCut(site), Event::SiteHealed(site)],
            );
        }
        timeline.events.sort_unstable();
        timeline
    }

    /// Returns the one-way delay between two nodes.
    pub(super) fn delay(&self, one: usize, other: usize) -> Micros {
        if one == other {
            return Micros(0);
        }
        self.delays[self.machines[one].site * SITES + self.machines[other].site]
    }

    /// Generates applications: the steady-state number at the start, then one arrival at a time.
    fn generate_applications(&mut self, hours: u32, rng: &mut Rng) {
        let mut now = 0.0;
        // The clock stands still until the initial applications have been created.
        let mut initial_left = ARRIVALS_PER_HOUR * MEAN_LIFETIME_HOURS;
        while now < f64::from(hours) {
            let ends = minutes(now + exponential(MEAN_LIFETIME_HOURS, rng));
            self.events.push((minutes(now), Event::AppCreated(self.apps.len())));
            self.events.push((ends.max(minutes(now) + 1), Event::AppDeleted(self.apps.len())));
            self.apps.push(random_app(rng));
            initial_left -= 1.0;
            if initial_left <= 0.0 {
                now += exponential(1.0 / ARRIVALS_PER_HOUR, rng);
            }
        }
        self.events.retain(|(minute, _)| *minute <= hours * HOUR);
    }

    /// Generates repeated outages. The mean uptime is in hours, the range of the downtime in minutes.
    /// `events` holds the event that begins an outage and the one that ends it.
    fn generate_outages(
        &mut self,
        hours: u32,
        mean_uptime: f64,
        downtime: (u32, u32),
        rng: &mut Rng,
        events: [Event; 2],
    ) {
        let mut now = minutes(exponential(mean_uptime, rng));
        while now < hours * HOUR {
            let recovery = now + rng.u32(downtime.0..downtime.1);
            self.events.extend([(now, events[0]), (recovery, events[1])]);
            now = recovery + 1 + minutes(exponential(mean_uptime, rng));
        }
    }
}

/// Draws an exponentially distributed waiting time.
fn exponential(mean: f64, rng: &mut Rng) -> f64 {
    -mean * (1.0 - rng.f64()).ln()
}

#[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
fn minutes(hours: f64) -> u32 {
    (hours * f64::from(HOUR)) as u32
}

fn random_machine(node: usize, rng: &mut Rng) -> Machine {
    // Cores, idle and full-load power in watts, price of a core.
    let (cores, idle, full, price) = [(16, 60, 180, 20), (8, 15, 60, 12), (4, 3, 9, 6)][rng.usize(..3)];
    Machine {
        // 2 GiB per core.
        capacity: Resources::new(MilliCpu(cores * 1_000), Bytes(cores << 31)),
        power: (MilliWatts(idle * 1_000), MilliWatts(full * 1_000)),
        price,
        site: node % SITES,
    }
}

fn random_app(rng: &mut Rng) -> App {
    // `Balanced` is listed twice, so that it is twice as likely.
    let profiles =
        [Profile::Balanced, Profile::Balanced, Profile::Latency, Profile::Greenness, Profile::Cost];
    let peak = rng.u32(..24);
    let service = |rng: &mut Rng| ChurnService {
        replicas: rng.usize(1..=3),
        // Memory comes in steps of 128 MiB.
        size: Resources::new(MilliCpu(rng.u64(1..=14) * 100), Bytes(rng.u64(1..=24) << 27)),
        limit: Micros::from_millis(rng.u64(2..=15)),
        peak,
    };
    App { services: (0..rng.usize(1..=4)).map(|_| service(rng)).collect(), profile: profiles[rng.usize(..5)] }
}
