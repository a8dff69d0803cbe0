//! Finds the sources of a copy among those that its node knows, and decides what follows from them.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use codeco_protocol::sources::{
    ClassReport, Connector, GivenSource, GivenSources, NodeSources, Reach, Source, SourceClasses,
    SourceState, WatchState,
};
use codeco_protocol::units::Micros;
use codeco_protocol::workload::WorkloadSpec;

/// All that a node knows of sources.
pub(super) struct Known<'a> {
    pub(super) classes: &'a SourceClasses,
    pub(super) own: &'a NodeSources,
    /// The sources of the cluster's other nodes that are alive.
    pub(super) peers: &'a [NodeSources],
    /// Returns [`GivenSource::inode`] for a path.
    pub(super) inode_of: &'a dyn Fn(&str) -> Option<u64>,
}

/// The result of a copy's lookup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Lookup {
    /// The copy may start with these sources.
    Found(GivenSources),
    /// It may start later. The text names the source and the reason.
    Waits(String),
    /// It may never start here.
    Refused(String),
}

/// The treatment of a preferred source that the node cannot find.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Preferred {
    Awaited,
    LeftOut,
}

/// The way in which a running copy reaches its device files.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum DeviceAccess {
    /// It opens whatever file has the path.
    Path,
    /// Its access ends with the file that had the path at its start.
    File,
    /// It opens whatever device has the number that its source had at its start.
    Number,
}

/// A reason to restart a copy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Change {
    pub(super) message: String,
    /// The settling time of the source's class.
    pub(super) settle: Micros,
}

fn is_usable(source: &Source) -> bool {
    matches!(source.state(), SourceState::Fresh | SourceState::Stale)
}

/// Returns `true` if other nodes may list the sources of this node's `report`.
pub(super) fn is_shared(report: &ClassReport) -> bool {
    report.watch() == WatchState::Reaching || report.reach() == Reach::Cluster
}

impl Known<'_> {
    /// Returns each entry for a source that holds for this node, its own first.
    fn listings(&self, class: &str, id: &str) -> Vec<&Source> {
        let Some(own) = self.own.classes.get(class) else { return Vec::new() };
        let others = self.peers.iter().filter_map(|peer| peer.classes.get(class));
        let shared =
            others.filter(|it| is_shared(own) && it.reach() == Reach::Cluster && it.broker == own.broker);
        let seeing = [own].into_iter().chain(shared).filter(|report| report.watch() != WatchState::Blind);
        seeing.flat_map(|report| &report.sources).filter(|source| source.id == id).collect()
    }

    fn why_missing(&self, class: &str, id: &str) -> String {
        let Some(own) = self.own.classes.get(class) else {
            return "this node does not look for that class now".to_owned();
        };
        let is_gone = self.listings(class, id).iter().any(|source| source.state() == SourceState::Gone);
        match own.watch() {
            WatchState::Blind if own.problem.is_empty() => "this node has not looked for it yet".to_owned(),
            WatchState::Blind => own.problem.clone(),
            _ if is_gone => "it is gone".to_owned(),
            _ => "this node has not found it".to_owned(),
        }
    }

    /// Looks up the sources of a copy that is to start.
    pub(super) fn look_up(&self, spec: &WorkloadSpec, preferred: Preferred) -> Lookup {
        let bound = spec.bound_sources();
        let mut list = Vec::new();
        let mut wait = None;
        for need in spec.needs() {
            let mut given = GivenSource { class: need.class.clone(), ..GivenSource::default() };
            let Some(binding) = bound.iter().find(|binding| binding.class == need.class) else {
                if !need.preferred {
                    return Lookup::Refused(format!(
                        "it needs a source of class {}, and its leader has chosen none; upgrade the cluster's agents",
                        need.class
                    ));
                }
                list.push(given);
                continue;
            };
            let class = self.classes.get(&need.class);
            if class.is_some_and(|class| !class.allows(&spec.namespace)) {
                return Lookup::Refused(format!(
                    "class {} does not allow namespace {}; an admin can add it to the class's namespaces",
                    need.class, spec.namespace
                ));
            }
            given.id.clone_from(&binding.id);
            let source = self.listings(&need.class, &binding.id).into_iter().find(|source| is_usable(source));
            match class.zip(source) {
                Some((class, source)) => {
                    given.address.clone_from(&source.address);
                    given.device.clone_from(&source.device);
                    given.attributes.clone_from(&source.attributes);
                    given.inode = (self.inode_of)(&source.device);
                    if let Connector::Resource(name) = &class.connector {
                        given.resource = Some(name.clone());
                    }
                }
                None if need.preferred && preferred == Preferred::LeftOut => {}
                None => {
                    let why = match class {
                        Some(_) => self.why_missing(&need.class, &binding.id),
                        None => "this node does not have that class".to_owned(),
                    };
                    wait.get_or_insert(format!("waits for {}/{}: {why}", need.class, binding.id));
                }
            }
            list.push(given);
        }
        wait.map_or(Lookup::Found(GivenSources { list }), Lookup::Waits)
    }

    /// Returns `true` if any source of the class has the device file that a copy was given.
    fn is_device_listed(&self, given: &GivenSource) -> bool {
        let own = self.own.classes.get(&given.class).filter(|report| report.watch() != WatchState::Blind);
        let mut sources = own.into_iter().flat_map(|report| &report.sources);
        !given.device.is_empty() && sources.any(|source| is_usable(source) && source.device == given.device)
    }

    /// Returns the first source of a running copy that is now somewhere else. One that is gone or unknown is not,
    /// unless another source or device has taken its place.
    pub(super) fn change_of(&self, given: &GivenSources, access: DeviceAccess) -> Option<Change> {
        given.list.iter().find_map(|given| {
            let mut listings = self.listings(&given.class, &given.id);
            listings.retain(|source| is_usable(source));
            let is_in_place =
                |source: &&Source| source.address == given.address && source.device == given.device;
            let has_new_file =
                || (self.inode_of)(&given.device).is_some_and(|inode| Some(inode) != given.inode);
            let what = if listings.iter().any(is_in_place) {
                let is_outdated = access != DeviceAccess::Path && has_new_file();
                is_outdated.then(|| format!("has a new device file at {}", given.device))?
            } else {
                let place = listings
                    .first()
                    .map(|it| if it.device == given.device { &it.address } else { &it.device });
                // A source that has only lost its path, as when its driver is reloaded, is nowhere else.
                if let Some(place) = place.filter(|place| !place.is_empty()) {
                    format!("is now at {place}")
                } else {
                    let has_new_device =
                        access == DeviceAccess::Number && given.inode.is_some() && has_new_file();
                    let is_taken = has_new_device || self.is_device_listed(given);
                    is_taken.then(|| format!("has left {} to another device", given.device))?
                }
            };
            let settle = self.classes.get(&given.class)?.settle;
            Some(Change { message: format!("{}/{} {what}", given.class, given.id), settle })
        })
    }
}

