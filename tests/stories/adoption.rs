//! Adoption: the hub, home of an application, is killed. A keeper adopts the application and then changes it.
//! The hub returns with its disk; no workload is disturbed, and there is only one home.
use std::collections::BTreeMap;

use codeco_protocol::api::{AppView, EventView};
use codeco_tests::{Fleet, FleetJournals, FleetShape, Lease, app};
use codeco_tests::{Story, story};

pub(crate) const STORIES: &[Story] =
    &[story!(adopted_application_stays_with_its_new_home_when_the_old_one_returns, members: 5)];

/// A manifest that allows adoption. Both its services, `single` and `free`, are autonomous.
fn adoptable(name: &str, single_replicas: u32, free_replicas: u32) -> String {
    with_adoption(&app(name, single_replicas, free_replicas))
        .replace("partitionPolicy: fence", "partitionPolicy: autonomous")
}

fn with_adoption(manifest: &str) -> String {
    manifest.replace("  placement:\n", "  placement:\n    adoptAfter: 10s\n")
}

/// Cluster and token of each ready replica of `alpha`. An agent knows all of them only if it is the home.
fn running(fleet: &Fleet) -> Result<BTreeMap<String, (String, String)>, String> {
    let replicas = fleet.replicas().map_err(|e| e.to_string())?.into_iter();
    let replicas = replicas.filter(|row| row.ready && row.app.as_str() == "alpha");
    let found = replicas.filter_map(|row| {
        let place = (row.cluster?.to_string(), row.token?);
        Some((format!("{}/{}-{}", row.app, row.service, row.index), place))
    });
    Ok(found.collect())
}

/// Process id of each replica; a hub knows all of them.
fn pids(fleet: &Fleet) -> BTreeMap<String, u32> {
    let poll = |fleet: &Fleet| {
        let replicas = fleet.replicas().map_err(|e| e.to_string())?;
        let known = replicas.iter().filter(|row| row.pid.is_some()).count();
        if known == replicas.len() { Ok(replicas) } else { Err(format!("{known} known: {replicas:?}")) }
    };
    let replicas = fleet.until("all processes are known", poll).unwrap().into_iter();
    replicas.filter_map(|r| Some((format!("{}/{}-{}", r.app, r.service, r.index), r.pid?))).collect()
}

fn until_running(fleet: &Fleet, wanted: usize) -> BTreeMap<String, (String, String)> {
    let all = fleet.until("every replica is ready", |fleet| {
        let running = running(fleet)?;
        if running.len() == wanted { Ok(running) } else { Err(format!("{running:#?}")) }
    });
    all.unwrap()
}

/// Waits for an event with this reason about the object.
fn wait_for_event(fleet: &Fleet, reason: &str, object: &str) -> EventView {
    fleet
        .until(&format!("{reason} of {object}"), |fleet| {
            let events: Vec<EventView> = fleet.get("events").map_err(|e| e.to_string())?;
            let count = events.len();
            let found = events.into_iter().find(|e| e.reason == reason && e.object.name == object);
            found.ok_or_else(|| format!("{count} other events"))
        })
        .unwrap()
}

/// Lists the applications by name, and asserts that none appears twice.
fn apps(fleet: &Fleet) -> BTreeMap<String, AppView> {
    let apps = fleet.apps().unwrap();
    let count = apps.len();
    let by_name: BTreeMap<String, AppView> = apps.into_iter().map(|a| (a.name.to_string(), a)).collect();
    assert_eq!(by_name.len(), count, "each application has one home: {by_name:#?}");
    by_name
}

