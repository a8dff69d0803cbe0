//! Extensions: the way in which facts, control messages, specifications and journal records grow.
//!
//! bincode writes fields by position, so a type that a release has sent or stored can never gain one. An
//! [`Extension`] is a number and bytes, which a member can store and pass on without knowing them. Its
//! content is a Protocol Buffers message, so that it can gain fields in its turn.
//!
//! ```text
//! extension  = number varint | length varint | content, `length` bytes
//! extensions = count varint  | extension, `count` times, by ascending number
//! ```
//!
//! Numbers come from one append-only registry. A member that does not know a number stores and forwards it in
//! facts and specifications, keeps it in journals through compaction, and skips it in control messages. A
//! field of a fact is gossiped under the fact's key plus `+`. `codeco_control_letters_total` counts `skipped`
//! messages.

use std::cell::RefCell;
use std::fmt;
use std::ops::Deref;
use std::sync::{Arc, Weak};

use bincode::de::Decoder;
use bincode::error::DecodeError;
use bincode::{Decode, Encode};

use crate::wire::{MESSAGE_LEN_MAX, Opaque, WireMessage, kinds};

/// Maximum number of extensions on one value. Their bytes count against the limit of the message or record
/// that carries them.
pub const EXTENSIONS_MAX: usize = 64;

