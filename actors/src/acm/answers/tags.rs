//! Pins the tags of an application's images to digests, at its home. A tag is looked up only when it enters the
//! application, and no answer of a registry refuses an apply: the nodes may reach one that the home does not.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use codeco_api::fleet::ApiError;
use codeco_fabric::registry::{LookupError, PinImages, Registries};
use codeco_protocol::api::{CodecoApp, IntentView, Pins, ResolvedApp};
use codeco_protocol::ids::Namespace;
use codeco_protocol::images::{Login, Reference};
use codeco_protocol::objects::{Parcel, Pinned};
use futures::StreamExt as _;

use super::fleet::MemberFleet;
use crate::acm::runtimes::has_met_containers;

/// Deadline of all lookups for one application. It leaves room for the rest of an apply within a client's patience.
const LOOKUP_TIME_MAX: Duration = Duration::from_secs(5);
const LOOKUPS_AT_ONCE_MAX: usize = 8;
pub(super) const NOTHING_PINNED: &str =
    "no image is pinned: that needs a node with the runtime containers, or --pin-images always at the hub";

impl MemberFleet {
    /// Writes `spec.images` of a manifest whose contents are pinned already, and warns of the tags without a digest.
    pub(super) async fn pin_tags(&self, pinned: &mut Pinned) -> Result<(), ApiError> {
        let Pinned { app, parcels, warnings } = pinned;
        let tags = app.pins();
        for entry in app.spec.images.iter().flatten().filter(|entry| !tags.contains_key(&entry.name)) {
            let name = &entry.name;
            warnings.push(format!("spec.images: {name} has no effect, because no container pulls that tag"));
        }
        if tags.is_empty() {
            app.set_pins(tags);
            return Ok(());
        }
        let resolved = self.resolved(app)?;
        let earlier = self.versions_to_continue(&resolved, app).await?;
        let present = earlier.first().map_or_default(CodecoApp::pins);
        // An autoscaler changes the number in an object, and must not roll a moved tag out with it.
        if follows_tags(app) && earlier.first().is_some_and(|present| only_scales(app, present)) {
            app.spec.images = None;
        }
        let mut pins = app.settled_pins(&earlier.iter().collect::<Vec<_>>());
        let open: Vec<String> = tags.into_keys().filter(|image| !pins.contains_key(image)).collect();
        let registries = self.member.components.get::<Registries>();
        if !self.pins_tags(registries.pin_images, &present) {
            if follows_tags(app) {
                warnings.push(NOTHING_PINNED.to_owned());
            }
            pins.extend(open.into_iter().map(|image| (image, None)));
            app.set_pins(pins);
            return Ok(());
        }
        for (image, _) in pins.iter().filter(|(_, digest)| digest.is_none()) {
            warnings.push(unpinned_warning(&resolved, image, "it has run without a pin"));
        }
        if !open.is_empty() {
            self.ensure_owned(&resolved.namespace, &resolved.name).await?;
        }
        for (image, outcome) in look_up(&registries, open, &pull_secrets(app, parcels)).await {
            let kept = present.get(&image).cloned().flatten();
            if let Err(why) = &outcome {
                let why = self.words_for(&resolved.namespace, why);
                warnings.push(match kept {
                    Some(_) => format!("image {image} keeps its digest: {why}"),
                    None => unpinned_warning(&resolved, &image, &why),
                });
            }
            pins.insert(image, outcome.ok().or(kept));
        }
        app.set_pins(pins);
        Ok(())
    }

    pub(super) fn pins_tags(&self, setting: PinImages, present: &Pins) -> bool {
        match setting {
            PinImages::Always => true,
            PinImages::Never => false,
            // An adopter may not know the nodes for which the former home has pinned.
            PinImages::Auto => present.values().any(Option::is_some) || has_met_containers(&self.member),
        }
    }

    /// Warns of the images that no node can pull, because their text is no name of one.
    pub(super) fn image_name_warnings(&self, app: &ResolvedApp) -> Vec<String> {
        let needs = app.services.iter().flat_map(|service| service.workload.image_needs().images);
        let invalid: BTreeSet<String> =
            needs.map(|it| it.image).filter(|it| !it.is_empty() && Reference::parse(it).is_none()).collect();
        if invalid.is_empty() || !(self.has_runtime("kubernetes") || has_met_containers(&self.member)) {
            return Vec::new();
        }
        let form = "write [REGISTRY/]NAME[:TAG][@DIGEST], with NAME in lower case";
        invalid.iter().map(|image| format!("no node can pull the image {image:?}: {form}")).collect()
    }

    /// Returns the reason of a failed lookup. A confined team gets no details, with which it could explore the home's
    /// network.
    pub(super) fn words_for(&self, namespace: &Namespace, why: &LookupError) -> String {
        let is_confined = self.member.rules().get().is_some_and(|it| !it.is_privileged(namespace));
        match why {
            LookupError::Unreachable(_) | LookupError::PlainHttp | LookupError::Late if is_confined => {
                "its registry cannot be reached".to_owned()
            }
            _ => why.to_string(),
        }
    }

