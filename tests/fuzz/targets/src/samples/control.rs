//! One sample of each control message.

use codeco_protocol::checkpoint::Checkpoint;
use codeco_protocol::election::{ElectionMessage, Position};
use codeco_protocol::extension::{Extension, Extensions};
use codeco_protocol::ids::MemberId;
use codeco_protocol::image_pulls::{FetchImages, ImagesState};
use codeco_protocol::in_place::{CopyId, InPlaceVersion, UpdateInPlace, UpdatedInPlace};
use codeco_protocol::messages::{
    BackupAnswer, BidLine, ClosedReason, ControlBatch, ControlMessage, Demand, DrainOutlook, FilterReason,
    HeldBrief, HeldPhase, HeldReplica, LastRejection, NameKept, NameOffered, Namesakes, Refusal,
    ReplacePolicy, ReportOrder, Resigned, Rollback, RunPhase, Shortage, Successor, VoteSpan, WaitsFor,
};
use codeco_protocol::run::AfterRun;
use codeco_protocol::run::RunProgress;
use codeco_protocol::token::MandateId;
use codeco_protocol::units::{BitsPerSecond, Micros, MilliWatts};
use codeco_protocol::wire;

use super::{
    APP, INCARNATION, OTHER, OWN, app_records, cluster, context, epoch, lead_records, node_facts, node_name,
    reference, replica, resources, rules, term, token, unknown_extension, unknown_extensions, workload_spec,
};
use codeco_placement::home::{AppRecords, HomeRecord};

pub(crate) fn batch(messages: Vec<ControlMessage>) -> ControlBatch {
    ControlBatch { messages }
}

fn held() -> HeldBrief {
    HeldBrief {
        replica: replica(0),
        token: token(1, term(1, OWN), 1),
        phase: HeldPhase::Committed,
        run: RunPhase::Ready,
    }
}

