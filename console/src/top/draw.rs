//! Draws the state of `codeco top` on the terminal. A `Line` is a table row, and a `Text` is one styled line
//! of the screen.

use codeco_protocol::units::WallTime;
use ratatui::Frame;
use ratatui::layout::{Constraint, Layout, Rect};
use ratatui::style::{Color, Modifier, Style};
use ratatui::text::{Line as Text, Span};
use ratatui::widgets::{Block, Clear, Paragraph};

use super::rows::{self, Line};
use super::state::{LogPage, State, View};
use crate::render::columns::{self, fitted};
use crate::render::{Tone, clean};

/// The key bindings shown in the help.
const KEYS: &[(&str, &str)] = &[
    ("1 to 5, Tab", "fleet, actors, apps, decisions, events"),
    ("j k, arrows", "down, up"),
    ("PgDn PgUp g G", "ten down or up, first, last"),
    ("Enter", "details of the row"),
    ("a", "actors of the hub or node"),
    ("l", "log of the replica"),
    ("/", "filter the rows by a text"),
    ("Esc", "back, or clear the filter"),
    ("p, r", "pause or resume, refresh now"),
    ("q, Ctrl-C", "quit"),
];
/// Maximum column width. The last column takes the remaining space.
const COLUMN_MAX: usize = 40;

/// Draws the whole screen.
pub(super) fn draw(frame: &mut Frame<'_>, state: &State, now: WallTime) {
    let layout = Layout::vertical([Constraint::Length(1), Constraint::Min(1), Constraint::Length(1)])
        .split(frame.area());
    let (Some(head), Some(body), Some(foot)) = (layout.first(), layout.get(1), layout.get(2)) else { return };
    frame.render_widget(Paragraph::new(header(state)), *head);
    match (&state.log_page, &state.detail, state.data()) {
        (Some(page), ..) => log(frame, page, &state.filter, *body),
        (None, _, None) => frame.render_widget(Paragraph::new("asking…"), *body),
        (None, Some(detail), Some(_)) => {
            let lines = state.detail_lines(now);
            let rows =
                lines.iter().skip(detail.scroll).flat_map(|line| wrapped(&clean(line), body.width.into()));
            let text: Vec<Text<'_>> = rows.take(body.height.into()).map(Text::raw).collect();
            frame.render_widget(Paragraph::new(text), *body);
        }
        (None, None, Some(_)) => list(frame, state, *body, now),
    }
    frame.render_widget(Paragraph::new(footer(state)), *foot);
    if state.help {
        help(frame);
    }
}

fn header(state: &State) -> Text<'_> {
    let mut spans = vec![Span::raw("codeco top  ")];
    for (index, view) in View::ALL.into_iter().enumerate() {
        let style =
            if view == state.view() { Style::new().add_modifier(Modifier::REVERSED) } else { Style::new() };
        spans.push(Span::styled(format!(" {} {} ", index + 1, view.title()), style));
    }
    spans.push(Span::raw(format!("  {}", state.server)));
    if state.paused {
        spans.push(Span::styled("  paused", Style::new().fg(Color::Yellow)));
    }
    Text::from(spans)
}

fn footer(state: &State) -> Text<'_> {
    if state.typing {
        return Text::raw(format!("/{}_   Enter keep   Esc clear", clean(&state.filter)));
    }
    let red = Style::new().fg(Color::Red);
    let filter =
        if state.filter.is_empty() { String::new() } else { format!("   only: {}", clean(&state.filter)) };
    if let Some(page) = &state.log_page {
        return match page.log.as_ref().and_then(|log| log.problem.as_ref()) {
            Some(problem) => Text::styled(format!("cannot read the log now: {}", clean(problem)), red),
            None => Text::raw(format!("Esc back   j k scroll   G follow   / filter   q quit{filter}")),
        };
    }
    if let Some(error) = &state.error {
        let meaning = if state.data().is_some() { "out of date" } else { "no answer" };
        return Text::styled(format!("{meaning}: {}", clean(error)), red);
    }
    if let Some([first, others @ ..]) = state.data().map(|data| data.warnings.as_slice()) {
        let count = if others.is_empty() { String::new() } else { format!(" 1 of {}", others.len() + 1) };
        return Text::styled(format!("warning{count}: {}", clean(first)), Style::new().fg(Color::Yellow));
    }
    if state.detail.is_some() {
        return Text::raw("Esc back   j k scroll   ? keys   q quit");
    }
    let of_view = match state.view() {
        View::Fleet => "   a actors",
        View::Apps => "   l log",
        View::Actors if state.member.is_some() => "   Esc fleet",
        View::Actors | View::Decisions | View::Events => "",
    };
    Text::raw(format!("? keys   Enter details{of_view}   / filter   q quit{filter}"))
}

