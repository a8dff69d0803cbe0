//! Resolves the name of an object, in any form in which a command prints it.

use codeco_hub::fleet::Filter;
use codeco_protocol::api::{AppView, ClusterView, NodeView, ReplicaView, SourceView};

use super::NamespaceArg;
use crate::client::Client;
use crate::failure::Failure;
use crate::object::{self, Kind};
use crate::render::Row;
use crate::session::Session;

/// The object that a command line names.
#[derive(Debug)]
pub(super) struct Target {
    pub(super) kind: Kind,
    /// `None` stands for all objects of the kind.
    pub(super) name: Option<String>,
    pub(super) namespace: NamespaceArg,
}

impl Target {
    /// Accepts `KIND/NAME` and `KIND NAME`. A name without a kind, as tables and messages print it, is looked up.
    pub(super) fn find(
        session: &Session<'_>,
        words: &[String],
        namespace: &NamespaceArg,
    ) -> Result<Self, Failure> {
        let parsed = object::parse(words).map(|(kind, name)| Self::new(kind, name, namespace));
        let [word] = words else { return parsed };
        // In `job/run-0`, `job` may be the name of an application.
        let may_be_bare = word.split_once('/').is_some_and(|(first, _)| Kind::is_of_kubernetes(first));
        if parsed.is_ok() && !may_be_bare {
            return parsed;
        }
        match (Self::look_up(&session.client()?, word, namespace)?, parsed) {
            (Some(found), _) | (None, Ok(found)) => Ok(found),
            (None, Err(mut failure)) => {
                failure.body.message = format!("no object and no kind of object is called {word:?}");
                Err(failure)
            }
        }
    }

    /// Splits off the namespace with which messages print a name, as in `app/shop/web`.
    fn new(kind: Kind, name: Option<String>, namespace: &NamespaceArg) -> Self {
        let parts = name.as_deref().map_or(0, |name| name.split('/').count());
        match (kind, parts, name.as_deref().and_then(|name| name.split_once('/'))) {
            (Kind::App, 2, Some((namespace, name))) | (Kind::Replica, 3, Some((namespace, name))) => Self {
                kind,
                name: Some(name.to_owned()),
                namespace: NamespaceArg { namespace: namespace.to_owned() },
            },
            _ => Self { kind, name, namespace: namespace.clone() },
        }
    }

    fn look_up(client: &Client, word: &str, namespace: &NamespaceArg) -> Result<Option<Self>, Failure> {
        let kinds: &[Kind] = match word.split('/').count() {
            1 => &[Kind::App, Kind::Cluster, Kind::Node, Kind::Replica],
            2 => &[Kind::Replica, Kind::Node, Kind::App, Kind::Source],
            _ => &[Kind::Replica, Kind::Source],
        };
        for kind in kinds {
            let candidate = Self::new(*kind, Some(word.to_owned()), namespace);
            if candidate.exists(client)? {
                return Ok(Some(candidate));
            }
        }
        Ok(None)
    }

    fn exists(&self, client: &Client) -> Result<bool, Failure> {
        fn has<R: Row>(client: &Client, filter: &Filter, name: &str) -> Result<bool, Failure> {
            match client.list_in_pages::<R>(R::PATH, filter) {
                Ok(list) => Ok(list.items.iter().any(|row| row.matches_name(name))),
                // A token that is confined to namespaces may not list every kind.
                Err(failure) if failure.status.is_some_and(|status| status < 500) => Ok(false),
                Err(failure) => Err(failure),
            }
        }
        let name = self.name.as_deref().unwrap_or_default();
        let app = match self.kind {
            Kind::App => Some(name),
            _ => name.split_once('/').map(|(app, _)| app),
        };
        match (self.kind, self.namespace.filter(app)) {
            (Kind::App, Ok(filter)) => has::<AppView>(client, &filter, name),
            (Kind::Replica, Ok(filter)) => has::<ReplicaView>(client, &filter, name),
            (Kind::Cluster, _) => has::<ClusterView>(client, &Filter::default(), name),
            (Kind::Node, _) => has::<NodeView>(client, &Filter::default(), name),
            (Kind::Source, _) => has::<SourceView>(
                client,
                &Filter { source: Some(name.to_owned()), ..Filter::default() },
                name,
            ),
            _ => Ok(false),
        }
    }
}
