//! The objects that travel with an application, at its home: pins their contents, stores the parcels, and says where
//! they have no effect.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use codeco_api::fleet::ApiError;
use codeco_fabric::parcels::ParcelStore;
use codeco_placement::spec::app_spec;
use codeco_protocol::api::{CodecoApp, IntentView, PinnedObject, ResolvedApp, codes};
use codeco_protocol::ids::{AppName, AppUid, Namespace};
use codeco_protocol::objects::{Digest, GivenObject, ObjectName, Parcel, PinError, Pinned, Pinning, Salt};
use codeco_protocol::ocm::is_placement_label;

use super::fleet::{MemberFleet, error};
use super::missing_keys::missing_key_warnings;
use crate::acm::shared_network::NodeNetwork;

impl MemberFleet {
    /// Returns `app` with the digests of its images and of the objects that travel with it. Nothing is stored yet.
    pub(super) async fn pinned(&self, app: &CodecoApp, given: &[GivenObject]) -> Result<Pinned, ApiError> {
        let mut app = app.clone();
        let port_warnings = self.member.components.get::<NodeNetwork>().apply_defaults(&mut app);
        let mut pinned = self.with_contents(&app, given).await?;
        pinned.warnings.extend(port_warnings);
        self.pin_tags(&mut pinned).await?;
        pinned.warnings.extend(self.in_place_warning(&pinned.app).await);
        Ok(pinned)
    }

    /// Warns if `app` is an in-place update, and some nodes would ignore it.
    async fn in_place_warning(&self, app: &CodecoApp) -> Option<String> {
        let nodes = self.nodes_of_releases(&["0.3."])?;
        let next = app_spec(self.resolved(app).ok()?, app, AppUid::random());
        let is_update = self.read_home(move |home| {
            let present = home.find(&next.context.namespace, &next.context.name);
            present.is_some_and(|(_, app)| app.spec.is_updated_in_place_by(&next))
        });
        is_update.await.ok()?.then(|| {
            format!(
                "nodes of 0.3.0 ({nodes}) cannot update listed objects or Services in place, so their clusters \
                 may keep the old ones; upgrade those nodes, or run `codeco restart app/{}`",
                app.metadata.name
            )
        })
    }

    pub(super) async fn with_contents(
        &self,
        app: &CodecoApp,
        given: &[GivenObject],
    ) -> Result<Pinned, ApiError> {
        if app.spec.contents.is_none() && app.wanted_objects().is_empty() {
            return Ok(Pinned { app: app.clone(), parcels: Vec::new(), warnings: Vec::new() });
        }
        let resolved = self.resolved(app)?;
        let (namespace, name) = (resolved.namespace.clone(), resolved.name.clone());
        // Only the home knows the earlier contents, and the client must learn that it has asked another member.
        self.ensure_owned(&namespace, &name).await?;
        let present = self.present_contents(&namespace, &name).await?;
        let manifest = app.clone();
        let given: Vec<GivenObject> = app.objects_among(given).into_iter().cloned().collect();
        let missing = missing_key_warnings(&resolved, &given);
        let owner = name.clone();
        let pin = move |store: &ParcelStore| {
            let stored = store.of_app(&namespace, &owner)?;
            let mut seed = Salt::default();
            getrandom::fill(&mut seed).map_err(io::Error::other)?;
            let pinning = Pinning {
                namespace: &namespace,
                app: &owner,
                given: &given,
                present: &present,
                stored: &stored,
                seed,
            };
            Ok(pinning.pin(&manifest))
        };
        let mut pinned = self.with_parcels(&name, pin).await?.map_err(|why| refusal(&name, &why))?;
        pinned.warnings.extend(missing);
        Ok(pinned)
    }

    /// Stores the parcels, synced, so that no journal names a content that a crash could lose.
    pub(super) async fn store_parcels(&self, name: &AppName, parcels: &[Parcel]) -> Result<(), ApiError> {
        if parcels.is_empty() {
            return Ok(());
        }
        let parcels = parcels.to_vec();
        self.with_parcels(name, move |store| parcels.iter().try_for_each(|parcel| store.put(parcel))).await
    }

