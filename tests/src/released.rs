//! Checks that journals of released versions stay readable, and that their JSON output keeps its fields. A
//! release is named by its commit, such as `9b392f5`. See `tests/released/README.md`.

use std::collections::BTreeSet;
use std::path::Path;

use codeco_protocol::api::{self, List};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::FleetJournals;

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
    let journals =
        FleetJournals::read(&Path::new(env!("CARGO_MANIFEST_DIR")).join("released/9b392f5")).unwrap();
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

/// Paths of the values in `released` that `today` lacks or has changed. Further fields are allowed.
fn lost_fields(released: &Value, today: &Value, path: &str) -> Vec<String> {
    match released {
        Value::Object(fields) if today.is_object() => fields
            .iter()
            .flat_map(|(key, value)| lost_fields(value, &today[key], &format!("{path}.{key}")))
            .collect(),
        Value::Array(items) if today.is_array() => {
            let items = items.iter().enumerate();
            items
                .flat_map(|(index, item)| lost_fields(item, &today[index], &format!("{path}[{index}]")))
                .collect()
        }
        _ if released == today => Vec::new(),
        _ => vec![format!("{path}: {released} became {today}")],
    }
}

/// Reads the released output of `codeco get KIND -o json` as today's type, serialises it again, and returns
/// the fields that were lost.
fn fields_lost_by<T: Serialize + DeserializeOwned>(kind: &str) -> Vec<String> {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("released/9b392f5/json/get-{kind}.json"));
    let text = std::fs::read_to_string(file).unwrap();
    let list: List<T> = serde_json::from_str(&text).unwrap();
    assert!(!list.items.is_empty(), "{kind}");
    lost_fields(&serde_json::from_str(&text).unwrap(), &serde_json::to_value(list).unwrap(), kind)
}

// A type that drops nearly every field, to test the check itself.
#[derive(Serialize, serde::Deserialize)]
struct OnlyName {
    name: String,
}

#[test]
fn json_fields_of_9b392f5_keep_their_names_and_values() {
    let lost = [
        fields_lost_by::<api::ActorView>("actors"),
        fields_lost_by::<api::AppView>("apps"),
        fields_lost_by::<api::CertView>("certs"),
        fields_lost_by::<api::ClusterView>("clusters"),
        fields_lost_by::<api::DecisionView>("decisions"),
        fields_lost_by::<api::EventView>("events"),
        fields_lost_by::<api::LinkView>("links"),
        fields_lost_by::<api::ModelView>("models"),
        fields_lost_by::<api::NodeView>("nodes"),
        fields_lost_by::<api::ReplicaView>("replicas"),
    ];
    assert_eq!(lost.concat(), [""; 0]);
    assert!(!fields_lost_by::<OnlyName>("apps").is_empty(), "the check notices a lost field");
}
