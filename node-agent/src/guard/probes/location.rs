//! The URL of an HTTP probe, and the one to which a redirect leads (RFC 3986, section 5.2).

use std::fmt;

use ureq::http::uri::Authority;

/// The characters that a path or query may have besides letters and digits (RFC 3986, sections 3.3 and 3.4). Go's
/// net/url leaves brackets alone too.
const UNESCAPED: &[u8] = b"-._~!$&'()*+,;=:@/?[]";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::guard) enum Scheme {
    Http,
    Https,
}

/// An absolute URL.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::guard) struct Location {
    scheme: Scheme,
    /// A name, or an address without brackets.
    host: String,
    pub(in crate::guard) port: u16,
    /// The escaped path and query. It begins with a slash.
    target: String,
    /// True while the probe's own header `Host` applies. Go's `Client.do` keeps it only through redirects
    /// without a scheme.
    pub(in crate::guard) keeps_host_header: bool,
}

impl Location {
    pub(in crate::guard) fn new(scheme: Scheme, host: String, port: u16, path: &str) -> Self {
        let target = escaped(&format!("/{}", without_fragment(path).trim_start_matches('/')));
        Self { scheme, host, port, target, keeps_host_header: true }
    }

    /// Returns the URL that the header `Location` names, or `None` if it is of another host.
    pub(in crate::guard) fn follow(&self, header: &str) -> Result<Option<Self>, String> {
        let reference = without_fragment(header);
        let (scheme, reference) = match reference.split_once(':') {
            Some((scheme, rest)) if !scheme.contains(['/', '?']) => (Some(scheme.to_ascii_lowercase()), rest),
            _ => (None, reference),
        };
        let mut next = self.clone();
        next.keeps_host_header &= scheme.is_none();
        let Some(rest) = reference.strip_prefix("//") else {
            next.target = normalised(&self.merged(reference));
            return Ok(scheme.is_none().then_some(next));
        };
        let (authority, target) = rest.split_at(rest.find(['/', '?']).unwrap_or(rest.len()));
        let authority: Authority =
            authority.parse().map_err(|_| format!("it redirects to {header:?}, which is no URL"))?;
        if authority.host().trim_start_matches('[').trim_end_matches(']') != self.host {
            return Ok(None);
        }
        next.scheme = match scheme.as_deref() {
            None => self.scheme,
            Some("http") => Scheme::Http,
            Some("https") => Scheme::Https,
            Some(other) => return Err(format!("it redirects to the scheme {other:?}")),
        };
        next.port = authority.port_u16().unwrap_or(if next.scheme == Scheme::Https { 443 } else { 80 });
        next.target = normalised(&format!("/{}", target.strip_prefix('/').unwrap_or(target)));
        Ok(Some(next))
    }

    /// Returns the path and query of a reference without a host.
    fn merged(&self, reference: &str) -> String {
        let path = self.target.split('?').next().unwrap_or_default();
        match reference.chars().next() {
            None => self.target.clone(),
            Some('/') => reference.to_owned(),
            Some('?') => format!("{path}{reference}"),
            Some(_) => format!("{}/{reference}", path.rsplit_once('/').map_or("", |(folder, _)| folder)),
        }
    }
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { host, port, target, .. } = self;
        let scheme = if self.scheme == Scheme::Https { "https" } else { "http" };
        if host.contains(':') {
            write!(f, "{scheme}://[{host}]:{port}{target}")
        } else {
            write!(f, "{scheme}://{host}:{port}{target}")
        }
    }
}

fn without_fragment(reference: &str) -> &str {
    reference.split('#').next().unwrap_or_default()
}

/// Removes the segments `.` and `..` from a target that begins with a slash, and escapes it.
fn normalised(target: &str) -> String {
    let (path, query) = target.split_at(target.find('?').unwrap_or(target.len()));
    let mut segments = Vec::new();
    for segment in path.split('/').skip(1) {
        if segment == ".." {
            segments.pop();
        } else if segment != "." {
            segments.push(segment);
        }
    }
    if path.ends_with("/.") || path.ends_with("/..") {
        segments.push("");
    }
    escaped(&format!("/{}{query}", segments.join("/")))
}

/// Escapes the bytes that a URL may not have. Those that are escaped already stay so.
fn escaped(target: &str) -> String {
    let bytes = target.as_bytes();
    let mut text = String::new();
    for (at, byte) in bytes.iter().enumerate() {
        let begins_escape = *byte == b'%'
            && bytes.get(at + 1..at + 3).is_some_and(|pair| pair.iter().all(u8::is_ascii_hexdigit));
        if byte.is_ascii_alphanumeric() || UNESCAPED.contains(byte) || begins_escape {
            text.push(char::from(*byte));
        } else {
            text.push_str(&format!("%{byte:02X}"));
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(host: &str, path: &str) -> Location {
        Location::new(Scheme::Http, host.to_owned(), 81, path)
    }

    #[test]
    fn path_is_escaped_once() {
        for (path, expected) in [
            ("", "/"),
            ("health check?a=b c", "/health%20check?a=b%20c"),
            ("/a%20b/100%/ü#part", "/a%20b/100%25/%C3%BC"),
        ] {
            assert_eq!(at("::1", path).to_string(), format!("http://[::1]:81{expected}"));
        }
    }

    #[test]
    fn redirect_is_resolved_and_never_leaves_the_host() {
        let from = at("own", "/a/b?q");
        for (header, expected) in [
            ("/app", Some("http://own:81/app")),
            ("c d", Some("http://own:81/a/c%20d")),
            ("../../c/./d/..", Some("http://own:81/c/")),
            ("?next=http://other/../x", Some("http://own:81/a/b?next=http://other/../x")),
            ("//own:82", Some("http://own:82/")),
            ("HTTPS://own?x#y", Some("https://own:443/?x")),
            ("http://other/", None),
            ("//other/", None),
            ("http://own@other/", None),
            ("mailto:own", None),
        ] {
            let next = from.follow(header).unwrap().map(|next| next.to_string());
            assert_eq!(next.as_deref(), expected, "{header}");
        }
        assert!(from.follow("ftp://own/").is_err() && from.follow("http://a b/").is_err());
        assert!(at("::1", "/").follow("http://[::1]:82/").unwrap().is_some());
        let keeps_host = |header: &str| from.follow(header).unwrap().unwrap().keeps_host_header;
        assert_eq!(["/app", "http://own:81/app"].map(keeps_host), [true, false]);
    }
}