/// Messages between lead and node, between lead and home, and between homes.
pub(crate) fn control() -> Vec<ControlMessage> {
    use ControlMessage as M;
    // The term of a peer that leads, and the term in which the member under test leads.
    let (peer_term, own_term) = (term(1, OTHER), term(1, OWN));
    let peer_token = token(1, peer_term, 1);
    let order = ReportOrder { life: 3, number: 1 };
    let mandate = MandateId(1);
    // The ledger's seeds pick the first five messages by index.
    let mut messages = vec![
        M::Fence { term: peer_term },
        M::LeaseGrant {
            nonce: 0,
            term: peer_term,
            duration: Micros::from_secs(3),
            revoke: vec![(replica(3), peer_token)],
        },
        M::Reserve {
            incarnation: INCARNATION,
            replica: replica(0),
            token: peer_token,
            resources: resources(100),
            ttl: Micros::from_secs(1),
        },
        M::Commit { incarnation: INCARNATION, replica: replica(0), token: peer_token, spec: workload_spec() },
        M::Close { term: peer_term, replica: replica(0), token: peer_token },
        M::LeaseRequest {
            nonce: 4,
            term_seen: own_term,
            incarnation: INCARNATION,
            facts: Some(node_facts("n2", INCARNATION)),
            held: vec![held()],
            order,
        },
        M::Report {
            term: own_term,
            facts: node_facts("n2", INCARNATION),
            held: vec![HeldReplica { brief: held(), spec: workload_spec() }],
            order,
        },
        M::Reserved { replica: replica(0), token: token(1, own_term, 1) },
        M::Committed { replica: replica(0), token: token(1, own_term, 1) },
        M::Closed {
            replica: replica(0),
            token: token(1, own_term, 1),
            reason: ClosedReason::NoRoom("cpu".to_owned()),
            free: resources(1),
        },
        M::Stale { highest: term(2, OTHER) },
        M::Status { replica: replica(0), token: token(1, own_term, 1), run: RunPhase::Failed, order },
        M::BidRequest {
            request: 8,
            context: context(),
            demands: vec![Demand {
                replica: replica(0),
                resources: resources(100),
                node_selector: vec![("zone".to_owned(), "a".to_owned())],
                rules: rules(),
                has_fence_policy: true,
            }],
        },
        M::Bid { request: 1, term: peer_term, cluster: cluster("c"), lines: bid_lines() },
        M::Offer {
            term: own_term,
            epoch: epoch(1, OTHER),
            mandate,
            replica: replica(0),
            spec: workload_spec(),
            node_selector: vec![],
            context: context(),
            replace: ReplacePolicy::Overlap,
            replaces: Some(token(1, own_term, 1)),
            rules: super::PlaceRules::default(),
        },
        M::Accepted {
            term: peer_term,
            mandate,
            replica: replica(0),
            generation: 1,
            node: node_name("n2"),
            token: peer_token,
            run: RunPhase::Ready,
            leaving: DrainOutlook::MustLeaveCluster,
            number: 1,
            uplink: BitsPerSecond(5),
        },
        M::Declined {
            term: peer_term,
            epoch: epoch(1, OWN),
            mandate,
            replica: replica(0),
            reason: Refusal::NameTaken("by another".to_owned()),
        },
        M::Recall { epoch: epoch(1, OTHER), mandate, replica: replica(0) },
        M::Returned { term: peer_term, epoch: epoch(1, OWN), mandate, replica: replica(0) },
        M::LeadIs { term: term(2, OTHER), cluster: cluster("c") },
        store_backup(app_records()),
        M::BackupStored { app: APP, epoch: epoch(1, OWN), revision: 3 },
        M::Watch { nonce: 5, term: peer_term, allowance: Micros::from_secs(3) },
        M::Watched { nonce: 0, term: own_term, lost: vec![(replica(0), mandate)] },
        M::DropBackup { app: APP, epoch: epoch(1, OTHER) },
        M::Left { replica: replica(0), token: token(1, own_term, 1), reference: reference() },
        M::Taken { term: peer_term, replica: replica(0), token: peer_token },
        M::HandedBack {
            term: peer_term,
            epoch: epoch(1, OWN),
            mandate,
            replica: replica(0),
            declined: None,
            checkpoint: Checkpoint { reference: reference(), fresh: true },
        },
        M::Holds { term: peer_term, epoch: epoch(1, OWN), mandate, replica: replica(0) },
        M::RequestBackup { app: APP },
        M::BackupReply {
            app: APP,
            answer: BackupAnswer::Stored(wire::encode(&AppRecords(app_records())).unwrap_or_default().into()),
        },
        M::BackupReply { app: APP, answer: BackupAnswer::Deleted(epoch(1, OWN)) },
        M::TakeOver { app: APP, epoch: epoch(2, OTHER) },
        M::Extension(unknown_extension()),
        M::Returned { term: peer_term, epoch: epoch(1, OWN), mandate, replica: replica(0) }
            .with_fields(Extensions::of(&RunProgress { owed_ms: Some(1), ..RunProgress::default() })),
        M::RequestBackup { app: APP }.with_fields(unknown_extensions()),
    ];
    let takes_a_rollback = |message: &&M| matches!(message, M::Offer { .. } | M::Accepted { .. });
    let rollback = Extensions::of(&Rollback { restored: 1, newest: 3 });
    let plain: Vec<M> = messages.iter().filter(takes_a_rollback).cloned().collect();
    messages.extend(plain.into_iter().map(|message| message.with_fields(rollback.clone())));
    let accepted = messages.iter().find(|message| matches!(message, M::Accepted { .. })).cloned();
    let mut waits_for =
        Extensions::of(&WaitsFor { reason: "no room".into(), awaits_data: true, ..WaitsFor::default() });
    let _ = waits_for.set(&LastRejection::new("no such Secret", 2));
    messages.extend(accepted.map(|accepted| accepted.with_fields(waits_for)));
    let apps = Namesakes::new(APP, APP);
    messages.push(M::Extension(Extension::of(&NameOffered { apps: apps.clone() })));
    messages.push(M::Extension(Extension::of(&NameKept { apps })));
    messages.push(M::Extension(Extension::of(&FetchImages::new(&replica(0), &workload_spec()))));
    messages.push(M::Extension(Extension::of(&ImagesState::new(&replica(0), 2, Some("pulls x".into())))));
    let copy = CopyId::new(&replica(0), token(1, term(1, OWN), 1));
    let mut parts = workload_spec().in_place_parts();
    parts.version = Some(InPlaceVersion { epoch: 1, generation: 2 });
    messages
        .push(M::Extension(Extension::of(&UpdatedInPlace { copy: copy.clone(), version: parts.version })));
    messages.push(M::Extension(Extension::of(&UpdateInPlace { copy, parts })));
    messages.push(M::Extension(Extension::of(&Successor::new(APP, epoch(2, OTHER)))));
    messages.push(M::Extension(Extension::of(&Resigned::new(
        codeco_protocol::token::Term { number: 1, owner: OTHER },
        OWN,
    ))));
    let ask =
        messages.iter().find(|message| matches!(message, M::Election(ElectionMessage::Ask { .. }))).cloned();
    messages.extend(ask.map(|ask| ask.with_fields(Extensions::of(&VoteSpan::new(Micros(250_000))))));
    let recall = messages.iter().find(|message| matches!(message, M::Recall { .. })).cloned();
    messages.extend(recall.map(|recall| recall.with_fields(Extensions::of(&AfterRun { stops_before: 2 }))));
    let lease = messages.iter().find(|message| matches!(message, M::LeaseRequest { .. })).cloned();
    messages.extend(lease.map(|lease| lease.with_fields(Extensions::of(&super::usage::promises()))));
    let bid = messages.iter().find(|message| matches!(message, M::BidRequest { .. })).cloned();
    messages.extend(bid.map(|bid| bid.with_fields(Extensions::of(&super::usage::bid_usage()))));
    let with_ranges: Vec<M> = messages.iter().filter_map(super::scaling::with_field).collect();
    messages.extend(with_ranges);
    messages.extend(election().into_iter().map(M::Election));
    messages
}

