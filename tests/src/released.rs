//! Checks that journals of released versions stay readable, and that their JSON output keeps its fields. A
//! release is named by its commit, such as `9b392f5`. See `tests/released/README.md`.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;

use codeco_hub::api::feed::{ChangesView, SummaryView};
use codeco_protocol::api::{self, List};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::{FleetJournals, Promise, lost_fields};

/// The output of `codeco get replicas` for the fleet that wrote the stored journals: service and index, node,
/// token.
const REPLICAS_OF_9B392F5: [(&str, &str, &str); 9] = [
    ("automation-0", "edge-2-node-3", "1.1.1.3"),
    ("automation-1", "edge-1-node-1", "1.1.1.6"),
    ("dashboard-0", "edge-2-node-3", "1.1.1.4"),
    ("db-0", "edge-2-node-2", "1.1.1.5"),
    ("edge-cache-0", "edge-1-node-1", "1.1.1.1"),
    ("edge-cache-1", "edge-1-node-2", "1.1.1.2"),
    ("origin-0", "edge-1-node-2", "1.1.1.3"),
    ("transcoder-0", "edge-1-node-1", "1.1.1.4"),
    ("transcoder-1", "edge-1-node-2", "1.1.1.5"),
];

#[test]
fn journals_of_release_9b392f5_recover_all_replicas() {
    let journals = FleetJournals::read(&released("9b392f5")).unwrap();
    let mut held = BTreeSet::new();
    for (node, ledger) in &journals.ledgers {
        for (replica, (token, _)) in &ledger.held {
            let (epoch, mandate) = journals.leads[&ledger.cluster][replica];
            assert_eq!((epoch, mandate), (token.epoch, token.mandate), "{replica} at its leader");
            let wanted = (epoch, Some((mandate, ledger.cluster.clone())));
            assert_eq!(journals.home.replicas[replica], wanted, "{replica} at its home");
            assert_eq!(journals.home.backups[replica], 2, "keepers of {replica}");
            held.insert((replica.split_once('/').unwrap().1, node.as_str(), token.to_string()));
        }
    }
    assert_eq!(held, REPLICAS_OF_9B392F5.map(|(name, node, token)| (name, node, token.to_owned())).into());
    assert_eq!((journals.home.replicas.len(), journals.home.recalling), (held.len(), 0));
}

#[test]
fn journals_of_release_35b26b3_recover_all_replicas() {
    assert_journals_recover_all_replicas("35b26b3", 0);
}

#[test]
fn journals_of_release_9a2661a_recover_all_replicas() {
    // `elastic` runs two of at most six replicas.
    assert_journals_recover_all_replicas("9a2661a", 4);
}

/// `parked` counts the replicas that an autoscaler has stopped. They are stored, but not listed.
fn assert_journals_recover_all_replicas(release: &str, parked: usize) {
    let unpacked = tempfile::tempdir().unwrap();
    let mut tar = Command::new("tar");
    tar.args(["--no-same-owner", "-xzf"]).arg(released(release).join("state.tgz"));
    assert!(tar.current_dir(&unpacked).status().unwrap().success());
    let journals = FleetJournals::read(&unpacked.path().join("s")).unwrap();

    let apps: List<api::AppView> = serde_json::from_str(&output(release, "get-apps")).unwrap();
    let replicas: List<api::ReplicaView> = serde_json::from_str(&output(release, "get-replicas")).unwrap();
    assert_eq!(journals.home.replicas.len(), replicas.items.len() + parked);
    for replica in replicas.items {
        let app = apps.items.iter().find(|app| app.name == replica.app).unwrap();
        let name = format!("{}/{}-{}", app.uid, replica.service, replica.index);
        let cluster = replica.cluster.unwrap().to_string();
        let (epoch, mandate) = journals.leads[&cluster][&name];
        assert_eq!(Some(mandate.0), replica.mandate, "{name} at its leader");
        assert_eq!(
            journals.home.replicas[&name],
            (epoch, Some((mandate, cluster.clone()))),
            "{name} at its home"
        );
        if let Some(node) = replica.node {
            let committed = journals.ledgers[&format!("{cluster}-{node}")].committed();
            let is_its_copy =
                |it: &Promise| it.replica == name && Some(it.token.to_string()) == replica.token;
            assert!(committed.iter().any(is_its_copy), "{name} at its node");
        }
    }
}

