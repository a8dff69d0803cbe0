//! `codeco get --watch` as a script uses it, while the hub stops and returns.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use codeco_console::local::RuntimeKind;
use codeco_protocol::api::EventView;
use codeco_tests::{Story, program, story};
use serde::de::DeserializeOwned;
use serde_json::json;

use crate::stage::{Stage, codeco, scripts, until};

pub(crate) const STORIES: &[Story] =
    &[story!(watch_prints_each_event_once_across_an_outage_of_the_hub, members: 3)];

/// A running `codeco get KIND --watch -o json`.
pub(crate) struct Watch {
    process: Child,
    output: PathBuf,
}

impl Watch {
    pub(crate) fn start(contexts: &Path, kind: &str) -> Self {
        let output = contexts.with_extension(format!("{kind}.json"));
        let process = Command::new(program())
            .args(["get", kind, "--watch", "-o", "json"])
            .env("CODECO_CONFIG", contexts)
            .env_remove("CODECO_CONTEXT")
            .stdin(Stdio::null())
            .stdout(File::create(&output).unwrap())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        Self { process, output }
    }

    /// Waits for a matching document, and returns all that were printed.
    pub(crate) fn until<T: DeserializeOwned>(&self, what: &str, matches: impl Fn(&T) -> bool) -> Vec<T> {
        until(what, || {
            let printed = std::fs::read_to_string(&self.output).unwrap();
            let documents: Vec<T> =
                serde_json::Deserializer::from_str(&printed).into_iter().map_while(Result::ok).collect();
            if documents.iter().any(&matches) { Ok(documents) } else { Err(printed) }
        })
    }

    fn until_event(&self, reason: &str, object: &str) -> Vec<EventView> {
        self.until(&format!("the watch to print {reason} for {object}"), |event: &EventView| {
            event.reason == reason && event.object.name.contains(object)
        })
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

fn watch_prints_each_event_once_across_an_outage_of_the_hub() {
    let mut stage = Stage::new(1, 2, RuntimeKind::Process);
    let app = |name| scripts(name, &[("web", "sleep 999", json!({}))], &json!({}));
    until("both agents to accept the token", || {
        let refusal =
            (0..2).map(|agent| stage.run_at(agent, &["get", "nodes"])).find(|it| it.stdout.is_empty());
        refusal.map_or(Ok(()), |output| Err(output.stderr))
    });
    let access = stage.fleet.access().unwrap();
    let context = json!({"name": "all", "server": access.server, "ca": access.ca, "token": access.token,
                         "members": stage.fleet.apis()});
    let contexts = stage.folder().join("all.yaml");
    let text = json!({"current": "all", "contexts": [context]}).to_string();
    codeco_transport::identity::write_private(&contexts, text.as_bytes()).unwrap();
    let watch = Watch::start(&contexts, "events");
    watch.until_event("TookOffice", "edge-1");
    stage.apply_and_wait(&app("before"));
    let mut accepted = watch.until_event("Accepted", "before");
    accepted.retain(|event| event.reason == "Accepted");

    stage.fleet.kill_hub();
    codeco(&contexts, &["cordon", "edge-1/node-2"], "").ok();
    watch.until_event("Cordoned", "node-2");

    stage.fleet.start_hub().unwrap();
    stage.fleet.wait_hub().unwrap();
    stage.apply_and_wait(&app("after"));
    // Only the hub has this event.
    let printed = watch.until_event("Applied", "after");
    for (index, event) in printed.iter().enumerate() {
        assert!(!printed[..index].contains(event), "printed twice: {event:?}");
    }
    let listed = stage.list(&["get", "events", "--app", "before"]);
    let is_kept = |event: &&serde_json::Value| {
        event["reason"] == "Accepted" && event["firstAt"] == accepted[0].first_at.0
    };
    assert_eq!(listed.iter().filter(is_kept).count(), 1, "the restarted hub lacks {accepted:?}: {listed:#?}");
}
