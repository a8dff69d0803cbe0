//! Runs a world hour by hour under one policy. CODECO's choices come from the functions that homes and leads use.

use codeco_actors::mdm::energy::Intensity;
use codeco_placement::ranking::carbon::{cleaner_start, has_room_to_wait, is_worth_moving, stay_ms};
use codeco_placement::ranking::score::{Site, rank};
use codeco_protocol::carbon::CarbonForecast;
use codeco_protocol::messages::Profile;
use codeco_protocol::units::{Micros, MilliCpu, WallTime};
use codeco_workloads::policies::lead::{resources, site};
use codeco_workloads::policies::{Cluster, Lead, Place, Pod, Policy, State};

use super::world::{HOURS, NODES_PER_SITE, PAST_HOURS, SITES, WAIT_HOURS, Work, World, nodes_of};

const HOUR_MS: u64 = 3_600_000;
/// Hours without service that a move is charged: ten seconds.
const MOVE_HOURS: f64 = 10.0 / 3_600.0;

/// The result of a run.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub(super) struct Outcome {
    pub(super) kilowatt_hours: f64,
    pub(super) kilograms: f64,
    /// Share of the requested CPU time that started later than it might, or was lost in a move.
    pub(super) badly_served: f64,
}

pub(super) enum Placer {
    /// A home and a lead at each site.
    Codeco {
        profile: Profile,
        /// True if flexible work waits and moves.
        shifts: bool,
        /// True if forecasts come from earlier days alone.
        guesses: bool,
    },
    /// A scheduler to which all sites are one cluster.
    Other(Box<dyn Policy>),
}

fn time_of(hour: u64) -> WallTime {
    WallTime((PAST_HOURS + hour) * HOUR_MS)
}

/// The view of a home at one hour.
struct Home {
    lead: Lead,
    profile: Profile,
    now: WallTime,
    forecasts: Vec<CarbonForecast>,
}

impl Home {
    fn new(world: &World, profile: Profile, hour: u64, guesses: bool) -> Self {
        let now = time_of(hour);
        let forecast = |site| {
            let all = (0..).map(|hour| WallTime(hour * HOUR_MS)).zip(world.intensities(site).iter().copied());
            Intensity::timed(all.filter(|(at, _)| !guesses || *at <= now).collect())?.forecast(now)
        };
        Self {
            lead: Lead::new(profile, &world.fleet.curves()),
            profile,
            now,
            forecasts: (0..SITES).filter_map(forecast).collect(),
        }
    }

    fn choose(&self, cluster: &Cluster, pod: &Pod, is_allowed: impl Fn(usize) -> bool) -> Option<Place> {
        let bids = (0..SITES).filter(|index| is_allowed(*index));
        let bids: Vec<_> =
            bids.filter_map(|index| Some((index, self.lead.bid(cluster, nodes_of(index), pod)?))).collect();
        let candidates = bids.iter().map(|(index, bid)| {
            let sum = |read: fn(&State) -> u32| cluster.nodes()[nodes_of(*index)].iter().map(read).sum();
            let capacity = resources(sum(|state| state.node.cpu), sum(|state| state.node.memory));
            let bare = site(*index, capacity, resources(sum(|state| state.cpu), sum(|state| state.memory)));
            Site {
                bid: Some(bid.total),
                expected_power: bid.power,
                carbon: self.forecasts[*index].at(self.now),
                ..bare
            }
        });
        let ranking =
            rank(&candidates.collect::<Vec<_>>(), &resources(pod.cpu, pod.memory), &[], self.profile);
        let best = ranking.best()?.id.0;
        bids.iter().find(|(index, _)| *index as u128 == best).map(|(_, bid)| bid.place)
    }

    /// Returns `true` if a job waits. It then adds its claim to those on each site.
    fn defers(&self, cluster: &Cluster, work: &Work, claims: &mut [u32; SITES]) -> bool {
        let free = |site: usize| cluster.nodes()[nodes_of(site)].iter().map(|state| state.cpu).sum::<u32>();
        let sites: Vec<usize> = (0..SITES).filter(|site| free(*site) >= work.pod.cpu).collect();
        let forecasts: Vec<_> = sites.iter().map(|site| &self.forecasts[*site]).collect();
        let may_await = |index: usize| {
            has_room_to_wait(MilliCpu(claims[sites[index]].into()), MilliCpu(free(sites[index]).into()))
        };
        let limit = (time_of(work.arrives), Micros::from_secs(WAIT_HOURS * 3_600));
        let start =
            cleaner_start(&forecasts, may_await, self.now, limit).filter(|_| work.is_job && work.is_flexible);
        start.inspect(|start| claims[sites[start.index]] += work.pod.cpu).is_some()
    }

