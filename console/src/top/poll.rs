//! The thread that asks the API for whatever the screen shows.

use std::collections::BTreeSet;
use std::sync::mpsc::SyncSender;
use std::time::Duration;

use codeco_api::fleet::Filter;
use codeco_api::{ActorTreeView, LogTail};
use codeco_protocol::api::{CertState, CertView, LinkView};
use parking_lot::{Condvar, Mutex};
use serde::de::DeserializeOwned;

use super::log::Log;
use super::state::{Query, View, ViewData};
use crate::client::Client;
use crate::failure::Failure;

/// Maximum number of decisions, and of events.
const RECORDS_MAX: u32 = 200;
/// Maximum number of hubs that are asked for their actors one by one.
const HUBS_MAX: usize = 4;
/// Longest pause between the reads of a log.
const LOG_PAUSE_MAX: Duration = Duration::from_millis(500);

/// The answer to a [`Query`]. An error is a message for the user.
pub(super) enum Update {
    View(Result<ViewData, String>),
    Tree(Result<ActorTreeView, String>),
    Log(Log),
    /// Another member answers from now on, at this address.
    Server(String),
}

struct Orders {
    /// `None` ends the thread.
    query: Option<Query>,
    is_due: bool,
}

/// The means by which the screen steers the thread.
pub(super) struct Poller {
    orders: Mutex<Orders>,
    woken: Condvar,
}

impl Poller {
    pub(super) fn new(query: Query) -> Self {
        Self { orders: Mutex::new(Orders { query: Some(query), is_due: true }), woken: Condvar::new() }
    }

    /// Has `query` asked now and from now on, or with `None` nothing more.
    pub(super) fn set(&self, query: Option<Query>) {
        *self.orders.lock() = Orders { query, is_due: true };
        self.woken.notify_all();
    }

    /// Waits until the next poll is due, and returns its query.
    fn next(&self, pause: Duration) -> Option<Query> {
        let mut orders = self.orders.lock();
        self.woken.wait_while_for(&mut orders, |orders| !orders.is_due, pause);
        orders.is_due = false;
        orders.query.clone()
    }

    /// Polls until the screen is gone.
    pub(super) fn run(&self, client: &Client, updates: &SyncSender<Update>, every: Duration) {
        let mut followed: Option<Log> = None;
        let mut server = client.server();
        while let Some(query) = self.next(if followed.is_some() { every.min(LOG_PAUSE_MAX) } else { every }) {
            client.try_hub_again();
            let earlier = followed.take();
            let update = match query {
                Query::View(view) => Update::View(fetch(client, view).map_err(message)),
                Query::Tree(member) => Update::Tree(client.actor_tree(&member).map_err(message)),
                Query::Log(replica) => {
                    let earlier = earlier.filter(|log| log.replica == replica);
                    let log = followed.insert(earlier.unwrap_or_else(|| Log::new(replica)));
                    read_on(client, log);
                    Update::Log(log.clone())
                }
            };
            if updates.send(update).is_err() {
                return;
            }
            let has_moved = std::mem::replace(&mut server, client.server()) != server;
            if has_moved && updates.send(Update::Server(server.to_owned())).is_err() {
                return;
            }
        }
    }
}

fn message(failure: Failure) -> String {
    failure.body.message
}

fn read_on(client: &Client, log: &mut Log) {
    match client.logs(&log.replica, None, LogTail::Default, Some(log.mark.clone())) {
        Ok(answer) => log.extend(&answer),
        Err(failure) => log.problem = Some(message(failure)),
    }
}

/// Reads lists, and collects their warnings.
struct Lists<'a> {
    client: &'a Client,
    warnings: Vec<String>,
}

impl Lists<'_> {
    fn read<T: DeserializeOwned>(&mut self, path: &str, limit: Option<u32>) -> Result<Vec<T>, Failure> {
        let list = self.client.list_in_pages(path, &Filter { limit, ..Filter::default() })?;
        for warning in list.warnings {
            if !self.warnings.contains(&warning) {
                self.warnings.push(warning);
            }
        }
        Ok(list.items)
    }
}

/// Returns the names of the hubs: the members that belong to no cluster. A hub knows the certificate of no other, but
/// its nodes have `links` to that.
fn hubs(client: &Client, links: &[LinkView]) -> Result<Vec<String>, Failure> {
    let mut certs: Vec<CertView> = client.list("certs", &Filter::default())?.items;
    certs.retain(|cert| !matches!(cert.state, CertState::Revoked | CertState::Unknown));
    let members = certs.iter().map(|cert| &cert.member).chain(links.iter().map(|link| &link.to));
    let names: BTreeSet<&String> = members.filter(|member| !member.contains('/')).collect();
    Ok(names.into_iter().cloned().collect())
}

/// Fetches the data of one view.
fn fetch(client: &Client, view: View) -> Result<ViewData, Failure> {
    let mut lists = Lists { client, warnings: Vec::new() };
    let mut data = ViewData::of(view);
    match view {
        View::Fleet => {
            data.clusters = lists.read("clusters", None)?;
            data.nodes = lists.read("nodes", None)?;
            data.links = lists.read("links", None)?;
            data.hubs = hubs(client, &data.links)?;
        }
        View::Actors => {
            data.actors = lists.read("actors", None)?;
            // That list has a hub only if the hub itself has answered.
            let mut hubs = hubs(client, &[])?;
            hubs.retain(|hub| !data.actors.iter().any(|actor| actor.member == *hub));
            for hub in hubs.iter().take(HUBS_MAX) {
                match client.actor_tree(hub) {
                    Ok(tree) => data.actors.extend(tree.actors.into_iter().map(|detail| detail.actor)),
                    Err(failure) => lists.warnings.push(format!("{}: not included", message(failure))),
                }
            }
        }
        View::Apps => {
            data.apps = lists.read("apps", None)?;
            crate::render::Row::sort(&mut data.apps);
            data.replicas = lists.read("replicas", None)?;
        }
        View::Decisions => data.decisions = lists.read("decisions", Some(RECORDS_MAX))?,
        View::Events => {
            data.events = lists.read("events", Some(RECORDS_MAX))?;
            data.events.retain(|event| !event.is_routine());
        }
    }
    Ok(ViewData { warnings: lists.warnings, ..data })
}
