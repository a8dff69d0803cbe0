//! Real Prometheus, Thanos and VictoriaMetrics: dashboards and history of two Prometheus servers, remote write after
//! a cut, and a receiver that demands a password.
//!
//! One more Prometheus is the central store. The long tier repeats the stories with Thanos, which takes minutes to
//! build, and with VictoriaMetrics, which shows a sample only after half a minute.
//!
//! `CODECO_FIGURES=1` runs the cut with fifty series at the default interval, which takes a quarter of an hour.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use codeco_console::local::{self, free_address};
use codeco_fabric::clock::wall_now;
use codeco_fabric::monitoring::{Access, Series, Server};
use codeco_protocol::api::{ClusterView, DoctorView, EventView, Verdict};
use codeco_protocol::atomic_file::{self, Durability};
use codeco_protocol::units::WallTime;
use codeco_tests::netlab::faketime_prefix;
use codeco_tests::{
    Daemon, Fleet, FleetShape, Lease, PROMETHEUS, PROMETHEUS_AND_FAKETIME, Story, THANOS, VICTORIA_METRICS,
    host, story, thanos, until,
};
use serde_json::Value;

pub(crate) const STORIES: &[Story] = &[
    story!(site_cut_off_for_a_day_and_restarted_loses_no_sample, members: 6).needs(&PROMETHEUS_AND_FAKETIME),
    story!(long_site_cut_off_for_a_day_loses_no_sample_in_thanos, members: 6).needs(&THANOS),
    story!(dashboards_and_hub_read_two_prometheus_servers_through_a_third, members: 8).needs(&PROMETHEUS),
    story!(long_dashboards_and_hub_read_two_prometheus_servers_through_thanos_query, members: 8)
        .needs(&THANOS),
    story!(long_site_cut_off_for_a_day_loses_no_sample_in_victoria_metrics, members: 6)
        .needs(&VICTORIA_METRICS),
    story!(long_dashboards_and_hub_read_victoria_metrics, members: 8).needs(&VICTORIA_METRICS),
    story!(long_wrong_password_is_reported_and_a_node_that_returns_ends_its_series, members: 5)
        .needs(&PROMETHEUS),
];

fn site_cut_off_for_a_day_and_restarted_loses_no_sample() {
    cut_site_off_for_a_day(Centre::Prometheus);
}

fn long_site_cut_off_for_a_day_loses_no_sample_in_thanos() {
    cut_site_off_for_a_day(Centre::Thanos);
}

fn dashboards_and_hub_read_two_prometheus_servers_through_a_third() {
    read_two_prometheus_servers(Centre::Prometheus);
}

fn long_dashboards_and_hub_read_two_prometheus_servers_through_thanos_query() {
    read_two_prometheus_servers(Centre::Thanos);
}

fn long_site_cut_off_for_a_day_loses_no_sample_in_victoria_metrics() {
    cut_site_off_for_a_day(Centre::VictoriaMetrics);
}

fn long_dashboards_and_hub_read_victoria_metrics() {
    read_two_prometheus_servers(Centre::VictoriaMetrics);
}

/// The product that holds or reaches the samples of all sites.
#[derive(Clone, Copy)]
enum Centre {
    Prometheus,
    Thanos,
    VictoriaMetrics,
}

/// A running centre that takes samples by remote write.
struct Receiver {
    writes: SocketAddr,
    /// The path of writes, below `/api/v1/`.
    path: &'static str,
    queries: SocketAddr,
    _daemons: Vec<Daemon>,
}

/// The setting with which Prometheus takes samples that are older than those it has.
const LATE_SAMPLES: &str = "storage: {tsdb: {out_of_order_time_window: 7d}}\n";

const SHAPE: FleetShape = FleetShape { clusters: 2, nodes: 1, lease: Lease::Short };
const DAY_SECONDS: u64 = 86_400;

fn addresses<const N: usize>() -> [SocketAddr; N] {
    std::array::from_fn(|_| free_address().unwrap())
}

