//! Checks that journals of released versions stay readable. `tests/released/COMMIT` holds the journals of a
//! `codeco dev` fleet.

use std::collections::BTreeSet;
use std::path::Path;

use crate::FleetJournals;

/// The output of `codeco get replicas` of that fleet: service and index, node, token.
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
