//! Turns the lists of the API into vertices and edges.

use std::collections::{BTreeMap, BTreeSet};

use codeco_protocol::api::{
    AppView, ClusterView, ReplicaPhase, ReplicaView, ServiceView, SourceStatus, SourceView, TrafficView,
};
use codeco_protocol::demands::REGION_LABEL;
use codeco_protocol::ids::{AppName, Namespace, ServiceName};

use super::view::{Edge, EdgeKind, GraphView, Vertex, VertexKind};

/// The lists from which a graph is drawn.
pub(super) struct Lists {
    pub(super) apps: Vec<AppView>,
    pub(super) replicas: Vec<ReplicaView>,
    pub(super) sources: Vec<SourceView>,
    pub(super) clusters: Vec<ClusterView>,
    pub(super) traffic: Vec<TrafficView>,
}

#[derive(Default)]
struct Drawing {
    vertices: BTreeMap<String, Vertex>,
    edges: BTreeSet<Edge>,
    /// Each service that has a source, with the class of that source.
    fed: BTreeSet<(String, String)>,
}

pub(super) fn draw(lists: &Lists) -> GraphView {
    let mut drawing = Drawing::default();
    drawing.add_services(lists);
    drawing.add_places(lists);
    drawing.add_sources(&lists.sources);
    let forbidden = forbidden_ends(&lists.traffic);
    for app in &lists.apps {
        drawing.add_unmet_needs(app);
        drawing.add_channels(app, &forbidden);
    }
    let vertices = drawing.vertices.into_values().collect();
    GraphView { vertices, edges: drawing.edges.into_iter().collect(), warnings: Vec::new() }
}

/// The reasons of forbidden channels, by the ids of sender and receiver.
type ForbiddenEnds<'a> = BTreeMap<(String, String), &'a String>;

fn forbidden_ends(traffic: &[TrafficView]) -> ForbiddenEnds<'_> {
    let entries = traffic.iter().filter_map(|channel| {
        let reason = channel.forbidden.as_ref()?;
        let (receiver, _port) = channel.to.rsplit_once(':')?;
        let (app, service) = receiver.split_once('/')?;
        let from = service_id(&channel.namespace, &channel.app, &channel.from);
        let to = service_id(&channel.namespace, &app.parse().ok()?, &service.parse().ok()?);
        Some(((from, to), reason))
    });
    entries.collect()
}

fn vertex(kind: VertexKind, id: String, name: String, summary: String) -> Vertex {
    Vertex {
        id,
        kind,
        name,
        summary,
        state: None,
        replicas_missing: None,
        regions: Vec::new(),
        namespace: None,
        app: None,
        cluster: None,
        node: None,
    }
}

fn service_id(namespace: &Namespace, app: &AppName, service: &ServiceName) -> String {
    format!("service:{namespace}/{app}/{service}")
}

fn service_vertex(namespace: &Namespace, app: &AppName, service: &ServiceName, summary: String) -> Vertex {
    let id = service_id(namespace, app, service);
    Vertex {
        namespace: Some(namespace.clone()),
        app: Some(app.clone()),
        ..vertex(VertexKind::Service, id, format!("{app}/{service}"), summary)
    }
}

fn listed_service_vertex(app: &AppView, service: &ServiceView, finished: u32) -> Vertex {
    let counted = format!("{} of {} ready", service.replicas_ready, service.replicas_wanted);
    let summary = if finished == 0 { counted } else { format!("{counted}, {finished} finished") };
    let missing = service.replicas_wanted.saturating_sub(service.replicas_ready).saturating_sub(finished);
    Vertex {
        replicas_missing: Some(missing),
        regions: service.bound_regions.clone(),
        ..service_vertex(&app.namespace, &app.name, &service.name, summary)
    }
}

fn class_vertex(class: &str, summary: String) -> Vertex {
    vertex(VertexKind::Class, format!("class:{class}"), class.to_owned(), summary)
}

fn word(state: SourceStatus) -> String {
    format!("{state:?}").to_lowercase()
}

fn source_vertex(source: &SourceView) -> Vertex {
    let cluster = &source.cluster;
    let (place, preposition) = match &source.node {
        Some(node) => (format!("{cluster}/{node}"), "on"),
        None => (cluster.to_string(), "in"),
    };
    let id = format!("source:{place}:{}", source.name());
    let summary = format!("{} {preposition} {place}", word(source.state));
    Vertex {
        state: Some(source.state),
        regions: source.residency.clone().unwrap_or_default(),
        cluster: Some(cluster.clone()),
        node: source.node.clone(),
        ..vertex(VertexKind::Source, id, source.name(), summary)
    }
}

