//! Parses Kubernetes quantities (`500m`, `128Mi`, `1e6`) and durations (`10s`, `10e-3`) into this crate's
//! units.
//!
//! Uses exact integer arithmetic and rounds up, so that a request never shrinks.
//! Grammar: <https://kubernetes.io/docs/reference/kubernetes-api/common-definitions/quantity/>.

use crate::units::{BitsPerSecond, Bytes, Micros, MilliCpu};

/// Longest text accepted as a quantity.
pub const QUANTITY_LEN_MAX: usize = 64;

/// Maximum number of significant digits, so that the product with the largest suffix (`Ei`) fits in 128 bits.
const DIGITS_MAX: usize = 20;

/// The reason why a quantity is invalid.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum QuantityProblem {
    /// Not a number with a known suffix; also NaN and infinities.
    Malformed,
    /// Below zero.
    Negative,
    /// Overflows 64 bits in the target unit.
    TooLarge,
    /// A delay such as `5m`: Kubernetes reads thousandths, people mean minutes.
    Ambiguous,
}

/// Error for a string that is not a valid quantity of the requested kind.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("found {found:?}, expected {expected}")]
pub struct QuantityError {
    /// The input, truncated to [`QUANTITY_LEN_MAX`] characters.
    pub found: String,
    /// Description of a valid value.
    pub expected: String,
    /// Class of the error.
    pub problem: QuantityProblem,
}

/// A unit that can be read from a manifest.
pub trait Quantity: Sized {
    /// Description of a valid value, for error messages.
    const EXPECTED: &'static str;

    /// Reads a quantity and rounds up to this unit.
    ///
    /// # Errors
    /// Returns a [`QuantityError`] with the input and a description of a valid value.
    fn parse_quantity(text: &str) -> Result<Self, QuantityError>;

    /// Suggests a correction for rejected input.
    #[must_use]
    fn hint(_text: &str) -> Option<String> {
        None
    }
}

impl Quantity for MilliCpu {
    const EXPECTED: &'static str = "a quantity such as 500m or 2";
    fn parse_quantity(text: &str) -> Result<Self, QuantityError> {
        // The last argument is the power of ten of the target unit: 10³ millicores to a core.
        scaled(text, kubernetes_suffix, 3).map(Self).map_err(|p| error(text, Self::EXPECTED, p))
    }
}

impl Quantity for Bytes {
    const EXPECTED: &'static str = "a quantity such as 128Mi or 1G";
    fn parse_quantity(text: &str) -> Result<Self, QuantityError> {
        scaled(text, kubernetes_suffix, 0).map(Self).map_err(|p| error(text, Self::EXPECTED, p))
    }

    /// Suggests `128Mi` for `128MB` or `128 MiB`. These cannot be accepted, because the string is passed on
    /// to Kubernetes, which would reject it.
    fn hint(text: &str) -> Option<String> {
        let (number, unit) = text.split_at(text.find(|c: char| !c.is_ascii_digit() && c != '.')?);
        let unit_prefix = unit.trim().chars().next()?.to_ascii_uppercase();
        let meant = format!("{number}{unit_prefix}i");
        Self::parse_quantity(&meant).is_ok().then(|| format!("did you mean {meant}?"))
    }
}

impl Quantity for BitsPerSecond {
    const EXPECTED: &'static str = "bits per second such as 5M or 250k";
    fn parse_quantity(text: &str) -> Result<Self, QuantityError> {
        scaled(text, rate_suffix, 0).map(Self).map_err(|p| error(text, Self::EXPECTED, p))
    }
}

impl Quantity for Micros {
    const EXPECTED: &'static str = "a span of time such as 250ms, 10s or 10e-3 (seconds when bare)";
    fn parse_quantity(text: &str) -> Result<Self, QuantityError> {
        parse_duration(text).map(Self).map_err(|p| error(text, Self::EXPECTED, p))
    }
}

/// A time in the settings of a channel. The published examples write these as quantities, in which `m` is a
/// thousandth, so a lone `m` is refused.
pub(super) struct ChannelTime;

impl Quantity for ChannelTime {
    const EXPECTED: &'static str = Micros::EXPECTED;
    fn parse_quantity(text: &str) -> Result<Self, QuantityError> {
        if text.ends_with('m') && scaled(text, time_suffix, 6).is_ok() {
            return Err(error(text, Self::EXPECTED, QuantityProblem::Ambiguous));
        }
        Micros::parse_quantity(text).map(|_| Self)
    }
}

/// Parses a count (of an extended resource) written as a quantity.
///
/// # Errors
/// [`QuantityError`] as for every quantity.
pub fn parse_count(text: &str) -> Result<u64, QuantityError> {
    scaled(text, kubernetes_suffix, 0).map_err(|p| error(text, "a whole number such as 1", p))
}

