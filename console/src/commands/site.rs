//! `codeco site lost`: shuts a stolen cluster out of the fleet, ends what came from it, and lists the secrets
//! that lay there. Each step can be repeated, so a command that has failed is simply run again.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use clap::Subcommand;
use codeco_hub::api::{RevokeRequest, TokenView};
use codeco_hub::fleet::Filter;
use codeco_protocol::api::{AppView, CertState, CertView, codes};
use codeco_protocol::ids::ClusterName;
use serde::Serialize;
use serde_json::Value;

use crate::client::Client;
use crate::failure::{ExitClass, Failure};
use crate::object::parse_arg;
use crate::render::clean;
use crate::session::{Output, Session};

/// Time in which the hub notices that revoked members are gone, and so may take their applications.
const TAKE_OVER_WITHIN: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Subcommands of `site`.
#[derive(Debug, Subcommand)]
pub(crate) enum SiteCommand {
    /// Permanently revoke a stolen cluster. Without --yes, only print what would be done.
    ///
    /// Its members and join tokens are revoked, its replicas start elsewhere, and the applications whose home
    /// it is are deleted in all clusters. Replicas at the site itself cannot be stopped, so a `fence` replica
    /// may then run twice.
    Lost {
        /// Name of the cluster.
        cluster: String,
        /// Carry it out, instead of printing what would be done.
        #[arg(long)]
        yes: bool,
        /// Make the hub the home of the site's applications, and keep them running.
        #[arg(long)]
        keep_apps: bool,
        /// Output format.
        #[arg(short, long, value_enum, default_value_t)]
        output: Output,
    },
}

/// All that a site has and knows.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct SiteReport {
    cluster: ClusterName,
    /// Members that are not revoked yet.
    members: Vec<CertView>,
    /// Ids of its open join tokens.
    join_tokens: Vec<String>,
    /// Applications whose home is there.
    homed: Vec<AppView>,
    /// `NAMESPACE/NAME` of the Secrets that its applications name.
    secrets: BTreeSet<String>,
    /// Variables with a value in the manifests of its applications, as `NAMESPACE/APP: NAME`.
    variables: BTreeSet<String>,
}

impl SiteReport {
    fn fetch(client: &Client, cluster: ClusterName) -> Result<Self, Failure> {
        let certs = client
            .list::<CertView>("certs", &Filter { cluster: Some(cluster.clone()), ..Filter::default() })?;
        if !client.is_at_hub() {
            let message = "only a hub can revoke a site, and none answers";
            return Err(
                Failure::new(ExitClass::Unreachable, codes::UNREACHABLE, message).next("nothing was changed")
            );
        }
        if certs.items.is_empty() {
            return Err(Failure::not_found(format!("cluster/{cluster}")).next("codeco get clusters"));
        }
        let members = certs.items.into_iter().filter(|cert| cert.state != CertState::Revoked).collect();
        let tokens = client.list::<TokenView>("tokens", &Filter::default())?.items.into_iter();
        let join_tokens = tokens
            .filter(|token| token.role == format!("cluster/{cluster}"))
            .map(|token| token.name)
            .collect();
        let is_homed =
            |app: &AppView| app.home.as_ref().is_some_and(|home| home.starts_with(&format!("{cluster}/")));
        let mut apps = client.list_in_pages::<AppView>("apps", &Filter::default())?.items;
        apps.retain(|app| is_homed(app) || app.clusters.contains(&cluster));
        let (mut secrets, mut variables) = (BTreeSet::new(), BTreeSet::new());
        for AppView { namespace, name, .. } in &apps {
            let filter =
                Filter { namespace: Some(namespace.clone()), app: Some(name.clone()), ..Filter::default() };
            for manifest in client.list::<Value>("manifests", &filter)?.items {
                find_secrets(&manifest["spec"], &mut |found| match found {
                    Found::Secret(secret) => secrets.insert(format!("{namespace}/{secret}")),
                    Found::Variable(variable) => variables.insert(format!("{namespace}/{name}: {variable}")),
                });
            }
        }
        apps.retain(is_homed);
        Ok(Self { cluster, members, join_tokens, homed: apps, secrets, variables })
    }

    fn render(&self, keep_apps: bool) -> String {
        let apps_title =
            if keep_apps { "Applications to take over" } else { "Applications to delete everywhere" };
        let sections: [(&str, Vec<String>); 5] = [
            ("Members to revoke", self.members.iter().map(|cert| cert.member.clone()).collect()),
            ("Join tokens to revoke", self.join_tokens.clone()),
            (apps_title, self.homed.iter().map(|app| format!("{}/{}", app.namespace, app.name)).collect()),
            ("Secrets that lay there; change them", self.secrets.iter().cloned().collect()),
            ("Values that lay there; change those that are secret", self.variables.iter().cloned().collect()),
        ];
        let section = |(title, items): (&str, Vec<String>)| {
            let lines: Vec<String> = items.iter().map(|item| clean(item)).collect();
            format!("{title}:\n  {}\n", if lines.is_empty() { "none".to_owned() } else { lines.join("\n  ") })
        };
        sections.into_iter().map(section).collect()
    }

