//! Joint placement of communicating replicas that arrive together.
//!
//! Placed one by one, the first replica would take the place that is best for it alone and pull the others
//! after it. So each replica is placed again, given the tentative places of all others, until none moves.

/// Maximum number of rounds.
const ROUNDS_MAX: usize = 4;

/// Returns a place for each of `count` replicas: the `best` one, given the places of the others. A replica
/// for which `talks` is false has no channel to the others and is placed only once.
pub fn place_jointly<P: Copy + PartialEq>(
    count: usize,
    talks: impl Fn(usize) -> bool,
    mut best: impl FnMut(usize, &[Option<P>]) -> Option<P>,
) -> Vec<Option<P>> {
    let mut places = vec![None; count];
    for time in 0..ROUNDS_MAX {
        let mut is_settled = true;
        for at in (0..count).filter(|at| time == 0 || talks(*at)) {
            let before = places[at].take();
            places[at] = best(at, &places);
            is_settled &= places[at] == before;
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
    fn first_follows_the_others_if_they_cannot_come_to_it() {
        // The first prefers place 0 as long as it is alone. The second fits in place 1 only.
        let best = |at: usize, places: &[Option<u32>]| if at == 1 { Some(1) } else { places[1].or(Some(0)) };
        assert_eq!(place_jointly(2, |_| true, best), [Some(1), Some(1)]);
        assert_eq!(place_jointly(2, |_| false, best), [Some(0), Some(1)]);
    }

    #[test]
    fn those_that_never_agree_are_left_where_they_are_in_the_end() {
        let mut looks = 0;
        let places = place_jointly(
            1,
            |_| true,
            |_, _: &[Option<usize>]| {
                looks += 1;
                Some(looks)
            },
        );
        assert_eq!(places, [Some(ROUNDS_MAX)]);
    }
}
