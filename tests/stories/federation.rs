//! Learners that federate, and the care of models, on live fleets.
//!
//! Each site begins with a checkpoint, because collecting enough examples would take minutes.

use std::ffi::OsString;
use std::path::Path;

use base64::Engine as _;
use codeco_console::local::{LocalFleet, RuntimeKind};
use codeco_federation::{JobId, Site, SiteConfig};
use codeco_learning::dataset::Example;
use codeco_learning::forecaster::{Forecaster, WEIGHTS};
use codeco_learning::input::ForecastInput;
use codeco_learning::{LOAD_STEP_MS_DEFAULT, WINDOW};
use codeco_protocol::api::ModelExport;
use codeco_protocol::gossip::ModelFact;
use codeco_protocol::objects::Digest;
use codeco_protocol::wire;
use codeco_tests::{Story, story};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use crate::stage::{Stage, until};

pub(crate) const STORIES: &[Story] = &[
    story!(sites_federate_with_a_hub_and_go_on_without_it, members: 5),
    story!(learner_goes_on_after_its_trainer_and_its_agent_are_killed, members: 3),
    story!(models_are_signed_shown_rolled_back_promoted_and_exported, members: 2),
];

/// A load with a period of sixteen steps.
fn wave(step: usize) -> f32 {
    0.5 + 0.3 * (f32::from(u8::try_from(step % 16).unwrap()) / 16.0 * std::f32::consts::TAU).sin()
}

fn site(group: &str, step_ms: u32, examples: usize) -> Site {
    let mut site = Site::new(SiteConfig { group: group.to_owned(), step_ms }, [0; 32]);
    for first in 0..examples {
        let window = std::array::from_fn(|step| wave(first + step));
        let actual = std::array::from_fn(|step| wave(first + WINDOW + step));
        let past = ForecastInput { window, season: None, mean: 0.5, median: 0.5 };
        site.dataset().add(first as u64, Example { past, actual });
    }
    site
}

pub(crate) fn write_checkpoint(fleet: &LocalFleet, agent: usize, site: &Site) {
    let state = &fleet.agents()[agent].state;
    std::fs::create_dir_all(state).unwrap();
    std::fs::write(state.join("learner"), site.checkpoint()).unwrap();
}

/// Starts clusters of one node, whose load is the wave. Their hub does not train.
fn fleet(folder: &Path, clusters: u32, step_ms: u32, prepare: impl FnOnce(&mut LocalFleet)) -> Stage {
    let loads: String = (0..16).map(|step| format!("{0:.3} {0:.3}\n", wave(step))).collect();
    std::fs::write(folder.join("node-1"), loads).unwrap();
    let step = step_ms.to_string();
    let arguments = |more: [&str; 2]| -> Vec<OsString> {
        ["--federate", "--load-step-ms", &step].iter().chain(&more).map(Into::into).collect()
    };
    let agents = arguments(["--load-replay", folder.to_str().unwrap()]);
    Stage::with_hub(clusters, 1, RuntimeKind::Simulated, agents, arguments(["--learning", "off"]), prepare)
}

fn items_at(stage: &Stage, agent: usize, arguments: &[&str]) -> Vec<Value> {
    let list = stage.run_at(agent, &[arguments, &["-o", "json"]].concat()).ok();
    serde_json::from_str::<Value>(&list).unwrap()["items"].as_array().unwrap().clone()
}

/// Asks an agent for the number of rounds behind its shared model.
fn rounds_at(stage: &Stage, agent: usize) -> u64 {
    let name = stage.fleet.agents()[agent].full_name();
    let rows = items_at(stage, agent, &["get", "models"]);
    rows.iter().find(|row| row["place"] == name.as_str()).and_then(|row| row["rounds"].as_u64()).unwrap_or(0)
}

pub(crate) fn await_rounds(stage: &Stage, least: u64) {
    until(&format!("three sites to have {least} rounds"), || {
        let rounds = [0, 1, 2].map(|agent| rounds_at(stage, agent));
        let table = || stage.run_at(0, &["get", "models"]).ok();
        if rounds.iter().all(|it| *it >= least) { Ok(()) } else { Err(format!("{rounds:?}\n{}", table())) }
    });
}