/// A `StoreBackup` message for an application whose home is member 2.
pub(crate) fn store_backup(records: Vec<HomeRecord>) -> ControlMessage {
    let records = wire::encode(&AppRecords(records)).unwrap_or_default().into();
    ControlMessage::StoreBackup { app: APP, epoch: epoch(1, OTHER), revision: 3, records }
}

fn bid_lines() -> Vec<BidLine> {
    let insufficient =
        FilterReason::Insufficient(vec![Shortage { resource: "cpu".to_owned(), wanted: 9, free: 1 }]);
    let power = FilterReason::Power { draws: Some(MilliWatts(7)), max: MilliWatts(u64::MAX) };
    let delay = FilterReason::Delay {
        channel: "x".to_owned(),
        other: "n".to_owned(),
        delay: None,
        max: Micros(u64::MAX),
    };
    let reasons = [
        insufficient,
        power,
        delay,
        FilterReason::Silent(Some(Micros(u64::MAX))),
        FilterReason::Silent(None),
    ];
    vec![
        BidLine {
            replica: replica(0),
            answer: Ok((0.25, node_name("n2"))),
            filter_reasons: vec![],
            power: Some(MilliWatts(5)),
            cost: Some(7),
        },
        BidLine {
            replica: replica(1),
            answer: Err("no node".into()),
            filter_reasons: reasons.map(|reason| (node_name("n2"), reason)).to_vec(),
            power: None,
            cost: None,
        },
    ]
}

/// Messages between a candidate or lead (member 2) and a voter.
pub(crate) fn election() -> Vec<ElectionMessage> {
    use ElectionMessage as E;
    let peer_term = term(1, OTHER);
    let position = Position { term: peer_term, sequence: 0 };
    let pages = super::records::pages();
    let entry =
        wire::encode(&codeco_placement::election::elector::Entry::Lead(lead_records().swap_remove(0)));
    vec![
        // In these messages, `life` holds the incarnation of a voter's journal.
        E::Ask { life: INCARNATION, nonce: 1, term: peer_term, last: position, pre_vote: true },
        E::Ask { life: INCARNATION, nonce: 2, term: peer_term, last: position, pre_vote: false },
        E::Granted { life: INCARNATION, nonce: 1, term: term(1, OWN), pre_vote: false, last: position },
        E::Refused { life: INCARNATION, promised: term(9, MemberId(3)) },
        E::Invite,
        E::Life { life: INCARNATION },
        E::Page { life: INCARNATION, at: position, number: 0, pages: 1, bytes: pages.into() },
        E::Taken { life: INCARNATION, at: position, pages: 1 },
        E::Append {
            life: INCARNATION,
            at: Position { sequence: 1, ..position },
            record: entry.unwrap_or_default().into(),
        },
        E::Stored { life: INCARNATION, last: position },
        E::Rest { nonce: 1, term: position.term },
        E::Resting { nonce: 1, term: position.term },
    ]
}