/// Draws the lines of a log up to the last that is shown. A line that is too long continues on the next.
fn log(frame: &mut Frame<'_>, page: &LogPage, filter: &str, area: Rect) {
    let (namespace, app, service, index) = &page.replica;
    let position = if page.last_shown.is_some() { "scrolled back" } else { "following" };
    let title = format!("log of {namespace}/{app}/{service}-{index}, {position}");
    let mut text = vec![Text::styled(title, Style::new().add_modifier(Modifier::DIM))];
    let lines = page.log.as_ref().map_or_default(|log| log.lines(filter));
    let height = usize::from(area.height.saturating_sub(1));
    // The first page is filled, also when the last line to show is among its first.
    let end =
        page.last_shown.map_or(lines.len(), |last| lines.partition_point(|(number, _)| *number <= last));
    let shown = &lines[end.saturating_sub(height)..];
    let mut rows = Vec::new();
    let mut rows_to_end = 0;
    for (offset, (_, line)) in shown.iter().take(height).enumerate() {
        rows.extend(wrapped(line, area.width.into()));
        if offset < end.min(height) {
            rows_to_end = rows.len();
        }
    }
    text.extend(rows.into_iter().skip(rows_to_end.saturating_sub(height)).take(height).map(Text::raw));
    if lines.is_empty() {
        text.push(Text::raw(match &page.log {
            None => "asking…",
            Some(log) if log.problem.is_some() => "",
            Some(_) if filter.is_empty() => "it has written nothing yet",
            Some(_) => "no line has this text",
        }));
    }
    frame.render_widget(Paragraph::new(text), area);
}

/// Breaks a line into rows of at most `width` columns.
fn wrapped(line: &str, width: usize) -> Vec<String> {
    let mut rows = Vec::new();
    let mut row = String::new();
    let mut taken = 0;
    for letter in line.chars() {
        let needed = columns::width(letter.encode_utf8(&mut [0; 4]));
        if taken + needed > width && taken > 0 {
            rows.push(std::mem::take(&mut row));
            taken = 0;
        }
        row.push(letter);
        taken += needed;
    }
    rows.push(row);
    rows
}

/// Draws the table of the current view.
fn list(frame: &mut Frame<'_>, state: &State, area: Rect, now: WallTime) {
    let (titles, lines) = (rows::titles(state.view()), state.rows(now));
    if lines.is_empty() {
        let message =
            if state.filter.is_empty() { "there is nothing to show" } else { "no row has this text" };
        frame.render_widget(Paragraph::new(message), area);
        return;
    }
    let widths = widths(titles, &lines);
    let selected = state.position(&lines);
    // One line is taken by the column titles.
    let height = usize::from(area.height.saturating_sub(1)).max(1);
    // Keep the selected row visible, and centred if possible.
    let first = selected.saturating_sub(height / 2).min(lines.len().saturating_sub(height));
    let mut text = vec![Text::styled(padded(titles, &widths), Style::new().add_modifier(Modifier::DIM))];
    for (row, line) in lines.iter().enumerate().skip(first).take(height) {
        text.push(styled_row(line, &widths, row == selected));
    }
    frame.render_widget(Paragraph::new(text), area);
}

/// Returns the width of each column.
fn widths(titles: &[&str], lines: &[Line]) -> Vec<usize> {
    let widest = |column: usize, title: &str| {
        let cells = lines.iter().filter_map(|line| line.cells.get(column));
        cells.map(|cell| columns::width(&cell.text)).chain([title.len()]).max().unwrap_or(0)
    };
    let last = titles.len().saturating_sub(1);
    let width = |(column, title): (usize, &&str)| {
        if column == last { widest(column, title) } else { widest(column, title).min(COLUMN_MAX) }
    };
    titles.iter().enumerate().map(width).collect()
}

/// Joins `texts` into one line, each fitted to its column width.
fn padded(texts: &[&str], widths: &[usize]) -> String {
    let cells = texts.iter().zip(widths).map(|(text, width)| format!("{}  ", fitted(text, *width)));
    cells.collect::<String>().trim_end().to_owned()
}

fn styled_row(line: &Line, widths: &[usize], selected: bool) -> Text<'static> {
    let mut spans = Vec::with_capacity(line.cells.len());
    for (cell, width) in line.cells.iter().zip(widths) {
        let colour = match cell.tone {
            Tone::Plain => None,
            Tone::Good => Some(Color::Green),
            Tone::Busy => Some(Color::Yellow),
            Tone::Bad => Some(Color::Red),
        };
        let style = colour.map_or(Style::new(), |colour| Style::new().fg(colour));
        spans.push(Span::styled(format!("{}  ", fitted(&cell.text, *width)), style));
    }
    let mut style = Style::new();
    if line.is_heading {
        style = style.add_modifier(Modifier::BOLD);
    }
    if selected {
        style = style.add_modifier(Modifier::REVERSED);
    }
    Text::from(spans).style(style)
}

/// Draws the key bindings in a centred popup.
fn help(frame: &mut Frame<'_>) {
    // The key column is 16 wide; spacing and borders take 5 more.
    let width = KEYS.iter().map(|(keys, action)| 16 + action.len().max(keys.len()) + 5).max().unwrap_or(0);
    let clamp = |n: usize, max: u16| u16::try_from(n).unwrap_or(u16::MAX).min(max);
    let area = frame.area();
    // The top and bottom borders add two lines.
    let (width, height) = (clamp(width, area.width), clamp(KEYS.len() + 2, area.height));
    let popup = Rect::new((area.width - width) / 2, (area.height - height) / 2, width, height);
    let lines: Vec<Text<'_>> =
        KEYS.iter().map(|(keys, action)| Text::raw(format!(" {keys:<16} {action}"))).collect();
    frame.render_widget(Clear, popup);
    frame.render_widget(Paragraph::new(lines).block(Block::bordered().title(" keys ")), popup);
}