/// Starts a Prometheus that scrapes `targets` every second. `more` continues its configuration.
fn prometheus(folder: &Path, address: SocketAddr, targets: &[SocketAddr], more: &str) -> Daemon {
    let (own, targets) =
        (folder.join(address.port().to_string()), Vec::from_iter(targets.iter().map(ToString::to_string)));
    let config = format!(
        "global: {{scrape_interval: 1s, external_labels: {{prometheus: p{}}}}}\n\
         scrape_configs: [{{job_name: codeco, static_configs: [{{targets: {targets:?}}}]}}]\n{more}",
        address.port()
    );
    std::fs::write(own.with_extension("yml"), config).unwrap();
    let path = own.display();
    let arguments = format!(
        "--config.file={path}.yml --storage.tsdb.path={path} --web.listen-address={address} --web.enable-remote-write-receiver"
    );
    Daemon::start("prometheus", &arguments, &own.with_extension("log"))
}

/// Starts a part of Thanos, and returns its address for gRPC.
fn thanos_part(folder: &Path, http: SocketAddr, arguments: &str) -> (Daemon, SocketAddr) {
    let [grpc] = addresses();
    let arguments = format!("{arguments} --grpc-address={grpc} --http-address={http}");
    (Daemon::start(thanos(), &arguments, &folder.join(format!("{}.log", http.port()))), grpc)
}

/// Returns the setting with which a Prometheus sends its samples on, without waiting for a full batch.
fn remote_write(receiver: SocketAddr, path: &str) -> String {
    format!(
        "remote_write: [{{url: 'http://{receiver}/api/v1/{path}', queue_config: {{batch_send_deadline: 200ms}}}}]\n"
    )
}

fn prometheus_receiver(folder: &Path) -> Receiver {
    let [address] = addresses();
    let daemon = prometheus(folder, address, &[], LATE_SAMPLES);
    Receiver { writes: address, path: "write", queries: address, _daemons: vec![daemon] }
}

fn victoria_metrics(folder: &Path, address: SocketAddr) -> Daemon {
    let arguments =
        format!("-storageDataPath={} -httpListenAddr={address}", folder.join("victoria").display());
    Daemon::start("victoria-metrics", &arguments, &folder.join("victoria.log"))
}

fn victoria_metrics_receiver(folder: &Path) -> Receiver {
    let [address] = addresses();
    Receiver {
        writes: address,
        path: "write",
        queries: address,
        _daemons: vec![victoria_metrics(folder, address)],
    }
}

fn thanos_receiver(folder: &Path) -> Receiver {
    let [writes, http, capnp, queries] = addresses();
    let options = format!(
        "receive --remote-write.address={writes} --receive.capnproto-address={capnp} --label=receive=\"1\" \
         --tsdb.path={} --tsdb.out-of-order.time-window=7d",
        folder.join("receive").display()
    );
    let (receive, store) = thanos_part(folder, http, &options);
    // Thanos Receive 0.42 can crash if a write arrives while it starts.
    let is_ready = || local::get(http, "/-/ready").ok().filter(|(status, _)| *status == 200);
    until("Thanos Receive is ready", || is_ready().ok_or_else(String::new)).unwrap();
    let (query, _) = thanos_part(folder, queries, &format!("query --endpoint={store}"));
    Receiver { writes, path: "receive", queries, _daemons: vec![receive, query] }
}

/// Starts Thanos Query at `front`, and a sidecar for each Prometheus of `servers`.
fn thanos_over(folder: &Path, front: SocketAddr, servers: [SocketAddr; 2]) -> Vec<Daemon> {
    let [(first, first_store), (second, second_store)] = servers.map(|address| {
        let options =
            format!("sidecar --prometheus.url=http://{address} --prometheus.get_config_interval=1s");
        thanos_part(folder, free_address().unwrap(), &options)
    });
    let options = format!("query --endpoint={first_store} --endpoint={second_store}");
    let (query, _) = thanos_part(folder, front, &options);
    vec![first, second, query]
}

fn query(
    address: SocketAddr,
    text: &str,
    range: (WallTime, WallTime),
    step_ms: u64,
) -> Result<Vec<Series>, String> {
    Server::new("test", &format!("http://{address}"), &Access::default())
        .unwrap()
        .query_range(text, range, step_ms)
}

