//! Sites behind NAT run nginx and PostgreSQL through combinations of accidents. Nobody repairs anything, and a client on
//! the site's switch makes all requests. `CODECO_TEST_SEED` chooses other combinations.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use codeco_tests::bed::{Machines, OnceWatch, Stock, copies};
use codeco_tests::netlab::faketime_prefix;
use codeco_tests::{MACHINES_AND_FAKETIME, Story, never, postgresql_programs, story};
use serde_json::json;

use super::{PAGE_PORT, await_ready_nodes, manifest, set_up_node, site_token, sleeper, sleeping};
use crate::stage::until;

pub(crate) const STORIES: &[Story] = &[
    story!(site_recovers_from_all_accidents_at_once, members: 8).needs(&MACHINES_AND_FAKETIME),
    story!(long_site_of_one_node_recovers_from_accidents, members: 5).needs(&MACHINES_AND_FAKETIME),
    story!(long_site_of_two_nodes_recovers_from_accidents, members: 8).needs(&MACHINES_AND_FAKETIME),
    story!(long_site_of_three_nodes_recovers_from_accidents, members: 10).needs(&MACHINES_AND_FAKETIME),
];

const NODES: [&str; 3] = ["box-1", "box-2", "box-3"];
const DATA_NODE: &str = NODES[0];
const CLIENT: &str = "till";
const ROUNDS: u8 = 17;
const FILLER: &str = "/var/lib/recordings";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Accident {
    PowerCut,
    /// At a boot, the clock is off by so many days.
    WrongClock(i32),
    /// At a boot, DHCP gives another address.
    NewAddress,
    FullDisk,
    FirewallReload,
    LostUplink,
}

struct Site {
    nodes: &'static [&'static str],
    /// The database, and a `fence` replica that can move.
    watches: [OnceWatch; 2],
    machines: Machines,
    next_address: u8,
    /// The longest time from a boot until the services answered.
    slowest: Duration,
}

/// Part of the command line of the database's server, and of no other process.
fn database_mark() -> String {
    format!("postgres: story{}: checkpointer", std::process::id())
}

impl Site {
    fn start(count: usize) -> Self {
        let machines = Machines::start(Stock::Servers).unwrap();
        machines.add_hub("hub").unwrap();
        machines.bed(&["add", CLIENT, "nat"]).unwrap();
        let watches = [database_mark(), sleeping()].map(|mark| OnceWatch::start(&mark));
        let site =
            Self { nodes: &NODES[..count], watches, machines, next_address: 10, slowest: Duration::ZERO };
        let token = site_token(&site.machines, count);
        for node in site.nodes {
            site.add_node(node, &token);
        }
        await_ready_nodes(&site.machines, count);
        site.apply();
        site.start_writer();
        site
    }

    fn bed(&self, words: &[&str]) {
        self.machines.bed(words).unwrap();
    }

    fn file(&self, name: &str) -> PathBuf {
        self.machines.folder().join(name)
    }

    fn add_node(&self, node: &str, token: &str) {
        for words in
            [&["add", node, "beside", CLIENT][..], &["off", node], &["disk", node, "1G"], &["on", node]]
        {
            self.bed(words);
        }
        self.set_clock(node, 0);
        let variables = faketime_prefix(&self.file(node)).split_off(1).join(" ".as_ref());
        let folder = "/etc/systemd/system/codeco-agent.service.d";
        let drop_in =
            format!("mkdir {folder}; echo 'Environment={}' >{folder}/clock.conf", variables.display());
        self.machines.run(node, &drop_in).unwrap();
        if node == DATA_NODE {
            self.machines.run(node, "mkdir -p /var/lib/codeco/agent/claims/default/data").unwrap();
        }
        set_up_node(&self.machines, node, token, "--behind-nat");
    }

    fn set_clock(&self, node: &str, days: i32) {
        fs::write(self.file("clock"), format!("{days:+}d")).unwrap();
        fs::rename(self.file("clock"), self.file(node)).unwrap();
    }

