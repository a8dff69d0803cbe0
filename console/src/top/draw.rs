//! Draws the state of `codeco top` on the terminal. A `Line` is a table row, and a `Text` is one styled line
//! of the screen.

use codeco_protocol::units::WallTime;
use ratatui::Frame;
use ratatui::layout::{Constraint, Layout, Rect};
use ratatui::style::{Color, Modifier, Style};
use ratatui::text::{Line as Text, Span};
use ratatui::widgets::{Block, Clear, Paragraph};

use super::rows::{self, Line};
use super::state::{State, View};
use crate::render::columns::{self, fitted};
use crate::render::{Tone, clean};

/// The key bindings shown in the help.
const KEYS: &[(&str, &str)] = &[
    ("1 2 3 4, Tab", "fleet, actors, apps, decisions"),
    ("j k, arrows", "down, up"),
    ("PgDn PgUp g G", "ten down or up, first, last"),
    ("Enter", "details of the row"),
    ("Esc", "back; with nothing to go back from, no filter"),
    ("/", "filter the rows by a text"),
    ("p", "pause or resume"),
    ("r", "refresh now"),
    ("q, Ctrl-C", "leave"),
];
/// Maximum column width. The last column takes the remaining space.
const COLUMN_MAX: usize = 40;

/// Draws the whole screen.
pub(super) fn draw(frame: &mut Frame<'_>, state: &State, now: WallTime) {
    let layout = Layout::vertical([Constraint::Length(1), Constraint::Min(1), Constraint::Length(1)])
        .split(frame.area());
    let (Some(head), Some(body), Some(foot)) = (layout.first(), layout.get(1), layout.get(2)) else { return };
    frame.render_widget(Paragraph::new(header(state)), *head);
    // With data, show the open detail page or else the list. Without data, show a placeholder.
    match (&state.detail, state.data()) {
        (Some(detail), Some(data)) => {
            let lines = rows::detail(data, &detail.key, now);
            let shown = lines.iter().skip(detail.scroll).take(body.height.into());
            let text: Vec<Text<'_>> = shown.map(|line| Text::raw(clean(line))).collect();
            frame.render_widget(Paragraph::new(text), *body);
        }
        (_, None) => frame.render_widget(Paragraph::new("asking…"), *body),
        (None, Some(_)) => list(frame, state, *body, now),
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
        spans.push(Span::styled("  held still", Style::new().fg(Color::Yellow)));
    }
    Text::from(spans)
}

fn footer(state: &State) -> Text<'_> {
    if state.typing {
        return Text::raw(format!("/{}_   Enter: keep, Esc: forget", clean(&state.filter)));
    }
    if let Some(error) = &state.error {
        return Text::styled(format!("what is shown is old: {}", clean(error)), Style::new().fg(Color::Red));
    }
    if let Some(warning) = state.data().and_then(|data| data.warnings.first()) {
        return Text::styled(format!("warning: {}", clean(warning)), Style::new().fg(Color::Yellow));
    }
    if state.detail.is_some() {
        return Text::raw("Esc back   j k scroll   ? keys   q leave");
    }
    let filter =
        if state.filter.is_empty() { String::new() } else { format!("   only: {}", clean(&state.filter)) };
    Text::raw(format!("? keys   Enter details   / filter   q leave{filter}"))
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
    // The key column is 16 wide; spacing and borders take 4 more.
    let width = KEYS.iter().map(|(keys, action)| 16 + action.len().max(keys.len()) + 4).max().unwrap_or(0);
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
