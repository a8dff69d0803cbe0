//! The parts of an image's name (github.com/distribution/reference: «Grammar», and `splitDockerDomain` in
//! normalize.go for the short names).

/// The registry of a name that has none.
pub const DOCKER_HUB: &str = "docker.io";
/// Maximum length of a registry's name and of a repository's.
const NAME_LEN_MAX: usize = 255;
const TAG_LEN_MAX: usize = 128;

/// An image's name in its long form. Each part is safe in a URL.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reference {
    /// Host and perhaps port, such as `docker.io`.
    pub registry: String,
    /// The path within the registry, such as `library/nginx`.
    pub repository: String,
    /// The tag, if one is written.
    pub tag: Option<String>,
    /// The digest with its algorithm, if one is written.
    pub digest: Option<String>,
}

impl Reference {
    /// Reads `[REGISTRY/]REPOSITORY[:TAG][@DIGEST]`; `None` if `text` is no such name.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (name, digest) = split_off(text, '@');
        let (registry, rest) = match name.split_once('/') {
            Some(("index.docker.io", rest)) => (DOCKER_HUB, rest),
            Some((first, rest)) if is_meant_as_registry(first) => (first, rest),
            _ => (DOCKER_HUB, name),
        };
        let (path, tag) = split_off(rest, ':');
        let is_valid = is_host_and_port(registry)
            && path.len() <= NAME_LEN_MAX
            && path.split('/').all(is_path_component)
            && tag.is_none_or(is_tag)
            && digest.is_none_or(is_image_digest);
        let is_official = registry == DOCKER_HUB && !path.contains('/');
        is_valid.then(|| Self {
            registry: registry.to_owned(),
            repository: if is_official { format!("library/{path}") } else { path.to_owned() },
            tag: tag.map(str::to_owned),
            digest: digest.map(str::to_owned),
        })
    }

    /// Returns the tag, which is `latest` if none is written.
    #[must_use]
    pub fn tag_or_latest(&self) -> &str {
        self.tag.as_deref().unwrap_or("latest")
    }
}

fn split_off(text: &str, mark: char) -> (&str, Option<&str>) {
    text.split_once(mark).map_or((text, None), |(before, after)| (before, Some(after)))
}

fn is_meant_as_registry(first: &str) -> bool {
    first == "localhost" || first.contains(|c: char| matches!(c, '.' | ':') || c.is_ascii_uppercase())
}

/// Returns `true` for a host name or an address, with or without a port.
#[must_use]
pub fn is_host_and_port(text: &str) -> bool {
    let (host, port) = match text.rsplit_once(':') {
        Some((host, port)) if !text.ends_with(']') => (host, Some(port)),
        _ => (text, None),
    };
    let is_label = |label: &str| {
        !label.is_empty() && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
    };
    let is_host = match host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
        Some(address) => address.parse::<std::net::Ipv6Addr>().is_ok(),
        None => host.split('.').all(is_label),
    };
    let is_port = |port: &str| !port.starts_with('+') && port.parse::<u16>().is_ok();
    text.len() <= NAME_LEN_MAX && is_host && port.is_none_or(is_port)
}

fn is_path_component(text: &str) -> bool {
    let is_plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    text.starts_with(is_plain)
        && text.ends_with(is_plain)
        && text.chars().all(|c| is_plain(c) || matches!(c, '.' | '_' | '-'))
}

fn is_tag(text: &str) -> bool {
    (1..=TAG_LEN_MAX).contains(&text.len())
        && !text.starts_with(['.', '-'])
        && text.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-'))
}

/// Returns `true` for a digest with a registered algorithm (OCI image specification, descriptor.md).
#[must_use]
pub fn is_image_digest(text: &str) -> bool {
    let Some((algorithm, digits)) = text.split_once(':') else { return false };
    matches!((algorithm, digits.len()), ("sha256", 64) | ("sha512", 128))
        && digits.bytes().all(|digit| matches!(digit, b'0'..=b'9' | b'a'..=b'f'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_names_get_their_registry_and_library() {
        for (text, registry, repository, tag) in [
            ("nginx", "docker.io", "library/nginx", "latest"),
            ("nginx:1.27", "docker.io", "library/nginx", "1.27"),
            ("team/web:v1", "docker.io", "team/web", "v1"),
            ("index.docker.io/nginx", "docker.io", "library/nginx", "latest"),
            ("localhost:5000", "docker.io", "library/localhost", "5000"),
            ("localhost/web", "localhost", "web", "latest"),
            ("registry.example:5000/a/b_c:D", "registry.example:5000", "a/b_c", "D"),
            ("[2001:db8::1]:5000/web", "[2001:db8::1]:5000", "web", "latest"),
        ] {
            let found = Reference::parse(text).unwrap();
            assert_eq!(
                (&*found.registry, &*found.repository, found.tag_or_latest()),
                (registry, repository, tag)
            );
        }
        let digest = format!("sha256:{}", "a".repeat(64));
        assert_eq!(Reference::parse(&format!("web:1@{digest}")).unwrap().digest, Some(digest));
    }

    #[test]
    fn name_that_would_leave_its_path_is_none() {
        for text in [
            "",
            "Web",
            "a/../b",
            "a//b",
            "web:",
            "web:..",
            "web:a/b",
            "web@sha256:1",
            "u@r.example/web",
            "r.example:x/a",
        ] {
            assert_eq!(Reference::parse(text), None, "{text}");
        }
    }
}