/// Returns one vertex for these sources of a class, which no service of the graph uses. A source that several nodes
/// list counts once, in its best state.
fn others_vertex(class: &str, others: &[&SourceView]) -> Vertex {
    let mut states: BTreeMap<&str, SourceStatus> = BTreeMap::new();
    for source in others {
        let best = states.entry(&source.id).or_insert(source.state);
        *best = source.state.min(*best);
    }
    let mut counts: BTreeMap<SourceStatus, usize> = BTreeMap::new();
    for state in states.into_values() {
        *counts.entry(state).or_default() += 1;
    }
    let counts: Vec<String> =
        counts.into_iter().map(|(state, count)| format!("{count} {}", word(state))).collect();
    Vertex {
        regions: others.iter().find_map(|source| source.residency.clone()).unwrap_or_default(),
        ..class_vertex(class, format!("others: {}", counts.join(", ")))
    }
}

impl Drawing {
    /// Adds a vertex unless the graph has one with its id, and returns the id.
    fn add(&mut self, vertex: Vertex) -> String {
        let id = vertex.id.clone();
        self.vertices.entry(id.clone()).or_insert(vertex);
        id
    }

    fn add_services(&mut self, lists: &Lists) {
        let mut finished: BTreeMap<String, u32> = BTreeMap::new();
        for replica in lists.replicas.iter().filter(|replica| replica.phase == ReplicaPhase::Finished) {
            *finished.entry(service_id(&replica.namespace, &replica.app, &replica.service)).or_default() += 1;
        }
        for app in &lists.apps {
            for service in &app.services {
                let id = service_id(&app.namespace, &app.name, &service.name);
                self.add(listed_service_vertex(app, service, finished.get(&id).copied().unwrap_or(0)));
            }
        }
    }

    fn add_places(&mut self, lists: &Lists) {
        let regions: BTreeMap<_, _> =
            lists.clusters.iter().filter_map(|it| Some((&it.name, it.labels.get(REGION_LABEL)?))).collect();
        let mut copies: BTreeMap<_, usize> = BTreeMap::new();
        for replica in lists.replicas.iter().filter(|replica| replica.phase != ReplicaPhase::Finished) {
            let from = service_id(&replica.namespace, &replica.app, &replica.service);
            let Some((cluster, node)) = replica.cluster.as_ref().zip(replica.node.as_ref()) else { continue };
            if self.vertices.contains_key(&from) {
                *copies.entry((cluster, node)).or_default() += 1;
                self.edges.insert(Edge {
                    from,
                    to: format!("place:{cluster}/{node}"),
                    kind: EdgeKind::RunsOn,
                    forbidden: None,
                });
            }
        }
        for ((cluster, node), count) in copies {
            let name = format!("{cluster}/{node}");
            let summary = if count == 1 { "1 copy".to_owned() } else { format!("{count} copies") };
            self.add(Vertex {
                regions: regions.get(cluster).map(|region| (*region).clone()).into_iter().collect(),
                cluster: Some(cluster.clone()),
                node: Some(node.clone()),
                ..vertex(VertexKind::Place, format!("place:{name}"), name, summary)
            });
        }
    }

    /// Adds each source that a service of the graph uses. The others are only counted, or they would hide those.
    fn add_sources(&mut self, sources: &[SourceView]) {
        let mut drawn = BTreeSet::new();
        for source in sources {
            let users =
                source.used_by.iter().map(|user| service_id(&user.namespace, &user.app, &user.service));
            let users: Vec<String> = users.filter(|id| self.vertices.contains_key(id)).collect();
            for to in users {
                drawn.insert((&source.class, &source.id));
                let from = self.add(source_vertex(source));
                self.fed.insert((to.clone(), source.class.clone()));
                self.edges.insert(Edge { from, to, kind: EdgeKind::Feeds, forbidden: None });
            }
        }
        let mut others: BTreeMap<&str, Vec<&SourceView>> = BTreeMap::new();
        for source in sources.iter().filter(|source| !drawn.contains(&(&source.class, &source.id))) {
            others.entry(&source.class).or_default().push(source);
        }
        for (class, sources) in others {
            self.add(others_vertex(class, &sources));
        }
    }

    fn add_unmet_needs(&mut self, app: &AppView) {
        for service in &app.services {
            let to = service_id(&app.namespace, &app.name, &service.name);
            for class in &service.source_classes {
                if !self.fed.contains(&(to.clone(), class.clone())) {
                    let from = self.add(class_vertex(class, "no free source".to_owned()));
                    self.edges.insert(Edge {
                        from,
                        to: to.clone(),
                        kind: EdgeKind::NeededBy,
                        forbidden: None,
                    });
                }
            }
        }
    }

    fn add_channels(&mut self, app: &AppView, forbidden: &ForbiddenEnds<'_>) {
        for channel in &app.channels {
            let receiver = channel.to_app.as_ref().unwrap_or(&app.name);
            let to = self.add(service_vertex(&app.namespace, receiver, &channel.to, "not listed".to_owned()));
            let from = service_id(&app.namespace, &app.name, &channel.from);
            let kind = if channel.released { EdgeKind::ReleasedChannel } else { EdgeKind::Channel };
            let reason = forbidden.get(&(from.clone(), to.clone())).map(|reason| (*reason).clone());
            self.edges.insert(Edge { from, to, kind, forbidden: reason });
        }
    }
}
