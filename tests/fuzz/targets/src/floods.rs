//! Flood tests: every collection that peers can fill stops growing at its limit, and the member keeps
//! working.

use std::sync::Arc;

use codeco_membership::{Liveness, MEMBERS_MAX, MembershipInput, Ring, RingConfig, Views};
use codeco_placement::home::{AppRecords, Home, HomeConfig, HomeInput, HomeRecord};
use codeco_placement::ledger::{
    Ledger, LedgerConfig, LedgerInput, LedgerNote, LedgerOutput, LedgerRecord, SLOTS_MAX,
};
use codeco_placement::rules::lease::LeaseConfig;
use codeco_protocol::gossip::{Delta, Fact, Life, Rumor};
use codeco_protocol::ids::{AppUid, MemberId};
use codeco_protocol::messages::ControlMessage;
use codeco_protocol::units::BootTime;
use codeco_protocol::wire;

use crate::samples;

#[test]
fn ledger_caps_its_replicas_and_reports_the_overflow() {
    let config = LedgerConfig {
        id: samples::OWN,
        name: samples::node_name("n1"),
        labels: vec![],
        power: None,
        traits: Default::default(),
        lease: LeaseConfig::default(),
        failover: None,
        first_nonce: 0,
    };
    let admitted = [
        LedgerRecord::Opened { node: samples::OWN, incarnation: samples::INCARNATION },
        LedgerRecord::Admitted,
    ];
    let (mut ledger, mut out) = Ledger::recover(config, &admitted, samples::INCARNATION);
    let term = samples::term(1, samples::OTHER);
    let limit = u32::try_from(SLOTS_MAX).expect("a small number");
    // Each `Close` for a new replica takes one of the ledger's `SLOTS_MAX` entries.
    for index in 0..limit + 500 {
        let (replica, token) = (samples::replica(index), samples::token(1, term, 1));
        let message = ControlMessage::Close { term, replica, token };
        ledger.handle(BootTime(1_000), LedgerInput::Message { from: samples::OTHER, message }, &mut out);
    }
    assert_eq!(ledger.entries().count(), SLOTS_MAX);
    let overflow_notes =
        out.iter().filter(|output| **output == LedgerOutput::Note(LedgerNote::SlotsExhausted)).count();
    assert_eq!(overflow_notes, 500, "each order above the limit is reported");
}

#[test]
fn home_caps_the_bytes_of_stored_backups() {
    const BYTES_MAX: usize = 64 << 20;
    let mut home = Home::recover(HomeConfig::new(samples::OWN, 1), &[]);
    let (mut out, mut sent) = (Vec::new(), 0);
    // 180 backups of 400 KiB each exceed the limit.
    for app in 1..=180 {
        let mut spec = samples::app_spec();
        spec.context.uid = AppUid(app);
        spec.manifest_json = "x".repeat(400 << 10);
        let (app, epoch) = (AppUid(app), samples::epoch(1, samples::OTHER));
        let created = Default::default();
        let record = HomeRecord::Applied { app, epoch, generation: 1, spec, created };
        let records = wire::encode(&AppRecords(vec![record])).expect("within its limit");
        sent += records.len();
        let message = ControlMessage::StoreBackup { app, epoch, revision: 1, records: records.into() };
        home.handle(BootTime(1_000), HomeInput::Backup { from: samples::OTHER, message }, &mut out);
        out.clear();
    }
    let kept: usize = home.backups().map(|(_, backup)| backup.records.len()).sum();
    assert!(sent > BYTES_MAX && kept <= BYTES_MAX, "{kept} of {sent} bytes are kept");
    assert!(kept > BYTES_MAX / 2, "too few bytes are kept: {kept}");
}

#[test]
fn membership_caps_its_members_under_a_flood_of_rumors() {
    let now = BootTime(1_000_000);
    // Member 1, whose life started at 5, with random seed 7.
    let mut ring = Ring::new(RingConfig::lan(), samples::node(1), 5, 7, now);
    let mut out = Vec::new();
    ring.handle(now, MembershipInput::Connected(samples::node(2)), &mut out);
    let life = Life { started: 5, refutations: 0 };
    let mut receive = |ring: &mut Ring, rumor: Rumor| {
        ring.handle(now, MembershipInput::Rumor { from: MemberId(2), rumor }, &mut out);
        out.clear();
    };
    receive(&mut ring, Rumor::Alive { member: samples::node(2), life });
    // Nine lists of 2,000 new members each.
    for list in 0..9_u128 {
        let members = (0..2_000).map(|n| (samples::node(100 + list * 2_000 + n), life)).collect();
        receive(&mut ring, Rumor::Living(members));
    }
    // Votes by unknown members about unknown members.
    for n in 0..20_000_u128 {
        let (observer, target) = (MemberId(1_000_000 + n), MemberId(2_000_000 + n));
        receive(&mut ring, Rumor::Vote { observer, target, life, active: true, number: 1 });
    }
    let members = ring.members();
    assert_eq!(members.len(), MEMBERS_MAX);
    assert!(
        members.iter().any(|(member, liveness)| member.id == MemberId(2) && *liveness == Liveness::Alive)
    );
}

#[test]
fn views_cap_their_owners_and_facts() {
    const OWNERS_MAX: usize = 16_384;
    const FACTS_MAX: usize = 8_192;
    let mut views = Views::default();
    let mut refused = 0;
    for owner in 0..OWNERS_MAX + 100 {
        let owner = samples::node(10 + owner as u128);
        // Each owner (the member that a fact is about) sends one delta: the changes from version 0 to 1.
        let delta = Delta { life: 1, from: 0, to: 1, facts: vec![("a".to_owned(), 1, None)] };
        refused += usize::from(views.apply(BootTime(1), &owner, delta).is_err());
    }
    assert_eq!((views.iter().count(), refused), (OWNERS_MAX, 100));
    let owner = samples::node(10);
    // Flood one owner's view with 10,240 facts, in consecutive deltas.
    for piece in 0..40_u64 {
        let fact = |n| (format!("{piece}/{n}"), piece * 256 + n + 1, Some(Arc::new(Fact::Dialable(true))));
        let facts = (0..256).map(fact).collect();
        let delta = Delta { life: 2, from: piece * 256, to: (piece + 1) * 256, facts };
        views.apply(BootTime(1), &owner, delta).expect("the delta follows the previous one");
    }
    let fact_count = views.get(owner.id).map(|view| view.facts().count());
    assert_eq!(fact_count, Some(FACTS_MAX));
}