fn adopted_application_stays_with_its_new_home_when_the_old_one_returns() {
    let mut fleet = Fleet::start(FleetShape { clusters: 2, nodes: 2, lease: Lease::Short }).unwrap();
    // `alpha` has four autonomous replicas. `beta` has a fenced one and an autonomous one, so it cannot be
    // adopted.
    let alpha = fleet.write_manifest("alpha", &adoptable("alpha", 2, 2)).unwrap();
    let beta = fleet.write_manifest("beta", &with_adoption(&app("beta", 1, 1))).unwrap();
    for file in [&alpha, &beta] {
        let printed = fleet.codeco(&["apply", "-f", file]).unwrap();
        assert!(printed.contains("created"), "{printed}");
    }
    let before = until_running(&fleet, 4);
    let pids_before = pids(&fleet);
    // State that only the hub has is lost with it, so wait until the keepers' backups have every mandate.
    fleet
        .until("two keepers have backups with all mandates", |fleet| {
            let home = FleetJournals::read(fleet.state()).map_err(|e| e.to_string())?.home;
            let backed_up = home.backups.values().filter(|count| **count >= 2).count();
            if backed_up == home.replicas.len() { Ok(()) } else { Err(format!("{home:#?}")) }
        })
        .unwrap();

    // Kill the hub.
    fleet.local.kill_hub();
    let adopted = wait_for_event(&fleet, "AppAdopted", "alpha");
    let refused = wait_for_event(&fleet, "NotAdopted", "beta");
    assert!(refused.message.contains("the policy fence"), "{refused:?}");
    let adopter = fleet.local.agents().iter().position(|agent| {
        adopted.member.ends_with(&agent.name) && adopted.member.starts_with(agent.cluster.as_str())
    });
    let adopter = adopter.unwrap_or_else(|| panic!("{adopted:?} at none of the agents"));
    // The new home scales `alpha` from four replicas to six.
    let more = fleet.write_manifest("more", &adoptable("alpha", 2, 4)).unwrap();
    let printed = fleet.codeco_at(adopter, &["apply", "-f", &more]).unwrap();
    assert!(printed.contains("configured"), "{printed}");
    let grown = until_running(&fleet, 6);
    for (replica, found) in &before {
        assert_eq!(grown.get(replica), Some(found), "{replica} was touched by the adoption");
    }

    // The old home returns, and gives `alpha` up.
    fleet.local.start_hub().unwrap();
    fleet.local.wait_hub().unwrap();
    fleet.write_context().unwrap();
    let gave_up = wait_for_event(&fleet, "HomeGaveUp", "alpha");
    assert!(gave_up.member.contains("hub"), "{gave_up:?}");
    fleet
        .until("the hub shows both applications as fully ready", |fleet| {
            let apps = apps(fleet);
            let ready: BTreeMap<&str, u32> =
                apps.iter().map(|(name, app)| (name.as_str(), app.replicas_ready)).collect();
            if ready == BTreeMap::from([("alpha", 6), ("beta", 2)]) {
                Ok(())
            } else {
                Err(format!("{ready:?}"))
            }
        })
        .unwrap();
    assert_eq!(until_running(&fleet, 6), grown, "nothing was touched by the return");
    let pids_after = pids(&fleet);
    for (replica, pid) in &pids_before {
        assert_eq!(pids_after.get(replica), Some(pid), "{replica} was started again");
    }
    // The hub now refuses changes to `alpha`; the command then turns to its adopter.
    let elsewhere = fleet.codeco_at_hub(&["apply", "-f", &alpha]).unwrap_err().to_string();
    assert!(elsewhere.contains("app-elsewhere"), "{elsewhere}");
    let fewer = fleet.codeco(&["apply", "-f", &alpha]).unwrap();
    assert!(fewer.contains("configured"), "{fewer}");
    let after = until_running(&fleet, 4);
    for (replica, found) in &before {
        assert_eq!(after.get(replica), Some(found), "{replica} was touched");
    }
    // The application that was not adopted still belongs to the hub.
    let beta = fleet.write_manifest("beta", &with_adoption(&app("beta", 1, 2))).unwrap();
    fleet.codeco(&["apply", "-f", &beta]).unwrap();
    fleet
        .until("beta has grown", |fleet| {
            let ready = apps(fleet)["beta"].replicas_ready;
            if ready == 3 { Ok(()) } else { Err(format!("{ready} of 3")) }
        })
        .unwrap();
    fleet.codeco_at(adopter, &["delete", "app/alpha"]).unwrap();
    fleet
        .until("alpha is deleted", |fleet| {
            let apps = apps(fleet);
            if apps.contains_key("alpha") { Err(format!("{apps:#?}")) } else { Ok(()) }
        })
        .unwrap();
    until_running(&fleet, 0);
    assert_eq!(fleet.stop().unwrap(), Vec::<String>::new());
}
