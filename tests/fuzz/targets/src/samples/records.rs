//! Sample journal records: one of each kind, in a plausible order.

use codeco_placement::election::elector::{ElectionRecord, Entry, founding_journal};
use codeco_placement::election::electorate::{Electorate, Voter, VoterRole};
use codeco_placement::extensions::ExtensionChange;
use codeco_placement::home::{AppRecords, AppSpec, HomeRecord, Mark, Pick, ServiceSpec};
use codeco_placement::lead::{Hold, LeadRecord};
use codeco_placement::ledger::{LedgerRecord, Maintenance};
use codeco_protocol::api::OnReconnect;
use codeco_protocol::checkpoint::Checkpoint;
use codeco_protocol::election::Position;
use codeco_protocol::ids::MemberId;
use codeco_protocol::token::MandateId;
use codeco_protocol::units::{Micros, WallTime};
use codeco_protocol::wire;

use super::{
    APP, INCARNATION, OTHER, OWN, cluster, context, epoch, node_name, reference, replica, resources, rules,
    service, term, token, unknown_extension, workload_spec,
};

fn change() -> ExtensionChange {
    ExtensionChange::Set { key: "k".to_owned(), extension: unknown_extension() }
}

pub(crate) fn app_spec() -> AppSpec {
    let service_spec = |name: &str| ServiceSpec {
        name: service(name),
        replicas: 2,
        spec: workload_spec(),
        node_selector: vec![],
        cluster_selector: vec![],
        max_unavailable: 1,
        on_reconnect: OnReconnect::KeepNewest,
        spread: Default::default(),
        regions: vec![],
    };
    AppSpec {
        context: context(),
        services: vec![service_spec("front"), service_spec("back")],
        manifest_json: "{}".to_owned(),
    }
}

pub(crate) fn ledger_records() -> Vec<LedgerRecord> {
    // Mandate 1, attempt 1.
    let token = token(1, term(1, OTHER), 1);
    vec![
        LedgerRecord::Opened { node: OWN, incarnation: INCARNATION },
        LedgerRecord::Term(term(1, OTHER)),
        LedgerRecord::Admitted,
        LedgerRecord::Reserved { replica: replica(0), token, resources: resources(100) },
        LedgerRecord::Committed { replica: replica(0), token, spec: workload_spec() },
        LedgerRecord::Reserved { replica: replica(1), token, resources: resources(100) },
        LedgerRecord::Extended { copy: Some((replica(0), token)), change: change() },
        LedgerRecord::Maintenance(Maintenance::Draining),
        LedgerRecord::Finished { replica: replica(0), token },
        LedgerRecord::Stopping { replica: replica(0), token },
        LedgerRecord::Checkpoint { replica: replica(0), token, reference: reference() },
        LedgerRecord::Closed { replica: replica(1), token },
    ]
}

pub(crate) fn home_records() -> Vec<HomeRecord> {
    let (mandate, first) = (MandateId(1), replica(0));
    let replica = || first.clone();
    let backup = AppRecords(vec![HomeRecord::Applied {
        app: APP,
        epoch: epoch(1, OTHER),
        generation: 1,
        spec: app_spec(),
        created: WallTime(1),
    }]);
    vec![
        HomeRecord::Applied {
            app: APP,
            epoch: epoch(1, OWN),
            generation: 1,
            spec: app_spec(),
            created: WallTime(1),
        },
        HomeRecord::Mandated { replica: replica(), mandate, cluster: cluster("c") },
        HomeRecord::Bounded { replica: replica(), mandate, limit: Some(Micros(9)), grace: Micros(3) },
        HomeRecord::Offered { replica: replica(), mandate, term: term(1, OTHER) },
        HomeRecord::Rolling {
            replica: replica(),
            mandate,
            pick: Some(Pick { generation: 1, stop_first: true }),
        },
        HomeRecord::Lost { replica: replica(), mandate, recalled: false },
        HomeRecord::Mandated { replica: replica(), mandate: MandateId(2), cluster: cluster("d") },
        HomeRecord::Reconciled { replica: replica(), keep: mandate },
        HomeRecord::Recalling { replica: replica(), mandate: MandateId(2) },
        HomeRecord::CheckpointReturned {
            replica: replica(),
            mandate: MandateId(2),
            checkpoint: Checkpoint { reference: reference(), fresh: true },
        },
        HomeRecord::HandedBack { replica: replica(), mandate: MandateId(2) },
        HomeRecord::ClusterDrained { cluster: cluster("d"), drained: true },
        HomeRecord::Finished { replica: replica(), generation: 1 },
        HomeRecord::Marked {
            app: APP,
            mark: Mark::Restored { service: service("front"), generations: 0..=0 },
        },
        HomeRecord::Extended { app: Some(APP), change: change() },
        HomeRecord::KeptBy { app: APP, member: OTHER, epoch: epoch(1, OWN) },
        HomeRecord::FormerHome { app: APP, former: Some(MemberId(3)) },
        HomeRecord::BackupStored {
            app: codeco_protocol::ids::AppUid(6),
            epoch: epoch(1, OTHER),
            revision: 4,
            records: wire::encode(&backup).unwrap_or_default().into(),
        },
        HomeRecord::Deleting { app: APP },
        HomeRecord::Retired { app: APP, common: vec![(replica(), mandate)] },
    ]
}

