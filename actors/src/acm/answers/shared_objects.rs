//! Finds the applications that keep other content of a ConfigMap or Secret. Each application pins its own content, so
//! rotating a shared object reaches only the applications that are applied with it.

use std::collections::BTreeSet;

use codeco_api::fleet::{ApiError, Filter};
use codeco_fabric::parcels::ParcelStore;
use codeco_placement::home::App;
use codeco_protocol::api::{CodecoApp, ContentComparison, SharedObject};
use codeco_protocol::ids::{AppName, Namespace};
use codeco_protocol::objects::{Digest, GivenObject, ObjectName, Parcel, Pinned};

use super::fleet::MemberFleet;

/// The content that an application has pinned for an object.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Usage {
    object: ObjectName,
    app: AppName,
    digest: Digest,
}

fn usages<'a>(apps: impl Iterator<Item = &'a App>, namespace: &Namespace) -> BTreeSet<Usage> {
    let mut usages = BTreeSet::new();
    for app in apps.filter(|app| !app.deleting && app.spec.context.namespace == *namespace) {
        for carried in app.spec.services.iter().flat_map(|service| service.spec.carried()) {
            usages.insert(Usage {
                object: carried.object,
                app: app.spec.context.name.clone(),
                digest: carried.digest,
            });
        }
    }
    usages
}

impl MemberFleet {
    /// Returns the applications outside `request` that keep other content of an object `given` with `pinned`. Call it
    /// before `pinned` is applied.
    pub(super) async fn shared_objects(
        &self,
        pinned: &Pinned,
        given: &[GivenObject],
        request: &[CodecoApp],
    ) -> Result<Vec<SharedObject>, ApiError> {
        let given = pinned.app.objects_among(given);
        let mut parcels = pinned.parcels.clone();
        parcels.retain(|parcel| {
            let name = parcel.name();
            (name.is_secret() || name.is_config_map()) && given.iter().any(|it| it.name() == name)
        });
        let Some((namespace, name)) = parcels.first().map(Parcel::owner) else { return Ok(Vec::new()) };
        let wanted = namespace.clone();
        let mut others = self.read_home(move |home| usages(home.apps().map(|(_, app)| app), &wanted)).await?;
        let is_changed =
            |own: &&Usage| parcels.iter().any(|it| *it.name() == own.object && it.digest() != own.digest);
        let rotated: BTreeSet<ObjectName> = others
            .iter()
            .filter(|it| it.app == name)
            .filter(is_changed)
            .map(|it| it.object.clone())
            .collect();
        // The contents at other homes cannot be compared, so those homes are only asked when an object changes.
        if !rotated.is_empty() {
            let filter = Filter { namespace: Some(namespace.clone()), ..Filter::default() };
            let (apps, _) = self.all_apps(&filter).await?;
            others = usages(apps.iter().map(|found| &found.app), &namespace);
        }
        others.retain(|other| {
            !request.iter().any(|it| {
                it.metadata.namespace == namespace.as_str() && it.metadata.name == other.app.as_str()
            })
        });
        self.with_parcels(&name, move |store: &ParcelStore| {
            let mut shared = Vec::new();
            for Usage { object, app, digest } in others {
                let Some(own) = parcels.iter().find(|it| *it.name() == object) else { continue };
                // Digests differ between applications even for equal content.
                let content = match store.get(digest).ok().flatten() {
                    Some(theirs) if theirs.files() != own.files() => ContentComparison::Different,
                    None if rotated.contains(&object) => ContentComparison::Unknown,
                    Some(_) | None => continue,
                };
                shared.push(SharedObject { object: object.to_string(), app, content });
            }
            Ok(shared)
        })
        .await
    }
}
