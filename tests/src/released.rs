//! Checks that journals of released versions stay readable, and that their JSON output keeps its fields. A
//! release is named by its commit, such as `9b392f5`. See `tests/released/README.md`.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;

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
            assert_eq!((epoch, mandate), (token.epoch, token.mandate), "{replica} at its lead");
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
    let unpacked = tempfile::tempdir().unwrap();
    let mut tar = Command::new("tar");
    tar.args(["--no-same-owner", "-xzf"]).arg(released("35b26b3").join("state.tgz"));
    assert!(tar.current_dir(&unpacked).status().unwrap().success());
    let journals = FleetJournals::read(&unpacked.path().join("s")).unwrap();

    let apps: List<api::AppView> = serde_json::from_str(&output("35b26b3", "get-apps")).unwrap();
    let replicas: List<api::ReplicaView> = serde_json::from_str(&output("35b26b3", "get-replicas")).unwrap();
    assert_eq!(journals.home.replicas.len(), replicas.items.len());
    for replica in replicas.items {
        let app = apps.items.iter().find(|app| app.name == replica.app).unwrap();
        let name = format!("{}/{}-{}", app.uid, replica.service, replica.index);
        let cluster = replica.cluster.unwrap().to_string();
        let (epoch, mandate) = journals.leads[&cluster][&name];
        assert_eq!(Some(mandate.0), replica.mandate, "{name} at its lead");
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
    lost_fields(&stored, &serde_json::to_value(today).unwrap(), &format!("{release} {command}"))
}

// A type that drops nearly every field, to test the check itself.
#[derive(Serialize, serde::Deserialize)]
struct OnlyName {
    name: String,
}

#[test]
fn json_fields_of_every_release_keep_their_names_and_values() {
    let of_both = ["9b392f5", "35b26b3"].map(|release| {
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
    assert_eq!(of_both.concat(), [""; 0]);
    // The story of the stored fleet compares the output of `token list`, `rules show` and `audit`.
    let since_0_2_0 = [
        fields_lost_by::<api::DoctorView>("35b26b3", "doctor"),
        fields_lost_by::<List<api::TrafficView>>("35b26b3", "get-channels"),
        fields_lost_by::<List<api::RevisionView>>("35b26b3", "history"),
        fields_lost_by::<List<api::RolloutView>>("35b26b3", "rollout-status"),
    ];
    assert_eq!(since_0_2_0.concat(), [""; 0]);
    let lost = fields_lost_by::<List<OnlyName>>("9b392f5", "get-apps");
    assert!(!lost.is_empty(), "the check notices a lost field");
}
