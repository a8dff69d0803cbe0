//! Joint placement of communicating replicas that arrive together.
//!
//! Placed one by one, the first replica would take the place that is best for it alone and pull the others
//! after it. So each replica is placed again, given the tentative places of all others, until none moves.

/// Maximum number of rounds.
const ROUNDS_MAX: usize = 4;

/// Returns a place for each of `count` replicas. `best(replica, places)` chooses one, given the places of the
/// others. A replica for which `has_channel` is false does not depend on the others and is placed only once.
pub fn place_jointly<P: Copy + PartialEq>(
    count: usize,
    has_channel: impl Fn(usize) -> bool,
    mut best: impl FnMut(usize, &[Option<P>]) -> Option<P>,
) -> Vec<Option<P>> {
    let mut places = vec![None; count];
    for round in 0..ROUNDS_MAX {
        let mut is_settled = true;
        for replica in (0..count).filter(|replica| round == 0 || has_channel(*replica)) {
            let before = places[replica].take();
            places[replica] = best(replica, &places);
            is_settled &= places[replica] == before;
        }
        if is_settled {
            break;
        }
    }
    places
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_replica_follows_a_partner_that_cannot_move() {
        // Replica 1 fits only in place 1. Replica 0 joins it once it is placed, and takes place 0 until then.
        let best = |replica: usize, places: &[Option<u32>]| {
            if replica == 1 { Some(1) } else { places[1].or(Some(0)) }
        };
        assert_eq!(place_jointly(2, |_| true, best), [Some(1), Some(1)]);
        assert_eq!(place_jointly(2, |_| false, best), [Some(0), Some(1)]);
    }

    #[test]
    fn placement_that_never_settles_stops_after_the_last_round() {
        let mut calls = 0;
        // The single replica gets a new place in every round.
        let places = place_jointly(
            1,
            |_| true,
            |_, _: &[Option<usize>]| {
                calls += 1;
                Some(calls)
            },
        );
        assert_eq!(places, [Some(ROUNDS_MAX)]);
    }
}