/// The registry of all extension numbers. Append only: a number keeps its meaning for ever, also after its
/// extension has gone out of use.
pub mod numbers {
    /// Defines the constants and the list of them together, so that the test for duplicates sees each one.
    macro_rules! registry {
        ($($(#[$doc:meta])* $name:ident = $number:literal;)*) => {
            $($(#[$doc])* pub const $name: u16 = $number;)*

            /// Every number that this version knows, in the order of the registry.
            pub const ALL: &[u16] = &[$($name,)*];
        };
    }

    registry! {
        // 1 to 999: facts and control messages.
        /// A hub's orders to drain clusters and to open them again.
        DRAINS = 10;
        /// A field of an offer and of its answer: [`crate::messages::Rollback`].
        ROLLBACK = 30;
        /// Kind of control message: [`crate::messages::NameOffered`].
        NAME_OFFERED = 31;
        /// Kind of control message: [`crate::messages::NameKept`].
        NAME_KEPT = 32;
        /// Kind of control message: [`crate::messages::Successor`].
        SUCCESSOR = 33;
        /// [`crate::run::RunProgress`], a field of the messages that hand a mandate back, and of an offer's
        /// specification.
        RUN_PROGRESS = 40;
        /// Field of `Recall`: [`crate::run::AfterRun`].
        AFTER_RUN = 41;

        /// Field of `Accepted`: what the replica waits for.
        WAITS_FOR = 50;
        /// Fact: the claims that a node has.
        NODE_CLAIMS = 51;
        /// Field of `BidRequest`: the claims that its services need.
        NEEDED_CLAIMS = 52;
        /// Field of `BidRequest`: [`crate::host_ports::NeededPorts`].
        NEEDED_PORTS = 53;
        /// Field of `Accepted`: [`crate::messages::LastRejection`].
        LAST_REJECTION = 54;
        /// Field of `LeaseRequest`: [`crate::usage::Promises`].
        PROMISES = 70;
        /// Field of `BidRequest`: [`crate::usage::BidUsage`].
        BID_USAGE = 71;
        /// Field of `BidRequest`: [`crate::growth::GrowFor`].
        GROW_FOR = 85;
        /// Field of `Bid`: [`crate::growth::MayGrow`].
        MAY_GROW = 86;
        /// Field of a request for a vote: [`crate::messages::VoteSpan`].
        VOTE_SPAN = 90;
        /// Kind of control message: [`crate::messages::Resigned`].
        RESIGNED = 91;
        /// Fact: [`crate::gossip::ForgottenNodes`].
        FORGOTTEN_NODES = 92;
        /// Fact: [`crate::sources::NodeSources`].
        NODE_SOURCES = 110;
        /// Field of `BidRequest`: [`crate::sources::NeededSources`].
        NEEDED_SOURCES = 111;
        /// Fact: [`crate::sources::ClassesVersion`].
        CLASSES_VERSION = 115;
        /// Field of `Accepted`: [`crate::sources::WithoutSource`].
        WITHOUT_SOURCE = 130;
        /// Field of `Accepted`: [`crate::sources::ServedSource`].
        SERVED_SOURCE = 140;
        /// Field of the fact `Carbon`: [`crate::carbon::CarbonReading`].
        CARBON_READING = 170;
        /// Field of the fact about a host: [`crate::gossip::NodeAddresses`].
        NODE_ADDRESSES = 195;
        /// Field of an offer: [`crate::scaling::RangeTerms`].
        RANGE_TERMS = 200;
        /// Field of `Accepted`: [`crate::scaling::RangeReport`].
        RANGE_REPORT = 201;
        /// Field of `BidRequest`: [`crate::scaling::Spares`].
        SPARES = 202;
        /// Fact of a lead that scales services: [`crate::scaling::ScalersFact`].
        SCALERS = 210;
        /// Fact: [`crate::gossip::Federating`].
        FEDERATING = 220;
        /// Field of the fact `Model`: [`crate::gossip::SignedCard`].
        MODEL_CARD = 221;
        /// Fact: [`crate::privacy::PrivacyFact`].
        PRIVACY = 240;
        /// Kind of control message: [`crate::image_pulls::FetchImages`].
        FETCH_IMAGES = 255;
        /// Kind of control message: [`crate::image_pulls::ImagesState`].
        IMAGES_STATE = 256;
        /// Fact of a lead: [`crate::node_ports::NodePortsFact`].
        NODE_PORTS = 270;
        /// Fact: [`crate::services::UnreachableFact`].
        UNREACHABLE_SERVICES = 271;
        /// Field of a specification and of `Accepted`: [`crate::in_place::InPlaceVersion`].
        IN_PLACE_VERSION = 280;
        /// Kind of control message: [`crate::in_place::UpdateInPlace`].
        UPDATE_IN_PLACE = 281;
        /// Kind of control message: [`crate::in_place::UpdatedInPlace`].
        UPDATED_IN_PLACE = 282;
        /// Field of `Offer` and `Accepted`: [`crate::in_place::InPlaceDigest`].
        IN_PLACE_DIGEST = 283;
        /// Field of the fact `Dialable`: [`crate::gossip::AdvertisedAddress`].
        ADVERTISED_ADDRESS = 300;
        /// Field of the fact about a member: [`crate::gossip::MemberDetails`].
        MEMBER_DETAILS = 301;

        // 1000 to 1999: specifications and journal records.

        /// [`crate::run::Run`].
        RUN = 1040;
        /// [`crate::run::RunOrders`].
        RUN_ORDERS = 1041;
        /// Field of a specification: its `backoffLimit`.
        BACKOFF_LIMIT = 1042;
        /// Field of a specification: its `timeZone`, unless that is UTC.
        TIME_ZONE = 1043;
        /// Field of a specification: its `dataPolicy`, unless that is the default.
        DATA_POLICY = 1050;
        /// Field of a specification in a lead's journal: the node that has the replica's data.
        DATA_NODE = 1051;
        /// Field of a specification: its `admitBy`, unless that is the default.
        ADMISSION = 1070;
        /// Field of the specification of a copy that is promised less than it requests: the request.
        TRIMMED_FROM = 1071;
        /// Field of a specification: the objects that travel with it, [`crate::objects::Carried`].
        CARRIED = 1080;
        /// Field of a specification: its `podMetadata`, unless that is empty.
        POD_METADATA = 1085;
        /// Field of a specification: its `service`, unless that is empty.
        SERVICE = 1086;
        /// Field of a specification: [`crate::services::Catalog`].
        SERVICE_CATALOG = 1087;
        /// Field of a specification in a lead's journal: no `fence` copy of an earlier version is left.
        UNFENCED = 1090;
        /// Field of a specification in a leader's journal and in a Commit: [`crate::lease_free::LeaseFreeCopy`].
        LEASE_FREE_COPY = 1091;
        /// Field of a specification at its home: the overrides of its containers.
        CONTAINER_OVERRIDES = 1100;
        /// Field of a specification at its home: the overrides of its number of replicas.
        COUNT_OVERRIDES = 1101;
        /// Field of a specification at its home: each [`crate::overrides::Track`].
        OVERRIDE_TRACKS = 1102;
        /// Field of a specification: its [`crate::sources::Needs`], if it has any.
        NEEDS = 1110;
        /// Field of a replica's specification: [`crate::sources::SourcePin`].
        SOURCE_PIN = 1111;
        /// Field of a copy's specification: [`crate::sources::BoundSources`].
        BOUND_SOURCES = 1112;
        /// Kind of record of an application at its home: [`crate::sources::SourceTie`].
        SOURCE_TIE = 1140;
        /// Field of a specification: [`crate::sources::residency::Bound`].
        BOUND = 1150;
        /// Field of a specification at its runtime: [`crate::sources::GivenSources`].
        GIVEN_SOURCES = 1155;
        /// Field of a specification at its home: [`crate::scaling::Scaling`].
        SCALING = 1200;
        /// Field of a specification in a lead's journal: [`crate::scaling::RangeState`].
        RANGE_STATE = 1201;
        /// Field of a specification: its `programs`, if it has any.
        PROGRAMS = 1260;
        /// Field of a copy in its node's journal: [`crate::in_place::InPlaceParts`].
        IN_PLACE_PARTS = 1280;
        /// Empty field of a service in an encoded application: it has the in-place parts of the first service.
        PARTS_OF_FIRST = 1281;
        /// Field of a specification: its `statefulSet`, if it has one.
        STATEFUL_SET = 1290;
        /// Kind of record of an application at its home: [`crate::change_log::ChangeLog`].
        CHANGE_LOG = 1300;
        /// Kind of record of an application at its home: [`crate::workload::LastGoodVersion`].
        LAST_GOOD_VERSION = 1301;
        /// Kind of record of an application at its home: [`crate::data::RecalledWithData`].
        RECALLED_WITH_DATA = 1302;
        /// Kind of record of an application at its home: [`crate::workload::FailedRollout`].
        FAILED_ROLLOUT = 1303;
        /// Kind of record of an application at its home: [`crate::workload::FallbackManifest`].
        FALLBACK_MANIFEST = 1304;
        /// Field of a copy's fact: [`crate::workload::NextCopy`].
        NEXT_COPY = 1305;
        /// Kind of record of an application in a list for another member: [`crate::workload::UnplacedReplicas`].
        UNPLACED_REPLICAS = 1306;
        /// Field of an offer, and kind of record of an assignment at its leader: [`crate::workload::FallbackVersion`].
        FALLBACK_VERSION = 1307;

        /// Never given a meaning, so that tests can play a later version.
        UNASSIGNED = 65535;
    }
}

/// The typed content of an extension.
///
/// A reader skips the fields that it does not know, and [`Extensions::set`] writes only those that it knows.
/// A member that merely passes a value on MUST therefore leave its extensions alone.
pub trait Content: prost::Message + Default {
    /// The extension's number, from [`numbers`].
    const NUMBER: u16;
}

/// Error from reading or adding an extension. The list is unchanged.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ExtensionError {
    /// The bytes do not fit the type that the number stands for.
    #[error("extension {number} cannot be decoded: {detail}")]
    Undecodable {
        /// Number of the extension.
        number: u16,
        /// The decoder's error message.
        detail: String,
    },
    /// The list holds [`EXTENSIONS_MAX`] other extensions.
    #[error("extension {number} cannot be added: at most {EXTENSIONS_MAX} are allowed")]
    Full {
        /// Number of the extension.
        number: u16,
    },
}

/// One field or kind that the first layout of a type did not have.
#[derive(Clone, PartialEq, Eq, Hash, Encode, Decode)]
pub struct Extension {
    /// The meaning of the bytes, from [`numbers`].
    pub number: u16,
    /// The encoded [`Content`].
    pub bytes: SharedBytes,
}

/// Encoded content, which clones share.
#[derive(Clone, PartialEq, Eq, Hash, Encode, Decode)]
pub struct SharedBytes(Arc<Opaque>);

impl From<Vec<u8>> for SharedBytes {
    fn from(bytes: Vec<u8>) -> Self {
        Self(Arc::new(bytes.into()))
    }
}

impl Deref for SharedBytes {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.0
    }
}

impl Extension {
    /// Encodes `content` under its number.
    #[must_use]
    pub fn of<C: Content>(content: &C) -> Self {
        Self { number: C::NUMBER, bytes: content.encode_to_vec().into() }
    }

    /// Reuses the allocation of the previous Service catalog or list of objects if that is equal. Every workload
    /// carries those of its whole application, so separate copies would grow with the square of its size.
    fn deduplicate(&mut self) {
        thread_local! {
            static CATALOG: RefCell<Weak<Opaque>> = const { RefCell::new(Weak::new()) };
            static OBJECTS: RefCell<Weak<Opaque>> = const { RefCell::new(Weak::new()) };
        }
        let previous = match self.number {
            numbers::SERVICE_CATALOG => &CATALOG,
            numbers::CARRIED => &OBJECTS,
            _ => return,
        };
        previous.with_borrow_mut(|previous| match previous.upgrade() {
            Some(equal) if equal == self.bytes.0 => self.bytes.0 = equal,
            _ => *previous = Arc::downgrade(&self.bytes.0),
        });
    }

    /// Decodes the content; `None` if the extension has another number than `C`.
    ///
    /// # Errors
    /// [`ExtensionError::Undecodable`].
    pub fn get<C: Content>(&self) -> Result<Option<C>, ExtensionError> {
        if self.number != C::NUMBER {
            return Ok(None);
        }
        <C as prost::Message>::decode(&self.bytes[..])
            .map(Some)
            .map_err(|error| ExtensionError::Undecodable { number: self.number, detail: error.to_string() })
    }
}

/// The content may hold an application's secrets, so only its length and a checksum are printed.
impl fmt::Debug for Extension {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "#{} {:?}", self.number, self.bytes.0)
    }
}