fn query_now(address: SocketAddr, text: &str) -> Result<Vec<Series>, String> {
    Server::new("test", &format!("http://{address}"), &Access::default()).unwrap().query(text, wall_now())
}

fn metrics(address: SocketAddr) -> String {
    local::get(address, "/metrics").unwrap().1
}

fn value_of(metrics: &str, name: &str) -> f64 {
    let line = metrics.lines().find(|line| line.starts_with(name)).unwrap_or_else(|| panic!("no {name}"));
    line.rsplit(' ').next().unwrap().parse().unwrap()
}

fn dashboard_queries() -> Vec<String> {
    let files =
        std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/monitoring/dashboards")).unwrap();
    let read = files
        .map(|file| serde_json::from_slice::<Value>(&std::fs::read(file.unwrap().path()).unwrap()).unwrap());
    let panels = read.flat_map(|dashboard| dashboard["panels"].as_array().unwrap().clone());
    let with_variables = |text: &str| {
        text.replace("$fleet", "shops").replace("$cluster", ".*").replace("$__rate_interval", "20s")
    };
    panels.map(|panel| with_variables(panel["targets"][0]["expr"].as_str().unwrap())).collect()
}

fn read_two_prometheus_servers(centre: Centre) {
    let (folder, [front, first, second]) = (codeco_tests::folder("codeco-thanos-").unwrap(), addresses());
    let (folder, url) = (folder.path(), format!("http://{front}"));
    let (_centre, more) = match centre {
        Centre::Prometheus => (vec![prometheus(folder, front, &[], "")], remote_write(front, "write")),
        Centre::Thanos => (thanos_over(folder, front, [first, second]), String::new()),
        Centre::VictoriaMetrics => (vec![victoria_metrics(folder, front)], remote_write(front, "write")),
    };
    until("the centre answers", || query_now(front, "vector(1)")).unwrap();
    let common = ["--fleet", "shops", "--load-step-ms", "120", "--prometheus", &url];
    let mut fleet = Fleet::start_placed(SHAPE, false, |local| {
        common.iter().for_each(|argument| local.add_hub_arg(argument.into()));
        for agent in 0..2 {
            local.add_agent_args(
                agent,
                common.into_iter().chain(["--energy-ms", "200", "--carbon-query", "vector(250)"]),
            );
        }
    })
    .unwrap();
    let agents =
        [0, 1].map(|agent| (fleet.local.agents()[agent].cluster.clone(), fleet.local.agents()[agent].http()));
    let _servers = [
        prometheus(folder, first, &[agents[0].1, fleet.local.hub_http()], &more),
        prometheus(folder, second, &[agents[1].1], &more),
    ];
    let manifest = codeco_tests::app("one", 0, 1).replace("replicas: 1,", "each: cluster,");
    fleet.codeco(&["apply", "-f", &fleet.write_manifest("one", &manifest).unwrap()]).unwrap();

    // Every query must be valid, and must show each cluster whose agent exports its metric.
    let answered = until("the dashboards show both clusters", || {
        let (exported, mut over_both) = (agents.each_ref().map(|(_, address)| metrics(*address)), Vec::new());
        for text in dashboard_queries() {
            let name = &text[text.find("codeco_").unwrap()..=text.find('{').unwrap()];
            let found = query_now(front, &text)?;
            let shown =
                agents.iter().zip(&exported).filter(|(_, exported)| exported.contains(&format!("\n{name}")));
            let is_shown =
                |cluster: &String| found.iter().any(|series| series.labels.get("cluster") == Some(cluster));
            let shown: Vec<bool> = shown.map(|((cluster, _), _)| is_shown(cluster)).collect();
            assert!(!shown.contains(&false), "{text}: {found:?}");
            over_both.extend((shown.len() == 2).then(|| name.to_owned()));
        }
        let has_all = ["codeco_service_carbon_grams_total{", "codeco_node_load_ratio{"]
            .iter()
            .all(|name| over_both.contains(&(*name).to_owned()));
        if has_all { Ok(over_both.len()) } else { Err(format!("{over_both:?}")) }
    });
    println!("{} of {} panels show both clusters", answered.unwrap(), dashboard_queries().len());
    assert!(
        fleet
            .get::<ClusterView>("clusters")
            .unwrap()
            .iter()
            .all(|cluster| cluster.carbon_intensity == Some(250))
    );

    let has_history = "count(codeco_node_load_ratio offset 8s) == 4";
    until("the load has a history", || {
        query_now(front, has_history)?.first().map(drop).ok_or_else(String::new)
    })
    .unwrap();
    fleet.local.kill_hub();
    fleet.local.start_hub().unwrap();
    fleet.local.wait_hub().unwrap();
    let read = fleet.until("the hub has read the history", |fleet| {
        let day = fleet.apps().unwrap()[0].energy.last_day.ok_or("no last day")?;
        assert!((day.micrograms.grams() / day.microjoules.joules() * 3.6e6 - 250.0).abs() < 25.0, "{day:?}");
        let events = fleet
            .get::<EventView>("events")
            .unwrap()
            .into_iter()
            .filter(|event| event.reason.starts_with("History"));
        let messages: Vec<String> = events.map(|event| event.message).collect();
        let has_steps = |message: &String| message.ends_with("of 2 nodes") && !message.contains("got 0 ");
        if messages.iter().any(has_steps) { Ok(()) } else { Err(format!("{messages:?}")) }
    });
    read.unwrap();
}

