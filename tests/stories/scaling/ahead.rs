//! Two equal HTTP services under the same days of load: one scales ahead, and one by the rule of Kubernetes' HPA.
//! Each day the load rises sevenfold at once. The first day teaches; the hub is killed after the third.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use codeco_console::local::{self, RuntimeKind};
use codeco_tests::{PYTHON, Story, story};
use serde_json::json;

use super::{PORT, Site, application};

pub(crate) const STORIES: &[Story] =
    &[story!(long_replicas_are_ready_before_each_rise_with_and_without_a_hub, members: 12).needs(&PYTHON)];

const HOUR: Duration = Duration::from_millis(2_400);
const DAYS: usize = 5;
const DAYS_WITH_HUB: usize = 3;
/// The hours of a day in which the load is high.
const BUSY_HOURS: std::ops::Range<u32> = 3..6;
/// Requests in a second: that one replica serves, at night, and in the busy hours.
const CAPACITY: u32 = 50;
const LOW: u32 = 20;
const HIGH: u32 = 140;
/// The time until a copy listens. It counts as ready after a second.
const START_SECONDS: f64 = 0.8;
const MODES: [&str; 2] = ["ahead", "reactive"];

/// The time from the start of the load until an hour of a day.
fn time_of(day: usize, hour: u32) -> Duration {
    HOUR * (24 * u32::try_from(day).unwrap() + hour)
}

/// A load balancer that knows the addresses of the nodes, and takes turns among those that listen.
struct Balancer {
    backends: Vec<(SocketAddr, Option<TcpStream>)>,
    turn: usize,
}

impl Balancer {
    fn connect(&mut self) {
        for (address, stream) in self.backends.iter_mut().filter(|(_, stream)| stream.is_none()) {
            *stream = TcpStream::connect(*address).ok();
            stream.iter().for_each(|it| it.set_read_timeout(Some(Duration::from_secs(5))).unwrap());
        }
    }

    /// Returns `true` if a request is served. One whose backend has gone goes to the next.
    fn request(&mut self) -> bool {
        for _ in 0..self.backends.len() {
            self.turn = (self.turn + 1) % self.backends.len();
            let backend = &mut self.backends[self.turn].1;
            let Some(stream) = backend else { continue };
            let mut answer = [0; 256];
            match stream.write_all(b"GET / HTTP/1.1\r\n\r\n").and_then(|()| stream.read(&mut answer)) {
                Ok(1..) => return answer.starts_with(b"HTTP/1.1 200"),
                _ => *backend = None,
            }
        }
        false
    }

    /// Sends the load of all days. Returns the number of failed requests of each.
    fn run(mut self, began: Instant) -> [u32; DAYS] {
        let mut failed = [0; DAYS];
        let mut due = Duration::ZERO;
        let mut connected = None;
        while due < time_of(DAYS - 1, BUSY_HOURS.end) {
            std::thread::sleep(due.saturating_sub(began.elapsed()));
            if connected.is_none_or(|at| due >= at + Duration::from_millis(50)) {
                self.connect();
                connected = Some(due);
            }
            let hours = u32::try_from(due.as_millis() / HOUR.as_millis()).unwrap();
            failed[hours as usize / 24] += u32::from(!self.request());
            due += Duration::from_secs(1) / if BUSY_HOURS.contains(&(hours % 24)) { HIGH } else { LOW };
        }
        failed
    }
}

/// Reads a metric of both services from the lead, which answers as fast without a hub as with one.
#[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
fn read(lead: SocketAddr, metric: &str) -> [u32; 2] {
    let (_, page) = local::get(lead, "/metrics").unwrap();
    let series = || page.lines().filter(|line| line.starts_with(&format!("{metric}{{")));
    MODES.map(|mode| {
        let line = series().find(|line| line.contains(&format!("app_service=\"{mode}\"")));
        line.and_then(|line| line.rsplit(' ').next()?.parse::<f64>().ok()).map_or(0, |count| count as u32)
    })
}

/// Returns the numbers of ready replicas in the last answer that arrives before `deadline`; zeros if none does.
fn ready_before(lead: SocketAddr, deadline: Instant) -> [u32; 2] {
    std::thread::sleep((deadline - HOUR / 2).saturating_duration_since(Instant::now()));
    let mut last = [0; 2];
    loop {
        let answer = read(lead, "codeco_scaler_replicas_ready");
        if Instant::now() >= deadline {
            return last;
        }
        last = answer;
        std::thread::sleep(Duration::from_millis(30));
    }
}

fn long_replicas_are_ready_before_each_rise_with_and_without_a_hub() {
    let mut site = Site::start(1, 4, RuntimeKind::Process, HOUR.as_millis().try_into().unwrap(), &[]);
    let ports = [PORT, PORT + 1];
    let mut services = Vec::new();
    let mut rules = json!({});
    for (mode, port) in MODES.into_iter().zip(ports) {
        services.push(site.server(mode, port, START_SECONDS, CAPACITY));
        let metric = json!({"name": "requests_total", "port": port});
        rules[mode] =
            json!({"autoscale": {"max": 4, "metric": metric, "perReplica": CAPACITY, "mode": mode}});
    }
    site.stage.apply_and_wait(&application(&services, &json!({"minReady": "1s", "services": rules})));

    let lead = site.stage.fleet.agents()[site.lead()].http();
    let began = Instant::now();
    let loads = ports.map(|port| {
        let backends =
            site.stage.fleet.agents().iter().map(|it| (SocketAddr::new(it.udp().ip(), port), None));
        let balancer = Balancer { backends: backends.collect(), turn: 0 };
        std::thread::spawn(move || balancer.run(began))
    });
    let mut looks = Vec::new();
    for day in 0..DAYS {
        if day == DAYS_WITH_HUB {
            site.kill_hub(0);
        }
        std::thread::sleep(time_of(day, 1).saturating_sub(began.elapsed()));
        let night = read(lead, "codeco_scaler_replicas");
        looks.push((night, ready_before(lead, began + time_of(day, BUSY_HOURS.start))));
    }
    let [ahead, reactive] = loads.map(|load| load.join().unwrap());

    let needed = HIGH.div_ceil(CAPACITY);
    println!("{needed} replicas are needed; each pair is ahead, reactive");
    for (day, (night, dawn)) in looks.iter().enumerate() {
        let hub = if day < DAYS_WITH_HUB { "hub" } else { "no hub" };
        println!(
            "figure: day {}, {hub}: replicas at night {}, {}; ready before the rise {}, {}; failed requests {}, {}",
            day + 1,
            night[0],
            night[1],
            dawn[0],
            dawn[1],
            ahead[day],
            reactive[day],
        );
    }
    for (day, (night, dawn)) in looks.iter().enumerate().skip(1) {
        assert!(dawn[0] >= needed, "day {}: too few are ready before the rise", day + 1);
        assert!(ahead[day] < reactive[day], "day {}", day + 1);
        assert!(night[0] < needed, "day {}: replicas that never go are not ahead", day + 1);
    }
    let events = site.stage.run_at(0, &["get", "events"]).ok();
    assert!(events.contains("load rises at this time"), "{events}");
}