fn sites_federate_with_a_hub_and_go_on_without_it() {
    const STEP_MS: u32 = 900;
    let folder = codeco_tests::folder("federation-").unwrap();
    let mut stage = fleet(folder.path(), 4, STEP_MS, |fleet| {
        for (agent, group) in ["fleet", "fleet", "fleet", "apart"].into_iter().enumerate() {
            let mut site = site(group, STEP_MS, 400);
            // With a model of its own, the site does not begin with a long training.
            site.handle_trained(JobId::Alone, Forecaster::new(vec![0.0; WEIGHTS]).ok());
            write_checkpoint(fleet, agent, &site);
            fleet.add_agent_args(agent, ["--federation-group", group]);
        }
        // A sum needs all three, so no round succeeds unless the private site contributes.
        fleet.add_agent_args(1, ["--privacy", "private"]);
    });
    await_rounds(&stage, 1);
    stage.event("hub", "RoundSummed", "has the updates of 3 sites", 1);
    println!("{}", stage.run(&["get", "models"]).ok());
    let bytes = ["sent", "received"].map(|way| {
        stage.metric("edge-1/node-1", &format!("codeco_federation_bytes_total{{direction=\"{way}\"}}"))
    });
    println!("bytes of a site, sent and received: {bytes:?}");
    assert!(bytes.iter().all(|bytes| *bytes > 8_000.0), "at least the weights");

    stage.fleet.kill_hub();
    // The hub may have spread one more round before it died.
    let with_hub = [0, 1, 2].map(|agent| rounds_at(&stage, agent)).into_iter().max().unwrap();
    await_rounds(&stage, with_hub + 1);
    until("a leader to have summed", || {
        let summed = |site| {
            stage.metric(&format!("edge-{site}/node-1"), "codeco_federation_rounds_total{result=\"summed\"}")
        };
        if (1..=3).any(|site| summed(site) > 0.0) { Ok(()) } else { Err("none has".to_owned()) }
    });
    assert_eq!(rounds_at(&stage, 3), 0, "another group learns apart");

    // A restarted site chooses at once, and the shared model has beaten its own.
    until("a checkpoint with a shared model", || {
        let mut saved = site("fleet", STEP_MS, 0);
        saved.restore(&std::fs::read(stage.fleet.agents()[0].state.join("learner")).unwrap()).unwrap();
        saved.shared().map(|_| ()).ok_or_else(|| "it has none".to_owned())
    });
    stage.fleet.kill_agent(0);
    stage.fleet.start_agent(0).unwrap();
    stage.fleet.wait_agent(0).unwrap();
    until("the federated model to be before the gate", || {
        let versions = items_at(&stage, 0, &["models", "show"]);
        let current =
            versions.first().filter(|it| it["card"]["origin"] == "Federated" && it["signedBy"].is_string());
        let gates = items_at(&stage, 0, &["get", "models"]);
        let is_judged = |it: &Value| {
            gates.iter().any(|row| row["place"] == "edge-1" && row["version"] == it["card"]["version"])
        };
        if current.is_some_and(is_judged) { Ok(()) } else { Err(format!("{versions:#?} {gates:#?}")) }
    });
    println!("{}", stage.run_at(0, &["models", "show", "-o", "wide"]).ok());
}

/// Waits for a trainer of the first agent, other than `earlier`.
fn await_trainer(stage: &Stage, earlier: Option<i32>) -> i32 {
    let parent = format!("PPid:\t{}\n", stage.fleet.agents()[0].pid().unwrap());
    until("a trainer", || {
        let pids =
            std::fs::read_dir("/proc").unwrap().filter_map(|it| it.ok()?.file_name().to_str()?.parse().ok());
        let read =
            |pid: i32, file: &str| std::fs::read_to_string(format!("/proc/{pid}/{file}")).unwrap_or_default();
        let mut trainers = pids.filter(|pid| {
            read(*pid, "status").contains(&parent) && read(*pid, "cmdline").ends_with("trainer\0")
        });
        trainers.find(|pid| Some(*pid) != earlier).ok_or_else(|| stage.log("edge-1/node-1"))
    })
}

