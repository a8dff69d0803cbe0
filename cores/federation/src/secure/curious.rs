//! A summer that uses all that it has seen to get at single updates.

use super::member::{pair_sign, roster_digest};
use super::primitives::{Secret, public_key, shared_key};
use super::shamir::join;
use super::vector::{Sign, add_mask};
use crate::messages::{Answer, Seat, SignedKeys};

/// Takes the answers of each seat. Returns each masked update as it was sent, and without every mask whose secret
/// the revealed shares give.
pub(crate) fn strip_known_masks(roster: &[SignedKeys], answers: &[&[Answer]]) -> Vec<(Vec<u32>, Vec<u32>)> {
    let secret_of = |seat: Seat| {
        let share = |(holder, answers): (Seat, &&[Answer])| {
            answers.iter().find_map(|answer| match answer {
                Answer::Revealed(shares) => Some((holder, shares.iter().find(|(of, _)| *of == seat)?.1)),
                _ => None,
            })
        };
        join(&(0..).zip(answers).filter_map(share).collect::<Vec<_>>())
    };
    let secrets: Vec<Secret> = (0..).take(roster.len()).map(secret_of).collect();
    let is_key = |seat: usize| public_key(&secrets[seat]) == Some(roster[seat].masking);
    let strip = |seat: usize| {
        let sent =
            answers[seat].iter().find_map(|it| if let Answer::Masked(it) = it { Some(it) } else { None })?;
        let mut stripped = sent.clone();
        if !is_key(seat) {
            add_mask(&mut stripped, Sign::Minus, &secrets[seat])?;
        }
        for other in (0..roster.len()).filter(|other| *other != seat && (is_key(seat) || is_key(*other))) {
            let (known, unknown) = if is_key(seat) { (seat, other) } else { (other, seat) };
            let seed = shared_key(&secrets[known], &roster[unknown].masking, &roster_digest(roster))?;
            add_mask(&mut stripped, pair_sign(other.try_into().ok()?, seat.try_into().ok()?), &seed)?;
        }
        Some((sent.clone(), stripped))
    };
    (0..roster.len()).filter_map(strip).collect()
}
