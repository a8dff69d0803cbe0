//! Work follows its devices. The devices are entries in folders that stand for sysfs; no real one is used. The
//! copies judge themselves: each takes a lock that is named after its device, and notes its start.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::{Duration, Instant};

use codeco_console::local::PlayedNode;
use codeco_protocol::api::{List, SourceStatus, SourceView};
use codeco_protocol::sources::{Connector, Subsystem, Sysfs};
use codeco_tests::{FENCED, Fleet, FleetShape, Lease, Story, Watch, never, processes_mentioning, story};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;

use crate::stage::{scripts, until};

pub(crate) const STORIES: &[Story] = &[
    story!(replica_follows_its_device_without_a_hub_and_through_a_reboot, members: 4),
    story!(three_devices_serve_three_of_ten_and_no_blip_moves_them, members: 4),
    story!(long_replica_follows_its_device_through_fifty_moves, members: 4),
    story!(long_device_that_flaps_for_ten_minutes_moves_its_replica_twice_at_most, members: 4),
];

const CLASS: &str = "scanner";
const SETTLE: Duration = Duration::from_secs(2);
/// The time beyond the settling time that a move may take, on a machine at its usual speed.
const MOVE_MAX: Duration = Duration::from_secs(5);
/// The time for which a flapping device is in, and then out.
const FLAP: Duration = Duration::from_secs(1);

/// The start of a copy, as the copy has noted it.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Start {
    app: String,
    node: String,
    token: String,
    id: String,
    device: String,
}

/// One cluster of three nodes that look for the exclusive USB devices of one class.
struct Site {
    fleet: Fleet,
    nodes: Vec<PlayedNode>,
    notes: PathBuf,
    watch: Watch,
}

impl Site {
    fn start() -> Self {
        let shape = FleetShape { clusters: 1, nodes: 3, lease: Lease::Long };
        let fleet = Fleet::start_placed(shape, false, |local| local.play_sources().unwrap()).unwrap();
        let class = json!({
            "apiVersion": "codeco.he-codeco.eu/v1alpha1", "kind": "SourceClass", "metadata": {"name": CLASS},
            "spec": {"usb": {"vendor": "1209", "product": "0004"}, "exclusive": true, "period": "1s",
                     "settle": format!("{}s", SETTLE.as_secs())},
        });
        fleet.codeco(&["apply", "-f", &fleet.write_manifest("class", &class.to_string()).unwrap()]).unwrap();
        let notes = fleet.state().join("notes");
        std::fs::create_dir(&notes).unwrap();
        Self { nodes: PlayedNode::all_in(fleet.state()), watch: Watch::start(fleet.state()), notes, fleet }
    }

    /// Returns the device's new path.
    fn plug(&self, node: usize, id: &str) -> String {
        let (vendor, product) = (Some("1209".to_owned()), Some("0004".to_owned()));
        let connector = Connector::Sysfs(Sysfs { subsystem: Subsystem::Usb, vendor, product, class: None });
        self.nodes[node].plug(CLASS, &connector, id).unwrap()
    }

    fn unplug(&self, node: usize, id: &str) {
        assert!(self.nodes[node].unplug(CLASS, id).unwrap());
    }

    /// Applies applications with one `fence` replica that needs any device.
    fn apply(&self, names: &[String]) {
        let script = format!(
            "cd {}; exec 8>>device-$CODECO_SOURCE_ID 9>>replica-$CODECO_APP; \
             note=\"$CODECO_APP $CODECO_NODE $CODECO_FENCING_TOKEN $CODECO_SOURCE_ID $CODECO_SOURCE_SCANNER_DEVICE\"; \
             flock -n 8 && flock -n 9 || echo \"$note\" >>doubles; echo \"$note\" >>starts; exec sleep 100000",
            self.notes.display()
        );
        let placement = json!({"partitionPolicy": "fence", "needs": [{"source": CLASS}]});
        let app = |name: &String| scripts(name, &[(FENCED, &script, json!({}))], &placement).to_string();
        let text = names.iter().map(app).collect::<Vec<_>>().join("\n---\n");
        self.fleet.codeco(&["apply", "-f", &self.fleet.write_manifest("apps", &text).unwrap()]).unwrap();
    }

