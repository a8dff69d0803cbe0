//! Checkpoint hand-over: a fenced replica resumes from the checkpoint of its previous copy, even if members
//! are killed meanwhile. The evidence comes from the application itself, a shell script that counts.
use std::fs;
use std::path::PathBuf;
use std::process::Child;

use codeco_protocol::api::ClusterView;
use codeco_tests::{FENCED, Fleet, FleetShape, Lease, Watch, never};
use codeco_tests::{Story, story};

pub(crate) const STORIES: &[Story] =
    &[story!(replica_that_counts_goes_on_elsewhere_from_where_it_was_whoever_is_killed_meanwhile, 4)];

/// An application that counts up from its checkpoint or from zero, and takes two seconds to stop.
fn counter(diary: &str) -> String {
    format!(
        r#"apiVersion: codeco.he-codeco.eu/v1alpha1
kind: CodecoApp
metadata: {{name: counter}}
spec:
  codecoapp-msspec:
  - serviceName: {FENCED}
    podspec:
      terminationGracePeriodSeconds: 30
      containers:
      - name: main
        command: [sh, -c]
        args:
        - |
          count=${{CODECO_CHECKPOINT:-0}}
          leave() {{
            echo "ending" >> {diary}
            sleep 2
            echo "$count" > "$CODECO_CHECKPOINT_FILE"
            echo "ended $count" >> {diary}
            exit 0
          }}
          trap leave TERM
          echo "began $count ${{CODECO_CHECKPOINT_FRESH:-first}} $CODECO_NODE" >> {diary}
          while :; do count=$((count + 1)); sleep 0.1; done
  placement: {{replicas: 1, partitionPolicy: fence}}
"#
    )
}

struct CounterFleet {
    fleet: Fleet,
    diary: PathBuf,
}

impl CounterFleet {
    fn lines(&self, kind: &str) -> Vec<Vec<String>> {
        let text = fs::read_to_string(&self.diary).unwrap_or_default();
        let words = text.lines().map(|line| line.split(' ').map(ToOwned::to_owned).collect::<Vec<_>>());
        words.filter(|words| words[0] == kind).collect()
    }

    /// Waits for the start of copy `number`. Returns the count that it resumed from, the checkpoint's
    /// freshness, and its node.
    fn start(&self, number: usize) -> (u64, String, String) {
        let begun = self.fleet.until(&format!("copy {number} begins"), |_| {
            let begun = self.lines("began");
            begun.get(number - 1).cloned().ok_or_else(|| format!("{begun:?}"))
        });
        let [_, count, fresh, node] = &begun.unwrap()[..] else { panic!("a line of four words") };
        (count.parse().unwrap(), fresh.clone(), node.clone())
    }

    /// Waits until the copy is reported ready; a copy that is not ready would not be stopped.
    fn await_ready(&self) {
        let wanted = [("counter".to_owned(), 1)];
        self.fleet.settle(&wanted).unwrap();
    }

    /// The count reached by the last copy that stopped cleanly.
    fn last(&self) -> u64 {
        self.lines("ended").last().unwrap()[1].parse().unwrap()
    }

    fn lead(&self) -> String {
        let clusters: Vec<ClusterView> = self.fleet.get("clusters").unwrap();
        clusters[0].lead.as_ref().unwrap().to_string()
    }

    fn agent(&self, node: &str) -> usize {
        self.fleet.local.agents().iter().position(|agent| agent.name == node).unwrap()
    }

    /// Drains a node, and waits until its copy, number `number`, begins to stop.
    fn drain(&self, node: &str, number: usize) -> Child {
        let draining = self.fleet.spawn_codeco(&["drain", &format!("edge-1/{node}")]).unwrap();
        let ending = self.fleet.until("the copy is asked to end", |_| {
            if self.lines("ending").len() == number { Ok(()) } else { Err("it is not".into()) }
        });
        ending.unwrap();
        draining
    }

    fn kill(&mut self, at: usize) {
        self.fleet.local.kill(Some(at));
    }

    fn revive(&mut self, at: usize) {
        self.fleet.local.start_agent(at).unwrap();
        self.fleet.local.wait_agent(at).unwrap();
    }

    fn uncordon(&self, node: &str, mut draining: Child) {
        draining.wait().unwrap();
        self.fleet.codeco(&["uncordon", &format!("edge-1/{node}")]).unwrap();
    }
}

fn replica_that_counts_goes_on_elsewhere_from_where_it_was_whoever_is_killed_meanwhile() {
    // The lease outlasts an agent's restart, so that a restarting lead stays the lead.
    let fleet = Fleet::start(FleetShape { clusters: 1, nodes: 3, lease: Lease::Long }).unwrap();
    let diary = fleet.state().join("diary");
    let file = fleet.write_manifest("counter", &counter(&diary.display().to_string())).unwrap();
    let mut scene = CounterFleet { fleet, diary };
    scene.fleet.codeco(&["apply", "-f", &file]).unwrap();
    let (count, fresh, first) = scene.start(1);
    assert_eq!((count, fresh.as_str()), (0, "first"));
    scene.await_ready();
    let watch = Watch::start(scene.fleet.state());

    // Kill the agent while its copy stops: the restarted agent must find the checkpoint.
    let draining = scene.drain(&first, 1);
    let at = scene.agent(&first);
    scene.kill(at);
    scene.revive(at);
    let (count, fresh, mut here) = scene.start(2);
    assert_eq!((count, fresh.as_str()), (scene.last(), "true"));
    assert!(count > 0 && here != first);
    scene.uncordon(&first, draining);
    scene.await_ready();

    // The next step needs the lead on another node, so move the copy until that holds.
    let mut copy = 2;
    while scene.lead() == here {
        assert!(copy < 10, "wherever it goes, its node leads");
        let draining = scene.drain(&here, copy);
        copy += 1;
        let (count, fresh, next) = scene.start(copy);
        assert_eq!((count, fresh.as_str()), (scene.last(), "true"));
        scene.uncordon(&here, draining);
        scene.await_ready();
        here = next;
    }

    // Kill the lead while the copy stops: the next lead must ask again.
    let lead = scene.lead();
    let draining = scene.drain(&here, copy);
    let at = scene.agent(&lead);
    scene.kill(at);
    let (count, fresh, third) = scene.start(copy + 1);
    assert_eq!((count, fresh.as_str()), (scene.last(), "true"));
    assert!(third != here);
    scene.revive(at);
    scene.uncordon(&here, draining);
    scene.await_ready();

    // If a copy is lost without a checkpoint, its successor gets the previous checkpoint, marked as not
    // fresh.
    let left = scene.last();
    let at = scene.agent(&third);
    scene.kill(at);
    let (count, fresh, fourth) = scene.start(copy + 2);
    assert_eq!((count, fresh.as_str()), (left, "false"));
    assert!(fourth != third);
    scene.revive(at);
    scene.await_ready();
    let watched = watch.end();
    assert!(watched.seen > 0, "a watch that sees nothing proves nothing");
    never("two copies of what may run once", &watched.doubles);
}
