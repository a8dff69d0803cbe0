//! A private site and an open one run the same load in time-lapse. One reader searches all that each of them sends.

mod reader;
mod rounds;
mod search;

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::time::Duration;

use codeco_console::local::{LocalFleet, RuntimeKind};
use codeco_fabric::clock::wall_now;
use codeco_tests::{Story, story};
use serde_json::{Value, json};

use crate::stage::{Stage, until};
use reader::{Reader, received};
use rounds::private_sites_contribute_to_rounds_and_tell_no_series;
use search::{MOMENTS_MIN, PATTERN, STEP_MS, over_time, within_messages};

pub(crate) const STORIES: &[Story] = &[
    story!(long_no_series_can_be_told_from_what_a_private_site_sends, members: 6),
    story!(private_sites_contribute_to_rounds_and_tell_no_series, members: 4),
    story!(rules_close_a_site_and_only_its_own_agents_open_its_own_setting, members: 3),
    story!(hub_tells_the_counts_of_a_private_site_and_how_to_ask_for_the_rest, members: 3),
    story!(failing_job_keeps_its_amounts_at_a_private_site, members: 2),
];

const NODES: [&str; 2] = ["edge-1/node-1", "edge-1/node-2"];
const RULES: &str = "{apiVersion: codeco.he-codeco.eu/v1alpha1, kind: FleetRules, private: true}";

/// Returns a folder with the pattern as the load of each node.
fn write_loads(folder: &Path) -> PathBuf {
    let loads = folder.join("loads");
    std::fs::create_dir_all(&loads).unwrap();
    let lines: String = PATTERN.iter().map(|percent| format!("{percent}% {percent}%\n")).collect();
    for node in ["node-1", "node-2"] {
        std::fs::write(loads.join(node), &lines).unwrap();
    }
    loads
}

