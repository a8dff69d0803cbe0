//! Checkpoint hand-over: a fenced replica resumes from the checkpoint of its previous copy, even if members
//! are killed meanwhile. The evidence comes from the application itself, a shell script that counts.
use std::fs;
use std::path::PathBuf;
use std::process::Child;

use codeco_protocol::api::ClusterView;
use codeco_tests::{FENCED, Fleet, FleetShape, Lease, Watch, never};
use codeco_tests::{Story, story};

pub(crate) const STORIES: &[Story] =
    &[story!(replica_resumes_from_its_checkpoint_despite_killed_members, members: 4)];

/// An application that counts up from its checkpoint or from zero, and takes two seconds to stop. It logs to
/// the file `diary`: `began COUNT FRESH NODE`, `ending`, and `ended COUNT`.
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

/// A fleet that runs the counter, and the file to which its copies log their starts and ends.
struct CounterFleet {
    fleet: Fleet,
    log_file: PathBuf,
}

impl CounterFleet {
    /// The logged lines that begin with `kind`, split into words.
    fn lines(&self, kind: &str) -> Vec<Vec<String>> {
        let text = fs::read_to_string(&self.log_file).unwrap_or_default();
        let words = text.lines().map(|line| line.split(' ').map(ToOwned::to_owned).collect::<Vec<_>>());
        words.filter(|words| words[0] == kind).collect()
    }

    /// Waits for the start of copy `number`, counted from 1. Returns the count that it resumed from, the
    /// checkpoint's freshness, and its node. The freshness is `true` if the checkpoint is from the preceding
    /// copy, `false` if it is older, and `first` if there is none.
    fn await_start(&self, number: usize) -> (u64, String, String) {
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
    fn last_checkpoint(&self) -> u64 {
        self.lines("ended").last().unwrap()[1].parse().unwrap()
    }

    fn lead(&self) -> String {
        let clusters: Vec<ClusterView> = self.fleet.get("clusters").unwrap();
        clusters[0].lead.as_ref().unwrap().to_string()
    }

    fn agent_index(&self, node: &str) -> usize {
        self.fleet.local.agents().iter().position(|agent| agent.name == node).unwrap()
    }

    /// Drains a node, and waits until its copy, number `number`, begins to stop.
    fn drain(&self, node: &str, number: usize) -> Child {
        let draining = self.fleet.spawn_codeco(&["drain", &format!("edge-1/{node}")]).unwrap();
        let ending = self.fleet.until("the copy is asked to end", |_| {
            if self.lines("ending").len() == number { Ok(()) } else { Err("not yet".into()) }
        });
        ending.unwrap();
        draining
    }

    fn kill(&mut self, agent: usize) {
        self.fleet.local.kill_agent(agent);
    }

    fn revive(&mut self, agent: usize) {
        self.fleet.local.start_agent(agent).unwrap();
        self.fleet.local.wait_agent(agent).unwrap();
    }

    /// Waits for the `drain` command to finish, and then uncordons the node.
    fn uncordon(&self, node: &str, mut draining: Child) {
        draining.wait().unwrap();
        self.fleet.codeco(&["uncordon", &format!("edge-1/{node}")]).unwrap();
    }
}

fn replica_resumes_from_its_checkpoint_despite_killed_members() {
    // The lease outlasts an agent's restart, so that a restarting lead stays the lead.
    let fleet = Fleet::start(FleetShape { clusters: 1, nodes: 3, lease: Lease::Long }).unwrap();
    let log_file = fleet.state().join("diary");
    let file = fleet.write_manifest("counter", &counter(&log_file.display().to_string())).unwrap();
    let mut counting = CounterFleet { fleet, log_file };
    counting.fleet.codeco(&["apply", "-f", &file]).unwrap();
    let (count, fresh, first_node) = counting.await_start(1);
    assert_eq!((count, fresh.as_str()), (0, "first"));
    counting.await_ready();
    // The watch scans the process table for fenced replicas that run twice.
    let watch = Watch::start(counting.fleet.state());

    // Kill the agent while its copy stops: the restarted agent must find the checkpoint.
    let draining = counting.drain(&first_node, 1);
    let agent = counting.agent_index(&first_node);
    counting.kill(agent);
    counting.revive(agent);
    let (count, fresh, mut current_node) = counting.await_start(2);
    assert_eq!((count, fresh.as_str()), (counting.last_checkpoint(), "true"));
    assert!(count > 0 && current_node != first_node);
    counting.uncordon(&first_node, draining);
    counting.await_ready();

    // The next step needs the lead on another node, so move the copy until that holds.
    let mut copy_number = 2;
    while counting.lead() == current_node {
        assert!(copy_number < 10, "the copy keeps landing on the leader's node");
        let draining = counting.drain(&current_node, copy_number);
        copy_number += 1;
        let (count, fresh, next) = counting.await_start(copy_number);
        assert_eq!((count, fresh.as_str()), (counting.last_checkpoint(), "true"));
        counting.uncordon(&current_node, draining);
        counting.await_ready();
        current_node = next;
    }

    // Kill the lead while the copy stops: the next lead must ask again.
    let lead = counting.lead();
    let draining = counting.drain(&current_node, copy_number);
    let agent = counting.agent_index(&lead);
    counting.kill(agent);
    let (count, fresh, third_node) = counting.await_start(copy_number + 1);
    assert_eq!((count, fresh.as_str()), (counting.last_checkpoint(), "true"));
    assert!(third_node != current_node);
    counting.revive(agent);
    counting.uncordon(&current_node, draining);
    counting.await_ready();

    // If a copy is lost without a checkpoint, its successor gets the previous checkpoint, marked as not
    // fresh.
    let previous_checkpoint = counting.last_checkpoint();
    let agent = counting.agent_index(&third_node);
    counting.kill(agent);
    let (count, fresh, fourth_node) = counting.await_start(copy_number + 2);
    assert_eq!((count, fresh.as_str()), (previous_checkpoint, "false"));
    assert!(fourth_node != third_node);
    counting.revive(agent);
    counting.await_ready();
    let watched = watch.end();
    assert!(watched.seen > 0, "a watch that sees nothing proves nothing");
    never("two copies of what may run once", &watched.doubles);
}
