//! Kinds and fields that were added to control messages after 0.2.0. A receiver skips those that it does not
//! know, and keeps the rest of the message and its batch.

use bincode::de::Decoder;
use bincode::de::read::Reader as _;
use bincode::error::DecodeError;
use bincode::{Decode, Encode};

use super::{Addressee, ControlMessage};
use crate::extension::{Extension, Extensions, numbers};

/// The added kinds that this version knows, by [number](crate::extension::numbers), with their addressees.
const KINDS: &[(u16, Addressee)] = &[
    (numbers::NAME_OFFERED, Addressee::Home),
    (numbers::NAME_KEPT, Addressee::Home),
    (numbers::SUCCESSOR, Addressee::Lead),
    (numbers::RESIGNED, Addressee::Lead),
    (numbers::FETCH_IMAGES, Addressee::Ledger),
    (numbers::IMAGES_STATE, Addressee::Lead),
    (numbers::UPDATE_IN_PLACE, Addressee::Ledger),
    (numbers::UPDATED_IN_PLACE, Addressee::Lead),
];
/// The added fields that this version knows, by number.
const FIELDS: &[u16] = &[
    numbers::ROLLBACK,
    numbers::RUN_PROGRESS,
    numbers::AFTER_RUN,
    numbers::WAITS_FOR,
    numbers::LAST_REJECTION,
    numbers::FALLBACK_VERSION,
    numbers::NEEDED_CLAIMS,
    numbers::NEEDED_PORTS,
    numbers::PROMISES,
    numbers::BID_USAGE,
    numbers::GROW_FOR,
    numbers::MAY_GROW,
    numbers::VOTE_SPAN,
    numbers::NEEDED_SOURCES,
    numbers::WITHOUT_SOURCE,
    numbers::SERVED_SOURCE,
    numbers::RANGE_TERMS,
    numbers::RANGE_REPORT,
    numbers::SPARES,
    numbers::IN_PLACE_VERSION,
    numbers::IN_PLACE_DIGEST,
];

/// Number of the variants of [`ControlMessage`] that 0.2.0 has. They come first, and only they take fields.
const PLAIN_VARIANTS: u8 = 33;

/// A message of a plain kind with added fields; see [`ControlMessage::with_fields`].
#[derive(Debug, Clone, PartialEq, Encode)]
pub struct Extended {
    message: Box<ControlMessage>,
    fields: Extensions,
}

impl<Context> Decode<Context> for Extended {
    fn decode<D: Decoder<Context = Context>>(decoder: &mut D) -> Result<Self, DecodeError> {
        // Without this check a sender could nest messages until the decoder's stack overflows.
        if !matches!(decoder.reader().peek_read(1), Some([variant]) if *variant < PLAIN_VARIANTS) {
            return Err(DecodeError::Other("fields on a message that takes none"));
        }
        Ok(Self { message: Decode::decode(decoder)?, fields: Decode::decode(decoder)? })
    }
}

bincode::impl_borrow_decode!(Extended);

/// Returns the addressee of an added kind.
pub(super) fn addressee_of(kind: &Extension) -> Addressee {
    let known = KINDS.iter().find(|(number, _)| *number == kind.number);
    known.map_or(Addressee::Nobody, |(_, addressee)| *addressee)
}

impl ControlMessage {
    /// Gives the message added fields, in place of those that it had. It must stay correct without them,
    /// because older members read only the rest.
    ///
    /// # Panics
    /// For an added kind, whose content takes new fields itself.
    #[must_use]
    pub fn with_fields(self, fields: Extensions) -> Self {
        assert!(!matches!(self, Self::Extension(_)), "an added kind has its fields in its content");
        let (message, _) = self.into_parts();
        if fields.is_empty() {
            message
        } else {
            Self::Extended(Extended { message: Box::new(message), fields })
        }
    }

    /// Splits the message from its added fields.
    #[must_use]
    pub fn into_parts(self) -> (Self, Extensions) {
        match self {
            Self::Extended(Extended { message, fields }) => (*message, fields),
            message => (message, Extensions::NONE),
        }
    }

    /// Returns the message without its added fields.
    #[must_use]
    pub fn plain(&self) -> &Self {
        match self {
            Self::Extended(extended) => &extended.message,
            message => message,
        }
    }

    /// Returns the part of a received message that this version knows, and adds the number of unknown kinds
    /// and fields to `skipped`.
    #[must_use]
    pub fn known_part(self, skipped: &mut u64) -> Option<Self> {
        match self {
            Self::Extension(kind) if addressee_of(&kind) == Addressee::Nobody => {
                *skipped += 1;
                None
            }
            Self::Extended(Extended { message, mut fields }) => {
                fields.retain(|field| {
                    let is_known = FIELDS.contains(&field.number);
                    *skipped += u64::from(!is_known);
                    is_known
                });
                Some(message.with_fields(fields))
            }
            message => Some(message),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::AppUid;
    use crate::messages::ControlBatch;
    use crate::token::{Epoch, Term};
    use crate::wire::WireMessage as _;

    fn unknown() -> Extension {
        Extension { number: numbers::UNASSIGNED, bytes: vec![1, 2, 3].into() }
    }

    fn with_unknown_field(message: ControlMessage) -> ControlMessage {
        let mut fields = Extensions::NONE;
        fields.insert(unknown()).unwrap();
        message.with_fields(fields)
    }

    fn body_of(messages: &[ControlMessage]) -> Vec<u8> {
        ControlBatch { messages: messages.to_vec() }.to_body().unwrap()
    }

    /// The last of the plain variants.
    fn take_over() -> ControlMessage {
        ControlMessage::TakeOver { app: AppUid(1), epoch: Epoch::default() }
    }

    fn batch_of_a_later_version() -> [ControlMessage; 3] {
        let fence = ControlMessage::Fence { term: Term::default() };
        [ControlMessage::Extension(unknown()), with_unknown_field(take_over()), fence]
    }

    #[test]
    fn unknown_kind_and_field_are_counted_and_the_rest_of_their_batch_arrives() {
        let sent = batch_of_a_later_version();
        let received = ControlBatch::from_body(&body_of(&sent)).unwrap().messages;
        assert_eq!(received, sent);
        let mut skipped = 0;
        let known: Vec<_> = received.into_iter().filter_map(|it| it.known_part(&mut skipped)).collect();
        assert_eq!(known, [take_over(), sent[2].clone()]);
        assert_eq!(skipped, 2);
    }

    #[test]
    fn added_variants_follow_the_plain_ones() {
        // A body is the number of messages, then the first one's variant.
        let variant = |message| body_of(&[message])[1];
        assert_eq!(variant(take_over()), PLAIN_VARIANTS - 1);
        assert_eq!(variant(ControlMessage::Extension(unknown())), PLAIN_VARIANTS);
        assert_eq!(variant(with_unknown_field(take_over())), PLAIN_VARIANTS + 1);
    }

    #[test]
    fn nested_messages_are_refused() {
        let mut body = vec![PLAIN_VARIANTS + 1; 500_000];
        body[0] = 1;
        assert!(ControlBatch::from_body(&body).is_err());
    }
}
