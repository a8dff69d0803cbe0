//! `codeco models`, against versions that the fake fleet takes from here.

use codeco_protocol::api::{LossView, ModelCard, ModelExport, ModelOrigin, ModelRounds, ModelVersionView};
use codeco_protocol::units::WallTime;

use super::fixture::Fixture;
use crate::failure::ExitClass;

pub(super) fn versions() -> Vec<ModelVersionView> {
    let loss = |name: &str, loss| LossView { name: name.into(), loss };
    let shipped = ModelCard {
        version: 1,
        origin: ModelOrigin::Shipped,
        maker: "public data".into(),
        digest: "ab".repeat(32),
        at: WallTime(0),
        parent: None,
        restores: None,
        federation: None,
        data_from: None,
        data_to: None,
        windows: 900,
        nodes: 3,
        step_ms: 300_000,
        losses: vec![loss("model", 0.01), loss("last", 0.03), loss("ewma", 0.02)],
    };
    let federated = ModelCard {
        version: 2,
        origin: ModelOrigin::Federated,
        maker: "edge-1/a\u{1b}[2J".into(),
        parent: Some(1),
        federation: Some(ModelRounds { group: "fleet".into(), rounds: 14, sites: 7 }),
        ..shipped.clone()
    };
    vec![
        ModelVersionView { card: federated, current: true, signed_by: Some("node/edge-1/7".into()) },
        ModelVersionView { card: shipped, current: false, signed_by: None },
    ]
}

pub(super) fn restored(version: Option<u64>) -> ModelVersionView {
    let mut made = versions().remove(0);
    made.card.version = 3;
    made.card.restores = version.or(made.card.parent);
    made
}

pub(super) fn export() -> ModelExport {
    let card = versions().remove(0).card;
    ModelExport {
        card,
        tensors: Vec::new(),
        signed_text: "t".into(),
        signature: "s".into(),
        certificates: Vec::new(),
    }
}

#[test]
fn versions_are_listed_and_one_is_shown_with_its_lineage() {
    let fixture = Fixture::new();
    let table = fixture.run(&["models", "show"]).stdout;
    let rows: Vec<String> =
        table.lines().map(|it| it.split_whitespace().collect::<Vec<_>>().join(" ")).collect();
    assert!(rows[1].starts_with("2 (current) by group fleet: 14 rounds, 7 sites 1 "), "{table}");
    assert!(rows[2].starts_with("1 shipped ") && rows[2].contains(" ewma "), "{table}");
    let details = fixture.run(&["models", "show", "2"]).stdout;
    assert!(details.contains("Parent:    version 1\n") && !details.contains('\u{1b}'), "{details}");
    let shipped = fixture.run(&["models", "show", "1"]).stdout;
    assert!(rows[2].contains(" built in") && shipped.contains("built into the binary"), "{table}{shipped}");
    assert_eq!(fixture.run(&["models", "show", "9"]).class, ExitClass::NotFound);
}

#[test]
fn orders_name_the_new_version_and_stand_in_the_audit_trail() {
    let fixture = Fixture::new();
    let promoted = fixture.run(&["models", "promote", "2", "--cluster", "edge-1"]).stdout;
    assert!(promoted.starts_with("load-forecast/3 has the weights of version 2"), "{promoted}");
    assert!(fixture.run(&["models", "rollback"]).stdout.contains("of version 1"));
    let exported: ModelExport = serde_json::from_str(&fixture.run(&["models", "export"]).stdout).unwrap();
    assert_eq!(exported, export());
    let trail = fixture.run(&["audit", "-o", "json"]).stdout;
    assert!(["cluster/edge-1", "model/2", "model/1"].iter().all(|object| trail.contains(object)), "{trail}");
}
