//! Draws classes with a residency, released channels, and the needs and channels that join applications to them.

use std::collections::{BTreeMap, BTreeSet};

use codeco_protocol::api::{
    API_VERSION, Channel, CodecoApp, FleetRules, OtherService, Placement, SourceNeed,
};
use codeco_protocol::sources::SourceClasses;
use codeco_protocol::sources::residency::Borders;

use super::{Dice, NAMESPACE, SERVICE_NAMES, Sourcing};

/// The classes. No node has their sources, so services only prefer them, which binds all the same.
const CLASSES: [&str; 2] = ["ledger", "badge"];
/// The values of `residency`, each as often as its weight.
const RESIDENCIES: [&[&str]; 6] = [&["eu"], &["eu"], &["eu"], &["eu", "us"], &["us"], &[]];
/// The beginning of the names of the channels that are drawn here.
const CHANNEL: &str = "bound-";

/// The classes and releases that the admins of one run have signed.
#[derive(Debug, Clone)]
pub(crate) struct Charter {
    /// A stream of its own, which leaves the other draws of a seed as they are.
    pub(crate) rng: fastrand::Rng,
    pub(crate) classes: BTreeMap<&'static str, &'static [&'static str]>,
    /// The sender and the receiver of each released channel, as `APP/SERVICE`.
    pub(crate) released: BTreeSet<(String, String)>,
}

impl Charter {
    /// Returns the charter of a seed. Every eleventh has one, so that it meets each focus.
    pub(crate) fn for_seed(seed: u64) -> Option<Self> {
        let mut rng = fastrand::Rng::with_seed(seed.rotate_left(32));
        // A class that gains its residency later finds free copies running.
        let first: &[&str] = if rng.chance(40) { &[] } else { RESIDENCIES[0] };
        let classes = BTreeMap::from([(CLASSES[0], first), (CLASSES[1], rng.pick(&RESIDENCIES))]);
        let is_drawn = seed.is_multiple_of(11) && Sourcing::for_seed(seed) == Sourcing::None;
        is_drawn.then_some(Self { rng, classes, released: BTreeSet::new() })
    }

    /// Gives a class another residency. The first, which most runs read, does not stay without one.
    pub(crate) fn change_a_class(&mut self) {
        let (class, residency) = if self.classes[CLASSES[0]].is_empty() {
            (CLASSES[0], RESIDENCIES[0])
        } else {
            (self.rng.pick(&CLASSES), self.rng.pick(&RESIDENCIES))
        };
        self.classes.insert(class, residency);
    }

    /// Releases one of `channels`, or withdraws its release.
    pub(crate) fn change_a_release(&mut self, channels: Vec<(String, String)>) {
        if let Some(channel) = self.rng.choice(channels)
            && !self.released.remove(&channel)
        {
            self.released.insert(channel);
        }
    }

    /// Returns the charter as members read it, the releases from the text of rules.
    pub(crate) fn borders(&self) -> Borders {
        let entry = |(from, to): &(String, String)| {
            format!("{{namespace: {NAMESPACE}, from: {from}, to: {to}, reason: drawn}}")
        };
        let entries: Vec<String> = self.released.iter().map(entry).collect();
        let text = format!(
            "apiVersion: {API_VERSION}\nkind: FleetRules\nreleasedChannels: [{}]\n",
            entries.join(", ")
        );
        let rules =
            FleetRules::parse(&text).unwrap_or_else(|error| unreachable!("drawn rules are valid: {error}"));
        let mut borders = Borders::new(&SourceClasses::new(), Some(&rules));
        for (class, residency) in &self.classes {
            borders.set_class(class, &residency.iter().map(ToString::to_string).collect::<Vec<_>>());
        }
        borders
    }

    /// Draws a manifest's needs, and its channels within itself and to its neighbours among `apps`, in place of
    /// earlier ones. The applications form a line, so that paths get long.
    pub(crate) fn wire(&mut self, manifest: &mut CodecoApp, apps: &[&str]) {
        let rng = &mut self.rng;
        let position = apps.iter().position(|app| *app == manifest.metadata.name).unwrap_or(0);
        let neighbours = [position.checked_sub(1), Some(position + 1)].map(|at| apps.get(at?).copied());
        let has_both = manifest.spec.services.len() > 1;
        let placement = manifest.spec.placement.get_or_insert_with(Placement::default);
        for (index, service) in manifest.spec.services.iter_mut().enumerate() {
            let channels = &mut service.service_channels;
            channels.retain(|channel| {
                !channel.channel_name.as_ref().is_some_and(|name| name.starts_with(CHANNEL))
            });
            // The first service of each application joins the one before it, and the last joins the next.
            let mut receivers = Vec::new();
            if has_both && index == 1 && rng.chance(90) {
                receivers.push((None, SERVICE_NAMES[0]));
            }
            if index == 0 && neighbours[0].is_some() && rng.chance(60) {
                receivers.push((neighbours[0], SERVICE_NAMES[1]));
            }
            if index == usize::from(has_both) && neighbours[1].is_some() && rng.chance(70) {
                receivers.push((neighbours[1], SERVICE_NAMES[0]));
            }
            channels.extend(receivers.into_iter().map(|(app, to)| Channel {
                channel_name: Some(format!("{CHANNEL}{}-{to}", app.unwrap_or("own"))),
                other_service: OtherService {
                    app_name: app.map(str::to_owned),
                    service_name: to.to_owned(),
                    port: Some(90),
                },
                ..Channel::default()
            }));
            let class = if (position, index) == (0, 0) { (CLASSES[0], 85) } else { (rng.pick(&CLASSES), 10) };
            let need =
                SourceNeed { source: class.0.to_owned(), preferred: Some(true), ..SourceNeed::default() };
            let rules = placement.services.entry(service.service_name.clone()).or_default();
            rules.needs = rng.chance(class.1).then(|| vec![need]);
        }
    }
}
