//! Many application changes in a row, some of them broken, while agents and the hub are killed. The copies
//! log their own starts and ends.

use std::fs;
use std::path::Path;

use codeco_tests::history::{app, extremes, history};
use codeco_tests::{Fleet, FleetShape, Lease, Story, Watch, never, processes_mentioning, story};

pub(crate) const STORIES: &[Story] =
    &[story!(rapid_good_and_bad_changes_respect_the_disruption_budget, members: 4)];

const CHANGES: u32 = 117;

/// Builds a version of the manifest. A bad version only records that it was tried, and then fails.
fn manifest(history_file: &Path, version: u32, is_bad: bool) -> String {
    // The failing commands go in front of the script's first line, which defines its logging function `tell`.
    let failing_start = format!("echo {version} > {}.bad; exit 1; tell() {{", history_file.display());
    let text =
        app(history_file, version).replace("tell() {", if is_bad { &failing_start } else { "tell() {" });
    // A copy may be stopped before it has logged its start.
    text.replace("trap 'ends;", "trap '[ -z \"$begun\" ] || ends;")
        .replace("\"$1\" begins", "\"$1\" begins; begun=yes")
}

fn rapid_good_and_bad_changes_respect_the_disruption_budget() {
    let mut fleet = Fleet::start(FleetShape { clusters: 1, nodes: 3, lease: Lease::Long }).unwrap();
    let (watch, history_file) = (Watch::start(fleet.state()), fleet.state().join("history"));
    let apply = |fleet: &Fleet, version, is_bad, extra_args: &[&str]| {
        let file = fleet.write_manifest("next", &manifest(&history_file, version, is_bad)).unwrap();
        let arguments = [&["apply", "-f", &file], extra_args].concat();
        fleet
            .until("the change is taken", |fleet| fleet.codeco(&arguments).map_err(|error| error.to_string()))
            .unwrap();
    };
    apply(&fleet, 0, false, &["--wait"]);
    let mut rng = fastrand::Rng::with_seed(117);
    let (mut bad, mut kills) = (0, 0);
    for version in 1..=CHANGES {
        // One change in four is bad, but never the last.
        let is_bad = version < CHANGES && rng.u8(..4) == 0;
        apply(&fleet, version, is_bad, &[]);
        // Most changes are superseded by the next one after their first copy starts; some get further.
        let copies = if rng.u8(..4) == 0 { rng.usize(2..=6) } else { 1 };
        let has_begun = |_: &Fleet| {
            let tried = fs::read_to_string(history_file.with_extension("bad")).unwrap_or_default();
            let begun = history(&history_file)
                .unwrap()
                .iter()
                .filter(|line| line.is_start && line.version == version)
                .count();
            if begun >= copies || tried.trim() == version.to_string() {
                Ok(())
            } else {
                Err(format!("{begun} of {copies}"))
            }
        };
        fleet.until(&format!("version {version} is started"), has_begun).unwrap();
        bad += u32::from(is_bad);
        // After one change in nine, a member is killed and restarted.
        if rng.u8(..9) == 0 {
            kills += 1;
            // One of the three agents, or the hub (`None`) for a zero.
            kill_and_start(&mut fleet, rng.usize(..4).checked_sub(1));
        }
    }
    apply(&fleet, CHANGES, false, &["--wait"]);
    fleet.settle(&[("rolled".to_owned(), 6)]).unwrap();
    println!("{CHANGES} changes, {bad} of them bad, {kills} kills");
    let scripts = || processes_mentioning(&format!(" >> {}", history_file.display()));
    let is_final_version =
        |(_, script): &(u32, String)| script.contains(&format!("$CODECO_INDEX {CHANGES}\""));
    assert!(scripts().len() >= 6 && scripts().iter().all(is_final_version), "{:#?}", scripts());

    never("two copies of what may run once", &watch.end().doubles);
    let lines = history(&history_file).unwrap();
    // For each service, the fewest of its three replicas that ran at once. The budget allows one to be
    // unavailable.
    let fewest = ["single", "free"].map(|service| extremes(&lines, service).0);
    println!("fewest copies at one time: {fewest:?}");
    never("more copies were unavailable than the budget allows", fewest.iter().filter(|fewest| **fewest < 2));
    assert!(bad > 20 && kills > 5);
    fleet.codeco(&["delete", "app/rolled", "--wait"]).unwrap();
    assert_eq!(scripts(), []);
    fleet.settle(&[]).unwrap();
    assert_eq!(fleet.stop().unwrap(), Vec::<String>::new());
}

/// Kills and restarts an agent, or the hub if `agent` is `None`.
fn kill_and_start(fleet: &mut Fleet, agent: Option<usize>) {
    fleet.local.kill(agent);
    match agent {
        Some(at) => fleet.local.start_agent(at).and_then(|()| fleet.local.wait_agent(at)),
        None => fleet.local.start_hub().and_then(|()| fleet.local.wait_hub()),
    }
    .unwrap();
}
