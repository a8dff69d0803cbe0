//! The proxy for a URL, by the variables that curl and Go read.

use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use hyper_util::client::proxy::matcher::Matcher;
use ureq::http::Uri;

static AUTHORITIES: OnceLock<PathBuf> = OnceLock::new();

/// Names a PEM file with authorities that calls through a proxy trust too. Like the variables, it holds for the whole
/// process. Only the first call counts.
pub fn set_authorities(file: &Path) {
    let _ = AUTHORITIES.set(file.to_owned());
}

pub(super) fn authorities() -> Option<&'static Path> {
    AUTHORITIES.get().map(PathBuf::as_path)
}

/// Returns `true` if `url` names this machine by `localhost` or a loopback address.
pub(crate) fn is_loopback(url: &str) -> bool {
    let Ok(url) = url.parse::<Uri>() else { return false };
    let host = url.host().unwrap_or_default().trim_matches(['[', ']']);
    host.eq_ignore_ascii_case("localhost")
        || host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
}

/// Returns the proxy that the environment names for `url`.
pub(super) fn for_url(url: &str) -> Option<ureq::Proxy> {
    choose(url, |name| std::env::var(name).ok())
}

fn choose(url: &str, environment: impl Fn(&str) -> Option<String>) -> Option<ureq::Proxy> {
    // A proxy would take a loopback address for its own.
    if is_loopback(url) {
        return None;
    }
    let variable = |name: &str| {
        [name, &name.to_uppercase()].into_iter().filter_map(&environment).find(|value| !value.is_empty())
    };
    let url: Uri = url.parse().ok()?;
    let proxy = variable(&format!("{}_proxy", url.scheme_str()?)).or_else(|| variable("all_proxy"))?;
    // Go also reads `*.example.com`, which the matcher does not.
    let exceptions = variable("no_proxy").unwrap_or_default().replace("*.", ".");
    Matcher::builder().all(proxy.as_str()).no(exceptions).build_lossy().intercept(&url)?;
    ureq::Proxy::new(&proxy).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn variables_mean_what_they_mean_to_curl() {
        for (variables, url, expected) in [
            ("http_proxy=http://p", "http://a.corp.example/", Some("p")),
            ("HTTPS_PROXY=p:3128", "https://a.corp.example/", Some("p")),
            ("HTTPS_PROXY=http://p", "http://a.corp.example/", None),
            ("http_proxy=http://p", "https://a.corp.example/", None),
            ("ALL_PROXY=http://p https_proxy=http://user:word@q", "https://a.corp.example/", Some("q")),
            ("ALL_PROXY=http://p https_proxy=", "https://a.corp.example/", Some("p")),
            ("all_proxy=http://p NO_PROXY=corp.example", "https://a.corp.example/", None),
            ("all_proxy=http://p NO_PROXY=*.corp.example", "https://a.corp.example/", None),
            ("all_proxy=http://p NO_PROXY=corp.example", "https://acorp.example/", Some("p")),
            ("all_proxy=http://p no_proxy=x,192.0.2.0/24", "http://192.0.2.1:5000/", None),
            ("all_proxy=http://p no_proxy=192.0.2.0/24", "http://192.0.3.1:5000/", Some("p")),
            ("all_proxy=http://p no_proxy=*", "http://192.0.2.1/", None),
            ("all_proxy=http://p", "http://[::1]:5000/", None),
        ] {
            let environment = |name: &str| {
                let mut pairs = variables.split(' ').filter_map(|pair| pair.split_once('='));
                pairs.find(|(key, _)| *key == name).map(|(_, value)| value.to_owned())
            };
            let proxy = choose(url, environment);
            assert_eq!(proxy.as_ref().map(ureq::Proxy::host), expected, "{url} with {variables}");
        }
    }
}
