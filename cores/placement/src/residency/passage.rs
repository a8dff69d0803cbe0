//! The rule for the bytes of a channel. Unless an admin has released it, both ends must be bound to the same regions,
//! and both must be in them.
//!
//! Being in the regions is not enough. A copy that is free, or bound more loosely, would pass the bytes on with its
//! own agent's consent. With equal bounds every copy that holds such bytes is held to their regions, so the rule needs
//! no knowledge of other hops, and holds during a rollout and between homes that do not hear each other.

use std::fmt;

use codeco_protocol::channels::ServiceKey;
use codeco_protocol::sources::residency::{Borders, CopyBound, Regions, regions_in_words};

use crate::rules::Rule;

/// A copy at one end of a channel.
#[derive(Debug, Clone, Copy)]
pub struct End<'a> {
    /// Its service.
    pub service: &'a ServiceKey,
    /// Its bound.
    pub bound: &'a CopyBound,
    /// The region of its node, if that is known.
    pub region: Option<&'a str>,
}

/// The reason why a channel carries nothing between two copies.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Forbidden {
    /// An end is not in the regions to which one of them is bound.
    Outside {
        /// That end.
        service: ServiceKey,
        /// Its region.
        region: Option<String>,
        /// The regions.
        allowed: Regions,
    },
    /// The ends are bound differently. Each has its regions, or `None` if it is free.
    Unequal([(ServiceKey, Option<Regions>); 2]),
}

impl fmt::Display for Forbidden {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Outside { service, region, allowed } => {
                let region = region.as_deref().unwrap_or("no known region");
                let allowed = regions_in_words(allowed);
                write!(f, "residency: {service} is in {region}, and the data must stay in {allowed}")
            }
            Self::Unequal([(clients, None), (service, Some(regions))]) if clients == service => {
                let regions = regions_in_words(regions);
                write!(
                    f,
                    "residency: {service} is bound to {regions}, but its clients outside the fleet are not"
                )
            }
            Self::Unequal(ends) => {
                let [sender, receiver] = ends.each_ref().map(|(service, regions)| match regions {
                    Some(regions) => format!("{service} is bound to {}", regions_in_words(regions)),
                    None => format!("{service} is not bound"),
                });
                write!(f, "residency: {sender}, but {receiver}")
            }
        }
    }
}

/// Decides whether bytes may flow, in either direction, on a channel that `sender` declares.
///
/// # Errors
/// The reason why not.
pub fn check_passage(borders: &Borders, sender: End<'_>, receiver: End<'_>) -> Result<(), Box<Forbidden>> {
    if borders.is_released(sender.service, receiver.service) {
        return Ok(());
    }
    let [of_sender, of_receiver] = [sender, receiver].map(|end| end.bound.regions_under(borders));
    let outside = [&of_sender, &of_receiver].into_iter().flatten().find_map(|allowed| {
        let is_outside = |end: &End<'_>| !end.region.is_some_and(|region| allowed.contains(region));
        let end = [sender, receiver].into_iter().find(is_outside)?;
        let region = end.region.map(str::to_owned);
        Some(Forbidden::Outside { service: end.service.clone(), region, allowed: allowed.clone() })
    });
    let is_unequal = of_sender != of_receiver && Rule::EndsShareTheirBound.is_enabled();
    let forbidden = match outside {
        Some(known @ Forbidden::Outside { region: Some(_), .. }) => Some(known),
        // An agent of 0.2.0 states neither a bound nor a region, and the first is the cause.
        _ if is_unequal => Some(Forbidden::Unequal([
            (sender.service.clone(), of_sender),
            (receiver.service.clone(), of_receiver),
        ])),
        unknown => unknown,
    };
    forbidden.map_or(Ok(()), |forbidden| Err(Box::new(forbidden)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(service: &str) -> ServiceKey {
        ServiceKey {
            namespace: "plant".parse().unwrap(),
            app: "line".parse().unwrap(),
            service: service.parse().unwrap(),
        }
    }

    /// Each end is its classes and its region.
    fn verdict(borders: &Borders, ends: [(&str, Option<&str>); 2]) -> String {
        let services = [key("a"), key("b")];
        let bounds = ends.map(|(classes, _)| CopyBound {
            classes: classes.split_whitespace().map(str::to_owned).collect(),
            ..CopyBound::default()
        });
        let end = |at: usize| End { service: &services[at], bound: &bounds[at], region: ends[at].1 };
        check_passage(borders, end(0), end(1)).map_or_else(|why| why.to_string(), |()| "passes".to_owned())
    }

    #[test]
    fn bytes_pass_only_between_equal_bounds_within_their_regions_or_on_a_release() {
        let mut borders = Borders::default();
        borders.set_class("press", &["eu".to_owned()]);
        borders.set_class("oven", &["eu".to_owned()]);
        borders.set_class("badge", &["eu".to_owned(), "us".to_owned()]);
        let (eu, us) = (Some("eu"), Some("us"));
        let cases = [
            ([("", None), ("", us)], "passes"),
            ([("press", eu), ("press", eu)], "passes"),
            ([("press", eu), ("press oven badge", eu)], "passes"),
            ([("press", eu), ("press", us)], "residency: line/b is in us, and the data must stay in eu"),
            ([("", us), ("press", eu)], "residency: line/a is in us, and the data must stay in eu"),
            (
                [("press", None), ("press", eu)],
                "residency: line/a is in no known region, and the data must stay in eu",
            ),
            ([("press", eu), ("", eu)], "residency: line/a is bound to eu, but line/b is not bound"),
            ([("", None), ("press", eu)], "residency: line/a is not bound, but line/b is bound to eu"),
            (
                [("press", eu), ("badge", eu)],
                "residency: line/a is bound to eu, but line/b is bound to eu or us",
            ),
        ];
        for (ends, expected) in cases {
            assert_eq!(verdict(&borders, ends), expected);
        }
        borders.release(key("b"), key("a"));
        assert_ne!(verdict(&borders, [("press", eu), ("", us)]), "passes");
        borders.release(key("a"), key("b"));
        assert_eq!(verdict(&borders, [("press", eu), ("", us)]), "passes");
    }

    #[test]
    fn refusal_of_clients_outside_the_fleet_names_the_service_once() {
        let refusal = Forbidden::Unequal([(key("a"), None), (key("a"), Some(["eu".to_owned()].into()))]);
        assert_eq!(
            refusal.to_string(),
            "residency: line/a is bound to eu, but its clients outside the fleet are not"
        );
    }
}