/// Returns a warning for a bandwidth such as `100m`, which means 0.1 bit/s.
#[must_use]
pub fn milli_bandwidth_warning(text: &str) -> Option<String> {
    let number = text.strip_suffix('m')?;
    let parsed = BitsPerSecond::parse_quantity(text).ok()?;
    Some(format!("{text} is {parsed}: m is a thousandth; did you mean {number}M?"))
}

/// Parses a duration as Go does (`90s`, `1h30m`), and also with `d`, `min`, or as a bare number of seconds.
fn parse_duration(text: &str) -> Result<u64, QuantityProblem> {
    // Try the text as one number with a unit first, then as a sum of such parts. A second has 10⁶ µs.
    let single = scaled(text, time_suffix, 6);
    if single != Err(QuantityProblem::Malformed) || text.len() > QUANTITY_LEN_MAX {
        return single;
    }
    let is_number = |c: char| c.is_ascii_digit() || c == '.';
    let (mut rest, mut sum) = (text, 0_u64);
    while !rest.is_empty() {
        let unit_start = rest.find(|c| !is_number(c)).ok_or(QuantityProblem::Malformed)?;
        let end = rest[unit_start..].find(is_number).map_or(rest.len(), |len| unit_start + len);
        let suffix_of = |suffix: &str| match suffix.trim() {
            "" => Err(QuantityProblem::Malformed),
            suffix => time_suffix(suffix),
        };
        sum = sum.checked_add(scaled(&rest[..end], suffix_of, 6)?).ok_or(QuantityProblem::TooLarge)?;
        rest = &rest[end..];
    }
    if text.is_empty() { single } else { Ok(sum) }
}

fn error(text: &str, expected: &str, problem: QuantityProblem) -> QuantityError {
    let expected = match problem {
        QuantityProblem::Malformed => expected.to_owned(),
        QuantityProblem::Negative => format!("{expected}, not below zero"),
        QuantityProblem::TooLarge => format!("{expected}, small enough for 64 bits"),
        QuantityProblem::Ambiguous => {
            format!("{expected}; \"m\" is ambiguous here: write ms for milliseconds or min for minutes")
        }
    };
    QuantityError { found: text.chars().take(QUANTITY_LEN_MAX).collect(), expected, problem }
}

/// The multiplier of a suffix: `factor · 2^shift · 10^exponent`.
#[derive(Clone, Copy)]
struct Scale {
    factor: u32,
    shift: u32,
    exponent: i32,
}

const fn decimal(exponent: i32) -> Scale {
    Scale { factor: 1, shift: 0, exponent }
}

const fn binary(shift: u32) -> Scale {
    Scale { factor: 1, shift, exponent: 0 }
}

fn kubernetes_suffix(suffix: &str) -> Result<Scale, QuantityProblem> {
    Ok(match suffix {
        "n" => decimal(-9),
        "u" => decimal(-6),
        "m" => decimal(-3),
        "" => decimal(0),
        "k" => decimal(3),
        "M" => decimal(6),
        "G" => decimal(9),
        "T" => decimal(12),
        "P" => decimal(15),
        "E" => decimal(18),
        "Ki" => binary(10),
        "Mi" => binary(20),
        "Gi" => binary(30),
        "Ti" => binary(40),
        "Pi" => binary(50),
        "Ei" => binary(60),
        _ => return Err(QuantityProblem::Malformed),
    })
}

/// Accepts Kubernetes' suffixes and the units that users and `codeco describe` write: `Mbit/s`, `Mbps`.
/// `MB/s` is refused, because it means bytes.
fn rate_suffix(suffix: &str) -> Result<Scale, QuantityProblem> {
    let suffix = suffix.trim_start();
    match ["bit/s", "bps", "b/s", "bit"].iter().find_map(|unit| suffix.strip_suffix(unit)) {
        Some("k" | "K") => kubernetes_suffix("k"),
        // Fold to Kubernetes' spelling: `m` to `M`, `mi` to `Mi`.
        Some(prefix) => kubernetes_suffix(&prefix.to_uppercase().replace('I', "i")),
        None => kubernetes_suffix(suffix),
    }
}

fn time_suffix(suffix: &str) -> Result<Scale, QuantityProblem> {
    Ok(match suffix.trim_start() {
        "ns" => decimal(-9),
        "us" | "µs" | "μs" => decimal(-6),
        "ms" => decimal(-3),
        "" | "s" => decimal(0),
        "m" | "min" => Scale { factor: 60, shift: 0, exponent: 0 },
        "h" => Scale { factor: 3_600, shift: 0, exponent: 0 },
        "d" => Scale { factor: 86_400, shift: 0, exponent: 0 },
        _ => return Err(QuantityProblem::Malformed),
    })
}

