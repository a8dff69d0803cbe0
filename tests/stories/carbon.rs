//! Carbon on a real fleet: placement by it, waiting, moving, and the accounts.

use std::path::Path;

use codeco_fabric::clock::wall_now;
use codeco_protocol::api::{ClusterView, EventView};
use codeco_protocol::atomic_file::{self, Durability};
use codeco_protocol::carbon::Consumption;
use codeco_tests::{Fleet, FleetShape, Lease, Story, story};

pub(crate) const STORIES: &[Story] = &[
    story!(greenness_follows_clean_electricity_and_its_accounts_add_up, members: 5),
    story!(table_is_explained_and_a_job_between_two_readings_gets_its_carbon, members: 2),
];

fn manifest(name: &str, restart: &str, placement: &str) -> String {
    format!(
        "apiVersion: codeco.he-codeco.eu/v1alpha1
kind: CodecoApp
metadata: {{name: {name}}}
spec:
  performanceProfile: Greenness
  placement: {{{placement}}}
  codecoapp-msspec:
  - serviceName: work
    podspec:
      restartPolicy: {restart}
      terminationGracePeriodSeconds: 0
      containers: [{{name: work, command: [sleep, infinity], resources: {{requests: {{cpu: 500m, memory: 1Mi}}}}}}]
"
    )
}

/// Writes a table as a spreadsheet would: the two clusters' intensities now, and in twelve minutes. Its steps
/// are so short that a copy may move again after twelve seconds.
fn write_table(path: &Path, now: [u16; 2], later: [u16; 2]) {
    let start = wall_now().0 / 1_000 - 60;
    let rows = (start..start + 1_800).step_by(3).flat_map(|at| {
        let values = if at < start + 800 { now } else { later };
        [1, 2].map(|site| format!("{at};Zone-{site};{},0\r\n", values[site - 1]))
    });
    let text = format!("Time;Zone;gCO2/kWh\r\n{}", rows.collect::<String>());
    atomic_file::replace(path, text.as_bytes(), atomic_file::ORDINARY, Durability::Unsynced).unwrap();
}

fn await_intensities(fleet: &Fleet, wanted: [u16; 2]) {
    let known = fleet.until("the hub knows the intensities", |fleet| {
        let found: Vec<_> =
            fleet.get::<ClusterView>("clusters").unwrap().iter().map(|it| it.carbon_intensity).collect();
        if found == wanted.map(Some) { Ok(()) } else { Err(format!("{found:?}")) }
    });
    known.unwrap();
}

fn await_cluster(fleet: &Fleet, app: &str, cluster: &str) {
    let runs = fleet.until(&format!("{app} runs in {cluster}"), |fleet| {
        let own: Vec<_> = fleet.replicas().unwrap().into_iter().filter(|it| it.app.as_str() == app).collect();
        let is_there = own.len() == 1 && own[0].ready && own[0].cluster.as_ref().unwrap().as_str() == cluster;
        if is_there { Ok(()) } else { Err(format!("{own:?}")) }
    });
    runs.unwrap();
}