/// A site's uplink to one receiver. It counts the bytes of both directions.
#[derive(Default)]
struct Uplink {
    is_up: AtomicBool,
    bytes: AtomicUsize,
}

impl Uplink {
    fn open(receiver: SocketAddr) -> (Arc<Self>, SocketAddr) {
        let (uplink, listener) = (Arc::new(Self::default()), TcpListener::bind((host(), 0)).unwrap());
        let (own, address) = (Arc::clone(&uplink), listener.local_addr().unwrap());
        std::thread::spawn(move || {
            for near in listener.incoming().flatten().filter(|_| own.is_up.load(Ordering::Relaxed)) {
                let far = TcpStream::connect(receiver).unwrap();
                own.carry(near.try_clone().unwrap(), far.try_clone().unwrap());
                own.carry(far, near);
            }
        });
        (uplink, address)
    }

    fn carry(self: &Arc<Self>, mut from: TcpStream, mut to: TcpStream) {
        let (own, mut buffer) = (Arc::clone(self), [0; 4_096]);
        std::thread::spawn(move || {
            while let Ok(count @ 1..) = from.read(&mut buffer) {
                own.bytes.fetch_add(count, Ordering::Relaxed);
                // The other end may have gone.
                let _ = to.write_all(&buffer[..count]);
            }
            let _ = to.shutdown(std::net::Shutdown::Write);
        });
    }
}

