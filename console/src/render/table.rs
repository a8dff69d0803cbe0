//! Aligned plain tables.

use super::{clean, columns};

/// The condition under which a column is shown.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ColumnVisibility {
    /// Always.
    Always,
    /// Only in a wide table.
    Wide,
    /// Only when objects of all namespaces are shown.
    AllNamespaces,
}

/// A column.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Column {
    title: &'static str,
    visibility: ColumnVisibility,
    /// True if the value changes with time alone. `--watch` ignores changes in such columns.
    volatile: bool,
}

impl Column {
    pub(crate) const fn new(title: &'static str) -> Self {
        Self { title, visibility: ColumnVisibility::Always, volatile: false }
    }

    pub(crate) const fn wide(title: &'static str) -> Self {
        Self { title, visibility: ColumnVisibility::Wide, volatile: false }
    }

    pub(crate) const fn namespace() -> Self {
        Self { title: "NAMESPACE", visibility: ColumnVisibility::AllNamespaces, volatile: false }
    }

    pub(crate) const fn title(&self) -> &'static str {
        self.title
    }

    pub(crate) const fn volatile(mut self) -> Self {
        self.volatile = true;
        self
    }
}

/// The meaning of a cell's value, which determines its colour.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Tone {
    Plain,
    Good,
    // In progress, or a warning.
    Busy,
    Bad,
}

/// A cell.
#[derive(Debug, Clone)]
pub(crate) struct Cell {
    pub(crate) text: String,
    pub(crate) tone: Tone,
}

impl Cell {
    #[allow(clippy::needless_pass_by_value, reason = "numbers and formatted texts are passed as they are")]
    pub(crate) fn toned(text: impl ToString, tone: Tone) -> Self {
        let text = clean(&text.to_string());
        Self { text: if text.is_empty() { "-".to_owned() } else { text }, tone }
    }

    pub(crate) fn new(text: impl ToString) -> Self {
        Self::toned(text, Tone::Plain)
    }

    /// Creates a cell from an optional value.
    pub(crate) fn maybe<T: ToString>(value: Option<&T>) -> Self {
        Self::new(value.map_or_default(ToString::to_string))
    }
}

/// Display options of a table: the columns to show, and colour.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct TableOptions {
    pub(crate) wide: bool,
    pub(crate) all_namespaces: bool,
    // True if cells are coloured.
    pub(crate) paint: bool,
}

/// A table.
#[derive(Debug)]
pub(crate) struct Table {
    pub(crate) columns: &'static [Column],
    pub(crate) rows: Vec<Vec<Cell>>,
}

impl Table {
    /// Returns the lines of the table, header first. A table without rows has no lines.
    pub(crate) fn lines(&self, options: TableOptions) -> Vec<String> {
        if self.rows.is_empty() {
            return Vec::new();
        }
        let shown_columns: Vec<usize> =
            (0..self.columns.len()).filter(|&c| is_shown(self.columns[c].visibility, options)).collect();
        let widths: Vec<usize> = shown_columns
            .iter()
            .map(|&c| {
                let cells =
                    self.rows.iter().filter_map(|row| row.get(c)).map(|cell| columns::width(&cell.text));
                cells.chain([self.columns[c].title.len()]).max().unwrap_or(0)
            })
            .collect();
        let header = shown_columns.iter().map(|&c| (self.columns[c].title, Tone::Plain));
        let mut lines = vec![line(header, &widths, false)];
        for row in &self.rows {
            let cells =
                shown_columns.iter().filter_map(|&c| row.get(c)).map(|cell| (cell.text.as_str(), cell.tone));
            lines.push(line(cells, &widths, options.paint));
        }
        lines
    }

    /// Renders the whole table.
    pub(crate) fn render(&self, options: TableOptions) -> String {
        self.lines(options).iter().map(|line| format!("{line}\n")).collect()
    }

    /// Returns each row's non-volatile cells as one string, for detecting changes.
    pub(crate) fn row_fingerprints(&self) -> Vec<String> {
        let fingerprint = |row: &Vec<Cell>| {
            let stable = row.iter().zip(self.columns).filter(|(_, column)| !column.volatile);
            stable.map(|(cell, _)| cell.text.as_str()).collect::<Vec<_>>().join("\t")
        };
        self.rows.iter().map(fingerprint).collect()
    }
}

