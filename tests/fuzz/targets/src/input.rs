//! Splits fuzz input into values, and builds seeds (valid starting inputs) in the same format. Every byte
//! string is a valid input. A wire target decodes one frame, which is an envelope (kind and length) followed
//! by a message body.

use std::fmt::Debug;

use codeco_protocol::wire::{self, ENVELOPE_LEN, WireMessage};

/// First byte of a wire target's input if the rest is a whole frame.
pub(crate) const WHOLE_FRAME: u8 = 0;
/// First byte of a wire target's input if the rest is a message body, which then gets a valid envelope.
pub(crate) const BODY_ONLY: u8 = 1;

/// The unread part of a fuzz input.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Input<'a>(&'a [u8]);

impl<'a> Input<'a> {
    /// Starts reading at the beginning of `data`.
    #[must_use]
    pub(crate) fn new(data: &'a [u8]) -> Self {
        Self(data)
    }

    /// Returns `true` if the input is used up.
    #[must_use]
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Reads one byte, or zero if the input is used up.
    pub(crate) fn byte(&mut self) -> u8 {
        self.0.split_off_first().copied().unwrap_or(0)
    }

    /// Reads two bytes, little endian.
    pub(crate) fn read_u16(&mut self) -> u16 {
        u16::from_le_bytes([self.byte(), self.byte()])
    }

    /// Reads a length-prefixed piece, cut short at the end of the input.
    pub(crate) fn piece(&mut self) -> &'a [u8] {
        let len = usize::from(self.read_u16()).min(self.0.len());
        let (piece, rest) = self.0.split_at(len);
        self.0 = rest;
        piece
    }

    /// Reads the rest of the input.
    pub(crate) fn rest(&mut self) -> &'a [u8] {
        std::mem::take(&mut self.0)
    }
}

/// Builds a seed in the format that `Input` reads.
#[derive(Debug, Clone, Default)]
pub(crate) struct Seed(pub(crate) Vec<u8>);

impl Seed {
    /// Appends one byte.
    #[must_use]
    pub(crate) fn byte(mut self, byte: u8) -> Self {
        self.0.push(byte);
        self
    }

    /// Appends two bytes, little endian.
    #[must_use]
    pub(crate) fn push_u16(mut self, value: u16) -> Self {
        self.0.extend(value.to_le_bytes());
        self
    }

    /// Appends a length-prefixed piece. A piece that is too long is replaced by an empty one.
    #[must_use]
    pub(crate) fn piece(self, piece: &[u8]) -> Self {
        let Ok(len) = u16::try_from(piece.len()) else { return self.push_u16(0) };
        let mut seed = self.push_u16(len);
        seed.0.extend(piece);
        seed
    }

    /// Appends a message as a piece, without its envelope (the frame header with kind and length).
    #[must_use]
    pub(crate) fn message<M: WireMessage>(self, message: &M) -> Self {
        self.piece(&body(message))
    }
}

/// Encodes a message without its envelope.
#[must_use]
pub(crate) fn body<M: WireMessage>(message: &M) -> Vec<u8> {
    wire::encode(message).map_or_default(|frame| frame[ENVELOPE_LEN..].to_vec())
}

/// Returns both forms of wire target input for a message: whole frame and body only.
#[must_use]
pub(crate) fn seeds_of<M: WireMessage>(message: &M) -> Vec<Vec<u8>> {
    let body = body(message);
    vec![[&[WHOLE_FRAME][..], &framed::<M>(&body)].concat(), [&[BODY_ONLY][..], &body].concat()]
}

/// Wraps a body in a valid envelope.
#[must_use]
pub(crate) fn framed<M: WireMessage>(body: &[u8]) -> Vec<u8> {
    let len = u32::try_from(body.len()).unwrap_or(u32::MAX);
    [&M::KIND.to_le_bytes()[..], &[0, 0], &len.to_le_bytes(), body].concat()
}

/// Decodes a wire target's input as a message of type `M`.
///
/// # Panics
/// If a decoded message cannot be encoded again, grows when encoded, or does not survive a round trip.
#[must_use]
pub(crate) fn read<M: WireMessage + Debug>(data: &[u8]) -> Option<M> {
    let (form, rest) = data.split_first()?;
    if *form == WHOLE_FRAME { read_frame(rest) } else { read_body(rest) }
}

/// Reads a message without its envelope; see [`read`].
#[must_use]
pub(crate) fn read_body<M: WireMessage + Debug>(body: &[u8]) -> Option<M> {
    read_frame(&framed::<M>(body))
}

/// Reads a whole frame; see [`read`].
///
/// # Panics
/// See [`read`].
#[must_use]
pub(crate) fn read_frame<M: WireMessage + Debug>(frame: &[u8]) -> Option<M> {
    let message: M = wire::decode(frame).ok()?;
    let encoded = match wire::encode(&message) {
        Ok(encoded) => encoded,
        Err(error) => panic!("a decoded message cannot be encoded: {error}: {message:?}"),
    };
    assert!(encoded.len() <= frame.len(), "{} bytes were read, {} are written", frame.len(), encoded.len());
    let reencoded = wire::decode::<M>(&encoded).and_then(|message| wire::encode(&message));
    // Compare bytes rather than values, because some messages contain floats.
    assert_eq!(reencoded.as_deref(), Ok(&encoded[..]), "a round trip changes the message: {message:?}");
    Some(message)
}

/// Extreme integers in bincode's variable-length encoding: `u128::MAX`, `u64::MAX`, `u64::MAX - 1`,
/// `u32::MAX` and `u16::MAX`.
const EXTREME_INTEGERS: [&[u8]; 5] = [
    &[0xfe, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff],
    &[0xfd, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff],
    &[0xfd, 0xfe, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff],
    &[0xfc, 0xff, 0xff, 0xff, 0xff],
    &[0xfb, 0xff, 0xff],
];

/// Length of an encoded integer that starts with this byte.
fn number_len(first: u8) -> usize {
    match first {
        0xfb => 3,
        0xfc => 5,
        0xfd => 9,
        0xfe => 17,
        _ => 1,
    }
}

/// Returns variants of a message with one integer set to an extreme value, as bodies without envelope.
/// Variants that no longer decode are left out.
#[must_use]
pub(crate) fn extremes<M: WireMessage>(message: &M) -> Vec<Vec<u8>> {
    let body = body(message);
    let mut variants = std::collections::BTreeSet::new();
    // Treat every byte as the start of an integer, and put in the largest extreme that still decodes.
    for offset in 0..body.len() {
        let end = (offset + number_len(body[offset])).min(body.len());
        for number in EXTREME_INTEGERS {
            let changed = [&body[..offset], number, &body[end..]].concat();
            if wire::decode::<M>(&framed::<M>(&changed)).is_ok() {
                variants.insert(changed);
                break;
            }
        }
        // Also try `u64::MAX - 1`, which overflows only at the second increment.
        let changed = [&body[..offset], EXTREME_INTEGERS[2], &body[end..]].concat();
        if wire::decode::<M>(&framed::<M>(&changed)).is_ok() {
            variants.insert(changed);
        }
    }
    variants.into_iter().collect()
}

/// Like `extremes`, but as inputs of a wire target.
#[must_use]
pub(crate) fn extremes_of<M: WireMessage>(message: &M) -> Vec<Vec<u8>> {
    extremes(message).into_iter().map(|body| [&[BODY_ONLY][..], &body].concat()).collect()
}
