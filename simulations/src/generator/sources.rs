//! The classes of sources that drawn manifests refer to, and the needs that they state.

use codeco_protocol::sources::Reach;

use super::Dice;

/// A class of a simulated fleet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Class {
    pub(crate) name: &'static str,
    /// [`Reach::Node`] for devices, which are plugged into one node; [`Reach::Cluster`] for streams.
    pub(crate) reach: Reach,
    pub(crate) exclusive: bool,
}

/// All classes: devices and streams, exclusive and shared.
pub(crate) const CLASSES: [Class; 4] = [
    Class { name: "camera", reach: Reach::Node, exclusive: true },
    Class { name: "meter", reach: Reach::Node, exclusive: false },
    Class { name: "press", reach: Reach::Cluster, exclusive: false },
    Class { name: "scanner", reach: Reach::Cluster, exclusive: true },
];
/// The ids of the sources of each class.
pub(crate) const SOURCE_IDS: [&str; 4] = ["1", "2", "3", "4"];
/// The attribute that every source has.
pub(crate) const LINE: &str = "line";

/// Returns the value of a source's attribute [`LINE`].
pub(crate) fn line_of(id: &str) -> &'static str {
    if id < "3" { "a" } else { "b" }
}

/// The part that sources have in one run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Sourcing {
    /// The fleet has no classes.
    #[default]
    None,
    /// Nodes have sources, and most services need some.
    Needed,
}

impl Sourcing {
    /// Returns the part for a seed. Every seventh has sources, so that they meet each focus.
    pub(crate) fn for_seed(seed: u64) -> Self {
        if seed % 7 == 4 { Self::Needed } else { Self::None }
    }

    /// Draws the list `needs` of a service as YAML, if it has one.
    pub(super) fn draw_needs(self, rng: &mut fastrand::Rng) -> Option<String> {
        if self == Self::None || !rng.chance(80) {
            return None;
        }
        let mut classes = CLASSES;
        rng.shuffle(&mut classes);
        let count = rng.pick(&[1, 1, 1, 2]);
        let needs: Vec<String> = classes[..count].iter().map(|class| draw_need(class, rng)).collect();
        Some(format!("[{}]", needs.join(", ")))
    }
}

fn draw_need(class: &Class, rng: &mut fastrand::Rng) -> String {
    let mut fields = vec![format!("source: {}", class.name)];
    if rng.chance(20) {
        fields.push(format!("id: '{}'", rng.pick(&SOURCE_IDS)));
    }
    if rng.chance(20) {
        fields.push(format!("attributes: {{{LINE}: {}}}", rng.pick(&["a", "b"])));
    }
    if rng.chance(30) {
        fields.push(format!("maxAge: {}", rng.pick(&["2s", "4s"])));
    }
    if rng.chance(15) {
        fields.push("preferred: true".to_owned());
    }
    format!("{{{}}}", fields.join(", "))
}