fn greenness_follows_clean_electricity_and_its_accounts_add_up() {
    let folder = codeco_tests::folder("codeco-carbon-").unwrap();
    let table = folder.path().join("grid.csv");
    write_table(&table, [600, 200], [600, 50]);
    let fleet =
        Fleet::start_placed(FleetShape { clusters: 2, nodes: 2, lease: Lease::Short }, false, |local| {
            for agent in 0..4 {
                let zone = format!("zone-{}", agent / 2 + 1);
                local.add_agent_args(
                    agent,
                    ["--carbon-file", table.to_str().unwrap(), "--carbon-zone", &zone],
                );
                local.add_agent_args(
                    agent,
                    ["--energy-ms", "200", "--power-watts", "40,160", "--cost", "0.05"],
                );
            }
        })
        .unwrap();
    let names: Vec<String> =
        fleet.get::<ClusterView>("clusters").unwrap().iter().map(|it| it.name.to_string()).collect();
    let (first, second) = (fleet.local.agents()[0].cluster.clone(), fleet.local.agents()[2].cluster.clone());
    let in_order = |values: [u16; 2]| if names[0] == first { values } else { [values[1], values[0]] };
    await_intensities(&fleet, in_order([600, 200]));
    let apply = |name, restart, placement| {
        let file = fleet.write_manifest(name, &manifest(name, restart, placement)).unwrap();
        fleet.codeco(&["apply", "-f", &file])
    };
    let refusal = apply("wrong", "Always", "startWithin: 2h").unwrap_err().to_string();
    assert!(refusal.contains("startWithin") && refusal.contains("restartPolicy OnFailure"), "{refusal}");
    for (name, placement) in [("stays", ""), ("follows", "followCarbon: true")] {
        apply(name, "Always", placement).unwrap();
        await_cluster(&fleet, name, &second);
    }
    // An eighth of 160 W, at 200 and at 600 g/kWh. `Latency` prefers the emptier cluster.
    let explanation = fleet.codeco(&["explain", "app/follows"]).unwrap();
    assert!(explanation.contains("20 W, 4 g/h; 8 g/h less than with the profile Latency"), "{explanation}");
    let scores = fleet.codeco(&["explain", "app/follows", "-o", "wide"]).unwrap();
    assert!(scores.contains(&format!("8 g/h less than in {first}")), "{scores}");

    apply("batch", "OnFailure", "startWithin: 2h").unwrap();
    let waits = fleet.until("the job says why it waits", |fleet| {
        let described = fleet.codeco(&["describe", "app/batch"]).unwrap();
        if described.contains("waits for cleaner electricity: 200 g/kWh now, 50 at") {
            Ok(())
        } else {
            Err(described)
        }
    });
    waits.unwrap();

    let adds_up = fleet.until("applications and idle make up the clusters", |fleet| {
        let clusters = fleet.get::<ClusterView>("clusters").unwrap();
        for cluster in &clusters {
            let energy = cluster.energy.as_ref().ok_or("no energy yet")?;
            codeco_tests::never(
                "sums differ",
                Some(energy).filter(|it| it.total != it.applications + it.idle),
            );
            let grams =
                energy.total.microjoules.joules() / 3.6e6 * f64::from(cluster.carbon_intensity.unwrap());
            assert!(
                (energy.total.micrograms.grams() / grams - 1.0).abs() < 0.02 && energy.nodes_estimated == 2,
                "{cluster:?}"
            );
        }
        let of_clusters: Consumption =
            clusters.iter().map(|it| it.energy.as_ref().unwrap().applications).sum();
        let of_apps: Consumption = fleet.apps().unwrap().iter().map(|app| app.energy.total()).sum();
        if of_apps == of_clusters && of_apps.carbon().is_some() {
            Ok(())
        } else {
            Err(format!("{of_apps:?} {of_clusters:?}"))
        }
    });
    adds_up.unwrap();
    println!("{}{explanation}", fleet.codeco(&["describe", &format!("cluster/{second}")]).unwrap());

    // A broken table is reported, and the last one stays in force.
    std::fs::write(&table, "Time;gCO2/kWh\n1793865600;much\n").unwrap();
    let reported = fleet.until("the broken table is reported", |fleet| {
        let events = fleet.get::<EventView>("events").unwrap();
        events
            .iter()
            .find(|it| it.message.contains("line 2: found \"much\""))
            .map(drop)
            .ok_or_else(String::new)
    });
    reported.unwrap();
    await_intensities(&fleet, in_order([600, 200]));

    // The leads read the table at different times. If the second zone lost its clean hours first, the job would
    // rightly start there.
    write_table(&table, [30, 200], [30, 50]);
    await_cluster(&fleet, "batch", &first);
    write_table(&table, [30, 500], [30, 500]);
    for (app, cluster) in [("batch", &first), ("follows", &first), ("stays", &second)] {
        await_cluster(&fleet, app, cluster);
    }
}

/// Waits until a command prints all of `parts`, whatever its exit code.
fn await_output(fleet: &Fleet, arguments: &[&str], parts: &[&str]) {
    let printed = fleet.until(&format!("{arguments:?} prints {parts:?}"), |fleet| {
        let output = fleet.output_of(arguments).map_err(|error| error.to_string())?;
        if parts.iter().all(|part| output.contains(part)) { Ok(()) } else { Err(output) }
    });
    printed.unwrap();
}

fn table_is_explained_and_a_job_between_two_readings_gets_its_carbon() {
    let folder = codeco_tests::folder("codeco-carbon-").unwrap();
    let table = folder.path().join("grid.csv");
    let write = |text: &str| {
        atomic_file::replace(&table, text.as_bytes(), atomic_file::ORDINARY, Durability::Unsynced).unwrap();
    };
    write("zone,mean,marginal\nSE,10,20\n");
    let fleet =
        Fleet::start_placed(FleetShape { clusters: 1, nodes: 1, lease: Lease::Short }, false, |local| {
            local.add_agent_args(0, ["--carbon-file", table.to_str().unwrap(), "--carbon-zone", "PL"]);
            local.add_agent_args(0, ["--carbon-column", "marginal", "--carbon-unit", "lb/MWh"]);
            local.add_agent_args(0, ["--energy-ms", "2000", "--power-watts", "40,160", "--rapl", "none"]);
        })
        .unwrap();
    let cluster = format!("cluster/{}", fleet.local.agents()[0].cluster);
    let views = [&["describe", &cluster][..], &["get", "events"], &["doctor"]];
    for view in views {
        await_output(&fleet, view, &["name one with --carbon-zone, such as SE"]);
    }
    write("zone,mean,marginal\nSE,10,20\nPL,700,900\n");
    for view in views {
        await_output(&fleet, view, &["column \"marginal\"; unit lb/MWh; zone PL"]);
    }
    await_output(&fleet, views[0], &["408 g/kWh"]);

    let job = manifest("brief", "OnFailure", "").replace("infinity", "'0.05'");
    fleet.codeco(&["apply", "-f", &fleet.write_manifest("brief", &job).unwrap()]).unwrap();
    let counted = fleet.until("the job has energy and carbon", |fleet| {
        let energy = fleet.apps().unwrap().remove(0).energy;
        if energy.unknown_on.is_empty() && energy.total().carbon().is_some() {
            Ok(())
        } else {
            Err(format!("{energy:?}"))
        }
    });
    counted.unwrap();
}
