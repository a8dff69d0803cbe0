//! A member's answers to API requests.
//!
//! | file | concept |
//! |---|---|
//! | `fleet` | the `Fleet` implementation |
//! | `fan_out` | querying other members and merging their answers |
//! | `survey`, `site_report` | an agent's knowledge of other clusters, in place of a hub's |
//! | `referrals` | finding a node, and sending the client there if only it can answer |
//! | `known_nodes` | the nodes that gossip tells of, and their names |
//! | `lost_nodes` | the dead nodes that only their lead still knows |
//! | `schedules` | the scheduled jobs of an unreachable home, as their leaders know them |
//! | `silence` | warnings about nodes that are missing from an answer |
//! | `events`, `decisions` | the lists of events and of decisions |
//! | `feed` | the summary, its past and its stream; the actor that records changes |
//! | `listing` | lists of applications and replicas; pages |
//! | `sources` | the list of sources; the clusters that are silent |
//! | `applying` | applying applications |
//! | `pinning` | the objects that travel with an application |
//! | `missing_keys` | warnings about the keys that those objects lack |
//! | `tags`, `repinning` | the digests of its images |
//! | `batches` | applying several applications in one request |
//! | `runs` | the list of the runs of jobs, and orders for them |
//! | `usage` | the live use of copies, services and nodes |
//! | `endpoints` | the addresses of services; warnings about exposed ports |
//! | `privacy` | private clusters, and what leaves them |
//! | `recommending` | learned weeks, and the requests that they suggest |
//! | `homes` | the home of a name, and taking an application over |
//! | `copies` | the copies that nodes report |
//! | `views`, `replica_views` | the API views of applications, and of their replicas |
//! | `scalers`, `parked` | scalers and their condition; the replicas that the load does not need, or just now |
//! | `conditions` | the conditions of an application |
//! | `reasons` | the decisions about one replica, and the filters that nodes fail now |
//! | `planning` | dry runs, and taking nodes out of use |
//! | `every_home` | orders about a cluster, which every home must hear |
//! | `intents` | manifest fields that steer placement: effective values, warnings |
//! | `overrides` | the clusters in which each override applies, and warnings about those that apply nowhere |
//! | `diagnostics` | links, health checks, injected faults |
//! | `actors` | the worst actors of a fleet, one member's tree, and restarts |
//! | `removal` | removing nodes permanently |
//! | `electorates` | operator changes to an electorate |
//! | `brakes` | releasing brakes |
//! | `rebalancing` | moving running copies to better nodes |
//! | `certs` | certificates, revocation, the authority |
//! | `join_tokens` | making join tokens |
//! | `rules` | the fleet's rules |
//! | `classes` | the classes of sources |
//! | `source_users` | warnings about the copies that use sources: a changed class, a job that must wait for them |
//! | `unmatched` | warnings about regions, releases and selectors that match nothing |
//! | `slips` | warnings about values in rules and placement that are probably not meant |
//! | `values` | the freshness, compliance and portability of services |
//! | `residency` | the regions that services inherit from their sources |
//! | `confinement` | warnings about the users of `baseline` namespaces |
//! | `quotas` | the amount that a namespace may request |
//! | `naming` | names that are unique in the whole fleet |

mod actors;
mod applying;
mod batches;
mod brakes;
mod certs;
mod classes;
mod conditions;
mod confinement;
mod copies;
mod decisions;
mod devices;
mod diagnostics;
mod electorates;
mod endpoints;
mod events;
mod every_home;
mod fan_out;
mod feed;
mod fleet;
mod health;
mod homes;
mod intents;
mod join_tokens;
mod known_nodes;
mod listing;
mod lost_nodes;
mod missing_keys;
mod models;
mod naming;
mod needs;
mod network;
mod node_views;
mod overrides;
mod parked;
mod pinning;
mod planning;
mod privacy;
mod quotas;
mod reachability;
mod reasons;
mod rebalancing;
mod recommending;
mod referrals;
mod removal;
mod repinning;
mod replica_views;
mod replicas;
mod residency;
mod restoring;
mod rules;
mod runs;
mod scalers;
mod schedules;
mod shared_objects;
mod silence;
mod site_report;
mod slips;
mod source_states;
mod source_users;
mod sources;
mod stuck;
mod survey;
mod tags;
mod unknown_places;
mod unmatched;
mod usage;
mod values;
mod vanished_pins;
mod versions;
mod views;

pub use certs::{CertAuthority, CertifiedMember, Handover, TrustStatus, trust_statuses};
pub(super) use feed::{answer_changes, recorder_child};
pub use fleet::MemberFleet;
pub(super) use fleet::error;
pub use lost_nodes::answer_lost_nodes;
pub(super) use naming::display_name;
pub use schedules::{ScheduledJob, scheduled_jobs};
pub(super) use site_report::{reduce_site_page, site_page};
