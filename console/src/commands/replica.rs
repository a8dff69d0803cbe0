//! Parses the command-line arguments that name one replica.

use clap::Args;
use codeco_hub::fleet::ReplicaName;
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
    pub(super) fn find(&self, client: &Client) -> Result<ReplicaName, Failure> {
        let (name, copy) = parse_replica(&self.object)?;
        let apps = client.list::<AppView>("apps", &self.namespace.filter(Some(&name))?)?.items;
        let app = apps.into_iter().find(|app| app.name.as_str() == name);
        let app = app.ok_or_else(|| {
            Failure::not_found(format!("app/{name}"))
                .next("`codeco get apps -A` lists all; -n names another namespace")
        })?;
        let services: Vec<&ServiceName> = app.services.iter().map(|service| &service.name).collect();
        let copy = match (copy, services.as_slice()) {
            (Some(copy), _) => copy,
            (None, [only]) => only.to_string(),
            (None, _) => {
                let known: Vec<&str> = services.iter().map(|service| service.as_str()).collect();
                return Err(Failure::usage(format!("app/{name} has several services"))
                    .next(format!("write {name}/SERVICE, with one of: {}", known.join(", "))));
            }
        };
        let (service, index) = resolve_service_index(&copy, &services).ok_or_else(|| {
            let known: Vec<&str> = services.iter().map(|service| service.as_str()).collect();
            Failure::not_found(format!("service {copy} of app/{name}"))
                .next(format!("its services: {}", known.join(", ")))
        })?;
        Ok((app.namespace, app.name, service, index))
    }
}

/// Splits the arguments into application and `SERVICE-INDEX`. Accepts `web/edge-2`, `replica/web/edge-2`,
/// `app/web edge-2` and `app web edge-2`.
fn parse_replica(words: &[String]) -> Result<(String, Option<String>), Failure> {
    let in_one = match words {
        [word] => Some(word.as_str()),
        [kind, word] if Kind::parse(kind) == Ok(Kind::Replica) => Some(word.as_str()),
        _ => None,
    };
    if let Some(word) = in_one {
        let parts: Vec<&str> = word.split('/').collect();
        return match parts.as_slice() {
            [kind, app, copy] if Kind::parse(kind) == Ok(Kind::Replica) => {
                Ok(((*app).into(), Some((*copy).into())))
            }
            [kind, app] if Kind::parse(kind) == Ok(Kind::App) => Ok(((*app).into(), None)),
            [app] => Ok(((*app).into(), None)),
            [app, copy] if Kind::parse(app).is_err() => Ok(((*app).into(), Some((*copy).into()))),
            _ => Err(Failure::usage(format!("{word:?} is no replica"))
                .next("write APP/SERVICE-INDEX, as `codeco get replicas` shows it")),
        };
    }
    match words.split_last() {
        Some((copy, app)) => Ok((name_of(app, Kind::App)?, Some(copy.clone()))),
        None => Err(Failure::usage("no replica was named")),
    }
}

/// Resolves `edge-2` to the service of that name if it exists, and otherwise to replica 2 of `edge`.
fn resolve_service_index(word: &str, services: &[&ServiceName]) -> Option<(ServiceName, u32)> {
    let known = |name: &str| services.iter().find(|service| service.as_str() == name).map(|s| (*s).clone());
    if let Some(service) = known(word) {
        return Some((service, 0));
    }
    let (service, index) = word.rsplit_once('-')?;
    Some((known(service)?, index.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replica_in_every_spelling_is_understood() {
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
        for whole in ["web", "app/web"] {
            assert_eq!(parse_replica(&[whole.to_owned()]).unwrap(), ("web".to_owned(), None));
        }
        for wrong in ["replica/web", "node/web edge-2", "a/b/c"] {
            let words: Vec<String> = wrong.split(' ').map(ToOwned::to_owned).collect();
            assert!(parse_replica(&words).is_err(), "{wrong}");
        }
    }

    #[test]
    fn copy_is_read_from_the_end_of_the_word_unless_a_service_is_called_so() {
        let (edge, edge_2) = (ServiceName::new("edge").unwrap(), ServiceName::new("edge-2").unwrap());
        assert_eq!(resolve_service_index("edge-2", &[&edge]), Some((edge.clone(), 2)));
        assert_eq!(resolve_service_index("edge-2", &[&edge, &edge_2]), Some((edge_2.clone(), 0)));
        assert_eq!(resolve_service_index("edge-2-1", &[&edge, &edge_2]), Some((edge_2, 1)));
        assert_eq!(resolve_service_index("edge", &[&edge]), Some((edge.clone(), 0)));
        for wrong in ["core", "edge-x", "edge-", "-1"] {
            assert_eq!(resolve_service_index(wrong, &[&edge]), None, "{wrong}");
        }
    }
}