/// Renders rows under titles that are known only at run time. Without rows it is empty.
pub(super) fn plain(titles: &[String], rows: &[Vec<Cell>]) -> String {
    if rows.is_empty() {
        return String::new();
    }
    let header: Vec<Cell> = titles.iter().map(Cell::new).collect();
    let all = || std::iter::once(&header).chain(rows);
    let width_of =
        |column: usize| all().filter_map(|row| row.get(column)).map(|it| columns::width(&it.text)).max();
    let widths: Vec<usize> = (0..titles.len()).filter_map(width_of).collect();
    all()
        .map(|row| line(row.iter().map(|cell| (cell.text.as_str(), cell.tone)), &widths, false) + "\n")
        .collect()
}

fn is_shown(visibility: ColumnVisibility, options: TableOptions) -> bool {
    match visibility {
        ColumnVisibility::Always => true,
        ColumnVisibility::Wide => options.wide,
        ColumnVisibility::AllNamespaces => options.all_namespaces,
    }
}

/// Joins cells into one line, padded to the column widths and three spaces apart.
fn line<'a>(cells: impl Iterator<Item = (&'a str, Tone)>, widths: &[usize], painted: bool) -> String {
    let mut line = String::new();
    for ((text, tone), width) in cells.zip(widths) {
        let padding = width.saturating_sub(columns::width(text)) + 3;
        line.push_str(&paint(text, tone, painted));
        line.extend(std::iter::repeat_n(' ', padding));
    }
    line.trim_end().to_owned()
}

/// Colours `text` according to `tone`.
fn paint(text: &str, tone: Tone, painted: bool) -> String {
    // ANSI colour codes: green, yellow and red.
    let colour = match tone {
        Tone::Good if painted => 32,
        Tone::Busy if painted => 33,
        Tone::Bad if painted => 31,
        _ => return text.to_owned(),
    };
    format!("\u{1b}[{colour}m{text}\u{1b}[0m")
}

#[cfg(test)]
mod tests {
    use super::*;

    const COLUMNS: &[Column] =
        &[Column::namespace(), Column::new("NAME"), Column::new("AGE").volatile(), Column::wide("MORE")];

    fn table(age: &str) -> Table {
        let row = |name: &str| vec![Cell::new("default"), Cell::new(name), Cell::new(age), Cell::new("")];
        // The second name has a two-byte character and a terminal escape sequence, which must be defused.
        Table { columns: COLUMNS, rows: vec![row("origin"), row("ä\u{1b}[31m")] }
    }

    #[test]
    fn table_is_aligned_and_shows_only_the_columns_asked_for() {
        let text = table("3s").render(TableOptions::default());
        assert_eq!(text, "NAME     AGE\norigin   3s\nä [31m   3s\n");
        let options = TableOptions { wide: true, all_namespaces: true, paint: true };
        assert_eq!(table("3s").lines(options)[0], "NAMESPACE   NAME     AGE   MORE");
        assert_eq!(table("3s").lines(options)[1], "default     origin   3s    -");
        assert_eq!(Table { columns: COLUMNS, rows: Vec::new() }.render(options), "");
    }

    #[test]
    fn wide_characters_and_combining_marks_keep_the_columns_aligned() {
        let row = |name: &str| vec![Cell::new("default"), Cell::new(name), Cell::new("3s")];
        let table = Table { columns: COLUMNS, rows: vec![row("東京都"), row("cafe\u{301}")] };
        assert_eq!(
            table.lines(TableOptions::default()),
            ["NAME     AGE", "東京都   3s", "cafe\u{301}     3s"]
        );
    }

    #[test]
    fn fingerprints_ignore_volatile_columns() {
        assert_eq!(table("3s").row_fingerprints(), table("4s").row_fingerprints());
    }

    #[test]
    fn paint_colours_only_when_asked_to() {
        assert_eq!(paint("Ready", Tone::Good, false), "Ready");
        assert_eq!(paint("Ready", Tone::Good, true), "\u{1b}[32mReady\u{1b}[0m");
    }
}
