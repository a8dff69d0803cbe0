//! The check of `codeco doctor` for services that could not fail over while their registry is unreachable.

use std::collections::BTreeSet;

use codeco_fabric::cores::shell::ask;
use codeco_fabric::process::Member;
use codeco_placement::lead::{Lead, SpareState};
use codeco_protocol::api::{CheckView, Verdict};

/// Maximum number of services that the check names.
const NAMED_MAX: usize = 8;

/// Returns the check of a leader that keeps spare images.
pub(super) async fn check(member: &Member) -> Option<CheckView> {
    let elector = member.shared_state.router.cores()?.elector.clone()?;
    ask(&elector, |elector, _, _| check_of(elector.lead())).await.ok()?
}

fn check_of(lead: &Lead) -> Option<CheckView> {
    let (mut held, mut lacking) = (BTreeSet::new(), BTreeSet::new());
    for (replica, mandate) in lead.mandates() {
        let service = format!("{}/{}/{}", mandate.spec.namespace, mandate.spec.app, replica.service);
        if lead.awaits_spare(replica) {
            lacking.insert(format!("{service} (no second node has been asked yet)"));
            continue;
        }
        let Some((node, state)) = lead.spare_of(replica) else { continue };
        match state {
            SpareState::Held => held.insert(service),
            SpareState::Asked => {
                lacking.insert(format!("{service} (node {} has not answered)", lead.name_of(node)))
            }
            SpareState::Lacks(why) => {
                lacking.insert(format!("{service} (node {} {why})", lead.name_of(node)))
            }
        };
    }
    let check = |verdict, found| {
        CheckView::new(
            "offline failover",
            verdict,
            "asked a second node for each movable service's images",
            found,
        )
    };
    if lacking.is_empty() {
        let found = format!("services whose images are on a second node: {}", held.len());
        return (!held.is_empty()).then(|| check(Verdict::Ok, found));
    }
    let unnamed = lacking.len().saturating_sub(NAMED_MAX);
    let mut named: Vec<String> = lacking.into_iter().take(NAMED_MAX).collect();
    if unnamed > 0 {
        named.push(format!("and {unnamed} more"));
    }
    let found = format!("these services cannot fail over without their registry: {}", named.join("; "));
    Some(
        check(Verdict::Warning, found)
            .with_fix("let the pull finish, or correct the cause named for that node"),
    )
}
