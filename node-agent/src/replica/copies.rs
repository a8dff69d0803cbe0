//! The copies of one replica on a node. There is one, or two while an update overlaps.

use std::collections::BTreeMap;

use codeco_placement::node_sharing::NodeSharing;
use codeco_protocol::ids::ReplicaId;
use codeco_protocol::token::Token;
use codeco_protocol::workload::Workload;

use super::{StartError, StopError};

pub(crate) type CopyId = (ReplicaId, Token);

pub(crate) fn id_of(workload: &Workload) -> CopyId {
    (workload.replica.clone(), workload.token)
}

/// Returns the values for the copies of one replica, the oldest first.
pub(crate) fn of<'a, V>(
    copies: &'a BTreeMap<CopyId, V>,
    replica: &ReplicaId,
) -> impl Iterator<Item = (Token, &'a V)> {
    let from = copies.range((replica.clone(), Token::default())..);
    from.take_while(move |((other, _), _)| other == replica).map(|((_, token), value)| (*token, value))
}

fn may_share(copy: &Workload) -> bool {
    NodeSharing::of(&copy.spec) != NodeSharing::Never
}

/// Checks that `copy` may run beside `other`, another copy of its replica.
pub(crate) fn check_beside(copy: &Workload, other: &Workload) -> Result<(), StartError> {
    let replica = copy.replica.clone();
    if copy.spec.generation != other.spec.generation && may_share(copy) && may_share(other) {
        Ok(())
    } else if other.token > copy.token {
        Err(StartError::Stale { replica, known: Box::new(other.token) })
    } else {
        Err(StartError::StillRunning { replica, running: Box::new(other.token) })
    }
}

/// Returns the one of a replica's copies that an order to stop `token` is for. An older copy stops too, unless it may
/// be the one that serves during an update.
pub(crate) fn to_stop<'a>(
    copies: impl Iterator<Item = &'a Workload>,
    token: Token,
) -> Result<Option<CopyId>, StopError> {
    match copies.max_by_key(|copy| (copy.token == token, copy.token)) {
        Some(copy) if copy.token > token => {
            Err(StopError::Stale { replica: copy.replica.clone(), running: Box::new(copy.token) })
        }
        Some(copy) if copy.token == token || !may_share(copy) => Ok(Some(id_of(copy))),
        _ => Ok(None),
    }
}
