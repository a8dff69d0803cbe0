//! Locations of sites and the links between them: random, or from GraphML as in the Internet Topology Zoo
//! (Knight et al., IEEE Journal on Selected Areas in Communications 29(9), 2011).
//!
//! Traffic takes the shortest path along the edges at the speed of light in fibre, and each edge is a
//! great-circle arc. This is a lower bound, because real cables are longer and routers add delay.

use std::collections::BTreeMap;

use roxmltree::{Document, Node, ParsingOptions};
use serde::{Deserialize, Serialize};

use super::scenario::Scenario;

/// Mean radius of the Earth.
const EARTH_KM: f64 = 6_371.0;
/// Microseconds per kilometre for light in glass of refractive index 1.468.
const US_PER_KM: f64 = 1.468 / 0.299_792_458;
/// Maximum number of nodes in a topology.
const TOWNS_MAX: usize = 2_000;

/// A site: a node of the topology that has coordinates.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Town {
    /// The node's label, or its id if it has none.
    pub name: String,
    /// Degrees north.
    pub latitude: f64,
    /// Degrees east.
    pub longitude: f64,
}

/// Sites and the links between them.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Topology {
    /// The sites.
    pub towns: Vec<Town>,
    /// Pairs of linked sites, by index from 0.
    pub edges: Vec<(usize, usize)>,
}

/// An error in a topology file.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{file}, line {line}: found {found}, expected {expected}")]
pub struct TopologyError {
    /// The file.
    pub file: String,
    /// The line number, from 1.
    pub line: u32,
    /// The content found.
    pub found: String,
    /// The content expected.
    pub expected: String,
}

/// A GraphML document, with the file name for error messages.
struct Reader<'a> {
    file: &'a str,
    document: &'a Document<'a>,
    /// Names of node attributes, by key id.
    keys: BTreeMap<&'a str, &'a str>,
}

impl<'a> Reader<'a> {
    fn error_at(&self, node: Node<'_, '_>, found: impl Into<String>, expected: &str) -> TopologyError {
        let line = self.document.text_pos_at(node.range().start).row;
        TopologyError { file: self.file.into(), line, found: found.into(), expected: expected.into() }
    }

    fn attribute(&self, element: Node<'a, '_>, name: &str) -> Result<&'a str, TopologyError> {
        let found = || format!("<{}> without it", element.tag_name().name());
        element
            .attribute(name)
            .ok_or_else(|| self.error_at(element, found(), &format!("an attribute {name:?}")))
    }

    /// Returns the `<data>` child that holds the attribute `name`, and its text.
    fn data(&self, element: Node<'a, 'a>, name: &str) -> Option<(Node<'a, 'a>, &'a str)> {
        let is_match = |node: &Node<'a, 'a>| {
            node.has_local_name("data")
                && node.attribute("key").is_some_and(|key| self.keys.get(key) == Some(&name))
        };
        element.children().find(is_match).and_then(|node| Some((node, node.text()?.trim())))
    }

    /// Parses a coordinate whose absolute value is at most `max`; `None` if it is missing.
    fn degrees(&self, element: Node<'a, 'a>, name: &str, max: f64) -> Result<Option<f64>, TopologyError> {
        let Some((node, text)) = self.data(element, name) else { return Ok(None) };
        let degrees = text.parse::<f64>().ok().filter(|degrees| degrees.abs() <= max);
        let expected = || format!("{name} in degrees, -{max} to {max}");
        degrees.map(Some).ok_or_else(|| self.error_at(node, format!("{text:?}"), &expected()))
    }
}

trait XmlNodeExt {
    /// Returns `true` if the node is an element with this name, in any namespace.
    fn has_local_name(&self, name: &str) -> bool;
}

impl XmlNodeExt for Node<'_, '_> {
    fn has_local_name(&self, name: &str) -> bool {
        self.is_element() && self.tag_name().name() == name
    }
}