    /// Returns a warning for each application that could not be ended, and for each home that was not told.
    fn carry_out(&self, client: &Client, keep_apps: bool) -> Result<Vec<String>, Failure> {
        // Tokens go first, so that no node joins in between.
        self.join_tokens.iter().try_for_each(|id| client.revoke_token(id))?;
        for member in &self.members {
            client.revoke(&RevokeRequest { target: member.id.to_string() })?;
        }
        client.cluster_lost(&self.cluster)?;
        let (began, mut warnings) = (Instant::now(), Vec::new());
        for AppView { namespace, name, .. } in &self.homed {
            let mut result = client.take_over(namespace, name);
            while began.elapsed() < TAKE_OVER_WITHIN
                && result.as_ref().is_err_and(|error| error.body.code == codes::APP_NOT_TAKEN_OVER.as_str())
            {
                std::thread::sleep(POLL_INTERVAL);
                result = client.take_over(namespace, name);
            }
            if let Err(error) =
                result.and_then(|()| if keep_apps { Ok(()) } else { client.delete(namespace, name) })
            {
                warnings.push(format!("app {namespace}/{name} may still run: {}", error.body.message));
            }
        }
        // The hub is now the home of further replicas at the site.
        warnings.extend(client.cluster_lost(&self.cluster)?.warnings);
        Ok(warnings)
    }
}

enum Found<'a> {
    Secret(&'a str),
    Variable(&'a str),
}

/// Reports the Secrets that a specification names, and its variables with a value.
fn find_secrets<'a>(value: &'a Value, report: &mut impl FnMut(Found<'a>) -> bool) {
    for (key, inner) in value.as_object().into_iter().flatten() {
        for item in inner.as_array().map_or(std::slice::from_ref(inner), Vec::as_slice) {
            let name = item["secretName"].as_str().or(item["name"].as_str());
            let found = match key.as_str() {
                "secret" | "secretKeyRef" | "secretRef" | "nodePublishSecretRef" | "imagePullSecrets" => {
                    name.map(Found::Secret)
                }
                "contents" if item["kind"] == "Secret" => name.map(Found::Secret),
                "env" if item["value"].is_string() => name.map(Found::Variable),
                _ => None,
            };
            if let Some(found) = found {
                report(found);
            }
            find_secrets(item, report);
        }
    }
}

impl SiteCommand {
    pub(super) fn run(self, session: &mut Session<'_>) -> Result<(), Failure> {
        let Self::Lost { cluster, yes, keep_apps, output } = self;
        let client = session.client()?;
        let report =
            SiteReport::fetch(&client, parse_arg(cluster.strip_prefix("cluster/").unwrap_or(&cluster))?)?;
        match output.yaml() {
            Some(as_yaml) => session.write_value(&report, as_yaml)?,
            None => session.stdout.write_all(report.render(keep_apps).as_bytes())?,
        }
        if !yes {
            return Ok(writeln!(session.stderr, "Nothing was changed. To do this for good, add --yes.")?);
        }
        let warnings = report.carry_out(&client, keep_apps)?;
        session.warn(&warnings)?;
        if !warnings.is_empty() {
            let message = format!(
                "cluster/{} is shut out, but not all of its applications, or not all homes, were reached",
                report.cluster
            );
            return Err(Failure::new(ExitClass::Error, codes::APP_NOT_TAKEN_OVER, message)
                .next("run the command again when the other clusters are connected"));
        }
        Ok(writeln!(
            session.stderr,
            "cluster/{} is shut out; its nodes can return only with a new token",
            report.cluster
        )?)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn every_way_to_name_a_secret_is_found() {
        let pod = json!({ "podspec": {
            "imagePullSecrets": [{ "name": "registry" }],
            "volumes": [
                { "name": "a", "secret": { "secretName": "tls" } },
                { "name": "b", "projected": { "sources": [{ "secret": { "name": "projected" } }] } },
            ],
            "containers": [{
                "envFrom": [{ "secretRef": { "name": "all" } }],
                "env": [{ "name": "A", "value": "x" }, { "name": "B", "valueFrom": { "secretKeyRef": { "name": "db" } } }],
            }],
        } });
        let mut found = BTreeSet::new();
        find_secrets(&pod, &mut |(Found::Secret(name) | Found::Variable(name))| found.insert(name));
        assert_eq!(Vec::from_iter(found), ["A", "all", "db", "projected", "registry", "tls"]);
    }
}