#[allow(clippy::cast_precision_loss)]
fn cut_site_off_for_a_day(centre: Centre) {
    let is_full = std::env::var_os("CODECO_FIGURES").is_some();
    let (interval, series) = if is_full { (60, 50) } else { (600, 8) };
    let (folder, [plain]) = (codeco_tests::folder("codeco-thanos-").unwrap(), addresses());
    let (folder, clock) = (folder.path(), folder.path().join("clock"));
    let central = match centre {
        Centre::Prometheus => prometheus_receiver(folder),
        Centre::Thanos => thanos_receiver(folder),
        Centre::VictoriaMetrics => victoria_metrics_receiver(folder),
    };
    // Both receivers have present samples, so the site's are a day late for them.
    let more = format!("{LATE_SAMPLES}{}", remote_write(central.writes, central.path));
    let _plain = prometheus(folder, plain, &[plain], &more);
    let mut fleet = Fleet::start(SHAPE).unwrap();
    until("the centre has present samples", || {
        query_now(central.queries, "up")?.first().map(drop).ok_or_else(String::new)
    })
    .unwrap();

    // Sample `step` is due at `time_of(step)` of the sites' clock.
    let (start, steps) =
        ((wall_now().0 / 1_000 - DAY_SECONDS) / interval * interval - interval, DAY_SECONDS / interval + 1);
    let time_of = |step: u64| start + step * interval;
    let set_clock = |step: u64| {
        let offset = format!("-{}\n", wall_now().0 / 1_000 - time_of(step) - 1);
        atomic_file::replace(&clock, offset.as_bytes(), atomic_file::ORDINARY, Durability::Unsynced).unwrap();
    };
    set_clock(0);
    fleet.local.kill_hub();
    let uplinks = [(central.writes, central.path), (plain, "write")]
        .map(|(receiver, path)| (Uplink::open(receiver), path));
    let chosen = if is_full {
        "ready,links,actor_restarts_total,actor_messages_handled_total,actor_mailbox_messages"
    } else {
        ""
    };
    for (agent, ((_, address), path)) in uplinks.iter().enumerate() {
        fleet.local.kill_agent(agent);
        fleet.local.set_agent_launcher(agent, faketime_prefix(&clock), host());
        let url = format!("http://{address}/api/v1/{path}");
        fleet
            .local
            .add_agent_args(agent, ["--remote-write", &url, "--remote-write-seconds", &interval.to_string()]);
        fleet.local.add_agent_args(
            agent,
            [
                "--remote-write-poll-ms",
                "20",
                "--fleet",
                "shops",
                "--carbon-intensity",
                "300",
                "--energy-ms",
                "100",
            ],
        );
        let names = chosen.split_terminator(',').map(|name| format!("--remote-write-metric=codeco_{name}"));
        fleet.local.add_agent_args(agent, names);
        fleet.local.start_agent(agent).unwrap();
    }
    let agents = [0, 1].map(|agent| fleet.local.agents()[agent].http());
    let backlog = |agent: usize| value_of(&metrics(agents[agent]), "codeco_remote_write_backlog_seconds");
    for step in 0..steps {
        set_clock(step);
        for (agent, address) in agents.into_iter().enumerate() {
            let is_stored =
                || if backlog(agent) >= ((step + 1) * interval) as f64 { Ok(()) } else { Err(String::new()) };
            until(&format!("sample {step} is stored"), is_stored).unwrap();
            if step == steps / 2 {
                fleet.local.kill_agent(agent);
                fleet.local.start_agent(agent).unwrap();
            }
            if step == 0 || step == steps / 2 {
                until("the power is known", || Ok(value_of(&metrics(address), "codeco_cluster_power_watts")))
                    .unwrap();
            }
        }
    }

    until("the cut is an event", || {
        let events = fleet.codeco_at(0, &["get", "events"]).map_err(|error| error.to_string())?;
        if events.contains("SamplesUnsent") { Ok(()) } else { Err(events) }
    })
    .unwrap();

    let reconnected = Instant::now();
    uplinks.iter().for_each(|((uplink, _), _)| uplink.is_up.store(true, Ordering::Relaxed));
    let mut left = backlog(0) + backlog(1);
    while left > 0.0 {
        set_clock(steps - 1);
        let shrunk = until("the backlog shrinks", || {
            set_clock(steps - 1);
            Some(backlog(0) + backlog(1)).filter(|now| *now < left).ok_or_else(|| fleet.logs())
        });
        left = shrunk.unwrap();
    }
    let seconds = reconnected.elapsed().max(Duration::from_secs(1)).as_secs_f64();
    for (agent, receiver) in [central.queries, plain].into_iter().enumerate() {
        let bytes = uplinks[agent].0.0.bytes.load(Ordering::Relaxed) as f64;
        assert!(bytes / seconds <= 1_000.0, "{bytes} bytes in {seconds} s");
        // Only a sample that is stored for its very time is in a range of one second. Power is unknown at first.
        let range = (WallTime(time_of(1) * 1_000), WallTime(time_of(steps - 1) * 1_000));
        // Thanos Query learns only every few seconds how far back a store reaches.
        let is_complete = until("the receiver has every sample", || {
            let found = query(receiver, r#"last_over_time({fleet="shops"}[1s])"#, range, interval * 1_000)?;
            let counts: Vec<_> =
                found.iter().map(|it| (&it.labels["__name__"], it.points.len() as u64)).collect();
            let is_complete = counts.len() == series && counts.iter().all(|(_, count)| *count == steps - 1);
            if is_complete { Ok(()) } else { Err(format!("{counts:?}")) }
        });
        is_complete.unwrap();
        println!("{series} series of {} samples: {bytes} bytes in {seconds:.0} s", steps - 1);
    }
}

/// The password `open-sesame` as Prometheus stores it, hashed with bcrypt.
const HASHED_PASSWORD: &str = "$2b$04$HY5Noz1FqsWi7puUZ84TqOYiL75tZaid.287Xx9LVWLE5LXn72Meu";

/// Waits for the event `reason`, and for the `verdict` on both the lead's writes and the hub's queries.
fn await_report(fleet: &Fleet, reason: &str, verdict: Verdict) {
    let reported = fleet.until(reason, |fleet| {
        let events = fleet.get::<EventView>("events").unwrap();
        assert!(events.iter().any(|event| event.reason == reason), "{events:?}");
        let doctor: DoctorView =
            serde_json::from_str(&fleet.output_of(&["doctor", "-o", "json"]).unwrap()).unwrap();
        for name in ["remote write", "history"] {
            let worst =
                doctor.checks.iter().filter(|check| check.check == name).max_by_key(|check| check.verdict);
            let is_explained = |found: &str| verdict == Verdict::Ok || found.contains("401");
            assert!(
                worst.is_some_and(|check| check.verdict == verdict && is_explained(&check.found)),
                "{worst:?}"
            );
        }
        Ok(())
    });
    reported.unwrap();
}

fn long_wrong_password_is_reported_and_a_node_that_returns_ends_its_series() {
    let (folder, [address]) = (codeco_tests::folder("codeco-thanos-").unwrap(), addresses());
    let file = |name: &str, text: &str| {
        let path = folder.path().join(name);
        atomic_file::replace(&path, text.as_bytes(), atomic_file::ORDINARY, Durability::Unsynced).unwrap();
        path.display().to_string()
    };
    let arguments = format!(
        "--config.file={} --web.config.file={} --storage.tsdb.path={} --web.listen-address={address} \
         --web.enable-remote-write-receiver",
        file("prometheus.yml", LATE_SAMPLES),
        file("web.yml", &format!("basic_auth_users: {{shops: '{HASHED_PASSWORD}'}}")),
        folder.path().join("data").display()
    );
    let _prometheus = Daemon::start("prometheus", &arguments, &folder.path().join("prometheus.log"));
    let (url, password) = (format!("http://{address}"), file("basic", "shops:hunter2\n"));
    let writes = format!("--remote-write={url}/api/v1/write");
    let common = ["--prometheus", &url, "--prometheus-basic-auth-file", &password, "--load-step-ms", "1200"];
    let often = [writes.as_str(), "--remote-write-seconds=10", "--remote-write-rate=100000"];
    let mut fleet = Fleet::start_placed(FleetShape { clusters: 1, nodes: 3, ..SHAPE }, false, |local| {
        common.iter().for_each(|argument| local.add_hub_arg(argument.into()));
        (0..3).for_each(|agent| local.add_agent_args(agent, common.into_iter().chain(often)));
    })
    .unwrap();
    await_report(&fleet, "SamplesUnsent", Verdict::Warning);
    file("basic", "shops:open-sesame\n");
    await_report(&fleet, "SamplesSent", Verdict::Ok);

    let access = Access { basic: Some(password.into()), ..Access::default() };
    let server = Server::new("test", &url, &access).unwrap();
    // A wait ends before the five minutes in which Prometheus would forget a series by itself.
    let await_lost = |count: usize| {
        let lost = || server.query("codeco_cluster_node_lost", wall_now());
        let has_count =
            || lost().and_then(|all| if all.len() == count { Ok(()) } else { Err(format!("{all:?}")) });
        until(&format!("Prometheus shows {count} lost nodes"), has_count).unwrap();
    };
    let leads =
        |agent: &usize| metrics(fleet.local.agents()[*agent].http()).contains("\ncodeco_cluster_nodes{");
    let follower = (0..3).find(|agent| !leads(agent)).unwrap();
    fleet.local.kill_agent(follower);
    await_lost(1);
    fleet.local.start_agent(follower).unwrap();
    await_lost(0);
    for log in std::fs::read_dir(fleet.state().join("logs")).unwrap() {
        let log = std::fs::read_to_string(log.unwrap().path()).unwrap();
        assert!(!log.contains("hunter2") && !log.contains("open-sesame"), "{log}");
    }
}
