//! Name conflicts. To users, two applications of one name are the same application, even if their uids and
//! homes differ.

use codeco_protocol::extension::{Extension, Extensions};
use codeco_protocol::ids::{AppUid, MemberId, ReplicaId};
use codeco_protocol::messages::Successor;
use codeco_protocol::messages::{AppContext, BidLine, Demand, Refusal};
use codeco_protocol::token::Epoch;
use codeco_protocol::units::BootTime;
use codeco_protocol::workload::PartitionPolicy;

use super::{Lead, LeadOutput, Mandate};
use crate::rules::Rule;

impl Lead {
    /// Returns the conflicting mandates: the same replica name under another uid, where either is `fence`.
    /// `is_fenced` is true if `replica` itself is `fence`.
    fn conflicting_mandates(
        &self,
        replica: &ReplicaId,
        context: &AppContext,
        is_fenced: bool,
    ) -> impl Iterator<Item = &Mandate> {
        let conflicts = move |m: &&Mandate| is_fenced || m.spec.partition == PartitionPolicy::Fence;
        // The rule is on, except in simulations that show why it is needed.
        self.mandates
            .with_same_name(replica, context)
            .filter(conflicts)
            .filter(|_| Rule::NameHasOneCopy.is_enabled())
    }

    /// Returns the reason for refusing a replica whose name belongs to another application in this cluster.
    pub(super) fn name_taken(
        &self,
        replica: &ReplicaId,
        context: &AppContext,
        is_fenced: bool,
    ) -> Option<Refusal> {
        let rival = self.conflicting_mandates(replica, context, is_fenced).next()?;
        let (cluster, uid, home) = (&self.config.cluster, rival.context.uid, rival.home.owner);
        Some(Refusal::NameTaken(format!("cluster {cluster} has it for app {uid} of home {home}")))
    }

    /// Updates a bid, which has one line per demanded replica. It refuses replicas whose names are taken, and
    /// marks those that this cluster already holds. A home restored from a backup may not know about those.
    pub(super) fn compare_with_mandates(
        &mut self,
        now: BootTime,
        home: MemberId,
        context: &AppContext,
        demands: &[Demand],
        lines: &mut Vec<BidLine>,
        out: &mut Vec<LeadOutput>,
    ) {
        let mut held = Vec::new();
        for (Demand { replica, has_fence_policy: is_fenced, .. }, line) in
            demands.iter().zip(lines.iter_mut())
        {
            let refusal = |why| BidLine {
                replica: replica.clone(),
                answer: Err(why),
                filter_reasons: Vec::new(),
                power: None,
                cost: None,
            };
            if let Some(why) = self.name_taken(replica, context, *is_fenced) {
                *line = refusal(why);
                self.unmet.forget(now, replica);
            }
            if let Some(m) = self.mandates.get(replica).filter(|m| m.home.owner == home) {
                // The mark is an extra refusal line, appended after the regular lines.
                held.push(refusal(Refusal::HeldHere));
                self.send(home, self.holds_message(replica, m), out);
            }
        }
        lines.extend(held);
    }

    /// Returns `true` if a conflicting mandate has a node. Two such mandates can exist if one was rebuilt
    /// from a node's report or has since become `fence`.
    pub(super) fn has_placed_conflict(&self, replica: &ReplicaId, m: &Mandate) -> bool {
        let is_fenced = m.spec.partition == PartitionPolicy::Fence;
        self.conflicting_mandates(replica, &m.context, is_fenced)
            .any(|rival| rival.current_copy().is_some() || rival.unsettled_copy().is_some())
    }

    /// Handles a home's word that its application has another home now. One that cannot be read is repeated.
    pub(super) fn handle_successor(
        &mut self,
        now: BootTime,
        from: MemberId,
        kind: &Extension,
        out: &mut Vec<LeadOutput>,
    ) {
        let Some((app, home)) = kind.get::<Successor>().ok().flatten().and_then(|it| it.read()) else {
            return;
        };
        let of_sender = self.mandates.of_app(app).filter(|(_, m)| m.home.owner == from && m.home < home);
        for replica in of_sender.map(|(replica, _)| replica.clone()).collect::<Vec<_>>() {
            self.change_home(now, replica, home, out);
        }
    }

    /// Handles a hub's takeover of an application at an operator's request. `home` is the hub's new epoch.
    /// The hub is sent all mandates, because its backup may lag.
    pub(super) fn handle_take_over(
        &mut self,
        now: BootTime,
        from: MemberId,
        app: AppUid,
        home: Epoch,
        out: &mut Vec<LeadOutput>,
    ) {
        if home.owner != from {
            return;
        }
        let of_earlier_homes = self.mandates.of_app(app).filter(|(_, m)| m.home < home);
        for replica in of_earlier_homes.map(|(replica, _)| replica.clone()).collect::<Vec<_>>() {
            self.change_home(now, replica, home, out);
        }
        for (replica, m) in self.mandates.of_app(app).filter(|(_, m)| m.home == home) {
            self.send(from, self.holds_message(replica, m), out);
        }
        // A checkpoint's reference may be a secret, so no backup has it.
        let with_checkpoint = self.handed_back.iter().filter(|((replica, _), entry)| {
            replica.app == app && entry.checkpoint.is_some() && !self.mandates.contains_key(replica)
        });
        let returned =
            Vec::from_iter(with_checkpoint.map(|((replica, _), it)| (replica.clone(), it.mandate)));
        for (replica, mandate) in returned {
            self.handle_recall(now, from, (home, mandate), &replica, &Extensions::NONE, out);
        }
    }
}
