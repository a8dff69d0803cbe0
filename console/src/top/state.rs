//! The UI state and key handling of `codeco top`. Uses no terminal, clock or network.

use clap::ValueEnum;
use codeco_protocol::api::{ActorView, AppView, ClusterView, DecisionView, LinkView, NodeView, ReplicaView};
use codeco_protocol::units::WallTime;
use ratatui::crossterm::event::{KeyCode, KeyEvent, KeyModifiers};

use super::rows::{self, Line};

/// Number of rows that Page Up and Page Down move by.
const PAGE: usize = 10;
/// Maximum length of the filter, in characters.
const FILTER_MAX: usize = 64;

/// A view of the dashboard.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, ValueEnum)]
pub(crate) enum View {
    /// Clusters and nodes.
    #[default]
    Fleet,
    /// The supervision tree of every member.
    Actors,
    /// Applications and their replicas.
    Apps,
    /// Decisions, newest first.
    Decisions,
}

impl View {
    /// All views, in the order of their keys.
    pub(super) const ALL: [Self; 4] = [Self::Fleet, Self::Actors, Self::Apps, Self::Decisions];

    pub(super) fn from_index(number: u8) -> Self {
        Self::ALL.into_iter().find(|view| *view as u8 == number).unwrap_or_default()
    }

    pub(super) fn title(self) -> &'static str {
        match self {
            Self::Fleet => "fleet",
            Self::Actors => "actors",
            Self::Apps => "apps",
            Self::Decisions => "decisions",
        }
    }

    /// Returns the view `by` places further on, wrapping around.
    fn shifted(self, by: usize) -> Self {
        Self::ALL[(self as usize + by) % Self::ALL.len()]
    }
}

/// The API responses for one view.
#[derive(Debug, Clone, Default)]
pub(super) struct ViewData {
    pub(super) view: View,
    pub(super) clusters: Vec<ClusterView>,
    pub(super) nodes: Vec<NodeView>,
    pub(super) links: Vec<LinkView>,
    pub(super) actors: Vec<ActorView>,
    pub(super) apps: Vec<AppView>,
    pub(super) replicas: Vec<ReplicaView>,
    pub(super) decisions: Vec<DecisionView>,
    pub(super) warnings: Vec<String>,
}

impl ViewData {
    /// Creates empty data for `view`.
    pub(super) fn of(view: View) -> Self {
        Self { view, ..Self::default() }
    }
}

/// The action to take after a key press.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum KeyOutcome {
    /// No action.
    Nothing,
    /// Redraw the screen.
    Draw,
    /// Redraw the screen and fetch new data.
    Refresh,
    /// Exit the program.
    Quit,
}

/// The detail page of one object, shown in place of the list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Detail {
    // Key of the object's row.
    pub(super) key: String,
    // Number of lines scrolled off the top.
    pub(super) scroll: usize,
}

/// The UI state.
#[derive(Debug)]
pub(super) struct State {
    pub(super) server: String,
    view: View,
    data: Option<ViewData>,
    /// Error of the last poll, if it failed.
    pub(super) error: Option<String>,
    /// Key of the selected row. The selection follows the key when rows are added or removed.
    selected: Option<String>,
    pub(super) detail: Option<Detail>,
    pub(super) filter: String,
    // True while the user types the filter.
    pub(super) typing: bool,
    pub(super) paused: bool,
    pub(super) help: bool,
}

impl State {
    pub(super) fn new(server: String, view: View) -> Self {
        Self {
            server,
            view,
            data: None,
            error: None,
            selected: None,
            detail: None,
            filter: String::new(),
            typing: false,
            paused: false,
            help: false,
        }
    }

    pub(super) fn view(&self) -> View {
        self.view
    }

    /// Returns the latest data for the visible view.
    pub(super) fn data(&self) -> Option<&ViewData> {
        self.data.as_ref().filter(|data| data.view == self.view)
    }

    /// Handles an API response. Data for a view that is no longer visible is dropped.
    pub(super) fn on_response(&mut self, answer: Result<ViewData, String>) {
        match answer {
            Ok(data) if data.view == self.view => {
                if !self.paused {
                    self.data = Some(data);
                }
                self.error = None;
            }
            Ok(_) => {}
            Err(error) => self.error = Some(error),
        }
    }

    /// Returns the rows that match the filter.
    pub(super) fn rows(&self, now: WallTime) -> Vec<Line> {
        let Some(data) = self.data() else { return Vec::new() };
        let mut lines = rows::lines(data, now);
        let wanted = self.filter.to_lowercase();
        lines.retain(|line| {
            let is_match = line.cells.iter().any(|cell| cell.text.to_lowercase().contains(&wanted));
            wanted.is_empty() || is_match
        });
        lines
    }

