//! Parses the command-line arguments that name one replica.

use clap::Args;
use codeco_hub::fleet::{Filter, ReplicaName};
use codeco_protocol::api::AppView;
use codeco_protocol::ids::ServiceName;

use super::NamespaceArg;
use crate::client::Client;
use crate::failure::{ExitClass, Failure};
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

    fn filter_for(&self, reading: &Reading) -> Result<Filter, Failure> {
        let named = reading.namespace.clone().map(|namespace| NamespaceArg { namespace });
        named.as_ref().unwrap_or(&self.namespace).filter(Some(&reading.app))
    }

    /// Takes a full name as it is written, if the list of applications is incomplete. An agent that is cut off may run a
    /// replica whose application it cannot list.
    fn find_unlisted(&self, client: &Client) -> Option<ReplicaName> {
        let reading = readings_of(&self.object).ok()?.pop()?;
        let (service, index) = reading.replica.as_ref()?.rsplit_once('-')?;
        let filter = self.filter_for(&reading).ok()?;
        client.list::<AppView>("apps", &filter).ok()?.warnings.first()?;
        Some((filter.namespace?, filter.app?, service.parse().ok()?, index.parse().ok()?))
    }

    /// Returns the application, and the word that names its replica.
    fn find_app(&self, client: &Client) -> Result<(AppView, Option<String>), Failure> {
        let readings = readings_of(&self.object)?;
        for reading in &readings {
            let apps = client.list::<AppView>("apps", &self.filter_for(reading)?)?.items;
            if let Some(found) = apps.into_iter().find(|found| found.name.as_str() == reading.app) {
                return Ok((found, reading.replica.clone()));
            }
        }
        let last = readings.last();
        // A pod's name has no application before it, and neither has `web-0` in a message.
        let short = last.filter(|reading| reading.replica.is_none()).map(|reading| reading.app.as_str());
        if let Some(found) = short.map(|short| self.find_by_short_name(client, short)).transpose()?.flatten()
        {
            return Ok(found);
        }
        Err(Failure::not_found(format!("app/{}", last.map_or("", |reading| &reading.app)))
            .next("`codeco get apps -A` lists all; -n selects another namespace"))
    }

    /// Finds the application that has the replica `SERVICE-INDEX`.
    fn find_by_short_name(
        &self,
        client: &Client,
        short: &str,
    ) -> Result<Option<(AppView, Option<String>)>, Failure> {
        let Some((service, _)) = short.rsplit_once('-').filter(|(_, index)| index.parse::<u32>().is_ok())
        else {
            return Ok(None);
        };
        let mut apps = client.list_in_pages::<AppView>("apps", &self.namespace.filter(None)?)?.items;
        apps.retain(|app| app.services.iter().any(|it| it.name.as_str() == service));
        if let [first, _, ..] = &apps[..] {
            return Err(Failure::usage(format!("{} apps have a service {service}", apps.len()))
                .next(format!("write APP/{short}, such as {}/{short}", first.name)));
        }
        Ok(apps.pop().map(|app| (app, Some(short.to_owned()))))
    }

    /// Returns the filter for the application's replicas, and the service if one is named.
    pub(super) fn find_all(&self, client: &Client) -> Result<(Filter, Option<ServiceName>), Failure> {
        let (app, word) = self.find_app(client)?;
        let filter = Filter {
            namespace: Some(app.namespace.clone()),
            app: Some(app.name.clone()),
            ..Filter::default()
        };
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
        let (app, replica) = match self.find_app(client) {
            Err(failure) if failure.class == ExitClass::NotFound => {
                return self.find_unlisted(client).ok_or(failure);
            }
            found => found?,
        };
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

/// One way to read the name of a replica.
#[derive(Debug, PartialEq, Eq)]
struct Reading {
    namespace: Option<String>,
    app: String,
    /// `SERVICE-INDEX` or `SERVICE`.
    replica: Option<String>,
}

impl Reading {
    /// Reads `[[NAMESPACE/]APP/]REPLICA` or `APP`.
    fn of(parts: &[&str]) -> Option<Self> {
        let (namespace, app, replica) = match *parts {
            [app] => (None, app, None),
            [app, replica] => (None, app, Some(replica)),
            [namespace, app, replica] => (Some(namespace), app, Some(replica)),
            _ => return None,
        };
        Some(Self {
            namespace: namespace.map(str::to_owned),
            app: app.to_owned(),
            replica: replica.map(str::to_owned),
        })
    }
}

/// Returns the ways to read the arguments, in the order in which they are tried. Accepts `web/edge-2`,
/// `replica/web/edge-2`, `pod/edge-2`, `app/web edge-2` and `app web edge-2`.
fn readings_of(words: &[String]) -> Result<Vec<Reading>, Failure> {
    let path = match words {
        [word] => word.clone(),
        [kind, word] if Kind::parse(kind) == Ok(Kind::Replica) => format!("replica/{word}"),
        // The remaining forms name the application first, and end with `SERVICE-INDEX`.
        [app @ .., replica] => return Ok(Vec::from_iter(Reading::of(&[&name_of(app, Kind::App)?, replica]))),
        [] => return Err(Failure::usage("no replica was named")),
    };
    let parts: Vec<&str> = path.split('/').collect();
    let mut readings = Vec::new();
    match (Kind::parse(parts[0]), &parts[1..]) {
        (Ok(Kind::Replica), rest @ [_, ..]) | (Ok(Kind::App), rest @ [_]) => {
            // An application may be named like a kind of Kubernetes, as in `job/run-0`.
            if Kind::is_of_kubernetes(parts[0]) && rest.len() == 1 {
                readings.extend(Reading::of(&parts));
            }
            readings.extend(Reading::of(rest));
        }
        _ => readings.extend(Reading::of(&parts)),
    }
    if readings.is_empty() {
        return Err(Failure::usage(format!("{path:?} is not a replica name"))
            .next("write APP/SERVICE-INDEX, as `codeco get replicas` shows it"));
    }
    Ok(readings)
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

    /// Returns the readings of a command line as `NAMESPACE:APP:REPLICA`.
    fn read(text: &str) -> Result<String, Failure> {
        let words: Vec<String> = text.split(' ').map(ToOwned::to_owned).collect();
        let show = |it: Reading| {
            format!("{}:{}:{}", it.namespace.unwrap_or_default(), it.app, it.replica.unwrap_or_default())
        };
        Ok(readings_of(&words)?.into_iter().map(show).collect::<Vec<_>>().join(" "))
    }

    #[test]
    fn all_spellings_of_a_replica_are_parsed() {
        for text in [
            "web/edge-2",
            "replica/web/edge-2",
            "replica web/edge-2",
            "pod web/edge-2",
            "app/web edge-2",
            "app web edge-2",
        ] {
            assert_eq!(read(text).unwrap(), ":web:edge-2", "{text}");
        }
        for app_only in ["web", "app/web"] {
            assert_eq!(read(app_only).unwrap(), ":web:");
        }
        assert_eq!(read("shop/web/edge-2").unwrap(), "shop:web:edge-2");
        for invalid in ["node/web edge-2", "a/b/c/d"] {
            assert!(read(invalid).is_err(), "{invalid}");
        }
    }

    #[test]
    fn application_that_is_named_like_a_kind_comes_first() {
        assert_eq!(read("ch/cli-0").unwrap(), ":ch:cli-0");
        assert_eq!(read("job/run-0").unwrap(), ":job:run-0 :run-0:");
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