    fn starts(&self) -> Vec<Start> {
        let read = |name: &str| std::fs::read_to_string(self.notes.join(name)).unwrap_or_default();
        never("two copies of a replica, or of a device", read("doubles").lines());
        let start = |line: &str| {
            let mut words = line.split(' ').map(str::to_owned);
            let mut next = || words.next().unwrap_or_default();
            Start { app: next(), node: next(), token: next(), id: next(), device: next() }
        };
        read("starts").lines().map(start).collect()
    }

    /// Waits for a copy that has got `device`.
    fn await_start(&self, device: &str) -> Start {
        let poll = |_: &Fleet| {
            let starts = self.starts();
            starts.iter().find(|start| start.device == device).cloned().ok_or_else(|| format!("{starts:#?}"))
        };
        self.fleet.until(&format!("a copy with {device}"), poll).unwrap()
    }

    /// Waits until the agent of `node` lists `count` sources of its own in `state`.
    fn await_sources(&self, node: usize, state: SourceStatus, count: usize) {
        until(&format!("{count} sources to be {state:?}"), || {
            let text =
                self.fleet.codeco_at(node, &["get", "sources", "-o", "json"]).map_err(|e| e.to_string())?;
            let list: List<SourceView> = serde_json::from_str(&text).unwrap();
            let is_own = |name: &str| self.nodes[node].name.ends_with(name);
            let own =
                list.items.iter().filter(|it| it.node.as_ref().is_some_and(|name| is_own(name.as_str())));
            if own.filter(|source| source.state == state).count() == count { Ok(()) } else { Err(text) }
        });
    }

    /// Lets `span` pass, in which nothing is to happen.
    fn observe(&self, span: Duration) {
        let began = Instant::now();
        until("the time to pass", || {
            let starts = self.starts();
            if began.elapsed() > span { Ok(()) } else { Err(format!("{starts:?}")) }
        });
    }

    /// Starts a replica for the device `a` on the first node, kills the hub, and moves the device from node to node.
    /// Returns the time that each move has taken.
    fn move_without_a_hub(&mut self, moves: usize) -> Vec<Duration> {
        let device = self.plug(0, "a");
        self.apply(&["reader".to_owned()]);
        self.await_start(&device);
        self.fleet.settle(&[("reader".to_owned(), 1)]).unwrap();
        self.fleet.local.kill_hub();
        let move_to = |number: usize| {
            let node = number % 3;
            let began = Instant::now();
            self.unplug((number - 1) % 3, "a");
            let start = self.await_start(&self.plug(node, "a"));
            let took = began.elapsed();
            assert!(self.nodes[node].name.ends_with(&start.node), "{start:?}");
            assert!(took >= SETTLE, "move {number} came after {took:?}, before the device had settled");
            took
        };
        let times = (1..=moves).map(move_to).collect();
        assert_eq!(self.starts().len(), moves + 1, "one start for each move: {:#?}", self.starts());
        times
    }

    /// Ends the agent of a node and all that it has started, as a loss of power does.
    fn power_off(&mut self, node: usize) {
        self.fleet.local.kill_agent(node);
        let folder = self.fleet.local.agents()[node].state.join("guard").display().to_string();
        let guards = self.fleet.guards();
        for (pid, _) in processes_mentioning(&folder).into_iter().filter(|(pid, _)| guards.contains(pid)) {
            kill_process(Pid::from_raw(pid.try_into().unwrap()).unwrap(), Signal::KILL).unwrap();
        }
    }

    /// Has the device of `start` go out and in for `span`, while another is free. Returns the replica's moves.
    fn flap(&self, start: &Start, span: Duration) -> usize {
        let node = self.node_of(start);
        let began = Instant::now();
        while began.elapsed() < span {
            self.unplug(node, &start.id);
            self.observe(FLAP);
            self.plug(node, &start.id);
            self.observe(FLAP);
        }
        let mut starts = self.starts();
        starts.retain(|other| other.app == start.app && other.token != start.token);
        starts.iter().map(|other| &other.token).collect::<BTreeSet<_>>().len()
    }

    fn node_of(&self, start: &Start) -> usize {
        self.nodes.iter().position(|node| node.name.ends_with(&start.node)).unwrap()
    }

    fn end(self) {
        assert!(!self.starts().is_empty());
        let watched = self.watch.end();
        assert!(watched.seen > 0, "a watch that sees nothing proves nothing");
        never("two copies of what may run once", &watched.doubles);
    }
}

