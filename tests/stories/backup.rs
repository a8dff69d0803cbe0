//! `codeco backup` and `codeco restore` on a running hub.

use std::collections::BTreeSet;
use std::fs;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};

use codeco_tests::{Fleet, FleetShape, Lease, Story, story};
use serde_json::json;

use crate::stage::{scripts, until};

pub(crate) const STORIES: &[Story] =
    &[story!(backup_during_applies_restores_whole_and_a_damaged_one_is_refused, members: 2)];

/// Applies an application that waits for a node with a label, together with its Secret.
fn apply(fleet: &Fleet, number: usize) {
    let name = format!("app-{number}");
    let mut app =
        scripts(&name, &[("web", "sleep 1000", json!({}))], &json!({"nodeSelector": {"none": "such"}}));
    app["spec"]["codecoapp-msspec"][0]["podspec"]["containers"][0]["envFrom"] =
        json!([{"secretRef": {"name": name}}]);
    let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "stringData": {"KEY": name}});
    let file = fleet.write_manifest(&name, &format!("{secret}\n---\n{app}\n")).unwrap();
    fleet.codeco(&["apply", "-f", &file]).unwrap();
}

fn names(fleet: &Fleet) -> BTreeSet<String> {
    let apps = until("the hub's applications", || fleet.apps().map_err(|error| error.to_string()));
    apps.iter().map(|app| app.name.to_string()).collect()
}

fn backup_during_applies_restores_whole_and_a_damaged_one_is_refused() {
    let mut fleet = Fleet::start(FleetShape { clusters: 1, nodes: 1, lease: Lease::Long }).unwrap();
    // Without a standby, only the backup can bring an application back.
    fleet.local.kill_agent(0);
    let (state, file) = (fleet.local.hub_state(), fleet.state().join("hub.tar"));
    let run = |fleet: &Fleet, verb| {
        fleet.codeco(&[verb, file.to_str().unwrap(), "--state", state.to_str().unwrap()])
    };
    let (applied, is_done) = (AtomicUsize::new(0), AtomicBool::new(false));
    let await_applied = |count| {
        until("more applies", || {
            Some(applied.load(SeqCst)).filter(|done| *done >= count).ok_or_else(String::new)
        })
    };
    let (before, after) = std::thread::scope(|scope| {
        scope.spawn(|| {
            while !is_done.load(SeqCst) {
                apply(&fleet, applied.load(SeqCst));
                applied.fetch_add(1, SeqCst);
            }
        });
        let before = await_applied(20);
        let outcome = run(&fleet, "backup");
        let after = applied.load(SeqCst);
        await_applied(after + 5);
        is_done.store(true, SeqCst);
        outcome.unwrap();
        (before, after)
    });

    let (whole, all) = (fs::read(&file).unwrap(), names(&fleet));
    fs::write(&file, &whole[..whole.len() / 2]).unwrap();
    assert!(run(&fleet, "restore").is_err());
    assert_eq!(names(&fleet), all);

    fs::write(&file, whole).unwrap();
    run(&fleet, "restore").unwrap();
    let restored = names(&fleet);
    assert!((before..=after + 1).contains(&restored.len()), "{before} to {after}: {restored:?}");
    assert_eq!(restored, (0..restored.len()).map(|number| format!("app-{number}")).collect());

    // A replica starts only with its Secret.
    fleet.local.add_agent_args(0, ["--label", "none=such"]);
    fleet.local.start_agent(0).unwrap();
    until("every restored application to run", || {
        let running = fleet.running().map_err(|error| error.to_string())?;
        if running.len() == restored.len() { Ok(()) } else { Err(format!("{} run", running.len())) }
    });
}
