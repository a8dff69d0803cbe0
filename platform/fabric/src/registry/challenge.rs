//! The header `WWW-Authenticate` (RFC 9110, section 11.6.1), as registries use it
//! (distribution.github.io/distribution/spec/auth/token).

/// The way in which a registry wants a client to prove its identity.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Challenge {
    /// A login with each request.
    Basic,
    /// A token from another server.
    Bearer {
        /// The URL of that server.
        realm: String,
        /// The registry's name there.
        service: Option<String>,
    },
}

impl Challenge {
    /// Reads the first challenge of a header; `None` if its scheme is another.
    #[must_use]
    pub fn parse(header: &str) -> Option<Self> {
        let header = header.trim();
        let (scheme, mut rest) = header.split_once(' ').unwrap_or((header, ""));
        if scheme.eq_ignore_ascii_case("basic") {
            return Some(Self::Basic);
        }
        if !scheme.eq_ignore_ascii_case("bearer") {
            return None;
        }
        let mut realm = None;
        let mut service = None;
        while let Some((name, after)) = rest.split_once('=') {
            let (value, after) = split_value(after.trim_start())?;
            match name.trim_matches([' ', '\t', ',']).to_ascii_lowercase().as_str() {
                "realm" => realm = Some(value),
                "service" => service = Some(value),
                // Another scheme begins here.
                other if other.contains(' ') => break,
                _ => {}
            }
            rest = after;
        }
        Some(Self::Bearer { realm: realm?, service })
    }
}

/// Splits a token or a quoted string from the start of `text`; `None` if the quote is not closed.
fn split_value(text: &str) -> Option<(String, &str)> {
    let Some(quoted) = text.strip_prefix('"') else {
        let (token, rest) = text.split_once(',').unwrap_or((text, ""));
        return Some((token.trim_end().to_owned(), rest));
    };
    let mut value = String::new();
    let mut characters = quoted.chars();
    loop {
        match characters.next()? {
            '"' => return Some((value, characters.as_str())),
            '\\' => value.push(characters.next()?),
            other => value.push(other),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn challenge_is_read_in_each_spelling() {
        let bearer = Some(Challenge::Bearer { realm: "https://a/t?x=1".into(), service: Some("r".into()) });
        for (header, expected) in [
            (r#"Basic realm="r""#, Some(Challenge::Basic)),
            (r#"Bearer realm="https://a/t?x=1",service="r",scope="repository:a:pull,push""#, bearer.clone()),
            (r#"bearer scope="a,realm=\"b" , Service = r, realm="https://a/t?x=1""#, bearer.clone()),
            (r#"Bearer realm="https://a/t?x=1",service=r, Basic realm="other""#, bearer),
            (r#"Bearer realm="open"#, None),
            ("Bearer service=r", None),
            ("Negotiate", None),
        ] {
            assert_eq!(Challenge::parse(header), expected, "{header}");
        }
    }
}
