//! Serial numbers read from certificates.

use codeco_protocol::serial::Serial;
use x509_parser::prelude::{FromDer, X509Certificate};

use super::spiffe::SpiffeError;

/// Reads the serial number of a DER certificate.
///
/// # Errors
/// [`SpiffeError::Certificate`] if the certificate cannot be parsed, or its serial number exceeds 16
/// bytes.
pub fn serial_of(certificate: &[u8]) -> Result<Serial, SpiffeError> {
    let (_, parsed) = X509Certificate::from_der(certificate)
        .map_err(|e| SpiffeError::Certificate { detail: e.to_string() })?;
    serial_of_parsed(&parsed)
}

pub(super) fn serial_of_parsed(parsed: &X509Certificate<'_>) -> Result<Serial, SpiffeError> {
    let raw = parsed.raw_serial();
    if raw.len() > 16 {
        let detail = format!("its serial number has {} bytes, at most 16 were expected", raw.len());
        return Err(SpiffeError::Certificate { detail });
    }
    Ok(Serial(raw.iter().fold(0, |number, byte| number << 8 | u128::from(*byte))))
}
