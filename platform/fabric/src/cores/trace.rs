//! Logs each core's inputs and outputs at level `trace`.
//!
//! The lines have their own target, `codeco::core`: `CODECO_LOG=info,codeco::core=trace` enables only these.
//! While disabled, a line costs one filter check and nothing is formatted.
//!
//! `core` is `ledger`, `elector` (which contains the leader) or `home`, and `now` is the boot clock in
//! microseconds. Lines are truncated at 4,096 bytes. Commands, environments, pod specs, manifests and
//! checkpoints are omitted, because they may hold passwords.

use std::fmt::{self, Debug, Write as _};

use codeco_protocol::messages::ControlMessage;
use codeco_protocol::units::BootTime;

/// Log target of these lines.
const TARGET: &str = "codeco::core";
/// Maximum length of one logged input or output, in bytes.
const TEXT_BYTES_MAX: usize = 4_096;

/// Logs an input before the core handles it.
pub(super) fn log_input(core: &'static str, now: BootTime, input: &dyn Debug) {
    tracing::trace!(target: TARGET, core, now = now.0, input = %Excerpt(input));
}

/// Logs an output of a core.
pub(super) fn log_output(core: &'static str, now: BootTime, output: &dyn Debug) {
    tracing::trace!(target: TARGET, core, now = now.0, output = %Excerpt(output));
}

/// Returns the name of a control message's variant, or `Deliver` for the rare ones.
pub(super) fn kind_of(message: &ControlMessage) -> &'static str {
    use ControlMessage as M;
    match message.plain() {
        M::LeaseRequest { .. } => "LeaseRequest",
        M::LeaseGrant { .. } => "LeaseGrant",
        M::Fence { .. } => "Fence",
        M::Report { .. } => "Report",
        M::Reserve { .. } => "Reserve",
        M::Reserved { .. } => "Reserved",
        M::Commit { .. } => "Commit",
        M::Committed { .. } => "Committed",
        M::Close { .. } => "Close",
        M::Closed { .. } => "Closed",
        M::Stale { .. } => "Stale",
        M::Status { .. } => "Status",
        M::BidRequest { .. } => "BidRequest",
        M::Bid { .. } => "Bid",
        M::Offer { .. } => "Offer",
        M::Accepted { .. } => "Accepted",
        M::Declined { .. } => "Declined",
        M::Recall { .. } => "Recall",
        M::Returned { .. } => "Returned",
        M::LeadIs { .. } => "LeadIs",
        M::Election(_) => "Election",
        M::StoreBackup { .. } => "StoreBackup",
        _ => "Deliver",
    }
}

/// Displays the first [`TEXT_BYTES_MAX`] bytes of a value's `Debug` output.
struct Excerpt<'a>(&'a dyn Debug);

impl fmt::Display for Excerpt<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut writer = LimitedWriter { left: TEXT_BYTES_MAX, f };
        // If the underlying writer failed, the next write reports the error.
        match write!(writer, "{:?}", self.0) {
            Ok(()) => Ok(()),
            Err(fmt::Error) => f.write_str("… (cut)"),
        }
    }
}

/// A writer that fails once its limit is reached, which stops further formatting.
struct LimitedWriter<'a, 'b> {
    left: usize,
    f: &'a mut fmt::Formatter<'b>,
}

impl fmt::Write for LimitedWriter<'_, '_> {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        let end = text.floor_char_boundary(self.left);
        self.f.write_str(&text[..end])?;
        self.left -= end;
        if end < text.len() { Err(fmt::Error) } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn opaque_records_are_logged_as_length_and_checksum() {
        let logged = |bytes: &[u8]| Excerpt(&codeco_protocol::wire::Opaque(bytes.to_vec())).to_string();
        assert!(logged(b"hunter2").starts_with("(7 bytes, sum "), "{}", logged(b"hunter2"));
        assert_ne!(logged(b"hunter2"), logged(b"hunter3"));
    }

    #[test]
    fn text_is_truncated_at_a_character_boundary() {
        let text = |len: usize| Excerpt(&"ä".repeat(len)).to_string();
        assert_eq!(text(3), "\"äää\"");
        let cut = text(TEXT_BYTES_MAX);
        // The opening quote takes one byte and each "ä" two, so the last byte of the limit stays unused.
        let (kept, rest) = cut.split_at(TEXT_BYTES_MAX - 1);
        assert_eq!((kept.chars().filter(|c| *c == 'ä').count(), rest), ((TEXT_BYTES_MAX - 1) / 2, "… (cut)"));
    }
}