/// Starts the hub anew, so that it writes each frame that it receives to `tap`.
fn tap_hub(fleet: &mut LocalFleet, tap: &Path) {
    fleet.kill_hub();
    // Only the program that is built with the stories has a tap. The agents stay those under test.
    let variable = format!("CODECO_TEST_TAP={}", tap.display());
    let tapped = env!("CARGO_BIN_EXE_codeco-under-test");
    let launcher = ["env", &variable, "sh", "-c", r#"shift; exec "$0" "$@""#, tapped];
    fleet.set_hub_launcher(launcher.map(Into::into).into());
    fleet.start_hub().unwrap();
    fleet.wait_hub().unwrap();
}

/// A hub and one cluster of two nodes whose load is the pattern. Returns them with the hub's tap.
fn site(folder: &Path, name: &str, option_of_first_node: &[&str]) -> (Stage, PathBuf) {
    let loads = write_loads(folder);
    let step = STEP_MS.to_string();
    let of_all: Vec<OsString> = ["--load-step-ms", &step, "--usage-hour-ms", &step].map(Into::into).into();
    let of_agents = ["--energy-ms", &step, "--load-replay", loads.to_str().unwrap()].map(Into::into);
    let tap = folder.join(name);
    let agents = [&of_all[..], &of_agents].concat();
    let stage = Stage::with_hub(1, 2, RuntimeKind::Simulated, agents, of_all, |fleet| {
        tap_hub(fleet, &tap);
        fleet.add_agent_args(0, option_of_first_node.iter().copied());
    });
    (stage, tap)
}

/// Returns an application whose copies use the pattern, hour by hour.
fn shop(name: &str, placement: &Value) -> Value {
    // A specification leaves the site, so the order of the rules must not be the pattern's.
    let mut hours: Vec<(u8, usize)> = PATTERN.into_iter().zip(0..).collect();
    hours.sort_unstable();
    let rule =
        |(percent, hour): (u8, usize)| format!("{hour}-{} cpu={percent}0m memory={percent}Mi", hour + 1);
    let rules: Vec<String> = hours.into_iter().map(rule).collect();
    let container = json!({
        "name": "main", "image": "shop", "env": [{"name": "SIMULATED_USE", "value": rules.join("; ")}],
        "resources": {"requests": {"cpu": "1", "memory": "128Mi"}},
    });
    let service = json!({"serviceName": "web", "podspec": {"containers": [container]}});
    json!({
        "apiVersion": "codeco.he-codeco.eu/v1alpha1", "kind": "CodecoApp", "metadata": {"name": name},
        "spec": {"codecoapp-msspec": [service], "placement": placement},
    })
}

/// Runs the commands that have the hub ask for bids, decisions, verdicts and logs. Returns all that they print.
fn use_hub(stage: &Stage) -> String {
    let next = shop("next", &json!({"replicas": 9})).to_string();
    let commands = [
        "plan -f -",
        "explain app/shop -o wide",
        "explain app/shop --why-not node/edge-1/node-2",
        "logs replica/shop/web-0",
        "describe app/shop",
        "describe cluster/edge-1",
        "describe node/edge-1/node-2",
        "get models",
        "explain app/scaled",
        "recommend",
    ];
    let run = |line: &&str| {
        let output = stage.run_with(&line.split(' ').collect::<Vec<_>>(), &next);
        format!("$ {line}\n{}{}", output.stdout, output.stderr)
    };
    commands.iter().map(run).collect()
}

/// Returns the places at which the pattern is found: within messages, and over time.
fn findings(reader: &Reader, since_ms: u64) -> (BTreeSet<String>, BTreeSet<String>) {
    let frames = received(&reader.tap, since_ms);
    let both =
        |search: fn(&[search::Message]) -> BTreeSet<String>| &search(&frames) | &search(&reader.answers);
    (both(within_messages), both(over_time))
}

fn long_no_series_can_be_told_from_what_a_private_site_sends() {
    let folder = codeco_tests::folder("privacy-").unwrap();
    // The second node has no option, and the tap has its first message.
    let (private, private_tap) = site(folder.path(), "private", &["--privacy", "private"]);
    let (open, open_tap) = site(folder.path(), "open", &[]);
    for stage in [&private, &open] {
        stage.apply_and_wait(&shop("shop", &json!({"replicas": 2, "spread": {"maxPerNode": 1}})));
        // A count follows the load, and leaves. So one replica is enough for the whole pattern.
        let autoscale = json!({"max": 3, "signal": "memory", "perReplica": "1Gi"});
        stage.apply_and_wait(&shop("scaled", &json!({"autoscale": autoscale})));
    }
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let mut of_private = runtime.block_on(Reader::connect(&private, private_tap, &NODES));
    let mut of_open = runtime.block_on(Reader::connect(&open, open_tap, &NODES));
    let mut ask = |rounds: usize| {
        runtime.block_on(async {
            let mut pace = tokio::time::interval(Duration::from_millis(STEP_MS * 3 / 5));
            pace.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
            for _ in 0..rounds {
                pace.tick().await;
                tokio::join!(of_private.ask_round(), of_open.ask_round());
            }
            tokio::join!(of_private.ask_the_rest(), of_open.ask_the_rest());
        });
        (findings(&of_open, 0), of_private.count("Site passed on"))
    };
    let mut rounds = MOMENTS_MIN + 10;
    let found_in_open = until("the reader to find the open site's series", || {
        let ((within, over_time), answered) = ask(std::mem::replace(&mut rounds, 20));
        let has = |found: &BTreeSet<String>, label: &str| found.iter().any(|it| it.starts_with(label));
        // The search has no control for profiles, so those have a check of their own below.
        let is_found = ["hub: Sealed", "hub: Direct"].iter().all(|it| has(&within, it))
            && ["hub: Direct", "Usage of node", "Usage passed on", "Scalers"]
                .iter()
                .all(|it| has(&over_time, it));
        if is_found && answered >= MOMENTS_MIN {
            Ok((within, over_time))
        } else {
            Err(format!("{within:#?} {over_time:#?}; the private site has answered {answered} times"))
        }
    });
    println!("the open site gives its series away in {found_in_open:#?}");

    let at_hub = use_hub(&private);
    let frames = received(&of_private.tap, 0);
    let kinds: BTreeSet<&str> = frames.iter().map(|frame| frame.label.as_str()).collect();
    let bytes: usize = frames.iter().chain(&of_private.answers).map(|message| message.bytes.len()).sum();
    println!(
        "the private site sends {bytes} bytes in {} frames and {} answers: {kinds:?}",
        frames.len(),
        of_private.answers.len()
    );
    assert!(["hub: Sealed", "hub: ControlBatch", "hub: answer"].iter().all(|kind| kinds.contains(kind)));
    println!("without an answer in time: {:?}", of_private.unanswered());
    assert_eq!(findings(&of_private, 0), Default::default());
    // The first moments are too short for a series, so these facts must be missing altogether.
    let has_fact = |tap: &Path, fact: &str| received(tap, 0).iter().any(|frame| frame.text.contains(fact));
    for fact in ["LoadFact", "EnergyFact", "AccountsFact"] {
        assert_eq!((has_fact(&of_open.tap, fact), has_fact(&of_private.tap, fact)), (true, false), "{fact}");
    }
    let has_profiles = |tap: &Path| received(tap, 0).iter().any(|frame| frame.label == reader::PROFILES);
    assert_eq!((has_profiles(&of_open.tap), has_profiles(&of_private.tap)), (true, false));
    for answer in &of_private.answers {
        let is_to = |request: &str| answer.label.starts_with(request);
        let is_refused = answer.text.contains("cluster is private");
        assert!(is_refused || !(is_to("Usage of") || is_to("Profiles of")), "{}", answer.text);
        assert!(!is_to("Scalers") || !answer.text.contains("\"load\""), "{}", answer.text);
    }
    hub_says_private_and_site_shows_all(&private, &at_hub);
}

fn hub_says_private_and_site_shows_all(stage: &Stage, at_hub: &str) {
    println!("{at_hub}");
    let squeezed = at_hub.split_whitespace().collect::<Vec<_>>().join(" ");
    for words in [
        "scores are private",
        "the load by memory is private",
        "Energy: private",
        "web: private",
        "private: its errors and weights",
    ] {
        assert!(squeezed.contains(words), "{words}");
    }
    for words in ["unknown on", "no node has reported", "does not answer", "nothing yet"] {
        assert!(!squeezed.contains(words), "{words}");
    }
    let usage = stage.run(&["get", "usage"]);
    assert!(usage.stderr.contains("edge-1 is private"), "{usage:?}");
    let checks: Value = serde_json::from_str(&stage.run(&["doctor", "-o", "json"]).stdout).unwrap();
    let check =
        checks["checks"].as_array().unwrap().iter().find(|check| check["check"] == "privacy").unwrap();
    assert_eq!(check["verdict"], "Ok", "{check}");
    println!("{}", stage.run(&["privacy"]).ok());

    let at_site = |line: &str| stage.run_at(1, &line.split(' ').collect::<Vec<_>>()).ok();
    let usage: Value = serde_json::from_str(&at_site("get usage -o json")).unwrap();
    assert_eq!(usage["items"].as_array().unwrap().len(), 3, "{usage}");
    let cluster: Value = serde_json::from_str(&at_site("get clusters -o json")).unwrap();
    assert_eq!(cluster["items"][0]["energy"]["nodesUnknown"], 0, "{cluster}");
    for line in ["get models", "get scalers", "explain app/shop"] {
        let shown = at_site(line);
        assert!(!shown.contains("private"), "{shown}");
    }
}

/// Waits until the hub knows the cluster as private on all nodes and for these reasons, or as open.
fn await_privacy(stage: &Stage, by_site: bool, by_rules: bool) {
    until(&format!("private by the site: {by_site}, by the rules: {by_rules}"), || {
        let view: Value = serde_json::from_str(&stage.run(&["privacy", "-o", "json"]).ok()).unwrap();
        let wanted = json!([{"cluster": "edge-1", "bySite": by_site, "byRules": by_rules, "openNodes": []}]);
        let energy = &stage.list(&["get", "clusters"])[0]["energy"];
        let has_energy_as_due =
            if by_site || by_rules { energy.is_null() } else { energy["nodesUnknown"] == 0 };
        if view["clusters"] == wanted && has_energy_as_due {
            Ok(())
        } else {
            Err(format!("{} {energy}", view["clusters"]))
        }
    });
}

fn rules_close_a_site_and_only_its_own_agents_open_its_own_setting() {
    let folder = codeco_tests::folder("privacy-").unwrap();
    let (mut stage, tap) = site(folder.path(), "tap", &[]);
    let restart = |stage: &mut Stage, agent: usize, setting: Option<&str>| {
        stage.fleet.kill_agent(agent);
        let launcher = setting.map(|it| vec!["env".into(), format!("CODECO_PRIVACY={it}").into()]);
        stage.fleet.set_agent_launcher(agent, launcher.unwrap_or_default(), codeco_tests::host());
        stage.fleet.start_agent(agent).unwrap();
        stage.fleet.wait_agent(agent).unwrap();
    };
    await_privacy(&stage, false, false);
    stage.run_with(&["rules", "apply", "-f", "-"], RULES).ok();
    await_privacy(&stage, false, true);
    stage.run(&["rules", "delete"]).ok();
    await_privacy(&stage, false, false);

    restart(&mut stage, 1, Some("private"));
    await_privacy(&stage, true, false);
    let closed_at = wall_now().0;
    // No agent has the option any more, and the hub has removed rules once again.
    restart(&mut stage, 1, None);
    restart(&mut stage, 0, None);
    stage.run_with(&["rules", "apply", "-f", "-"], RULES).ok();
    stage.run(&["rules", "delete"]).ok();
    restart(&mut stage, 1, Some("open"));
    await_privacy(&stage, true, false);
    let frames = received(&tap, closed_at);
    assert!(frames.iter().any(|frame| frame.text.contains("MemberFact")));
    assert!(!frames.iter().any(|frame| frame.text.contains("EnergyFact") || frame.text.contains("LoadFact")));
    restart(&mut stage, 0, Some("open"));
    await_privacy(&stage, false, false);
}

fn hub_tells_the_counts_of_a_private_site_and_how_to_ask_for_the_rest() {
    let folder = codeco_tests::folder("privacy-").unwrap();
    let (stage, _) = site(folder.path(), "tap", &[]);
    let open_at = wall_now().0;
    stage.run_with(&["rules", "apply", "-f", "-"], RULES).ok();
    await_privacy(&stage, false, true);
    for place in [stage.list(&["get", "clusters"]), stage.list(&["get", "nodes"])].concat() {
        let condition = place["conditions"].as_array().unwrap().iter().find(|it| it["type"] == "Private");
        assert!(condition.unwrap()["lastTransitionTime"].as_u64().unwrap() >= open_at, "{place}");
    }

    let autoscale = json!({"max": 2, "signal": "memory", "perReplica": "1Mi"});
    stage.apply_and_wait(&shop("shop", &json!({"autoscale": autoscale})));
    let message = until("the scaler's event", || {
        let events = stage.list(&["get", "events"]);
        let scaled = events.iter().find(|event| event["reason"] == "Scaled");
        scaled.map(|event| event["message"].clone()).ok_or_else(|| format!("{events:?}"))
    });
    assert_eq!(message, "service web: from 1 to 2: its load and its reason are private");

    let address = format!("https://{}", stage.fleet.agents()[1].api());
    for kind in ["usage", "scalers"] {
        let at_hub = stage.run(&["get", kind]);
        assert!(format!("{}{}", at_hub.stdout, at_hub.stderr).contains("`--agent edge-1`"), "{at_hub:?}");
        let at_site = stage.list(&["get", kind, "--agent", &address]);
        assert!(!at_site.is_empty() && !json!(at_site).to_string().contains("private"), "{at_site:?}");
    }
}

fn failing_job_keeps_its_amounts_at_a_private_site() {
    let private = ["--privacy", "private"].map(Into::into).into();
    let stage = Stage::with_hub(1, 1, RuntimeKind::Process, private, Vec::new(), |_| {});
    let mut job = shop("job", &json!({}));
    let container = json!({"name": "main", "image": "job", "command": ["/missing/731Mi"]});
    job["spec"]["codecoapp-msspec"][0]["podspec"] =
        json!({"restartPolicy": "Never", "containers": [container]});
    stage.run_with(&["apply", "-f", "-"], &job.to_string()).ok();
    for kind in ["replicas", "events"] {
        until("the job's message without its amount", || {
            let shown = json!(stage.list(&["get", kind])).to_string();
            assert!(!shown.contains("731Mi"), "{shown}");
            if shown.contains("/missing/[private]") { Ok(()) } else { Err(shown) }
        });
    }
    let address = format!("https://{}", stage.fleet.agents()[0].api());
    // The agent accepts the token only once gossip has brought it.
    stage.await_output(&["get", "events", "--agent", &address, "-o", "json"], "731Mi");
}