fn released(release: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("released").join(release)
}

/// The stored output of a command with `-o json`.
fn output(release: &str, command: &str) -> String {
    std::fs::read_to_string(released(release).join(format!("json/{command}.json"))).unwrap()
}

/// Reads the released output of a command as today's type, serialises it again, and returns the fields that
/// were lost.
fn fields_lost_by<T: Serialize + DeserializeOwned>(release: &str, command: &str) -> Vec<String> {
    let text = output(release, command);
    let stored: Value = serde_json::from_str(&text).unwrap();
    assert_ne!(stored["items"], Value::Array(Vec::new()), "{command}");
    let today: T = serde_json::from_str(&text).unwrap();
    // Through text, because `to_value` widens an `f32` and so changes its digits.
    let printed = serde_json::to_string(&today).unwrap();
    lost_fields(&stored, &serde_json::from_str(&printed).unwrap(), &format!("{release} {command}"))
}

// A type that drops nearly every field, to test the check itself.
#[derive(Serialize, serde::Deserialize)]
struct OnlyName {
    name: String,
}

#[test]
fn json_fields_of_every_release_keep_their_names_and_values() {
    let of_all = ["9b392f5", "35b26b3", "9a2661a"].map(|release| {
        [
            fields_lost_by::<List<api::ActorView>>(release, "get-actors"),
            fields_lost_by::<List<api::AppView>>(release, "get-apps"),
            fields_lost_by::<List<api::CertView>>(release, "get-certs"),
            fields_lost_by::<List<api::ClusterView>>(release, "get-clusters"),
            fields_lost_by::<List<api::DecisionView>>(release, "get-decisions"),
            fields_lost_by::<List<api::EventView>>(release, "get-events"),
            fields_lost_by::<List<api::LinkView>>(release, "get-links"),
            fields_lost_by::<List<api::ModelView>>(release, "get-models"),
            fields_lost_by::<List<api::NodeView>>(release, "get-nodes"),
            fields_lost_by::<List<api::ReplicaView>>(release, "get-replicas"),
        ]
        .concat()
    });
    assert_eq!(of_all.concat(), [""; 0]);
    // The story of the stored fleet compares the output of `token list`, `rules show` and `audit`.
    let since_0_2_0 = ["35b26b3", "9a2661a"].map(|release| {
        [
            fields_lost_by::<api::DoctorView>(release, "doctor"),
            fields_lost_by::<List<api::TrafficView>>(release, "get-channels"),
            fields_lost_by::<List<api::RevisionView>>(release, "history"),
            fields_lost_by::<List<api::RolloutView>>(release, "rollout-status"),
        ]
        .concat()
    });
    assert_eq!(since_0_2_0.concat(), [""; 0]);
    let since_0_3_0 = [
        fields_lost_by::<List<api::DecisionView>>("9a2661a", "explain"),
        fields_lost_by::<ChangesView>("9a2661a", "get-changes"),
        fields_lost_by::<List<api::RunView>>("9a2661a", "get-runs"),
        fields_lost_by::<List<api::ScalerView>>("9a2661a", "get-scalers"),
        fields_lost_by::<List<api::ClassDocument>>("9a2661a", "get-sourceclasses"),
        fields_lost_by::<List<api::ReplicaUsageView>>("9a2661a", "get-usage"),
        fields_lost_by::<List<api::RecommendationView>>("9a2661a", "recommend"),
        fields_lost_by::<SummaryView>("9a2661a", "status"),
    ];
    assert_eq!(since_0_3_0.concat(), [""; 0]);
    let lost = fields_lost_by::<List<OnlyName>>("9b392f5", "get-apps");
    assert!(!lost.is_empty(), "the check notices a lost field");
}