    /// Returns the present manifest, and then the failed one if `app` repeats that. With other pins, a withdrawn
    /// manifest would count as a new one and fail again.
    async fn versions_to_continue(
        &self,
        resolved: &ResolvedApp,
        app: &CodecoApp,
    ) -> Result<Vec<CodecoApp>, ApiError> {
        let (namespace, name) = (resolved.namespace.clone(), resolved.name.clone());
        let app = app.clone();
        let texts = self.read_home(move |home| {
            let (uid, present) = home.find(&namespace, &name).filter(|(_, present)| !present.deleting)?;
            let rollback = present.rolled_back().filter(|it| it.has_withdrawn_but_for_contents(&app));
            let failed =
                rollback.and_then(|it| home.versions(uid).find(|(last, _)| *last == it.failed_generation));
            let mut texts = vec![present.spec.manifest_json.clone().into_bytes()];
            texts.extend(failed.map(|(_, text)| text.to_vec()));
            Some(texts)
        });
        Ok(texts.await?.iter().flatten().filter_map(|text| serde_json::from_slice(text).ok()).collect())
    }
}

/// Returns `true` for a manifest with `images: []`.
fn follows_tags(app: &CodecoApp) -> bool {
    app.spec.images.as_ref().is_some_and(Vec::is_empty)
}

/// Returns `true` if `app` differs from `present` in its numbers of replicas, and in nothing else but its pins.
fn only_scales(app: &CodecoApp, present: &CodecoApp) -> bool {
    let mut alike = app.clone();
    alike.spec.images.clone_from(&present.spec.images);
    alike != *present && alike.is_same_but_for_counts(present)
}

fn unpinned_warning(app: &ResolvedApp, image: &str, why: &str) -> String {
    let repin = format!("codeco repin app/{} -n {}", app.name, app.namespace);
    format!("image {image} is not pinned, so each node resolves its tag itself: {why}; `{repin}` asks again")
}

/// Returns the travelling Secrets that a pod spec or a service account names as `imagePullSecrets`.
pub(super) fn pull_secrets<'a>(app: &CodecoApp, parcels: &'a [Parcel]) -> Vec<&'a Parcel> {
    let lists =
        app.spec.services.iter().filter_map(|it| it.pod_spec.other.get("imagePullSecrets")?.as_array());
    let of_accounts = app.spec.contents.iter().flatten().flat_map(|it| &it.pull_secrets).map(String::as_str);
    let names: Vec<&str> = lists.flatten().filter_map(|it| it["name"].as_str()).chain(of_accounts).collect();
    parcels.iter().filter(|it| it.name().is_secret() && names.contains(&it.name().name.as_str())).collect()
}

pub(super) async fn look_up(
    registries: &Arc<Registries>,
    images: Vec<String>,
    secrets: &[&Parcel],
) -> Vec<(String, Result<String, LookupError>)> {
    let deadline = Instant::now() + LOOKUP_TIME_MAX;
    let mut lookups = Vec::new();
    for image in images {
        let Some(reference) = Reference::parse(&image) else { continue };
        let logins: Vec<Login> =
            secrets.iter().flat_map(|secret| Login::all_for(&reference, secret)).collect();
        let registries = Arc::clone(registries);
        lookups.push(async move {
            let lookup =
                tokio::task::spawn_blocking(move || registries.digest_of(&reference, &logins, deadline));
            (image, lookup.await.unwrap_or_else(|error| Err(LookupError::Unreachable(error.to_string()))))
        });
    }
    let mut outcomes: Vec<_> =
        futures::stream::iter(lookups).buffer_unordered(LOOKUPS_AT_ONCE_MAX).collect().await;
    outcomes.sort_by(|a, b| a.0.cmp(&b.0));
    outcomes
}

/// Returns a line of `codeco describe` for each entry of `spec.images`, and for each fetched program.
pub(super) fn image_intents(app: &CodecoApp) -> Vec<IntentView> {
    let images = app.spec.images.iter().flatten().map(|entry| {
        let (value, effect) = match &entry.digest {
            Some(digest) => (digest.as_str(), "all nodes run this digest, also if the tag moves"),
            None => ("not pinned", "each node resolves the tag itself"),
        };
        IntentView {
            field: format!("image {}", entry.name),
            value: value.to_owned(),
            effect: effect.to_owned(),
        }
    });
    let programs = app.spec.services.iter().flat_map(|service| {
        service.programs.iter().map(move |program| IntentView {
            field: format!("program {}", program.name),
            value: format!("sha256:{}", program.sha256),
            effect: format!(
                "fetched for {} by {}nodes with the runtime process",
                service.service_name,
                program.architecture.as_ref().map_or_default(|it| format!("{it} "))
            ),
        })
    });
    images.chain(programs).collect()
}
