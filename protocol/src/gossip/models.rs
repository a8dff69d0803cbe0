//! The signed card of a model, and the fact by which learners that federate find each other.

use prost::Message as _;

use super::ModelFact;
use crate::api::ModelCard;
use crate::extension::{Content, numbers};
use crate::wire;

/// Maximum length of a card, in bytes.
const CARD_LEN_MAX: usize = 4 << 10;
/// Maximum length of a learner's group and activity, in bytes.
const TEXT_MAX: usize = 300;

/// A [`ModelCard`] as its maker has signed it. It is a field of a hub's fact `Model`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SignedCard {
    /// The card in JSON. The signature covers these bytes, so a reader may skip fields that it does not know.
    #[prost(string, tag = "1")]
    pub json: String,
    /// The signer's certificates in DER, its own first. Empty if the card is not signed.
    #[prost(bytes = "vec", repeated, tag = "2")]
    pub chain: Vec<Vec<u8>>,
    /// The Ed25519 signature of [`Self::text`].
    #[prost(bytes = "vec", tag = "3")]
    pub signature: Vec<u8>,
}

impl Content for SignedCard {
    const NUMBER: u16 = numbers::MODEL_CARD;
}

impl SignedCard {
    /// Returns `card` without a signature.
    #[must_use]
    pub fn unsigned(card: &ModelCard) -> Self {
        Self { json: serde_json::to_string(card).unwrap_or_default(), ..Self::default() }
    }

    /// Returns the text that is signed. Its first line keeps the signature from passing for another kind.
    #[must_use]
    pub fn text(&self) -> String {
        format!("codeco model card 1\n{}", self.json)
    }

    /// Reads the card, without a look at the signature.
    ///
    /// # Errors
    /// The reason why it is none.
    pub fn card(&self) -> Result<ModelCard, String> {
        if self.json.len() > CARD_LEN_MAX {
            return Err(format!("card: found {} bytes, expected at most {CARD_LEN_MAX}", self.json.len()));
        }
        serde_json::from_str(&self.json).map_err(|error| format!("card: {error}"))
    }
}

/// A model with its card, as a member keeps it in a file.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct StoredModel {
    #[prost(bytes = "vec", tag = "1")]
    fact: Vec<u8>,
    #[prost(message, optional, tag = "2")]
    card: Option<SignedCard>,
}

impl StoredModel {
    /// Maximum size of the file, in bytes.
    pub const LEN_MAX: usize = 96 << 10;

    /// Returns the content of the file.
    ///
    /// # Errors
    /// The model is too large.
    pub fn to_bytes(fact: &ModelFact, card: &SignedCard) -> Result<Vec<u8>, String> {
        let fact = wire::encode(fact).map_err(|error| error.to_string())?;
        Ok(Self { fact, card: Some(card.clone()) }.encode_to_vec())
    }

    /// Reads the content of a file.
    ///
    /// # Errors
    /// The decoder's message.
    pub fn from_bytes(bytes: &[u8]) -> Result<(ModelFact, SignedCard), String> {
        let stored = Self::decode(bytes).map_err(|error| error.to_string())?;
        Ok((wire::decode(&stored.fact).map_err(|error| error.to_string())?, stored.card.unwrap_or_default()))
    }
}

/// The fact of a lead that takes part in federated rounds, or of a hub that sums them. It tells nothing of any load.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Federating {
    /// The version of the rounds' messages.
    #[prost(uint32, tag = "1")]
    pub protocol: u32,
    /// A lead's group; empty for a hub, which sums for all.
    #[prost(string, tag = "2")]
    pub group: String,
    /// Length of a load step, in milliseconds.
    #[prost(uint32, tag = "3")]
    pub step_ms: u32,
    /// Number of rounds behind a lead's shared model.
    #[prost(uint32, tag = "4")]
    pub rounds: u32,
    /// The learner's state, for operators.
    #[prost(string, tag = "5")]
    pub activity: String,
}

impl Content for Federating {
    const NUMBER: u16 = numbers::FEDERATING;
}

impl Federating {
    /// Sets the activity, cut to the length that readers accept.
    pub fn set_activity(&mut self, mut activity: String) {
        activity.truncate(activity.floor_char_boundary(TEXT_MAX));
        self.activity = activity;
    }

    /// Returns `true` if its texts are within their limit.
    #[must_use]
    pub fn is_valid(&self) -> bool {
        self.group.len() <= TEXT_MAX && self.activity.len() <= TEXT_MAX
    }
}
