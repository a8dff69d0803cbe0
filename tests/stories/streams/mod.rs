//! Work follows streams: topics of real brokers, and real OPC UA servers.

mod mqtt;
mod opcua;

use codeco_protocol::api::{ReplicaView, SourceStatus, SourceView};
use codeco_tests::{ASYNCUA, Fleet, MOSQUITTO, Story, story};

use self::mqtt::reader_moves_when_its_publisher_stops_and_for_nothing_else;
use self::opcua::example_for_opc_ua_makes_a_reader_run_and_follow;

pub(crate) const STORIES: &[Story] = &[
    story!(reader_moves_when_its_publisher_stops_and_for_nothing_else, members: 5).needs(&MOSQUITTO),
    story!(example_for_opc_ua_makes_a_reader_run_and_follow, members: 5).needs(&ASYNCUA),
];

fn apply(fleet: &Fleet, text: &str) {
    fleet.codeco(&["apply", "-f", &fleet.write_manifest("streams", text).unwrap()]).unwrap();
}

/// Waits until `cluster` has the source `CLASS/ID` in `state`.
#[track_caller]
fn await_source(fleet: &Fleet, cluster: &str, name: &str, state: SourceStatus) -> SourceView {
    let found = fleet.until(&format!("{name} is {state:?} in {cluster}"), |fleet| {
        let sources: Vec<SourceView> = fleet.get("sources").unwrap();
        let is_wanted =
            |it: &&SourceView| it.cluster.to_string() == cluster && it.name() == name && it.state == state;
        sources.iter().find(is_wanted).cloned().ok_or_else(|| format!("{sources:#?}"))
    });
    found.unwrap()
}

/// Waits until the fleet's only copy is ready, and has printed `address`.
#[track_caller]
fn await_reader(fleet: &Fleet, address: &str) -> ReplicaView {
    let found = fleet.until(&format!("the reader has {address}"), |fleet| {
        let mut replicas = fleet.replicas().unwrap();
        let [replica] = &replicas[..] else { return Err(format!("{replicas:#?}")) };
        let name = format!("{}/{}-{}", replica.app, replica.service, replica.index);
        let said = fleet.output_of(&["logs", &name]).unwrap();
        // The log may be that of a copy which has started since the list was made.
        let has_stayed = fleet.replicas().unwrap().iter().all(|now| now.token == replica.token);
        if replica.ready && has_stayed && said.contains(address) {
            Ok(replicas.remove(0))
        } else {
            Err(format!("{said}{replica:#?}"))
        }
    });
    found.unwrap()
}