    fn apply(&self) {
        let web = json!({
            "name": "nginx", "image": "nginx:1.28", "ports": [{"containerPort": 80}],
            "volumeMounts": [{"name": "zone", "mountPath": "/etc/localtime", "readOnly": true}],
            "readinessProbe": {"httpGet": {"port": 80}, "periodSeconds": 2, "timeoutSeconds": 5},
        });
        let database = json!({
            "name": "postgres", "image": "postgres:17", "ports": [{"containerPort": 5432, "hostPort": 5432}],
            "args": ["postgres", "-c", format!("cluster_name=story{}", std::process::id())],
            "env": [{"name": "POSTGRES_PASSWORD", "value": "unused"}, {"name": "POSTGRES_HOST_AUTH_METHOD", "value": "trust"}],
            "volumeMounts": [{"name": "data", "mountPath": "/var/lib/postgresql/data"}],
        });
        let services = json!([
            {
                "serviceName": "web",
                "service": {"type": "NodePort", "ports": [{"port": 80, "nodePort": PAGE_PORT}]},
                "podspec": {"containers": [web], "volumes": [{"name": "zone", "hostPath": {"path": "/etc/hostname"}}]},
            },
            {
                "serviceName": "db",
                "podspec": {"containers": [database], "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]},
            },
            {"serviceName": "single", "podspec": sleeper()},
        ]);
        let placement = json!({"services": {"single": {"partitionPolicy": "fence"}}});
        self.machines
            .codeco(&["apply", "-f", &manifest(&self.machines, "shop", &services, &placement), "--wait"])
            .unwrap();
    }

    /// Returns a line of `sh` that runs a statement at the data node's present address.
    fn psql(&self, statement: &str) -> String {
        let (psql, address) =
            (postgresql_programs().unwrap().join("psql"), self.file("machines").join(DATA_NODE));
        format!(
            "timeout 5 {} -qAt -U postgres -h $(cat {}/address) -c \"{statement}\"",
            psql.display(),
            address.display()
        )
    }

    fn start_writer(&self) {
        let create = self.psql("create table if not exists writes (number int)");
        until("a table", || self.machines.run(CLIENT, &create).map_err(|error| error.to_string()));
        let (insert, log) = (self.psql("insert into writes values ($n)"), self.file("acknowledged"));
        let script =
            format!("n=0; while sleep 0.3; do n=$((n + 1)); {insert} && echo $n >>{}; done", log.display());
        self.machines.run(CLIENT, &format!("setsid -f sh -c '{script}' </dev/null >/dev/null 2>&1")).unwrap();
    }

    fn acknowledged(&self) -> Vec<String> {
        fs::read_to_string(self.file("acknowledged")).unwrap_or_default().lines().map(str::to_owned).collect()
    }

    /// Waits until every node's port has the page, and the database takes a write if its disk has room.
    fn await_services(&self, can_write: bool) {
        let count_before = self.acknowledged().len();
        for node in self.nodes {
            let get = format!("curl -sSf -m 2 http://{}/", self.machines.address(node, PAGE_PORT).unwrap());
            until(&format!("the page at {node}"), || {
                self.machines.run(CLIENT, &get).map_err(|error| error.to_string())
            });
        }
        if can_write {
            // One write may have been under way before.
            until("a write", || {
                if self.acknowledged().len() > count_before + 1 { Ok(()) } else { Err(String::new()) }
            });
        }
    }

    fn reboot(&mut self, accidents: &[Accident], victims: &[&str]) {
        for node in victims {
            self.bed(&["off", node]);
        }
        for node in victims {
            for accident in accidents {
                match accident {
                    Accident::WrongClock(days) => self.set_clock(node, *days),
                    Accident::NewAddress => {
                        self.next_address += 1;
                        self.bed(&["address", node, &self.next_address.to_string()]);
                    }
                    _ => {}
                }
            }
            self.bed(&["on", node]);
        }
    }

    fn suffer(&mut self, accidents: &[Accident], victims: &[&str]) {
        self.machines.say(&format!("{accidents:?} on {victims:?}"));
        let has = |accident| accidents.contains(&accident);
        let run_on_victims = |site: &Self, line: &str| {
            for node in victims {
                site.machines.run(node, line).unwrap();
            }
        };
        if has(Accident::LostUplink) {
            self.bed(&["uplink", CLIENT, "off"]);
        }
        if has(Accident::FullDisk) {
            run_on_victims(self, &format!("cat /dev/zero >{FILLER} 2>/dev/null || true"));
        }
        let can_write = !(has(Accident::FullDisk) && victims.contains(&DATA_NODE));
        if accidents
            .iter()
            .any(|it| matches!(it, Accident::PowerCut | Accident::WrongClock(_) | Accident::NewAddress))
        {
            self.reboot(accidents, victims);
            let booted = Instant::now();
            self.await_services(can_write);
            self.slowest = self.slowest.max(booted.elapsed());
            self.machines.say(&format!("  the services answer {:.0?} after the boot", booted.elapsed()));
        }
        if has(Accident::FirewallReload) {
            run_on_victims(self, "nft flush ruleset");
        }
        self.await_services(can_write);

        // The causes pass, as when the line returns, NTP sets the clock and old recordings expire.
        self.bed(&["uplink", CLIENT, "on"]);
        run_on_victims(self, &format!("rm -f {FILLER}"));
        for node in victims {
            self.set_clock(node, 0);
        }
        self.check_recovered();
    }

    fn check_recovered(&self) {
        self.await_services(true);
        // Only a node that the hub reaches answers its checks.
        until("the hub to reach every node", || {
            let doctor =
                self.machines.codeco(&["doctor", "-o", "json"]).unwrap_or_else(|error| error.to_string());
            let is_reached = doctor.matches("\"container network\"").count() == self.nodes.len();
            if is_reached { Ok(()) } else { Err(doctor) }
        });
        await_ready_nodes(&self.machines, self.nodes.len());
        until("the movable fence replica", || {
            if copies(&sleeping()).is_empty() { Err(String::new()) } else { Ok(()) }
        });
        let acknowledged = self.acknowledged();
        let select = self.psql("select number from writes");
        let stored = until("the stored writes", || {
            self.machines.run(CLIENT, &select).map_err(|error| error.to_string())
        });
        let stored: BTreeSet<&str> = stored.lines().collect();
        never(
            "an acknowledged write is lost",
            acknowledged.iter().filter(|it| !stored.contains(it.as_str())),
        );
    }

    fn finish(self) {
        let writes = self.acknowledged().len();
        self.machines
            .say(&format!("all {writes} writes are kept; the slowest boot took {:.0?}", self.slowest));
        assert!(self.watches.map(OnceWatch::finish).iter().all(|sightings| *sightings > 0));
    }
}

fn site_recovers_from_all_accidents_at_once() {
    use Accident::{FirewallReload, FullDisk, LostUplink, NewAddress, WrongClock};
    let mut site = Site::start(2);

    let database = copies(&database_mark());
    for node in site.nodes {
        site.machines.run(node, "systemctl restart codeco-agent").unwrap();
        site.check_recovered();
    }
    assert_eq!(copies(&database_mark()), database, "a restart of the agents has stopped the database");

    site.suffer(&[LostUplink, WrongClock(400), NewAddress, FirewallReload], site.nodes);
    site.suffer(&[FullDisk, WrongClock(-2_000)], site.nodes);
    site.finish();
}

fn suffer_seeded(count: usize) {
    let seed = std::env::var("CODECO_TEST_SEED").map_or(86, |seed| seed.parse().unwrap());
    let mut random = fastrand::Rng::with_seed(seed * 10 + count as u64);
    let mut site = Site::start(count);
    for _ in 0..ROUNDS {
        let days = random.choice([-2_000, -1, 1, 30, 4_000]).unwrap();
        let all = [
            Accident::PowerCut,
            Accident::WrongClock(days),
            Accident::NewAddress,
            Accident::FullDisk,
            Accident::FirewallReload,
            Accident::LostUplink,
        ];
        let (accident_count, victim_count) = (random.usize(2..=4), random.usize(1..=count));
        let accidents = random.choose_multiple(all, accident_count);
        let victims = random.choose_multiple(site.nodes.iter().copied(), victim_count);
        site.suffer(&accidents, &victims);
    }
    site.finish();
}

fn long_site_of_one_node_recovers_from_accidents() {
    suffer_seeded(1);
}

fn long_site_of_two_nodes_recovers_from_accidents() {
    suffer_seeded(2);
}

fn long_site_of_three_nodes_recovers_from_accidents() {
    suffer_seeded(3);
}
