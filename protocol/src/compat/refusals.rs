//! The bytes of refusals. 0.2.0 sends a refusal as the sentence that it shows to users, and recognises three
//! by their first words. These words therefore never change, whatever users are shown.

use bincode::de::Decoder;
use bincode::enc::Encoder;
use bincode::error::{DecodeError, EncodeError};
use bincode::{Decode, Encode};

use crate::messages::{Refusal, Rejection};

const NAME_TAKEN: &str = "this name is taken: ";
const HELD_HERE: &str = "it has a mandate for this replica";
const SERVICE_NAME_TAKEN: &str = "the Service ";
const NO_VOLUME: &str = "no volume: ";
/// 0.2.0 does not recognise this one, and only shows it.
const NO_OBJECT: &str = "an object is missing: ";

impl Encode for Refusal {
    fn encode<E: Encoder>(&self, encoder: &mut E) -> Result<(), EncodeError> {
        match self {
            Self::NameTaken(holder) => format!("{NAME_TAKEN}{holder}").encode(encoder),
            Self::ServiceNameTaken(conflict) => format!("{SERVICE_NAME_TAKEN}{conflict}").encode(encoder),
            Self::HeldHere => HELD_HERE.encode(encoder),
            Self::Other(reason) => reason.encode(encoder),
        }
    }
}

impl<Context> Decode<Context> for Refusal {
    fn decode<D: Decoder<Context = Context>>(decoder: &mut D) -> Result<Self, DecodeError> {
        let sentence = String::decode(decoder)?;
        if let Some(conflict) = sentence.strip_prefix(SERVICE_NAME_TAKEN) {
            return Ok(Self::ServiceNameTaken(conflict.to_owned()));
        }
        Ok(match sentence.strip_prefix(NAME_TAKEN) {
            Some(holder) => Self::NameTaken(holder.to_owned()),
            None if sentence == HELD_HERE => Self::HeldHere,
            None => Self::Other(sentence),
        })
    }
}

impl Encode for Rejection {
    fn encode<E: Encoder>(&self, encoder: &mut E) -> Result<(), EncodeError> {
        match self {
            Self::NoVolume(reason) => format!("{NO_VOLUME}{reason}").encode(encoder),
            Self::NoObject(reason) => format!("{NO_OBJECT}{reason}").encode(encoder),
            Self::Other(reason) => reason.encode(encoder),
        }
    }
}

impl<Context> Decode<Context> for Rejection {
    fn decode<D: Decoder<Context = Context>>(decoder: &mut D) -> Result<Self, DecodeError> {
        let sentence = String::decode(decoder)?;
        if let Some(reason) = sentence.strip_prefix(NO_OBJECT) {
            return Ok(Self::NoObject(reason.to_owned()));
        }
        Ok(match sentence.strip_prefix(NO_VOLUME) {
            Some(reason) => Self::NoVolume(reason.to_owned()),
            None => Self::Other(sentence),
        })
    }
}

bincode::impl_borrow_decode!(Refusal);
bincode::impl_borrow_decode!(Rejection);

#[cfg(test)]
mod tests {
    use std::fmt::Debug;

    use super::*;

    fn assert_travels_as<T: Encode + Decode<()> + PartialEq + Debug>(value: &T, sentence: &str) {
        let config = bincode::config::standard();
        let bytes = bincode::encode_to_vec(sentence, config).unwrap();
        assert_eq!(bincode::encode_to_vec(value, config).unwrap(), bytes, "{sentence}");
        assert_eq!(bincode::decode_from_slice::<T, _>(&bytes, config).unwrap().0, *value);
    }

    #[test]
    fn refusals_travel_as_the_sentences_of_0_2_0() {
        let name_taken = Refusal::NameTaken("cluster a has it".into());
        assert_travels_as(&name_taken, "this name is taken: cluster a has it");
        assert_travels_as(&Refusal::HeldHere, "it has a mandate for this replica");
        assert_travels_as(&Refusal::ServiceNameTaken("db is taken".into()), "the Service db is taken");
        assert_travels_as(&Refusal::Other("full".into()), "full");
        assert_travels_as(&Rejection::NoVolume("it is elsewhere".into()), "no volume: it is elsewhere");
        assert_travels_as(&Rejection::NoObject("Secret/db".into()), "an object is missing: Secret/db");
        assert_travels_as(&Rejection::Other("evicted".into()), "evicted");
    }
}