/// Returns the number in `text` times its suffix times `10^unit_exponent`, rounded up.
fn scaled(
    text: &str,
    suffix_of: fn(&str) -> Result<Scale, QuantityProblem>,
    unit_exponent: i32,
) -> Result<u64, QuantityProblem> {
    use QuantityProblem::{Malformed, Negative, TooLarge};
    if text.len() > QUANTITY_LEN_MAX {
        return Err(Malformed);
    }
    let (negative, rest) = match text.as_bytes().first() {
        Some(b'-') => (true, &text[1..]),
        Some(b'+') => (false, &text[1..]),
        _ => (false, text),
    };
    let end = rest.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(rest.len());
    let (number, tail) = rest.split_at(end);
    let (mantissa, decimals) = mantissa(number)?;
    let (power, suffix) = exponent(tail)?;
    let scale = suffix_of(suffix)?;
    if negative {
        return Err(Negative);
    }
    if mantissa == 0 {
        return Ok(0);
    }
    // The product fits in 128 bits: the mantissa has at most 67 bits, and its multiplier is at most 2⁶⁰.
    let product =
        mantissa.checked_mul(u128::from(scale.factor)).and_then(|m| m.checked_mul(1_u128 << scale.shift));
    let product = product.ok_or(TooLarge)?;
    let exponent = power + scale.exponent + unit_exponent - decimals;
    let ten_to = |n: u32| 10_u128.checked_pow(n);
    let value = if exponent >= 0 {
        ten_to(exponent.unsigned_abs()).and_then(|p| product.checked_mul(p)).ok_or(TooLarge)?
    } else {
        // If the divisor exceeds 128 bits, the quotient is a positive fraction and rounds up to one.
        ten_to(exponent.unsigned_abs()).map_or(1, |p| product.div_ceil(p))
    };
    u64::try_from(value).map_err(|_| TooLarge)
}

/// Returns the digits as an integer, and the number of digits after the decimal point.
fn mantissa(number: &str) -> Result<(u128, i32), QuantityProblem> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    if fraction.contains('.') || (whole.is_empty() && fraction.is_empty()) {
        return Err(QuantityProblem::Malformed);
    }
    let fraction = fraction.trim_end_matches('0');
    let digits = format!("{whole}{fraction}");
    let digits = digits.trim_start_matches('0');
    if digits.is_empty() {
        return Ok((0, 0));
    }
    if digits.len() > DIGITS_MAX {
        return Err(QuantityProblem::TooLarge);
    }
    let value = digits.parse().map_err(|_| QuantityProblem::Malformed)?;
    let decimals = i32::try_from(fraction.len()).map_err(|_| QuantityProblem::Malformed)?;
    Ok((value, decimals))
}

