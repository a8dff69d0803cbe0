//! The control messages that released versions can decode. One that they cannot costs them its whole batch.

use crate::messages::ControlMessage;

/// Returns `true` if 0.1.0 cannot decode this message, so that it needs a batch apart from the others.
#[must_use]
pub fn is_unknown_to_0_1_0(message: &ControlMessage) -> bool {
    use ControlMessage as M;
    matches!(message, M::Holds { .. } | M::RequestBackup { .. } | M::BackupReply { .. } | M::TakeOver { .. })
}

/// Returns the part of a message that 0.2.0 can decode: no added field, and nothing of an added kind.
#[must_use]
pub fn for_0_2_0(message: ControlMessage) -> Option<ControlMessage> {
    match message {
        ControlMessage::Extension(_) => None,
        message => Some(message.into_parts().0),
    }
}
