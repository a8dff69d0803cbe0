//! One cluster is cut off for a while. A fenced replica stops there before it starts elsewhere. An autonomous
//! replica runs twice until the cluster reconnects, and then the copy that `onReconnect` selects stays.
//! Nothing else is disturbed.
use std::collections::BTreeMap;

use codeco_protocol::api::{EventView, ReplicaView};
use codeco_tests::{Fleet, FleetJournals, FleetShape, Lease, Watch, app, never, workloads};
use codeco_tests::{Story, story};

pub(crate) const STORIES: &[Story] =
    &[story!(cluster_cut_off_keeps_what_it_may_and_gives_up_what_it_must_before_others_take_it, 3)];

fn key(row: &ReplicaView) -> String {
    format!("{}/{}-{}", row.app, row.service, row.index)
}

/// Cluster, token and process of each ready copy with a mandate.
fn places(rows: &[ReplicaView]) -> Places {
    let ready = rows.iter().filter(|row| row.ready && row.mandate.is_some());
    ready
        .map(|row| {
            let cluster = row.cluster.as_ref().unwrap().to_string();
            (key(row), (cluster, row.token.clone().unwrap(), row.pid))
        })
        .collect()
}

type Places = BTreeMap<String, (String, String, Option<u32>)>;

fn settled(fleet: &Fleet, what: &str, wanted: usize) -> Places {
    let found = fleet.until(what, |fleet| {
        let rows = fleet.replicas().map_err(|e| e.to_string())?;
        let places = places(&rows);
        let known = places.values().all(|(.., pid)| pid.is_some());
        if places.len() == wanted && known { Ok(places) } else { Err(format!("{rows:#?}")) }
    });
    found.unwrap()
}

/// Processes of a service, on all nodes.
fn processes(fleet: &Fleet, service: &str) -> Vec<(String, u32)> {
    let books = FleetJournals::read(fleet.state()).unwrap();
    let ours = workloads(|mark| books.node_of(mark).is_some());
    let of_service = ours.iter().filter(|process| process.replica.contains(service));
    let mut found: Vec<(String, u32)> = of_service
        .map(|process| (books.node_of(&process.guard).unwrap().0.to_owned(), process.group))
        .collect();
    found.sort();
    found.dedup();
    found
}

fn cluster_cut_off_keeps_what_it_may_and_gives_up_what_it_must_before_others_take_it() {
    let mut fleet =
        Fleet::start_with(FleetShape { clusters: 2, nodes: 1, lease: Lease::Short }, true).unwrap();
    let mut manifest = app("cut", 2, 2);
    let lost_after = format!("lostAfter: {}s", 2 * fleet.lease().as_secs());
    manifest = manifest.replace("partitionPolicy: fence", &format!("partitionPolicy: fence, {lost_after}"));
    manifest = manifest.replace(
        "partitionPolicy: autonomous",
        &format!("partitionPolicy: autonomous, {lost_after}, onReconnect: keepOriginal"),
    );
    let keep = fleet.write_manifest("keep", &app("keep", 2, 2)).unwrap();
    fleet.codeco(&["apply", "-f", &keep]).unwrap();
    // First force one replica of each service into each cluster, then allow both in one.
    let mut before = Places::new();
    for most in [1, 2] {
        let spread = format!("  placement:\n    spread: {{maxPerCluster: {most}}}\n");
        let file = fleet.write_manifest("cut", &manifest.replace("  placement:\n", &spread)).unwrap();
        fleet.codeco(&["apply", "-f", &file]).unwrap();
        before = settled(&fleet, "every replica is ready", 8);
    }
    let away = |service: &str| {
        before.iter().filter(|(key, (at, ..))| key.contains(service) && at == "edge-2").count()
    };
    let (fenced, free) = (away("cut/single"), away("cut/free"));
    assert_eq!((fenced, free), (1, 1), "one of each kind is to be cut off: {before:#?}");
    let watch = Watch::start(fleet.state());
    let copies = processes(&fleet, "free").len();

    fleet.codeco(&["fault", "partition", "cluster/edge-2", "--for", "60s"]).unwrap();
    // Inside the partition, a failed copy is restarted and a new application is placed.
    let victim = before.iter().find(|(key, (at, ..))| key.contains("cut/free") && at == "edge-2").unwrap();
    let pid = rustix::process::Pid::from_raw(i32::try_from(victim.1.2.unwrap()).unwrap()).unwrap();
    rustix::process::kill_process(pid, rustix::process::Signal::KILL).unwrap();
    let inside = fleet.write_manifest("inside", &app("inside", 1, 1)).unwrap();
    fleet.codeco_at(1, &["apply", "-f", &inside]).unwrap();

    // Outside, the fenced replica starts in the other cluster after it has stopped in the first.
    fleet
        .until("all fenced replicas with lostAfter are elsewhere", |fleet| {
            let rows = fleet.replicas().map_err(|e| e.to_string())?;
            let places = places(&rows);
            let mut singles = places.iter().filter(|(key, _)| key.starts_with("cut/single"));
            let moved = singles.clone().count() == 2 && singles.all(|(_, (at, ..))| at == "edge-1");
            if moved { Ok(()) } else { Err(format!("{rows:#?}")) }
        })
        .unwrap();
    fleet
        .until("a second copy of what may run twice, and the application inside, run", |fleet| {
            let found = processes(fleet, "free");
            let wanted = copies + free + 1;
            if found.len() == wanted { Ok(()) } else { Err(format!("{found:?}, expected {wanted}")) }
        })
        .unwrap();
    // After healing, the original copy stays and the second one stops; nothing else is disturbed.
    let wanted = copies + 1;
    fleet
        .until("one copy of each is left", |fleet| {
            let found = processes(fleet, "free");
            if found.len() == wanted { Ok(()) } else { Err(format!("{found:?}, expected {wanted}")) }
        })
        .unwrap();
    let after = settled(&fleet, "every replica is ready again", 10);
    for (replica, (cluster, token, pid)) in &before {
        let now = &after[replica];
        if replica.starts_with("cut/single") {
            assert_eq!(now.0, "edge-1", "{replica} stays where it went");
        } else {
            assert_eq!((&now.0, &now.1), (cluster, token), "{replica} was touched");
            assert!(replica == victim.0 || now.2 == *pid, "{replica} was started again");
        }
    }
    let watched = watch.end();
    never("two copies of what may run once", &watched.doubles);
    assert!(watched.scans > 0 && watched.seen > 0, "{watched:?}");
    let events: Vec<EventView> = fleet.get("events").unwrap();
    let first = |reason: &str| {
        let found = events.iter().filter(|event| event.reason == reason);
        found.map(|event| event.at).min().unwrap_or_else(|| panic!("no {reason} in {events:#?}"))
    };
    assert!(first("ClusterLost") < first("Reconciled"));
    let of_single = |reason: &str, text: &str| {
        let found = events.iter().filter(|e| e.reason == reason && e.object.name.starts_with("cut/single"));
        found.filter(|e| e.message.contains(text)).map(|e| e.at).max().unwrap()
    };
    // Order of events: the copy stops, its cluster is declared lost, it starts elsewhere, and the first
    // cluster hands back the mandate on reconnecting.
    let (stopped, lost) = (of_single("HomeLost", ""), of_single("ClusterLost", "edge-2"));
    let (started, back) = (of_single("Accepted", "edge-1"), of_single("HandedBack", ""));
    assert!(stopped < lost && lost <= started && started < back, "{stopped:?} {lost:?} {started:?} {back:?}");
    let left = fleet.stop().unwrap();
    assert!(left.is_empty(), "{left:#?}");
}
