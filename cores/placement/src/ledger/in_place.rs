//! In-place updates on a node; see [`codeco_protocol::in_place`]. The copy keeps its token and its phase, and its
//! runtime is not told.

use codeco_protocol::extension::Extension;
use codeco_protocol::ids::MemberId;
use codeco_protocol::in_place::{InPlaceParts, UpdateInPlace, UpdatedInPlace};
use codeco_protocol::messages::ControlMessage;

use super::{Entry, Ledger, LedgerOutput, LedgerRecord};
use crate::extensions::ExtensionChange;

impl Entry {
    /// Replays an `Extended` record. An update becomes part of the specification, and so of every later snapshot.
    pub(super) fn replay_extension(&mut self, change: &ExtensionChange) {
        if let ExtensionChange::Set { extension, .. } = change
            && let Ok(Some(parts)) = extension.get::<InPlaceParts>()
            && let Some(spec) = &mut self.spec
        {
            spec.set_in_place_parts(parts);
        } else {
            self.extensions.apply(change);
        }
    }
}

impl Ledger {
    pub(super) fn handle_update(
        &mut self,
        from: MemberId,
        update: UpdateInPlace,
        out: &mut Vec<LedgerOutput>,
    ) {
        let UpdateInPlace { copy, parts } = update;
        let Some((replica, token)) = copy.read() else { return };
        let Some(entry) = self.entries.of_copy_mut(&replica, token) else { return };
        let Some((_, _, spec)) = entry.copy().filter(|(held, ..)| *held == token) else { return };
        let known = spec.in_place_version();
        if known < parts.version {
            // A repeated `Committed` record would cancel the end of a job, which would then run again.
            let change = ExtensionChange::Set { key: String::new(), extension: Extension::of(&parts) };
            entry.replay_extension(&change);
            out.push(LedgerOutput::Journal(LedgerRecord::Extended { copy: Some((replica, token)), change }));
        }
        let answer = UpdatedInPlace { copy, version: known.max(parts.version) };
        out.push(LedgerOutput::Send { to: from, message: ControlMessage::Extension(Extension::of(&answer)) });
    }
}