    /// Moves a flexible service if that is worth it. Returns `true` if it has moved.
    fn shift(&self, cluster: &mut Cluster, copy: &mut Running, hour: u64) -> bool {
        let here = &self.forecasts[copy.place.node.index() / NODES_PER_SITE];
        if copy.work.is_job || !copy.work.is_flexible || (hour - copy.stays_since) * HOUR_MS <= stay_ms(here)
        {
            return false;
        }
        let is_cleaner = |index: usize| is_worth_moving(here, &self.forecasts[index], self.now);
        if self.choose(cluster, &copy.work.pod, is_cleaner).is_none() {
            return false;
        }
        // The mandate returns first, and is then given anew like any other.
        cluster.remove(&copy.work.pod, copy.place);
        copy.place = self.choose(cluster, &copy.work.pod, |_| true).unwrap_or(copy.place);
        copy.stays_since = hour;
        cluster.place(&copy.work.pod, copy.place).is_ok()
    }
}

struct Running {
    work: Work,
    place: Place,
    ends: u64,
    stays_since: u64,
}

/// Work that finds no room waits for it.
#[allow(clippy::cast_precision_loss)]
pub(super) fn run(world: &World, placer: &mut Placer) -> Outcome {
    let (mut cluster, mut outcome) = (world.fleet.cluster(), Outcome::default());
    let (mut waiting, mut running) = (Vec::<Work>::new(), Vec::<Running>::new());
    for hour in 0..HOURS {
        running
            .extract_if(.., |copy| copy.ends <= hour)
            .for_each(|copy| cluster.remove(&copy.work.pod, copy.place));
        let (home, shifts) = match placer {
            Placer::Codeco { profile, shifts, guesses } => {
                (Some(Home::new(world, *profile, hour, *guesses)), *shifts)
            }
            Placer::Other(_) => (None, false),
        };
        waiting.extend(world.work.iter().filter(|work| work.arrives == hour));
        let mut claims = [0; SITES];
        waiting.retain(|work| {
            let place = match (&mut *placer, &home) {
                (Placer::Other(policy), _) => policy.choose(&cluster, &work.pod),
                (_, Some(home)) if shifts && home.defers(&cluster, work, &mut claims) => return true,
                (_, home) => home.as_ref().and_then(|home| home.choose(&cluster, &work.pod, |_| true)),
            };
            let place = place.filter(|place| cluster.place(&work.pod, *place).is_ok());
            running.extend(place.map(|place| Running {
                work: *work,
                place,
                ends: hour + work.hours,
                stays_since: hour,
            }));
            let latest = work.arrives + if work.is_job && work.is_flexible { WAIT_HOURS } else { 0 };
            outcome.badly_served +=
                if place.is_none() && hour >= latest { f64::from(work.pod.cpu) } else { 0.0 };
            place.is_none()
        });
        for copy in &mut running {
            if home.as_ref().is_some_and(|home| shifts && home.shift(&mut cluster, copy, hour)) {
                outcome.badly_served += f64::from(copy.work.pod.cpu) * MOVE_HOURS;
            }
        }
        for (node, state) in cluster.nodes().iter().enumerate() {
            let kilowatts = world.watts(node, state.node.cpu - state.cpu) / 1e3;
            outcome.kilowatt_hours += kilowatts;
            outcome.kilograms += kilowatts * f64::from(world.intensity(node / NODES_PER_SITE, hour)) / 1e3;
        }
    }
    outcome.badly_served /=
        world.work.iter().map(|work| f64::from(work.pod.cpu) * work.hours as f64).sum::<f64>();
    outcome
}

#[cfg(test)]
mod tests {
    use codeco_workloads::energy::Server;
    use codeco_workloads::policies::{Curve, Node};

    use super::*;

    #[test]
    fn shifting_saves_carbon_in_one_zone_and_no_work_is_late() {
        let server = Server {
            node: Node { cpu: 10_000, memory: 65_536, gpus: 0 },
            curve: Curve { idle: 0.0, full: 200.0, bend: 1.0 },
        };
        let world = World::new(&[server], &[400.0], true, 1);
        let [plain, shifted] = [false, true].map(|shifts| {
            run(&world, &mut Placer::Codeco { profile: Profile::Greenness, shifts, guesses: false })
        });
        assert!(
            (plain.kilowatt_hours - shifted.kilowatt_hours).abs() < 1e-6,
            "all work is done: {plain:?} {shifted:?}"
        );
        assert!(
            shifted.kilograms < 0.99 * plain.kilograms && shifted.badly_served == 0.0,
            "{plain:?} {shifted:?}"
        );
    }
}
