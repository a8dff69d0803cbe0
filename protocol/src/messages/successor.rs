//! The message by which a home that has given an application up names the next one to a lead.

use crate::extension::{Content, numbers};
use crate::ids::{AppUid, MemberId};
use crate::token::Epoch;

/// The new home of an application. A lead believes it only for the mandates that the sender has given. Each id is
/// in big-endian bytes.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Successor {
    #[prost(bytes = "vec", tag = "1")]
    app: Vec<u8>,
    #[prost(uint64, tag = "2")]
    epoch_number: u64,
    #[prost(bytes = "vec", tag = "3")]
    home: Vec<u8>,
}

impl Content for Successor {
    const NUMBER: u16 = numbers::SUCCESSOR;
}

impl Successor {
    /// Names the owner of `epoch` as the home of `app`.
    #[must_use]
    pub fn new(app: AppUid, epoch: Epoch) -> Self {
        Self {
            app: app.0.to_be_bytes().into(),
            epoch_number: epoch.number,
            home: epoch.owner.0.to_be_bytes().into(),
        }
    }

    /// Returns the application and its new epoch; `None` if the message is damaged.
    #[must_use]
    pub fn read(&self) -> Option<(AppUid, Epoch)> {
        let id = |bytes: &[u8]| Some(u128::from_be_bytes(bytes.try_into().ok()?));
        Some((AppUid(id(&self.app)?), Epoch { number: self.epoch_number, owner: MemberId(id(&self.home)?) }))
    }
}