/// Splits an exponent (`e-3`, `E6`) off the text after the digits. `E` and `Ei` alone are suffixes. A unit
/// may follow an exponent only in durations (`10e-3s`); the suffix tables enforce that.
fn exponent(tail: &str) -> Result<(i32, &str), QuantityProblem> {
    let Some(after) = tail.strip_prefix(['e', 'E']) else { return Ok((0, tail)) };
    let sign_len = usize::from(after.starts_with(['+', '-']));
    let digit_count = after[sign_len..].find(|c: char| !c.is_ascii_digit()).unwrap_or(after.len() - sign_len);
    if digit_count == 0 {
        return Ok((0, tail));
    }
    let end = sign_len + digit_count;
    let power: i32 = after[..end].parse().map_err(|_| QuantityProblem::TooLarge)?;
    if power.abs() > 1_000 {
        return Err(if power > 0 { QuantityProblem::TooLarge } else { QuantityProblem::Malformed });
    }
    // Kubernetes allows an exponent or a suffix, never both. In durations a time unit may follow.
    let suffix = &after[end..];
    if matches!(suffix, "" | "s" | "ms" | "us" | "ns") {
        Ok((power, suffix))
    } else {
        Err(QuantityProblem::Malformed)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn cpu(text: &str) -> Result<u64, QuantityProblem> {
        MilliCpu::parse_quantity(text).map(|v| v.0).map_err(|e| e.problem)
    }
    fn bytes(text: &str) -> Result<u64, QuantityProblem> {
        Bytes::parse_quantity(text).map(|v| v.0).map_err(|e| e.problem)
    }
    fn micros(text: &str) -> Result<u64, QuantityProblem> {
        Micros::parse_quantity(text).map(|v| v.0).map_err(|e| e.problem)
    }

    #[test]
    fn quantity_of_each_kind_is_read_exactly() {
        for (text, milli) in [("500m", 500), ("2", 2_000), ("0.5", 500), (".5", 500), ("2.", 2_000), ("0", 0)]
        {
            assert_eq!(cpu(text), Ok(milli), "{text}");
        }
        for (text, want) in [
            ("128Mi", 128 << 20),
            ("1G", 1_000_000_000),
            ("1e6", 1_000_000),
            ("1E3", 1_000),
            ("1.5Ki", 1_536),
        ] {
            assert_eq!(bytes(text), Ok(want), "{text}");
        }
        assert_eq!(bytes("15Ei"), Ok(15 << 60));
        assert_eq!(BitsPerSecond::parse_quantity("5M"), Ok(BitsPerSecond(5_000_000)));
        for (text, want) in [
            ("10s", 10_000_000),
            ("250ms", 250_000),
            ("1", 1_000_000),
            ("10e-3", 10_000),
            ("2min", 120_000_000),
            ("1h", 3_600_000_000),
        ] {
            assert_eq!(micros(text), Ok(want), "{text}");
        }
    }

    #[test]
    fn quantity_accepts_everyday_units() {
        for text in ["100 Mbit/s", "100Mbps", "100 mbps", "100Mbit", "0.1 Gb/s", "100000 Kbps", "100 M"] {
            assert_eq!(BitsPerSecond::parse_quantity(text), Ok(BitsPerSecond(100_000_000)), "{text}");
        }
        for bytes in ["100 MB/s", "100MBps", "100MB"] {
            assert!(BitsPerSecond::parse_quantity(bytes).is_err(), "{bytes}");
        }
        for (text, seconds) in [("1m30s", 90), ("1h30m", 5_400), ("1 min 30 s", 90), ("2000 ms", 2)] {
            assert_eq!(micros(text), Ok(seconds * 1_000_000), "{text}");
        }
        for wrong in ["1m30", "1 30s", "", "s", "1h-30m", "1w"] {
            assert!(micros(wrong).is_err(), "{wrong}");
        }
        assert_eq!(
            ["128MB", "128 MiB", "128mb"].map(Bytes::hint),
            [(); 3].map(|()| Some("did you mean 128Mi?".into()))
        );
    }

    #[test]
    fn quantity_between_two_units_is_rounded_up() {
        assert_eq!(micros("1ns"), Ok(1));
        assert_eq!(cpu("1n"), Ok(1));
        assert_eq!(cpu("0.0001"), Ok(1));
        assert_eq!(cpu("1.0005"), Ok(1_001));
        assert_eq!(bytes("100m"), Ok(1));
        assert_eq!(bytes("1e-999"), Ok(1));
    }

    #[test]
    fn quantity_errors_are_classified() {
        use QuantityProblem::{Ambiguous, Malformed, Negative, TooLarge};
        for bad in
            ["", "lots", "NaN", "inf", "1 Gi", "1gi", "1.2.3", "--1", "e3", ".", "1e", "1e3Mi", "٣", "0x10"]
        {
            assert_eq!(cpu(bad), Err(Malformed), "{bad}");
        }
        assert_eq!(cpu(&"1".repeat(65)), Err(Malformed));
        assert_eq!(cpu("-1"), Err(Negative));
        for big in ["16Ei", "1e30", "99999999999999999999", "123456789012345678901", "1e99999999999"] {
            assert_eq!(bytes(big), Err(TooLarge), "{big}");
        }
        let of_channel = |text: &str| ChannelTime::parse_quantity(text).err().map(|error| error.problem);
        assert_eq!(
            ["5m", "5 m", "5ms", "1h5m"].map(of_channel),
            [Some(Ambiguous), Some(Ambiguous), None, None]
        );
        assert_eq!(bytes("18446744073709551615"), Ok(u64::MAX));
    }

    #[test]
    fn quantity_error_says_what_was_found_and_expected() {
        let error = MilliCpu::parse_quantity("lots").unwrap_err();
        assert_eq!(error.to_string(), "found \"lots\", expected a quantity such as 500m or 2");
    }

    proptest! {
        #[test]
        fn quantity_of_any_text_never_panics(text in "\\PC{0,70}") {
            let _ = (cpu(&text), bytes(&text), micros(&text), parse_count(&text));
        }

        #[test]
        fn quantity_in_millicores_is_exact(n in 0_u64..=u64::MAX / 1_000) {
            prop_assert_eq!(cpu(&format!("{n}m")), Ok(n));
            prop_assert_eq!(cpu(&n.to_string()), Ok(n * 1_000));
        }
    }
}
