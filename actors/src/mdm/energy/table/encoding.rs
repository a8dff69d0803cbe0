//! Turns the bytes of a table into text.

use std::borrow::Cow;

use codeco_protocol::text::{self, EncodingError};

use super::{TABLE_BYTES_MAX, TableError};

/// The first bytes of files that people take for a table.
const OTHER_FORMATS: [(&[u8], &str); 6] = [
    (b"PK\x03\x04", "a workbook or a ZIP archive"),
    (b"\xd0\xcf\x11\xe0", "a workbook"),
    (b"\x1f\x8b", "a gzip archive"),
    (b"{", "JSON"),
    (b"[{", "JSON"),
    (b"<", "HTML or XML"),
];

pub(super) fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, TableError> {
    if bytes.len() > TABLE_BYTES_MAX {
        return Err(TableError::TooLarge(TABLE_BYTES_MAX >> 20));
    }
    if let Some((_, format)) = OTHER_FORMATS.into_iter().find(|(start, _)| bytes.starts_with(start)) {
        return Err(TableError::OtherFormat(format));
    }
    // The usual file needs no copy.
    if let Ok(plain) = str::from_utf8(bytes)
        && plain.trim_end().contains('\n')
        && !plain.contains('\0')
    {
        return Ok(Cow::Borrowed(plain.trim_start_matches('\u{feff}')));
    }
    let decoded = match text::decode(bytes) {
        // Numbers and times are ASCII in every single-byte encoding, so a wrong choice can garble only names.
        Err(EncodingError::NotUtf8 { .. }) => {
            text::decode(bytes.iter().copied().map(windows_1252).collect::<String>().as_bytes())
        }
        other => other,
    };
    decoded.map(Cow::Owned).map_err(TableError::Encoding)
}

/// Decodes Latin-1, and those additions of Windows-1252 that have a meaning in a table.
fn windows_1252(byte: u8) -> char {
    match byte {
        0x80 => '€',
        0x92 => '’',
        0x96 => '–',
        other => char::from(other),
    }
}