/// The extensions of one value: at most [`EXTENSIONS_MAX`], each number once, in ascending order.
///
/// The order gives equal lists equal bytes, which signatures and hashes rely on. An empty list allocates
/// nothing.
#[derive(Clone, PartialEq, Eq, Hash, Default, Encode)]
pub struct Extensions(Vec<Extension>);

impl Extensions {
    /// The empty list.
    pub const NONE: Self = Self(Vec::new());

    /// Returns a list with `content` alone.
    #[must_use]
    pub fn of<C: Content>(content: &C) -> Self {
        Self(vec![Extension::of(content)])
    }

    /// Returns `true` if the list holds no extension.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Iterates over known and unknown extensions alike, by ascending number.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &Extension> {
        self.0.iter()
    }

    /// Decodes the extension of type `C`, if the list has it.
    ///
    /// # Errors
    /// [`ExtensionError::Undecodable`].
    pub fn get<C: Content>(&self) -> Result<Option<C>, ExtensionError> {
        self.position(C::NUMBER).map_or(Ok(None), |index| self.0[index].get())
    }

    /// Adds `content`, or replaces the extension that has its number.
    ///
    /// # Errors
    /// [`ExtensionError::Full`].
    pub fn set<C: Content>(&mut self, content: &C) -> Result<(), ExtensionError> {
        self.insert(Extension::of(content))
    }

    /// Like [`Self::set`], for an extension that is encoded already.
    ///
    /// # Errors
    /// [`ExtensionError::Full`].
    pub fn insert(&mut self, mut extension: Extension) -> Result<(), ExtensionError> {
        extension.deduplicate();
        match self.position(extension.number) {
            Ok(index) => self.0[index] = extension,
            Err(_) if self.0.len() == EXTENSIONS_MAX => {
                return Err(ExtensionError::Full { number: extension.number });
            }
            Err(index) => self.0.insert(index, extension),
        }
        Ok(())
    }

    /// Takes the extension with `number` out of the list.
    pub fn remove(&mut self, number: u16) -> Option<Extension> {
        let index = self.position(number).ok()?;
        Some(self.0.remove(index))
    }

    /// Keeps only the extensions for which `keep` returns `true`.
    pub fn retain(&mut self, keep: impl FnMut(&Extension) -> bool) {
        self.0.retain(keep);
    }

    fn position(&self, number: u16) -> Result<usize, usize> {
        self.0.binary_search_by_key(&number, |extension| extension.number)
    }
}

