//! Shamir's secret sharing («How to share a secret», 1979), byte by byte in the field of AES. aws-lc has none.

use super::primitives::{Entropy, Secret};
use crate::messages::Seat;

/// Multiplies modulo x⁸ + x⁴ + x³ + x + 1 (FIPS 197, section 4.2), without a branch or a table that depends on data.
fn multiply(mut left: u8, right: u8) -> u8 {
    let mut product = 0;
    for bit in 0..8 {
        product ^= left & ((right >> bit) & 1).wrapping_neg();
        left = (left << 1) ^ (0x1b & (left >> 7).wrapping_neg());
    }
    product
}

/// The field has 255 elements besides zero, so the power 254 is the inverse.
fn inverse(value: u8) -> u8 {
    (0..254).fold(1, |power, _| multiply(power, value))
}

/// The secret is the polynomial's value at zero, so no seat may get that point.
fn point(seat: Seat) -> u8 {
    seat + 1
}

/// Returns a share for each seat. Any `threshold` of them give the secret, and fewer tell nothing.
pub(super) fn split(secret: &Secret, seats: usize, threshold: usize, entropy: &mut Entropy) -> Vec<Secret> {
    let mut coefficients: Vec<Secret> = (1..threshold).map(|_| entropy.secret()).collect();
    coefficients.push(*secret);
    let share = |seat: Seat| {
        std::array::from_fn(|byte| {
            coefficients.iter().fold(0, |sum, coefficient| multiply(sum, point(seat)) ^ coefficient[byte])
        })
    };
    (0..).take(seats).map(share).collect()
}

/// Interpolates the secret from the shares of distinct seats.
pub(super) fn join(shares: &[(Seat, Secret)]) -> Secret {
    let mut secret = [0; 32];
    for (seat, share) in shares {
        let others = || shares.iter().filter(|(other, _)| other != seat).map(|(other, _)| point(*other));
        let denominator = others().fold(1, |product, other| multiply(product, other ^ point(*seat)));
        let weight = others().fold(inverse(denominator), multiply);
        secret.iter_mut().zip(share).for_each(|(byte, share)| *byte ^= multiply(weight, *share));
    }
    secret
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn product_is_that_of_the_standard() {
        assert_eq!(multiply(0x57, 0x83), 0xc1);
        assert!((1..=255).all(|value| multiply(value, inverse(value)) == 1));
    }

    #[test]
    fn every_set_of_enough_shares_gives_the_secret_and_no_smaller_one() {
        let mut entropy = Entropy::new([1; 32]);
        let secret = entropy.secret();
        let shares: Vec<(Seat, Secret)> = (0..).zip(split(&secret, 6, 4, &mut entropy)).collect();
        for set in 0_u8..64 {
            let some: Vec<_> = shares.iter().copied().filter(|(seat, _)| (set >> seat) & 1 == 1).collect();
            assert_eq!(join(&some) == secret, some.len() >= 4, "{set:06b}");
        }
    }
}
