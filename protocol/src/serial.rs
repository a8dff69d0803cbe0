//! Serial numbers of certificates.

use std::fmt;
use std::str::FromStr;

use bincode::{Decode, Encode};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// Serial number of a certificate: 128 bits, of which 126 are random, written as 32 hexadecimal digits.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
pub struct Serial(pub u128);

/// Error from parsing a serial number.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{found:?} is not a serial number: expected 32 hexadecimal digits, as `codeco get certs` shows them")]
pub struct SerialError {
    /// The input, truncated to 80 characters.
    pub found: String,
}

impl fmt::Display for Serial {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&format!("{:032x}", self.0))
    }
}

impl fmt::Debug for Serial {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl FromStr for Serial {
    type Err = SerialError;

    fn from_str(text: &str) -> Result<Self, SerialError> {
        let bad = || SerialError { found: text.chars().take(80).collect() };
        let ok = text.len() == 32 && text.bytes().all(|b| b.is_ascii_hexdigit());
        if ok { u128::from_str_radix(text, 16).map(Self).map_err(|_| bad()) } else { Err(bad()) }
    }
}

impl Serialize for Serial {
    fn serialize<S: Serializer>(&self, s: S) -> Result<S::Ok, S::Error> {
        s.serialize_str(&self.to_string())
    }
}

impl<'de> Deserialize<'de> for Serial {
    fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        String::deserialize(d)?.parse().map_err(serde::de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn serial_round_trips_and_rejects_other_text() {
        let serial = Serial(0x4000_0000_0000_0000_0000_0000_0000_00ff);
        assert_eq!(serial.to_string().parse(), Ok(serial));
        for bad in ["", "ff", "+4000000000000000000000000000000", &"g".repeat(32), &"1".repeat(33)] {
            assert!(bad.parse::<Serial>().is_err(), "{bad}");
        }
    }
}
