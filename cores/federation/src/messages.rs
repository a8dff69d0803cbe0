//! The calls of a summer and the answers of a site. Their layout changes only with [`crate::PROTOCOL`].

use bincode::config::{Config, standard};
use bincode::{Decode, Encode};

use crate::model::SharedModel;
use crate::secure::{Secret, hash};

/// Maximum size of a decoded message, in bytes.
const MESSAGE_BYTES_MAX: usize = 64 << 10;

/// The position of a site in its cohort's roster.
pub(crate) type Seat = u8;

/// The subject of a round. Every site signs its keys for these terms, so all in a cohort train the same weights.
#[derive(Debug, Clone, PartialEq, Encode, Decode)]
pub struct Terms {
    /// A random number.
    pub id: u128,
    /// The group of clusters that learn together.
    pub group: String,
    /// Length of a load step, in milliseconds.
    pub step_ms: u32,
    /// The model to train, or in [`Call::Result`] the trained one.
    pub model: SharedModel,
}

impl Terms {
    pub(crate) fn digest(&self) -> Secret {
        hash(&[b"codeco federation terms 1", &encode(self)])
    }
}

/// A site's public keys for one round, bound to its identity.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct SignedKeys {
    /// The X25519 key to which shares are sealed.
    pub(crate) sealing: [u8; 32],
    /// The X25519 key from which pairwise masks come.
    pub(crate) masking: [u8; 32],
    pub(crate) chain: Vec<Vec<u8>>,
    pub(crate) signature: Vec<u8>,
}

/// A call of the summer.
#[derive(Debug, Clone, PartialEq, Encode, Decode)]
pub enum Call {
    /// Asks the site to train.
    Invite(Terms),
    /// Continues the round with this id.
    Step(u128, Step),
    /// Gives the site the round's model. Answered with a [`Vote`].
    Result(Terms),
}

/// The steps of a round after the invitation, in their order.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub enum Step {
    /// Asks if the training has ended. Answered with [`Answer::Training`] or [`Answer::Keys`].
    Poll,
    /// The site's cohort. Answered with [`Answer::Shares`].
    Roster(Vec<SignedKeys>),
    /// The shares that others have sealed for the site, by sender. Answered with [`Answer::Masked`].
    Shares(Vec<(Seat, Vec<u8>)>),
    /// The seats whose masked updates have arrived. Answered with [`Answer::Confirmed`].
    Survivors(Vec<Seat>),
    /// Their signatures of that list. Answered with [`Answer::Revealed`].
    Confirmations(Vec<(Seat, Vec<u8>)>),
}

/// An answer of a site.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub enum Answer {
    /// It is still training.
    Training,
    /// It has its update.
    Keys(SignedKeys),
    /// Shares of its two secrets, sealed for each other seat.
    Shares(Vec<(Seat, Vec<u8>)>),
    /// Its update under all its masks.
    Masked(Vec<u32>),
    /// Its signature of the survivors.
    Confirmed(Vec<u8>),
    /// For each seat one share: of the own mask of a survivor, or of the masking key of a drop-out. Never both.
    Revealed(Vec<(Seat, Secret)>),
    /// Its opinion of the result.
    Vote(Vote),
    /// It takes no further part in the round.
    Declined(Decline),
}

/// A site's opinion of a round's result.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub enum Vote {
    /// On its data the result is better than the round's start, or about as good as its best shared model.
    For,
    /// It is neither.
    Against,
    /// It had no part in the round.
    Abstains,
}

/// The reason why a site takes no part.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode, thiserror::Error)]
pub enum Decline {
    /// Its group or its load step is another.
    #[error("it has another group or load step")]
    OtherGroup,
    /// It has too few examples to train.
    #[error("it has too little data")]
    TooLittleData,
    /// It has been in a round lately.
    #[error("it has just been in a round")]
    TooSoon,
    /// It is not in this round, or the step is not the next.
    #[error("it is not at this step of this round")]
    OutOfTurn,
    /// The weights are invalid.
    #[error("the weights are invalid")]
    InvalidWeights,
    /// Too few sites are left to hide its update.
    #[error("too few sites are left")]
    TooFewSites,
    /// A key, a share or a signature does not stem from the site that it names.
    #[error("a key, a share or a signature is forged")]
    Forged,
    /// Its own cryptography has failed.
    #[error("its cryptography has failed")]
    Fault,
}

/// Bytes that are no message or checkpoint. Nothing has changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("cannot be decoded: {0}")]
pub struct MessageError(pub(crate) String);

/// Masked numbers are uniform, so variable lengths would only make them longer.
fn config<const BYTES_MAX: usize>() -> impl Config {
    standard().with_fixed_int_encoding().with_limit::<BYTES_MAX>()
}

pub(crate) fn encode(value: &impl Encode) -> Vec<u8> {
    // Encoding into memory does not fail, and an empty message would be refused.
    bincode::encode_to_vec(value, config::<MESSAGE_BYTES_MAX>()).unwrap_or_default()
}

pub(crate) fn decode<T: Decode<()>, const BYTES_MAX: usize>(bytes: &[u8]) -> Result<T, MessageError> {
    match bincode::decode_from_slice(bytes, config::<BYTES_MAX>()) {
        Ok((value, len)) if len == bytes.len() => Ok(value),
        Ok(_) => Err(MessageError("bytes follow its end".to_owned())),
        Err(error) => Err(MessageError(error.to_string())),
    }
}

impl Call {
    /// Encodes the call.
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        encode(self)
    }

    /// Decodes a call.
    ///
    /// # Errors
    /// [`MessageError`].
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, MessageError> {
        decode::<_, MESSAGE_BYTES_MAX>(bytes)
    }
}

impl Answer {
    /// Encodes the answer.
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        encode(self)
    }

    /// Decodes an answer.
    ///
    /// # Errors
    /// [`MessageError`].
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, MessageError> {
        decode::<_, MESSAGE_BYTES_MAX>(bytes)
    }
}