fn replica_follows_its_device_without_a_hub_and_through_a_reboot() {
    let mut site = Site::start();
    println!("moves took {:?}, with {SETTLE:?} to settle", site.move_without_a_hub(2));
    let before = site.starts();
    let running = before.last().unwrap();
    let node = site.node_of(running);

    // A new agent takes the copy over, and restarts it only for the new path.
    site.fleet.local.kill_agent(node);
    site.fleet.local.start_agent(node).unwrap();
    site.await_sources(node, SourceStatus::Fresh, 1);
    site.observe(SETTLE);
    assert_eq!(site.starts(), before, "after a restart of the agent");
    let device = site.plug(node, "a");
    assert_eq!(site.await_start(&device), Start { device, ..running.clone() }, "only the path is new");

    site.power_off(node);
    let device = site.plug(node, "a");
    site.fleet.local.start_agent(node).unwrap();
    assert_eq!(site.await_start(&device).node, running.node);
    assert_eq!(site.starts().len(), before.len() + 2, "no start with an old path: {:#?}", site.starts());
    site.end();
}

fn long_replica_follows_its_device_through_fifty_moves() {
    let mut site = Site::start();
    let mut times = site.move_without_a_hub(50);
    times.sort();
    let beyond = |index: usize| times[index].saturating_sub(SETTLE);
    let (least, median, most) = (beyond(0), beyond(25), beyond(49));
    println!("50 moves, beyond the settling time: at least {least:?}, median {median:?}, at most {most:?}");
    let slowdown = site.fleet.lease().div_duration_f64(Lease::Long.scaled(Duration::ZERO));
    assert!(most <= MOVE_MAX.mul_f64(slowdown), "{times:?}");
    site.end();
}

fn three_devices_serve_three_of_ten_and_no_blip_moves_them() {
    let site = Site::start();
    let ids = ["a", "b", "c"];
    let devices: Vec<String> = ids.iter().enumerate().map(|(node, id)| site.plug(node, id)).collect();
    let names: Vec<String> = (0..10).map(|number| format!("reader-{number}")).collect();
    site.apply(&names);
    let holders: Vec<Start> = devices.iter().map(|device| site.await_start(device)).collect();
    let waiting: Vec<&String> =
        names.iter().filter(|name| holders.iter().all(|it| it.app != **name)).collect();
    assert_eq!(waiting.len(), 7, "{holders:#?}");
    for name in &waiting {
        until(&format!("{name} to say why it does not run"), || {
            let text = site.fleet.output_of(&["explain", &format!("app/{name}")]).unwrap();
            if holders.iter().any(|it| text.contains(&format!("{CLASS}/{} is held by ", it.id))) {
                Ok(())
            } else {
                Err(text)
            }
        });
    }
    assert_eq!(site.starts().len(), 3, "{:#?}", site.starts());

    // All devices vanish together, for much longer than they need to settle, and come back.
    for (node, id) in ids.iter().enumerate() {
        site.unplug(node, id);
    }
    (0..3).for_each(|node| site.await_sources(node, SourceStatus::Gone, 1));
    site.observe(3 * SETTLE);
    assert_eq!(site.starts().len(), 3, "{:#?}", site.starts());
    for (node, holder) in holders.iter().enumerate() {
        let device = site.plug(node, &holder.id);
        assert_eq!(site.await_start(&device), Start { device, ..holder.clone() }, "only the path is new");
    }

    // A device that is given up goes to one of those that wait.
    let (next, others) = waiting.split_first().unwrap();
    for name in
        others.iter().map(|name| name.as_str()).chain([holders[1].app.as_str(), holders[2].app.as_str()])
    {
        site.fleet.codeco(&["delete", &format!("app/{name}")]).unwrap();
    }
    let wanted = BTreeMap::from([(holders[0].app.clone(), 1), ((*next).clone(), 1)]);
    site.fleet.settle(&Vec::from_iter(wanted)).unwrap();

    let moves = site.flap(&holders[0], 6 * SETTLE);
    assert!(moves <= 2, "{:#?}", site.starts());
    site.end();
}

fn long_device_that_flaps_for_ten_minutes_moves_its_replica_twice_at_most() {
    let site = Site::start();
    let device = site.plug(0, "a");
    site.apply(&["reader".to_owned()]);
    let first = site.await_start(&device);
    site.plug(1, "spare");
    let moves = site.flap(&first, Duration::from_secs(600));
    println!("in ten minutes: {moves} moves, {} starts", site.starts().len());
    assert!(moves <= 2, "{:#?}", site.starts());
    site.end();
}