    async fn present_contents(
        &self,
        namespace: &Namespace,
        name: &AppName,
    ) -> Result<Vec<PinnedObject>, ApiError> {
        let manifest = self.present_manifest(namespace, name).await?.map(|(manifest, _)| manifest);
        Ok(manifest.and_then(|manifest| manifest.spec.contents).unwrap_or_default())
    }

    /// Returns the manifest that this home has stored and its generation, unless the application is being deleted.
    pub(super) async fn present_manifest(
        &self,
        namespace: &Namespace,
        name: &AppName,
    ) -> Result<Option<(CodecoApp, u64)>, ApiError> {
        let key = (namespace.clone(), name.clone());
        let manifest = self.read_home(move |home| {
            let (_, app) = home.find(&key.0, &key.1).filter(|(_, app)| !app.deleting)?;
            Some((app.spec.manifest_json.clone(), app.generation))
        });
        Ok(manifest
            .await?
            .and_then(|(text, generation)| Some((serde_json::from_str(&text).ok()?, generation))))
    }

    pub(super) async fn with_parcels<T: Send + 'static>(
        &self,
        name: &AppName,
        work: impl FnOnce(&ParcelStore) -> io::Result<T> + Send + 'static,
    ) -> Result<T, ApiError> {
        let store = self.member.parcels.clone();
        let outcome = tokio::task::spawn_blocking(move || work(&store)).await;
        outcome.map_err(io::Error::other).and_then(|outcome| outcome).map_err(|why| {
            let message = format!("{} cannot keep the objects of {name}: {why}", self.member.full_name());
            let next = "check the disk with its state folder, and apply again; nothing was changed";
            error(503, codes::HOME_UNAVAILABLE, Some(format!("app/{name}")), message, next)
        })
    }

    /// Warns of the places that the objects of `app` do not reach.
    pub(super) fn object_warnings(app: &ResolvedApp) -> Vec<String> {
        if app.services.iter().all(|service| service.workload.carried().is_empty()) {
            return Vec::new();
        }
        let mut warnings = Vec::new();
        if app.adopt_after.is_some() {
            warnings.push(
                "adoptAfter: a backup holds no contents of objects, so an adopter gets only those that a \
                 cluster with a replica can give it"
                    .to_owned(),
            );
        }
        for service in &app.services {
            if service.cluster_selector.keys().any(|key| is_placement_label(key))
                && !service.workload.carried().is_empty()
            {
                warnings.push(format!(
                    "service {}: a ManifestWork holds no objects, so they must exist in the clusters without agents",
                    service.name
                ));
            }
        }
        warnings
    }
}

fn refusal(name: &AppName, why: &PinError) -> ApiError {
    let code = match why {
        PinError::NotGiven(_) | PinError::Gone(_) => codes::OBJECT_MISSING,
        PinError::Stays(..)
        | PinError::ExternalAddresses(_)
        | PinError::Unfit(..)
        | PinError::TooMany(_)
        | PinError::TooLarge(_) => codes::OBJECT_REFUSED,
    };
    let next = format!("{}; nothing was changed", why.advice());
    error(422, code, Some(format!("app/{name}")), why.to_string(), &next)
}

/// Returns a line of `codeco describe` for each object that travels with `app`.
pub(super) fn object_intents(app: &ResolvedApp) -> Vec<IntentView> {
    let mut services_of: BTreeMap<(ObjectName, Digest), BTreeSet<&str>> = BTreeMap::new();
    for service in &app.services {
        for carried in service.workload.carried() {
            services_of.entry((carried.object, carried.digest)).or_default().insert(service.name.as_str());
        }
    }
    let view = |((object, digest), services): ((ObjectName, Digest), BTreeSet<&str>)| IntentView {
        field: object.to_string(),
        value: format!("content {}", digest.short()),
        effect: format!("propagated with {}", Vec::from_iter(services).join(", ")),
    };
    services_of.into_iter().map(view).collect()
}