fn learner_goes_on_after_its_trainer_and_its_agent_are_killed() {
    const STEP_MS: u32 = 180;
    const LEAD: &str = "edge-1/node-1";
    let folder = codeco_tests::folder("federation-").unwrap();
    // The last examples that a training needs come from the node itself.
    let mut stage =
        fleet(folder.path(), 1, STEP_MS, |fleet| write_checkpoint(fleet, 0, &site("fleet", STEP_MS, 296)));
    let first = await_trainer(&stage, None);
    kill_process(Pid::from_raw(first).unwrap(), Signal::KILL).unwrap();
    stage.event(LEAD, "TrainingFailed", "SIGKILL", 1);
    let second = await_trainer(&stage, Some(first));
    stage.fleet.kill_agent(0);
    until("the trainer to end with its agent", || {
        let command = std::fs::read(format!("/proc/{second}/cmdline")).unwrap_or_default();
        if command.is_empty() { Ok(()) } else { Err("it runs".to_owned()) }
    });
    stage.fleet.start_agent(0).unwrap();
    stage.fleet.wait_agent(0).unwrap();
    stage.event(LEAD, "ModelChosen", "by this site alone", 1);

    let card = &stage.list(&["models", "show", "--cluster", "edge-1"])[0]["card"];
    assert!(card["origin"] == "Site" && card["windows"].as_u64() >= Some(300), "{card:#}");
    assert_eq!(card["losses"], serde_json::json!([]), "a hub is not told the site's losses");
    let refusal = stage.run(&["models", "export", "--cluster", "edge-1"]).failed_with_exit_code(1);
    assert!(refusal.contains("only its own nodes export it"), "{refusal}");
    stage.run_at(0, &["models", "export"]).ok();
}

fn await_gate(stage: &Stage, state: &str, version: u64) {
    until(&format!("the gate to be {state} with model {version}"), || {
        let rows = items_at(stage, 0, &["get", "models"]);
        let is_reached =
            rows.iter().any(|it| it["place"] == "edge-1" && it["state"] == state && it["version"] == version);
        if is_reached { Ok(()) } else { Err(format!("{rows:#?}")) }
    });
}

fn models_are_signed_shown_rolled_back_promoted_and_exported() {
    let mut stage = Stage::new(1, 1, RuntimeKind::Simulated);
    await_gate(&stage, "Shadow", 1);
    assert_eq!(stage.list(&["models", "show"])[0]["card"]["origin"], "Shipped");
    let refusal = stage.run(&["models", "rollback"]).failed_with_exit_code(1);
    assert!(refusal.contains("no earlier version"), "{refusal}");

    // The hub finds the model of an earlier release, and signs it.
    let (artefact, checksum) = Forecaster::new(vec![0.25; WEIGHTS]).unwrap().encode().unwrap();
    let fact = ModelFact { version: 5, artefact, checksum, step_ms: LOAD_STEP_MS_DEFAULT, ..ModelFact::NONE };
    stage.fleet.kill_hub();
    std::fs::write(stage.fleet.hub_state().join("model"), wire::encode(&fact).unwrap()).unwrap();
    stage.fleet.start_hub().unwrap();
    stage.fleet.wait_hub().unwrap();
    until("the leader to have verified it", || {
        let versions = items_at(&stage, 0, &["models", "show"]);
        let has_it = versions[0]["card"]["version"] == 5 && versions[0]["signedBy"].is_string();
        if has_it { Ok(()) } else { Err(format!("{versions:#?}")) }
    });

    assert!(
        stage.run(&["models", "rollback"]).ok().starts_with("load-forecast/6 has the weights of version 1")
    );
    await_gate(&stage, "Active", 6);
    stage.run(&["models", "promote", "4"]).failed_with_exit_code(1);
    stage.clusters_ready();
    stage.run(&["models", "promote", "5", "--cluster", "edge-1"]).ok();
    await_gate(&stage, "Active", 7);
    println!("{}", stage.run(&["models", "show", "--cluster", "edge-1", "-o", "wide"]).ok());
    println!("{}", stage.run(&["models", "show", "6"]).ok());
    assert!(stage.run(&["audit", "-o", "json"]).ok().contains("model/5"));

    let export: ModelExport = serde_json::from_str(&stage.run(&["models", "export", "5"]).ok()).unwrap();
    let weights =
        export.tensors.iter().flat_map(|tensor| &tensor.values).flat_map(|weight| weight.to_le_bytes());
    assert_eq!(Digest::of(&weights.collect::<Vec<_>>()).to_string(), export.card.digest);
    assert!(export.signed_text.contains(&export.card.digest));
    let export: ModelExport = serde_json::from_str(&stage.run(&["models", "export"]).ok()).unwrap();
    assert_eq!(base64::engine::general_purpose::STANDARD.decode(export.signature).unwrap().len(), 64);

    stage.fleet.kill_hub();
    stage.fleet.kill_agent(0);
    stage.fleet.start_agent(0).unwrap();
    stage.fleet.wait_agent(0).unwrap();
    await_gate(&stage, "Active", 7);

    // A rollback undoes the promotion. Before that there was the shipped model, which has no parent.
    let undone = stage.run_at(0, &["models", "rollback"]).ok();
    assert!(undone.starts_with("load-forecast/8 has the weights of version 6"), "{undone}");
    stage.run_at(0, &["models", "rollback"]).failed_with_exit_code(1);
}
