//! The actor that fetches the decisions about new copies. Without such a copy it has no timer.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use codeco_fabric::peers::ChoicesRequest;
use codeco_fabric::process::Member;
use codeco_fabric::supervision::{ChildSpec, loop_child};
use codeco_protocol::ids::MemberId;

use super::answering::{COPIES_PER_REQUEST_MAX, ask_for_choices, choices_of_lead, chose_cluster, placed};
use super::kept::{GATHER, KeptReasons, Watched};

/// Returns the actor `reasons`.
pub(in crate::swm) fn keeper_child(member: &Arc<Member>) -> ChildSpec {
    let member = Arc::clone(member);
    loop_child("reasons", move || keep(Arc::clone(&member)))
}

async fn keep(member: Arc<Member>) {
    let kept = KeptReasons::of(&member);
    loop {
        kept.sweep();
        let now = Instant::now();
        // Each turn looks at all copies, so changes do not end a wait. The work for one is never due sooner than `GATHER`.
        match kept.next_due() {
            None => {
                kept.changed.notified().await;
                tokio::time::sleep(GATHER).await;
            }
            Some(due) if now < due => tokio::time::sleep(GATHER.min(due - now)).await,
            Some(_) => {
                let mut by_lead: BTreeMap<MemberId, Vec<Watched>> = BTreeMap::new();
                for watched in kept.due(now) {
                    by_lead.entry(watched.copy.token.term.owner).or_default().push(watched);
                }
                for (lead, copies) in &by_lead {
                    for batch in copies.chunks(COPIES_PER_REQUEST_MAX) {
                        complete(&member, &kept, *lead, batch).await;
                    }
                }
            }
        }
    }
}

/// Completes the records of copies that `lead` has placed.
async fn complete(member: &Member, kept: &KeptReasons, lead: MemberId, batch: &[Watched]) {
    let records: Vec<_> = batch.iter().map(|watched| (watched, kept.load(watched))).collect();
    let incomplete =
        records.iter().filter(|(watched, record)| watched.fetches_left > 0 && !record.is_whole());
    let copies: Vec<_> = incomplete.map(|(watched, _)| watched.copy.clone()).collect();
    let own = &member.shared_state.own;
    let decisions = if copies.is_empty() {
        Vec::new()
    } else if lead == own.id {
        choices_of_lead(member, &copies).await
    } else {
        // A failure leaves the record incomplete, which is retried and counted.
        ask_for_choices(member, lead, ChoicesRequest::OfLead(copies)).await.unwrap_or_default()
    };
    for (watched, mut record) in records {
        let copy = &watched.copy;
        record.node = record.node.or_else(|| decisions.iter().find(|it| placed(it, copy)).cloned());
        let of_cluster = || decisions.iter().find(|it| chose_cluster(it, copy, own.cluster())).cloned();
        record.cluster = record.cluster.or_else(of_cluster);
        watched.stamp(&mut record);
        kept.finish(watched, &record);
    }
}
