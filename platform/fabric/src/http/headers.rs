//! Files of HTTP headers, with one `NAME: VALUE` a line. They hold secrets, so no error quotes them.

use std::path::Path;

use codeco_protocol::text;
use ureq::http::{HeaderName, HeaderValue};

/// Maximum size of a file, in bytes.
const FILE_BYTES_MAX: usize = 65_535;

/// Reads the headers in `text`. Empty lines and those that begin with `#` are skipped.
///
/// # Errors
/// The number of the first line that is no header.
pub fn parse(text: &str) -> Result<Vec<(HeaderName, HeaderValue)>, usize> {
    let header = |line: &str| {
        let (name, value) = line.split_once(':')?;
        let mut value = HeaderValue::from_str(value.trim()).ok()?;
        value.set_sensitive(true);
        Some((name.trim().parse::<HeaderName>().ok()?, value))
    };
    let lines = text.lines().map(str::trim).zip(1_usize..);
    lines
        .filter(|(line, _)| !line.is_empty() && !line.starts_with('#'))
        .map(|(line, number)| header(line).ok_or(number))
        .collect()
}

/// Reads a file of headers.
pub(crate) fn read(path: &Path) -> Result<Vec<(HeaderName, HeaderValue)>, String> {
    let text =
        text::read_file(path, FILE_BYTES_MAX).map_err(|error| format!("{}: {error}", path.display()))?;
    parse(&text).map_err(|number| format!("{}, line {number}: expected NAME: VALUE", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wrong_line_of_headers_is_named_and_not_quoted() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "# for the collector\nAuthorization: Basic a:b\n\n").unwrap();
        let headers = read(file.path()).unwrap();
        assert_eq!(headers, [(ureq::http::header::AUTHORIZATION, HeaderValue::from_static("Basic a:b"))]);
        std::fs::write(&file, "a: b\nkey=hunter2\n").unwrap();
        let error = read(file.path()).unwrap_err();
        assert!(error.ends_with("line 2: expected NAME: VALUE") && !error.contains("hunter2"), "{error}");
    }
}
