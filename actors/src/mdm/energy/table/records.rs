//! Splits text into rows and cells, as in RFC 4180 but with any separator.

/// Maximum number of columns.
pub(super) const COLUMNS_MAX: usize = 1_024;

/// One row, without the empty cells at its end.
#[derive(Debug, Clone)]
pub(super) struct Record<'a> {
    /// The line on which it begins, from 1.
    pub(super) line: usize,
    /// At most one more than [`COLUMNS_MAX`].
    pub(super) cells: Vec<&'a str>,
}

impl<'a> Record<'a> {
    pub(super) fn cell(&self, index: usize) -> &'a str {
        self.cells.get(index).copied().unwrap_or_default()
    }
}

/// The rows of a text, without comments and blank rows.
#[derive(Debug, Clone)]
pub(super) struct Records<'a> {
    rest: &'a str,
    line: usize,
    pub(super) separator: char,
}

impl<'a> Records<'a> {
    pub(super) fn new(text: &'a str, separator: char) -> Self {
        Self { rest: text, line: 1, separator }
    }

    /// Takes one cell and the character that ends it.
    fn take_cell(&mut self) -> (&'a str, Option<char>) {
        let ends = [self.separator, '\n'];
        // Files that were joined have a byte-order mark in their middle.
        let is_padding = |c: char| !ends.contains(&c) && (c.is_whitespace() || c == '\u{feff}');
        let text = self.rest.trim_start_matches(is_padding);
        // A stray quote is an ordinary character, or it would swallow the rows up to the next one.
        let (cell, after) = quoted(text)
            .map(|(cell, after)| (cell, after.trim_start_matches(is_padding)))
            .filter(|(_, after)| after.is_empty() || after.starts_with(ends))
            .unwrap_or_else(|| text.split_at(text.find(ends).unwrap_or(text.len())));
        let mut after = after.chars();
        let end = after.next();
        self.rest = after.as_str();
        self.line += cell.matches('\n').count() + usize::from(end == Some('\n'));
        (cell.trim(), end)
    }

    fn take_record(&mut self) -> Record<'a> {
        let mut record = Record { line: self.line, cells: Vec::new() };
        loop {
            let (cell, end) = self.take_cell();
            let room = if cell.is_empty() { COLUMNS_MAX } else { COLUMNS_MAX + 1 };
            if record.cells.len() < room {
                record.cells.push(cell);
            }
            if end != Some(self.separator) {
                break;
            }
        }
        let filled = record.cells.iter().rposition(|cell| !cell.is_empty());
        record.cells.truncate(filled.map_or(0, |last| last + 1));
        record
    }
}

impl<'a> Iterator for Records<'a> {
    type Item = Record<'a>;

    fn next(&mut self) -> Option<Record<'a>> {
        while !self.rest.is_empty() {
            if self.rest.starts_with('#') || self.rest.starts_with("sep=") {
                self.rest = self.rest.split_once('\n').map_or("", |(_, rest)| rest);
                self.line += 1;
                continue;
            }
            let record = self.take_record();
            if record.cells.iter().any(|cell| cell.contains(char::is_alphanumeric)) {
                return Some(record);
            }
        }
        None
    }
}

/// Splits a text that begins with a quote into the quoted part and the rest. Doubled quotes stay doubled.
fn quoted(text: &str) -> Option<(&str, &str)> {
    let inside = text.strip_prefix('"')?;
    let mut from = 0;
    loop {
        let quote = from + inside[from..].find('"')?;
        let after = &inside[quote + 1..];
        if !after.starts_with('"') {
            return Some((&inside[..quote], after));
        }
        from = quote + 2;
    }
}
