//! The fleet's classes of sources on one member, as a [signed document](crate::documents).

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, OnceLock};

use codeco_membership::View;
use codeco_protocol::api::EventType;
use codeco_protocol::extension::Extensions;
use codeco_protocol::gossip::{Fact, FactKey};
use codeco_protocol::sources::{ClassSet, ClassesVersion, SourceClasses};
use codeco_transport::identity::{DocumentKind, SignedDocument};

use crate::documents::{Document, Store, Writer, next_version, record};
use crate::peers::InspectRequest;
use crate::process::Member;

/// Signs the text of a version of the classes.
type Signer = Box<dyn Fn(u64, String) -> Result<SignedDocument, String> + Send + Sync>;

/// The classes of one version.
#[derive(Debug, Clone, Default)]
pub struct Classes {
    readable: Arc<SourceClasses>,
    /// The reason for each class that this version cannot read.
    unreadable: Arc<BTreeMap<String, String>>,
}

/// The classes that a member has.
pub struct ClassStore {
    store: Store<Classes>,
    /// Set on a hub.
    signer: OnceLock<Signer>,
}

/// Failure to change the classes. They are unchanged.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ChangeError {
    /// There would be too many, or they would be too large.
    #[error("{0}")]
    Limit(String),
    /// They could not be signed or stored.
    #[error("{0}")]
    Failed(String),
}

impl ClassStore {
    pub(crate) fn open(state: &Path) -> Result<Self, String> {
        Ok(Self { store: Store::open(state)?, signer: OnceLock::new() })
    }

    /// Returns the classes that this member can read. A change counts as a change to the fleet.
    #[must_use]
    pub fn get(&self) -> Arc<SourceClasses> {
        self.store.content().readable
    }

    /// Returns the classes as they were written.
    #[must_use]
    pub fn written(&self) -> ClassSet {
        self.signed().and_then(|signed| serde_json::from_str(&signed.text).ok()).unwrap_or_default()
    }

    /// Returns the version as it was signed.
    #[must_use]
    pub fn signed(&self) -> Option<SignedDocument> {
        self.store.signed()
    }

    /// Returns the version's number; zero if the fleet has never had classes.
    #[must_use]
    pub fn version(&self) -> u64 {
        self.store.version()
    }

    /// Lets this member make new versions. Only the first call counts.
    pub fn set_signer(
        &self,
        sign: impl Fn(u64, String) -> Result<SignedDocument, String> + Send + Sync + 'static,
    ) {
        self.signer.get_or_init(|| Box::new(sign));
    }

    fn sign(&self, version: u64, set: &ClassSet) -> Result<SignedDocument, String> {
        let sign = self.signer.get().ok_or("only a hub signs source classes")?;
        sign(version, serde_json::to_string(set).map_err(|e| e.to_string())?)
    }
}

/// Changes the fleet's classes. `edit` gets them with the number of the next version, and no other change
/// happens meanwhile. If it changes nothing, there is no new version.
///
/// # Errors
/// [`ChangeError`].
pub fn change<T>(member: &Member, edit: impl FnOnce(&mut ClassSet, u64) -> T) -> Result<T, ChangeError> {
    let writer = Writer::<Classes>::of(member);
    change_as(member, writer, next_version::<Classes>(member), edit)
}

/// Like [`change`], for a hub that is starting. One without classes may replace a lost hub, so its first version is
/// earlier than any that the fleet may have: the hub then fetches that one, and adds its own classes.
///
/// # Errors
/// [`ChangeError`].
pub fn change_at_start<T>(
    member: &Member,
    edit: impl FnOnce(&mut ClassSet, u64) -> T,
) -> Result<T, ChangeError> {
    let writer = Writer::<Classes>::of(member);
    // Two new hubs must not give one number to different classes.
    let first = 1 + member.seed() % 1_000_000_000;
    let version = if member.classes().version() == 0 { first } else { next_version::<Classes>(member) };
    change_as(member, writer, version, edit)
}

fn change_as<T>(
    member: &Member,
    writer: Writer<'_, Classes>,
    version: u64,
    edit: impl FnOnce(&mut ClassSet, u64) -> T,
) -> Result<T, ChangeError> {
    let before = member.classes().written();
    let mut set = before.clone();
    let result = edit(&mut set, version);
    if set != before {
        // A merge may have passed a limit, and deletions are the way back.
        if set.documents().count() >= before.documents().count() {
            set.check_limits().map_err(ChangeError::Limit)?;
        }
        member
            .classes()
            .sign(version, &set)
            .and_then(|it| writer.enforce(it))
            .map_err(ChangeError::Failed)?;
    }
    Ok(result)
}

/// Gives a member classes that nobody has signed, until it restarts. They do not spread. For tests.
#[doc(hidden)]
pub fn give(member: &Member, classes: SourceClasses) {
    member.classes().store.pretend(Classes { readable: Arc::new(classes), unreadable: Arc::default() });
    member.shared_state.notify_fleet_change();
}

impl Document for Classes {
    const KIND: DocumentKind = DocumentKind::Classes;
    const FILE: &'static str = "classes.bin";
    const NOUN: &'static str = "source classes";
    const CHANGED: &'static str = "SourceClassesChanged";
    const REFUSED: &'static str = "SourceClassesRefused";

    fn read(text: &str) -> Result<Self, String> {
        let set: ClassSet = serde_json::from_str(text).map_err(|e| e.to_string())?;
        let (mut readable, mut unreadable) = (SourceClasses::new(), BTreeMap::new());
        for (name, read) in set.documents() {
            match read {
                Ok(document) => drop(readable.insert(name.to_owned(), document.class().clone())),
                Err(why) => drop(unreadable.insert(name.to_owned(), why)),
            }
        }
        Ok(Self { readable: Arc::new(readable), unreadable: Arc::new(unreadable) })
    }

    fn request() -> InspectRequest {
        InspectRequest::Classes
    }

    fn version_fact(version: u64) -> (FactKey, Fact) {
        (FactKey::Classes, Fact::Extensions(Extensions::of(&ClassesVersion { version })))
    }

    fn version_in(view: &View) -> u64 {
        view.classes_version()
    }

    fn store(member: &Member) -> &Store<Self> {
        &member.classes().store
    }

    /// A hub whose own changes are missing in another hub's later version signs both as one.
    fn reconcile(member: &Member, later: SignedDocument) -> SignedDocument {
        let classes = member.classes();
        let Ok(mut set) = serde_json::from_str::<ClassSet>(&later.text) else { return later };
        if classes.signer.get().is_none() || !set.merge(&classes.written()) {
            return later;
        }
        let version = next_version::<Self>(member).max(later.version + 1);
        classes.sign(version, &set).unwrap_or_else(|why| {
            let message = format!("loses its own changes to the classes for those of another hub: {why}");
            record(member, EventType::Warning, Self::REFUSED, message);
            later
        })
    }

    fn report(&self, member: &Member) {
        for (name, why) in &*self.unreadable {
            let message = format!("looks for no sources of class {name} until it is upgraded: {why:.300}");
            record(member, EventType::Warning, "SourceClassUnreadable", message);
        }
    }
}