/// The subset of [`home_records`] that describes one application, changed to belong to another home.
pub(crate) fn app_records() -> Vec<HomeRecord> {
    let is_excluded = |record: &HomeRecord| {
        matches!(
            record,
            HomeRecord::ClusterDrained { .. }
                | HomeRecord::BackupStored { .. }
                | HomeRecord::Reconciled { .. }
                | HomeRecord::CheckpointReturned { .. }
        )
    };
    let mut records = home_records();
    records.retain(|record| !is_excluded(record));
    if let HomeRecord::Applied { epoch: home_epoch, .. } = &mut records[0] {
        *home_epoch = epoch(1, OTHER);
    }
    records
}

/// Backups nested inside backups, `depth` levels deep.
pub(crate) fn nested_backups(depth: usize) -> Vec<HomeRecord> {
    (0..depth).fold(app_records()[..1].to_vec(), |inner, _| {
        let records = wire::encode(&AppRecords(inner)).unwrap_or_default().into();
        vec![HomeRecord::BackupStored { app: APP, epoch: epoch(1, OTHER), revision: 1, records }]
    })
}

pub(crate) fn lead_records() -> Vec<LeadRecord> {
    let mandate = MandateId(1);
    vec![
        LeadRecord::Term(term(1, OWN)),
        LeadRecord::Enrolled { node: OTHER, name: node_name("n2") },
        LeadRecord::Mandated {
            replica: replica(0),
            epoch: epoch(1, OTHER),
            mandate,
            spec: workload_spec(),
            node_selector: vec![],
            context: context(),
            rules: rules(),
        },
        super::scaling::parked(),
        LeadRecord::Amended { replica: replica(0), context: context(), rules: rules() },
        LeadRecord::Rehomed { replica: replica(0), home: epoch(2, MemberId(3)) },
        LeadRecord::Owed { node: OTHER, replica: replica(0), token: token(1, term(1, OWN), 1) },
        LeadRecord::WaitedOut { node: OTHER, term: term(1, OWN) },
        LeadRecord::ExcludedFromBrake { node: OTHER, out: true },
        LeadRecord::Settled { node: OTHER, replica: replica(0) },
        LeadRecord::Checkpoint { replica: replica(0), home: OTHER, reference: reference(), given_to: None },
        LeadRecord::Held { replica: replica(0), hold: Hold::Unleased },
        LeadRecord::Released { replica: replica(0), hold: Hold::Unleased },
        LeadRecord::LongestLease { version: 1, duration: Micros(9) },
        LeadRecord::JobFinished {
            replica: replica(0),
            epoch: epoch(1, OTHER),
            mandate,
            generation: 1,
            since: WallTime(1),
        },
        LeadRecord::JobDue { replica: replica(0) },
        LeadRecord::Extended { replica: Some(replica(0)), change: change() },
        LeadRecord::Recalled { replica: replica(0) },
        LeadRecord::HandedBack { replica: replica(0), epoch: epoch(1, OTHER), mandate },
        LeadRecord::Forgotten { node: OTHER },
        LeadRecord::HistoryForgotten,
    ]
}

fn me() -> Voter {
    Voter { member: OWN, incarnation: INCARNATION }
}

fn electorate() -> Electorate {
    let other = |id| (Voter { member: MemberId(id), incarnation: INCARNATION }, VoterRole::Member);
    Electorate::from_unchecked(3, [(me(), VoterRole::Member), other(2), other(3)])
}

/// A snapshot in one page.
pub(super) fn pages() -> Vec<u8> {
    let entries = std::iter::once(Entry::Electorate(electorate()));
    let entries = entries.chain(lead_records().into_iter().map(Entry::Lead));
    entries.filter_map(|entry| wire::encode(&entry).ok()).flatten().collect()
}

pub(crate) fn elector_records() -> Vec<ElectionRecord> {
    let mut records = founding_journal(me(), lead_records());
    let position = Position { term: term(1, OTHER), sequence: 0 };
    records.extend([
        ElectionRecord::Promised(term(1, OTHER)),
        ElectionRecord::Page { at: position, number: 0, bytes: pages().into() },
        ElectionRecord::Installed { at: position, pages: 1 },
        ElectionRecord::Appended {
            at: Position { sequence: 1, ..position },
            entry: Entry::Lead(LeadRecord::Enrolled { node: MemberId(3), name: node_name("n3") }),
        },
        ElectionRecord::Appended {
            at: Position { sequence: 2, ..position },
            entry: Entry::Electorate(electorate()),
        },
        ElectionRecord::Extended(change()),
        ElectionRecord::Elected(term(2, OWN)),
    ]);
    records
}