impl fmt::Debug for Extensions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(&self.0).finish()
    }
}

impl<Context> Decode<Context> for Extensions {
    fn decode<D: Decoder<Context = Context>>(decoder: &mut D) -> Result<Self, DecodeError> {
        let mut list: Vec<Extension> = Decode::decode(decoder)?;
        if list.len() > EXTENSIONS_MAX {
            return Err(DecodeError::Other("too many extensions"));
        }
        if !list.is_sorted_by(|earlier, later| earlier.number < later.number) {
            return Err(DecodeError::Other("extensions are not in ascending order"));
        }
        list.iter_mut().for_each(Extension::deduplicate);
        Ok(Self(list))
    }
}

bincode::impl_borrow_decode!(Extensions);

impl WireMessage for Extensions {
    const KIND: u16 = kinds::EXTENSIONS;
    const MAX_LEN: usize = MESSAGE_LEN_MAX;
    crate::codec!();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Clone, PartialEq, prost::Message)]
    struct Password {
        #[prost(string, tag = "1")]
        text: String,
    }

    impl Content for Password {
        const NUMBER: u16 = 7;
    }

    /// [`Password`] as a later version has it.
    #[derive(Clone, PartialEq, prost::Message)]
    struct ExpiringPassword {
        #[prost(string, tag = "1")]
        text: String,
        #[prost(uint32, tag = "2")]
        days: u32,
    }

    impl Content for ExpiringPassword {
        const NUMBER: u16 = Password::NUMBER;
    }

    fn raw(number: u16) -> Extension {
        Extension { number, bytes: vec![0xff].into() }
    }

    fn encoded(value: &impl Encode) -> Vec<u8> {
        bincode::encode_to_vec(value, bincode::config::standard()).unwrap()
    }

    fn decoded(bytes: &[u8]) -> Result<Extensions, DecodeError> {
        bincode::decode_from_slice(bytes, bincode::config::standard()).map(|(list, _)| list)
    }

    #[test]
    fn no_number_is_registered_twice() {
        assert!(numbers::ALL.is_sorted_by(|earlier, later| earlier < later), "{:?}", numbers::ALL);
    }

    #[test]
    fn list_has_its_golden_bytes_in_whatever_order_it_was_filled() {
        let mut list = Extensions::NONE;
        list.insert(raw(9)).unwrap();
        list.set(&Password { text: "old".into() }).unwrap();
        list.set(&Password { text: "pw".into() }).unwrap();
        let golden = [2, 7, 4, 0x0a, 2, b'p', b'w', 9, 1, 0xff];
        assert_eq!(encoded(&list), golden);
        assert_eq!(decoded(&golden).unwrap(), list);
    }

    #[test]
    fn field_of_a_later_version_is_skipped_by_the_reader_and_kept_in_the_list() {
        let later = ExpiringPassword { text: "pw".into(), days: 3 };
        let mut list = Extensions::NONE;
        list.set(&later).unwrap();
        let passed_on = decoded(&encoded(&list)).unwrap();
        assert_eq!(passed_on.get(), Ok(Some(Password { text: "pw".into() })));
        assert_eq!(passed_on.get(), Ok(Some(later)));
    }

    #[test]
    fn absent_content_differs_from_damaged_content() {
        let mut list = Extensions::NONE;
        assert_eq!(list.get::<Password>(), Ok(None));
        list.insert(raw(Password::NUMBER)).unwrap();
        assert!(matches!(list.get::<Password>(), Err(ExtensionError::Undecodable { number: 7, .. })));
    }

    #[test]
    fn list_that_is_too_long_or_out_of_order_is_refused() {
        let too_many: Vec<Extension> = (0..).take(EXTENSIONS_MAX + 1).map(raw).collect();
        assert!(decoded(&encoded(&too_many)).is_err());
        assert!(decoded(&encoded(&vec![raw(2), raw(1)])).is_err());
        assert!(decoded(&encoded(&vec![raw(1), raw(1)])).is_err());

        let mut full = decoded(&encoded(&too_many[..EXTENSIONS_MAX].to_vec())).unwrap();
        assert_eq!(full.insert(raw(900)), Err(ExtensionError::Full { number: 900 }));
        assert_eq!(full.insert(raw(0)), Ok(()));
    }

    #[test]
    fn debug_prints_no_content() {
        let mut list = Extensions::NONE;
        list.set(&Password { text: "hunter2".into() }).unwrap();
        let printed = format!("{list:?}");
        assert!(printed.starts_with("[#7 (9 bytes, sum "), "{printed}");
    }
}
