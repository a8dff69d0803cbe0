//! Hides the passwords in the addresses of sources, which every member and every viewer can read.

/// The text in place of a password.
const HIDDEN: &str = "***";
/// Parts of the names of parameters whose values are hidden.
const SECRET_NAMES: [&str; 5] = ["pass", "pwd", "secret", "token", "key"];

/// Returns a URL or a connection string without its user information and secret parameters.
#[must_use]
pub fn without_passwords(source: &str) -> String {
    let (scheme, rest) = source.split_at(source.find("://").map_or(0, |at| at + "://".len()));
    // People leave `/` and `@` in passwords unescaped, so all up to the last `@` may be one. Parameters go first,
    // because their values may hold an `@` too.
    let rest: String = rest.split_inclusive(is_separator).map(hide_parameter).collect();
    match rest.rsplit_once('@') {
        Some((user, host)) if user.contains(':') || !(scheme.is_empty() || user.contains('/')) => {
            format!("{scheme}{HIDDEN}@{host}")
        }
        _ => format!("{scheme}{rest}"),
    }
}

/// Returns the value of a source's attribute without passwords. Names such as `keys` or `bypass` hide nothing.
#[must_use]
pub fn attribute_without_passwords(name: &str, value: &str) -> String {
    let name = name.to_ascii_lowercase();
    let is_secret = ["passw", "pwd", "secret", "token"].iter().any(|part| name.contains(part));
    if is_secret { HIDDEN.to_owned() } else { without_passwords(value) }
}

fn is_separator(c: char) -> bool {
    matches!(c, '?' | '&' | ';' | ' ')
}

/// Hides the value of `NAME=VALUE` if its name suggests a secret. A separator at its end stays.
fn hide_parameter(parameter: &str) -> String {
    let is_secret = |name: &str| SECRET_NAMES.iter().any(|part| name.to_ascii_lowercase().contains(part));
    match parameter.split_once('=') {
        // A colon shows that the `=` lies within the password of `USER:PASSWORD@HOST`.
        Some((name, value)) if is_secret(name) && !(name.contains(':') && value.contains('@')) => {
            let separator = &value[value.trim_end_matches(is_separator).len()..];
            format!("{name}={HIDDEN}{separator}")
        }
        _ => parameter.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passwords_are_hidden_and_addresses_stay() {
        for (source, shown) in [
            ("rtsp://admin:hunter2@10.0.0.9:554/1", "rtsp://***@10.0.0.9:554/1"),
            ("rtsp://admin:a/b@c@camera/1", "rtsp://***@camera/1"),
            ("rtsp://admin:pass=1@camera/1", "rtsp://***@camera/1"),
            ("https://token@host/feed", "https://***@host/feed"),
            ("admin:hunter2@tcp(db:3306)/shop", "***@tcp(db:3306)/shop"),
            ("http://camera/?user=a&Pwd=h@2&size=2", "http://camera/?user=a&Pwd=***&size=2"),
            ("host=db password=hunter2", "host=db password=***"),
        ] {
            assert_eq!(without_passwords(source), shown);
            assert_eq!(without_passwords(shown), shown);
        }
        for plain in ["rtsp://10.0.0.9:554/1", "/dev/video0", "mqtt://broker/line@2", "sensor@hall", ""] {
            assert_eq!(without_passwords(plain), plain);
        }
    }
}