#[cfg(test)]
mod tests {
    use codeco_protocol::api::{Selector, load_manifests};
    use codeco_protocol::sources::{BoundSource, BoundSources, SourceClass};

    use super::*;

    fn classes(namespaces: &[&str]) -> SourceClasses {
        let class = SourceClass {
            name: "camera".into(),
            connector: Connector::Folder,
            nodes: Selector::default(),
            period: Micros::from_secs(1),
            stale_after: Micros::from_secs(3),
            settle: Micros::from_secs(2),
            exclusive: false,
            residency: Vec::new(),
            namespaces: namespaces.iter().map(|name| (*name).to_owned()).collect(),
            attributes: Default::default(),
        };
        [(class.name.clone(), class)].into()
    }

    fn unbound(need: &str) -> WorkloadSpec {
        let text = format!(
            "{{apiVersion: codeco.he-codeco.eu/v1alpha1, kind: CodecoApp, metadata: {{name: a}}, spec: \
             {{codecoapp-msspec: [{{serviceName: s, podspec: {{containers: [{{name: c, image: i}}]}}}}], \
             placement: {{needs: [{need}]}}}}}}"
        );
        load_manifests("a.yaml", &text).unwrap()[0].resolve(1).unwrap().services.remove(0).workload
    }

    fn bound(need: &str) -> WorkloadSpec {
        let mut spec = unbound(need);
        let source = BoundSource { class: "camera".into(), id: "front".into(), ..BoundSource::default() };
        spec.extensions.set(&BoundSources { list: vec![source] }).unwrap();
        spec
    }

    fn node(watch: WatchState, reach: Reach, listed: Option<(SourceState, &str)>) -> NodeSources {
        let source = |(state, device): (SourceState, &str)| Source {
            id: "front".into(),
            state: state.into(),
            device: device.into(),
            ..Source::default()
        };
        let sources = listed.map(source).into_iter().collect();
        let report =
            ClassReport { watch: watch.into(), reach: reach.into(), sources, ..ClassReport::default() };
        NodeSources { classes: [("camera".to_owned(), report)].into() }
    }

    fn watching(state: SourceState, device: &str) -> NodeSources {
        node(WatchState::Watching, Reach::Node, Some((state, device)))
    }

    fn look_up(
        spec: &WorkloadSpec,
        own: &NodeSources,
        peers: &[NodeSources],
        preferred: Preferred,
    ) -> Lookup {
        Known { classes: &classes(&[]), own, peers, inode_of: &|_| None }.look_up(spec, preferred)
    }

    fn device_of(lookup: Lookup) -> String {
        match lookup {
            Lookup::Found(mut given) => given.list.remove(0).device,
            Lookup::Waits(text) | Lookup::Refused(text) => text,
        }
    }

