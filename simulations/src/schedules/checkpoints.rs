//! The next `fence` copy gets the checkpoint of its predecessor. A simulated checkpoint is the text of its copy's token.

use std::collections::{BTreeMap, BTreeSet};

use codeco_protocol::checkpoint::Checkpoint;
use codeco_protocol::ids::ReplicaId;
use codeco_protocol::token::Token;

use crate::engine::exemption::Exemption;
use crate::engine::invariant::{Invariant, Violation, check_unless};
use crate::oracles::{Fate, Oracles};

#[derive(Debug, Default)]
pub(crate) struct Checkpoints {
    /// The copy that ran last, for each `fence` replica.
    last_run: BTreeMap<ReplicaId, Token>,
    /// Checkpoint references that leads have journalled.
    journalled_checkpoints: BTreeSet<(ReplicaId, String)>,
    /// For each replica, the last copy whose checkpoint a lead has acknowledged as permanently stored.
    acknowledged: BTreeMap<ReplicaId, Token>,
    /// The value of `acknowledged` when each copy was first committed. Checkpoints acknowledged later are for
    /// its successors.
    acknowledged_at_commit: BTreeMap<(ReplicaId, Token), Option<Token>>,
    /// The copy that writes each checkpoint reference.
    checkpoint_authors: BTreeMap<(ReplicaId, String), Token>,
}

impl Checkpoints {
    /// Records that a lead has journalled a copy's checkpoint, whose reference `text` is the copy's token.
    /// `given_to` is the copy that received it, or `None` if it is newly stored.
    ///
    /// A checkpoint that is given to its own author came late, so the next copy need not receive it. That
    /// holds even if an earlier lead had it in time, but failed before a majority stored it.
    pub(crate) fn on_checkpoint_journalled(
        &mut self,
        replica: &ReplicaId,
        text: &str,
        given_to: Option<Token>,
    ) {
        let reference = (replica.clone(), text.to_owned());
        if given_to.is_none() {
            self.journalled_checkpoints.insert(reference);
        } else if given_to.is_some_and(|next| next.to_string() == text) {
            self.journalled_checkpoints.remove(&reference);
        }
    }

    /// Records a lead's `Taken`: it has stored the checkpoint of `token`, or a later copy has made it obsolete.
    pub(crate) fn on_taken(&mut self, replica: &ReplicaId, token: Token) {
        let is_late = self.last_run.get(replica) > Some(&token);
        if !is_late && self.journalled_checkpoints.contains(&(replica.clone(), token.to_string())) {
            // An older copy may ask again, so keep the maximum.
            let last = self.acknowledged.entry(replica.clone()).or_insert(token);
            *last = token.max(*last);
        }
    }

    /// Records that a lead sends `Commit` for a copy, with the latest checkpoint that it knows.
    pub(crate) fn on_commit(&mut self, oracles: &Oracles, replica: &ReplicaId, token: Token) {
        let acknowledged = self
            .acknowledged
            .get(replica)
            .copied()
            // Two homes may each have assigned the replica, and the earlier assignment may be the one that stays.
            .filter(|author| author.epoch <= token.epoch)
            .filter(|author| !oracles.history.is(Fate::Lost, replica, author.mandate));
        self.acknowledged_at_commit.entry((replica.clone(), token)).or_insert(acknowledged);
    }

    /// Checks the checkpoint that a starting `fence` copy received. One marked fresh must come from the copy
    /// that ran last, and none may be older than the last one acknowledged before the commit.
    pub(crate) fn check_checkpoint(
        &mut self,
        replica: &ReplicaId,
        token: Token,
        checkpoint: Option<&Checkpoint>,
        exemption: Option<Exemption>,
    ) -> Result<(), Violation> {
        let previous = self.last_run.get(replica).map(Token::to_string);
        // A copy that starts under a replaced assignment is nobody's predecessor.
        if exemption.is_none() || self.last_run.get(replica) < Some(&token) {
            self.last_run.insert(replica.clone(), token);
        }
        let text = checkpoint.map(|checkpoint| checkpoint.reference.as_str());
        let is_fresh_flag_correct =
            checkpoint.is_none_or(|checkpoint| !checkpoint.fresh || text == previous.as_deref());
        check_unless(exemption, is_fresh_flag_correct, Invariant::HandOver, || {
            format!("{replica} {token} received {text:?} as fresh, but {previous:?} ran last")
        })?;
        self.checkpoint_authors.insert((replica.clone(), token.to_string()), token);
        let author = text.and_then(|text| self.checkpoint_authors.get(&(replica.clone(), text.to_owned())));
        let acknowledged =
            self.acknowledged_at_commit.get(&(replica.clone(), token)).and_then(Option::as_ref);
        // Its successors continue from this copy.
        if exemption.is_some() && author < acknowledged {
            self.acknowledged.remove(replica);
        }
        // `None` orders below any token: receiving no checkpoint is fine only if none was acknowledged.
        check_unless(exemption, author >= acknowledged, Invariant::HandOver, || {
            format!("{replica} {token} received {text:?}, but {acknowledged:?} left a newer checkpoint")
        })
    }
}