impl Topology {
    /// Parses a topology. Nodes without coordinates represent other networks and are skipped, along with
    /// their edges.
    ///
    /// # Errors
    /// [`TopologyError`] with the line, the content found and the content expected.
    pub fn parse(file: &str, text: &str) -> Result<Self, TopologyError> {
        let options = ParsingOptions { allow_dtd: true, ..ParsingOptions::default() };
        let document = Document::parse_with_options(text, options).map_err(|error| TopologyError {
            file: file.into(),
            line: error.pos().row,
            found: error.to_string(),
            expected: "XML".into(),
        })?;
        let all = || document.descendants();
        let keys = all().filter(|node| node.has_local_name("key") && node.attribute("for") == Some("node"));
        let keys = keys.filter_map(|key| Some((key.attribute("id")?, key.attribute("attr.name")?))).collect();
        let reader = Reader { file, document: &document, keys };
        // Maps each node id to its index in `towns`, or to `None` if the node has no coordinates.
        let (mut towns, mut indices) = (Vec::new(), BTreeMap::new());
        for node in all().filter(|node| node.has_local_name("node")) {
            let id = reader.attribute(node, "id")?;
            let (latitude, longitude) =
                (reader.degrees(node, "Latitude", 90.0)?, reader.degrees(node, "Longitude", 180.0)?);
            let position = latitude.zip(longitude);
            if indices.insert(id, position.map(|_| towns.len())).is_some() {
                return Err(reader.error_at(node, format!("a second node {id:?}"), "unique ids"));
            }
            if let Some((latitude, longitude)) = position {
                let name = reader.data(node, "label").map_or(id, |(_, label)| label).to_owned();
                towns.push(Town { name, latitude, longitude });
            }
        }
        if towns.is_empty() || towns.len() > TOWNS_MAX {
            let expected = format!("1 to {TOWNS_MAX} nodes with Latitude and Longitude");
            return Err(reader.error_at(document.root_element(), towns.len().to_string(), &expected));
        }
        let mut edges = Vec::new();
        for edge in all().filter(|node| node.has_local_name("edge")) {
            let end = |name: &str| {
                let id = reader.attribute(edge, name)?;
                indices
                    .get(id)
                    .copied()
                    .ok_or_else(|| reader.error_at(edge, format!("{name} {id:?}"), "the id of a node"))
            };
            // An edge is kept only if both of its ends have coordinates.
            edges.extend(end("source")?.zip(end("target")?));
        }
        let topology = Self { towns, edges };
        // Every site must be reachable from the first.
        if let Some(unreachable_site) = topology.delays_us()[0].iter().position(|delay| !delay.is_finite()) {
            let (first, other) = (&topology.towns[0].name, &topology.towns[unreachable_site].name);
            let expected = format!("edges that lead from {first} to {other}");
            return Err(reader.error_at(document.root_element(), "none", &expected));
        }
        Ok(topology)
    }

    /// Returns the index of the site with this name.
    #[must_use]
    pub fn find(&self, name: &str) -> Option<usize> {
        self.towns.iter().position(|town| town.name == name)
    }

    /// Returns the one-way delays between all sites in microseconds (Floyd–Warshall); infinite between
    /// unconnected sites.
    #[must_use]
    pub fn delays_us(&self) -> Vec<Vec<f64>> {
        let count = self.towns.len();
        let mut delays = vec![vec![f64::INFINITY; count]; count];
        for (index, row) in delays.iter_mut().enumerate() {
            row[index] = 0.0;
        }
        // Edges with an index out of range are ignored.
        for (a, b) in self.edges.iter().copied().filter(|(a, b)| a.max(b) < &count) {
            let delay = great_circle_km(&self.towns[a], &self.towns[b]) * US_PER_KM;
            delays[a][b] = delays[a][b].min(delay);
            delays[b][a] = delays[a][b];
        }
        for through in 0..count {
            let onwards = delays[through].clone();
            for row in &mut delays {
                let first = row[through];
                for (best, onward) in row.iter_mut().zip(&onwards) {
                    *best = best.min(first + onward);
                }
            }
        }
        delays
    }
}

/// Returns the great-circle distance, by the haversine formula.
fn great_circle_km(a: &Town, b: &Town) -> f64 {
    let haversine = |from: f64, to: f64| ((to - from).to_radians() / 2.0).sin().powi(2);
    let cos_product = a.latitude.to_radians().cos() * b.latitude.to_radians().cos();
    let chord = haversine(a.latitude, b.latitude) + cos_product * haversine(a.longitude, b.longitude);
    2.0 * EARTH_KM * chord.sqrt().min(1.0).asin()
}