    #[test]
    fn copy_waits_until_its_node_has_found_its_source() {
        let spec = bound("{source: camera}");
        for (own, expected) in [
            (NodeSources::default(), "waits for camera/front: this node does not look for that class now"),
            (
                node(WatchState::Blind, Reach::Node, Some((SourceState::Unknown, "/dev/old"))),
                "waits for camera/front: this node has not looked for it yet",
            ),
            (watching(SourceState::Gone, "/dev/old"), "waits for camera/front: it is gone"),
            (watching(SourceState::Fresh, "/dev/new"), "/dev/new"),
            (watching(SourceState::Stale, "/dev/new"), "/dev/new"),
        ] {
            assert_eq!(device_of(look_up(&spec, &own, &[], Preferred::LeftOut)), expected);
        }
    }

    #[test]
    fn only_a_source_that_the_cluster_shares_is_taken_from_another_node() {
        let spec = bound("{source: camera}");
        for (watch, reach, is_found) in
            [(WatchState::Reaching, Reach::Cluster, true), (WatchState::Watching, Reach::Node, false)]
        {
            let peer = node(WatchState::Watching, reach, Some((SourceState::Fresh, "there")));
            let lookup = look_up(&spec, &node(watch, reach, None), &[peer], Preferred::Awaited);
            assert_eq!(device_of(lookup) == "there", is_found, "{reach:?}");
        }
    }

    #[test]
    fn copy_without_a_binding_or_of_another_namespace_is_refused() {
        let own = watching(SourceState::Fresh, "/dev/video0");
        let lookup = look_up(&unbound("{source: camera}"), &own, &[], Preferred::Awaited);
        assert!(matches!(&lookup, Lookup::Refused(why) if why.contains("has chosen none")), "{lookup:?}");
        let known = Known { classes: &classes(&["plant-*"]), own: &own, peers: &[], inode_of: &|_| None };
        let lookup = known.look_up(&bound("{source: camera}"), Preferred::Awaited);
        assert!(matches!(&lookup, Lookup::Refused(why) if why.contains("namespace default")), "{lookup:?}");
    }

    #[test]
    fn preference_keeps_no_copy_from_starting() {
        let (need, own) = ("{source: camera, preferred: true}", NodeSources::default());
        assert_eq!(device_of(look_up(&unbound(need), &own, &[], Preferred::Awaited)), "");
        assert!(matches!(look_up(&bound(need), &own, &[], Preferred::Awaited), Lookup::Waits(_)));
        assert_eq!(device_of(look_up(&bound(need), &own, &[], Preferred::LeftOut)), "");
    }

    #[test]
    fn copy_is_stopped_once_its_device_file_belongs_to_another_source() {
        let source = GivenSource {
            class: "camera".into(),
            id: "earlier-id".into(),
            device: "/dev/a".into(),
            ..GivenSource::default()
        };
        let given = GivenSources { list: vec![source] };
        for (state, device, is_stopped) in [
            (SourceState::Fresh, "/dev/a", true),
            (SourceState::Fresh, "/dev/b", false),
            (SourceState::Gone, "/dev/a", false),
        ] {
            let own = watching(state, device);
            let known = Known { classes: &classes(&[]), own: &own, peers: &[], inode_of: &|_| None };
            assert_eq!(
                known.change_of(&given, DeviceAccess::Path).is_some(),
                is_stopped,
                "{state:?} {device}"
            );
        }
    }

    #[test]
    fn only_a_new_place_restarts_a_copy() {
        let source = GivenSource {
            class: "camera".into(),
            id: "front".into(),
            device: "/dev/a".into(),
            attributes: [("old".to_owned(), "value".to_owned())].into(),
            inode: Some(1),
            ..GivenSource::default()
        };
        let given = GivenSources { list: vec![source] };
        let change = |own: NodeSources, access, inode| {
            let known = Known { classes: &classes(&[]), own: &own, peers: &[], inode_of: &|_| inode };
            known.change_of(&given, access).map(|change| change.message)
        };
        for own in [
            NodeSources::default(),
            node(WatchState::Blind, Reach::Node, Some((SourceState::Fresh, "/dev/b"))),
            watching(SourceState::Unknown, "/dev/b"),
            watching(SourceState::Gone, ""),
            watching(SourceState::Fresh, ""),
            watching(SourceState::Stale, "/dev/a"),
        ] {
            assert_eq!(change(own.clone(), DeviceAccess::File, Some(1)), None, "{own:?}");
        }
        let fresh = |device| watching(SourceState::Fresh, device);
        assert_eq!(change(fresh("/dev/a"), DeviceAccess::Path, Some(2)), None);
        assert_eq!(change(fresh("/dev/a"), DeviceAccess::File, None), None);
        let renewed = change(fresh("/dev/a"), DeviceAccess::File, Some(2));
        assert_eq!(renewed.as_deref(), Some("camera/front has a new device file at /dev/a"));
        let gone = |access, inode| change(watching(SourceState::Gone, ""), access, inode);
        assert_eq!([gone(DeviceAccess::Number, None), gone(DeviceAccess::File, Some(2))], [None, None]);
        let taken = gone(DeviceAccess::Number, Some(2));
        assert_eq!(taken.as_deref(), Some("camera/front has left /dev/a to another device"));
        let moved = change(fresh("/dev/b"), DeviceAccess::Path, None);
        assert_eq!(moved.as_deref(), Some("camera/front is now at /dev/b"));
    }
}