    /// Returns the index of the selected row, or 0 if there is no selection or its row is gone.
    pub(super) fn position(&self, rows: &[Line]) -> usize {
        let found = self.selected.as_ref().and_then(|key| rows.iter().position(|line| line.key == *key));
        found.unwrap_or(0)
    }

    /// Handles a key press.
    pub(super) fn on_key(&mut self, key: KeyEvent) -> KeyOutcome {
        let has_ctrl = key.modifiers.contains(KeyModifiers::CONTROL);
        if has_ctrl && matches!(key.code, KeyCode::Char('c' | 'd')) {
            return KeyOutcome::Quit;
        }
        if self.typing {
            return self.type_filter(key.code);
        }
        if self.help {
            self.help = false;
            return KeyOutcome::Draw;
        }
        match key.code {
            KeyCode::Char('q') => KeyOutcome::Quit,
            KeyCode::Char('?') => {
                self.help = true;
                KeyOutcome::Draw
            }
            KeyCode::Char(digit @ '1'..='4') => self.show(View::from_index(digit as u8 - b'1')),
            KeyCode::Tab => self.show(self.view.shifted(1)),
            KeyCode::BackTab => self.show(self.view.shifted(View::ALL.len() - 1)),
            KeyCode::Char('/') => {
                self.typing = true;
                self.detail = None;
                KeyOutcome::Draw
            }
            KeyCode::Char('p') => {
                self.paused = !self.paused;
                if self.paused { KeyOutcome::Draw } else { KeyOutcome::Refresh }
            }
            KeyCode::Char('r') => KeyOutcome::Refresh,
            KeyCode::Enter => self.open(),
            // Close the detail page if one is open; otherwise clear the filter.
            KeyCode::Esc | KeyCode::Backspace => {
                let closed = self.detail.take().is_some();
                if !closed {
                    self.filter.clear();
                }
                KeyOutcome::Draw
            }
            code => self.move_cursor(code),
        }
    }

    fn type_filter(&mut self, code: KeyCode) -> KeyOutcome {
        match code {
            KeyCode::Enter => self.typing = false,
            KeyCode::Esc => {
                self.typing = false;
                self.filter.clear();
            }
            KeyCode::Backspace => {
                self.filter.pop();
            }
            KeyCode::Char(c) if self.filter.chars().count() < FILTER_MAX => self.filter.push(c),
            _ => return KeyOutcome::Nothing,
        }
        KeyOutcome::Draw
    }

    fn show(&mut self, view: View) -> KeyOutcome {
        if view == self.view {
            return KeyOutcome::Nothing;
        }
        self.view = view;
        (self.selected, self.detail, self.data) = (None, None, None);
        self.filter.clear();
        // A new view has no data yet, so it cannot stay paused.
        self.paused = false;
        KeyOutcome::Refresh
    }

    /// Opens the detail page of the selected row.
    fn open(&mut self) -> KeyOutcome {
        // Row keys do not depend on the time.
        let rows = self.rows(WallTime(0));
        match rows.get(self.position(&rows)) {
            Some(line) if self.detail.is_none() => {
                self.detail = Some(Detail { key: line.key.clone(), scroll: 0 });
                KeyOutcome::Draw
            }
            _ => KeyOutcome::Nothing,
        }
    }

    /// Scrolls the detail page if one is open; otherwise moves the selection.
    fn move_cursor(&mut self, code: KeyCode) -> KeyOutcome {
        // Maps the key to the new position, given the current and the last one. `None` for any other key.
        let target = |current: usize, last: usize| match code {
            KeyCode::Char('j') | KeyCode::Down => Some(current.saturating_add(1).min(last)),
            KeyCode::Char('k') | KeyCode::Up => Some(current.saturating_sub(1)),
            KeyCode::PageDown | KeyCode::Char(' ') => Some(current.saturating_add(PAGE).min(last)),
            KeyCode::PageUp => Some(current.saturating_sub(PAGE)),
            KeyCode::Home | KeyCode::Char('g') => Some(0),
            KeyCode::End | KeyCode::Char('G') => Some(last),
            _ => None,
        };
        if let Some(detail) = &mut self.detail {
            let line_count =
                self.data.as_ref().map(|data| rows::detail(data, &detail.key, WallTime(0)).len());
            let Some(scroll) = target(detail.scroll, line_count.unwrap_or(0).saturating_sub(1)) else {
                return KeyOutcome::Nothing;
            };
            detail.scroll = scroll;
            return KeyOutcome::Draw;
        }
        let rows = self.rows(WallTime(0));
        let Some(index) = target(self.position(&rows), rows.len().saturating_sub(1)) else {
            return KeyOutcome::Nothing;
        };
        self.selected = rows.get(index).map(|line| line.key.clone());
        KeyOutcome::Draw
    }
}
