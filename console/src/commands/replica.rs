//! Parses the command-line arguments that name one replica.

use clap::Args;
use codeco_hub::fleet::{Filter, ReplicaName};
use codeco_protocol::api::AppView;
use codeco_protocol::ids::ServiceName;

use super::NamespaceArg;
use crate::client::Client;
use crate::failure::Failure;
use crate::object::{Kind, name_of};

/// Arguments that name one replica and its namespace.
#[derive(Debug, Args)]
pub(crate) struct ReplicaArg {
    /// Replica: APP/SERVICE-INDEX as shown by `codeco get replicas`, or app/NAME SERVICE. Without -INDEX, the
    /// first replica (index 0) is used. SERVICE can be omitted if the application has only one.
    #[arg(num_args = 1..=3, required = true, value_name = "REPLICA")]
    object: Vec<String>,
    #[command(flatten)]
    namespace: NamespaceArg,
}

impl ReplicaArg {
    pub(super) fn new(object: Vec<String>, namespace: NamespaceArg) -> Self {
        Self { object, namespace }
    }

    /// Returns the application, and the word that names its replica.
    fn find_app(&self, client: &Client) -> Result<(AppView, Option<String>), Failure> {
        let (name, replica) = parse_replica(&self.object)?;
        let apps = client.list::<AppView>("apps", &self.namespace.filter(Some(&name))?)?.items;
        let app = apps.into_iter().find(|app| app.name.as_str() == name);
        let app = app.ok_or_else(|| {
            Failure::not_found(format!("app/{name}"))
                .next("`codeco get apps -A` lists all; -n selects another namespace")
        })?;
        Ok((app, replica))
    }

    /// Returns the filter for the application's replicas, and the service if one is named.
    pub(super) fn find_all(&self, client: &Client) -> Result<(Filter, Option<ServiceName>), Failure> {
        let (app, word) = self.find_app(client)?;
        let filter = self.namespace.filter(Some(app.name.as_str()))?;
        let Some(word) = word else { return Ok((filter, None)) };
        let names = || app.services.iter().map(|service| &service.name);
        let service = names().find(|name| name.as_str() == word).ok_or_else(|| {
            let names: Vec<&str> = names().map(ServiceName::as_str).collect();
            Failure::not_found(format!("service {word} of app/{}", app.name))
                .next(format!("name it without an index; its services: {}", names.join(", ")))
        })?;
        Ok((filter, Some(service.clone())))
    }

    /// Looks up the application, and returns the replica's namespace, application, service and index.
    pub(super) fn find(&self, client: &Client) -> Result<ReplicaName, Failure> {
        let (app, replica) = self.find_app(client)?;
        let name = &app.name;
        let services: Vec<&ServiceName> = app.services.iter().map(|service| &service.name).collect();
        let replica = match (replica, services.as_slice()) {
            (Some(replica), _) => replica,
            (None, [only]) => only.to_string(),
            (None, _) => {
                let names: Vec<&str> = services.iter().map(|service| service.as_str()).collect();
                return Err(Failure::usage(format!("app/{name} has several services"))
                    .next(format!("write {name}/SERVICE, with one of: {}", names.join(", "))));
            }
        };
        let (service, index) = resolve_service_index(&replica, &services).ok_or_else(|| {
            let names: Vec<&str> = services.iter().map(|service| service.as_str()).collect();
            Failure::not_found(format!("service {replica} of app/{name}"))
                .next(format!("its services: {}", names.join(", ")))
        })?;
        Ok((app.namespace, app.name, service, index))
    }
}

/// Splits the arguments into application and `SERVICE-INDEX`. Accepts `web/edge-2`, `replica/web/edge-2`,
/// `app/web edge-2` and `app web edge-2`.
fn parse_replica(words: &[String]) -> Result<(String, Option<String>), Failure> {
    // `path` is the whole name if it is one slash-separated word, alone or after the kind `replica`.
    let path = match words {
        [word] => Some(word.as_str()),
        [kind, word] if Kind::parse(kind) == Ok(Kind::Replica) => Some(word.as_str()),
        _ => None,
    };
    if let Some(word) = path {
        let parts: Vec<&str> = word.split('/').collect();
        return match parts.as_slice() {
            [kind, app, replica] if Kind::parse(kind) == Ok(Kind::Replica) => {
                Ok(((*app).into(), Some((*replica).into())))
            }
            [kind, app] if Kind::parse(kind) == Ok(Kind::App) => Ok(((*app).into(), None)),
            [app] => Ok(((*app).into(), None)),
            // An application may be named like a kind, and no other kind than these two makes sense here.
            [app, replica] if Kind::parse(app) != Ok(Kind::Replica) => {
                Ok(((*app).into(), Some((*replica).into())))
            }
            _ => Err(Failure::usage(format!("{word:?} is not a replica name"))
                .next("write APP/SERVICE-INDEX, as `codeco get replicas` shows it")),
        };
    }
    // The remaining forms name the application first, and end with `SERVICE-INDEX`.
    match words.split_last() {
        Some((replica, app)) => Ok((name_of(app, Kind::App)?, Some(replica.clone()))),
        None => Err(Failure::usage("no replica was named")),
    }
}

/// Resolves `edge-2` to the service of that name if it exists, and otherwise to replica 2 of `edge`.
fn resolve_service_index(word: &str, services: &[&ServiceName]) -> Option<(ServiceName, u32)> {
    let find_service =
        |name: &str| services.iter().find(|service| service.as_str() == name).map(|s| (*s).clone());
    if let Some(service) = find_service(word) {
        return Some((service, 0));
    }
    let (service, index) = word.rsplit_once('-')?;
    Some((find_service(service)?, index.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_spellings_of_a_replica_are_parsed() {
        for text in
            ["web/edge-2", "replica/web/edge-2", "replica web/edge-2", "app/web edge-2", "app web edge-2"]
        {
            let words: Vec<String> = text.split(' ').map(ToOwned::to_owned).collect();
            assert_eq!(
                parse_replica(&words).unwrap(),
                ("web".to_owned(), Some("edge-2".to_owned())),
                "{text}"
            );
        }
        let like_a_kind = parse_replica(&["ch/cli-0".to_owned()]).unwrap();
        assert_eq!(like_a_kind, ("ch".to_owned(), Some("cli-0".to_owned())));
        for app_only in ["web", "app/web"] {
            assert_eq!(parse_replica(&[app_only.to_owned()]).unwrap(), ("web".to_owned(), None));
        }
        for invalid in ["replica/web", "node/web edge-2", "a/b/c"] {
            let words: Vec<String> = invalid.split(' ').map(ToOwned::to_owned).collect();
            assert!(parse_replica(&words).is_err(), "{invalid}");
        }
    }

    #[test]
    fn suffix_is_the_index_unless_a_service_has_that_name() {
        let (edge, edge_2) = (ServiceName::new("edge").unwrap(), ServiceName::new("edge-2").unwrap());
        assert_eq!(resolve_service_index("edge-2", &[&edge]), Some((edge.clone(), 2)));
        assert_eq!(resolve_service_index("edge-2", &[&edge, &edge_2]), Some((edge_2.clone(), 0)));
        assert_eq!(resolve_service_index("edge-2-1", &[&edge, &edge_2]), Some((edge_2, 1)));
        assert_eq!(resolve_service_index("edge", &[&edge]), Some((edge.clone(), 0)));
        for invalid in ["core", "edge-x", "edge-", "-1"] {
            assert_eq!(resolve_service_index(invalid, &[&edge]), None, "{invalid}");
        }
    }
}