/// Returns the one-way delays between sites in microseconds: the hubs' site first, then the clusters'.
/// Locations that the scenario does not give are random.
pub(crate) fn site_delays(scenario: &Scenario, rng: &mut fastrand::Rng) -> Vec<Vec<u32>> {
    let (network, sites) = (&scenario.network, 0..=scenario.fleet.clusters);
    // Site 0 is that of the hubs and has no cluster options.
    let shape = |site: usize| site.checked_sub(1).and_then(|cluster| scenario.shape_of(cluster));
    let access = |site| shape(site).map_or(0.0, |shape| shape.access_ms * 1_000.0);
    // The delays without the access networks: along the topology if there is one, and otherwise between
    // random points in a square.
    let between: Vec<Vec<f64>> = if let Some(map) = &network.map {
        let town = |site| shape(site).and_then(|shape| map.find(shape.town.as_ref()?));
        let places: Vec<usize> =
            sites.clone().map(|site| town(site).unwrap_or_else(|| rng.usize(0..map.towns.len()))).collect();
        let delays = map.delays_us();
        places.iter().map(|a| places.iter().map(|b| delays[*a][*b]).collect()).collect()
    } else {
        let span = network.span_km.max(0.0);
        let places: Vec<(f64, f64)> = sites.clone().map(|_| (rng.f64() * span, rng.f64() * span)).collect();
        places.iter().map(|a| places.iter().map(|b| network.delay_between(*a, *b)).collect()).collect()
    };
    let total_delay = |from: usize, to: usize| {
        let access_delay = if from == to { 0.0 } else { access(from) + access(to) };
        #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
        let micros = (between[from][to] + access_delay).round() as u32;
        micros
    };
    sites.clone().map(|from| sites.clone().map(|to| total_delay(from, to)).collect()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Builds a GraphML document. A node is an id, a latitude and a longitude.
    fn graph(nodes: &[(&str, &str, &str)], edges: &[(&str, &str)]) -> String {
        let mut text = "<graphml>\n<key attr.name=\"Latitude\" for=\"node\" id=\"d1\"/>\n\
             <key attr.name=\"Longitude\" for=\"node\" id=\"d2\"/>\n<graph>\n"
            .to_owned();
        for (id, latitude, longitude) in nodes {
            text.push_str(&format!(
                "<node id=\"{id}\"><data key=\"d1\">{latitude}</data><data key=\"d2\">{longitude}</data></node>\n"
            ));
        }
        for (from, to) in edges {
            text.push_str(&format!("<edge source=\"{from}\" target=\"{to}\"/>\n"));
        }
        text + "</graph>\n</graphml>"
    }

    #[test]
    fn topology_delay_follows_the_shortest_fibre_path() {
        // A quarter of the equator (`a` to `b`) is 10,007.5 km, or 49,004 µs; by way of the pole it is twice
        // that. `delays` is indexed in the order of `nodes`.
        let nodes = [("a", "0", "0"), ("b", "0", "90"), ("pole", "90", "0"), ("c", "0", "45")];
        let direct = graph(&nodes, &[("a", "b"), ("a", "pole"), ("pole", "b"), ("b", "c")]);
        let delays = Topology::parse("t", &direct).unwrap().delays_us();
        assert!((delays[0][1] - 49_004.0).abs() < 5.0, "{delays:?}");
        assert!((delays[0][3] - 1.5 * delays[0][1]).abs() < 5.0, "c is joined to b alone");
        let around = graph(&nodes, &[("a", "pole"), ("pole", "b"), ("b", "c")]);
        let delays = Topology::parse("t", &around).unwrap().delays_us();
        assert!((delays[1][0] - 98_008.0).abs() < 10.0, "{delays:?}");
    }

    #[test]
    fn invalid_topology_is_refused_with_line_and_expectation() {
        let error = |text: &str| Topology::parse("t.graphml", text).unwrap_err().to_string();
        let both = [("a", "0", "0"), ("b", "0", "1")];
        for (text, expected) in [
            (
                graph(&[("a", "0", "0"), ("b", "north", "1")], &[]),
                "line 6: found \"north\", expected Latitude in degrees",
            ),
            (
                graph(&[("a", "0", "0"), ("b", "0", "181")], &[]),
                "line 6: found \"181\", expected Longitude in degrees",
            ),
            (graph(&both, &[("a", "x")]), "line 7: found target \"x\", expected the id of a node"),
            (graph(&both, &[]), "expected edges that lead from a to b"),
            (graph(&[("a", "0", "0"), ("a", "0", "1")], &[]), "line 6: found a second node \"a\""),
            (graph(&[], &[]), "expected 1 to 2000 nodes"),
            ("<graphml>\n<node></graph>".to_owned(), "line 2: "),
        ] {
            let error = error(&text);
            assert!(error.contains(expected), "{expected}: {error}");
        }
    }
}
