//! Agents of an installation change from the released program to today's and back, while pods run.

use std::process::Command;

use codeco_tests::{CODECO_OF_0_3_0, KUBERNETES_AND_RELEASE_0_3_0, Story, story, until};

use super::life::{NODES, WEB, agent_programs, install_both, pods};
use super::pods::Program;
use super::stage::Stage;

pub(crate) const STORIES: &[Story] =
    &[story!(upgrade_from_9a2661a_and_back_replaces_no_pod, members: 8).needs(&KUBERNETES_AND_RELEASE_0_3_0)];

fn start_released(agent: &mut Program) {
    let mut command = Command::new(CODECO_OF_0_3_0.path());
    command.arg("agent");
    agent.start_with(command);
}

/// Scales the application, which shows that the agents act, and returns its pods.
fn scale(stage: &Stage, replicas: usize) -> Vec<String> {
    let manifest = WEB.replace("replicas: 3", &format!("replicas: {replicas}"));
    stage.cluster.kubectl(&["apply", "-f", "-"], &manifest).unwrap();
    let ready = until("all replicas are ready", || {
        let listed = stage.codeco(&["get", "apps"])?;
        if listed.contains(&format!(" {replicas}/{replicas} ")) { Ok(()) } else { Err(listed) }
    });
    ready.unwrap();
    let running = pods(stage);
    assert_eq!(running.len(), replicas);
    running
}

fn upgrade_from_9a2661a_and_back_replaces_no_pod() {
    let stage = Stage::start(NODES);
    let _hub = install_both(&stage, "guard.enabled=false");
    let mut agents = agent_programs(&stage, "codeco");
    agents.iter_mut().for_each(start_released);
    agents.iter_mut().for_each(Program::wait);
    let mut before = scale(&stage, 3);

    for start in [Program::start, start_released] {
        for agent in &mut agents {
            agent.stop();
            start(agent);
            agent.wait();
        }
        let after = scale(&stage, before.len() + 2);
        assert!(before.iter().all(|pod| after.contains(pod)), "{before:?} became {after:?}");
        before = after;
    }
}
