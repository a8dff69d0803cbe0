//! The UI state and key handling of `codeco top`. Uses no terminal, clock or network.

use clap::ValueEnum;
use codeco_api::ActorTreeView;
use codeco_api::fleet::ReplicaName;
use codeco_protocol::api::{
    ActorView, AppView, ClusterView, DecisionView, EventView, LinkView, NodeView, ReplicaView,
};
use codeco_protocol::units::WallTime;
use ratatui::crossterm::event::{KeyCode, KeyEvent, KeyModifiers};

use super::log::Log;
use super::rows::{self, Line, Subject};

/// Number of rows that Page Up and Page Down move by.
const PAGE: usize = 10;
/// Maximum length of the filter, in characters.
const FILTER_MAX: usize = 64;

/// A view of the dashboard.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, ValueEnum)]
pub(crate) enum View {
    /// Hubs, clusters and nodes.
    #[default]
    Fleet,
    /// The supervision tree of every member.
    Actors,
    /// Applications and their replicas.
    Apps,
    /// Decisions, newest first.
    Decisions,
    /// Events, newest first.
    Events,
}

impl View {
    /// All views, in the order of their keys.
    pub(super) const ALL: [Self; 5] = [Self::Fleet, Self::Actors, Self::Apps, Self::Decisions, Self::Events];

    fn from_index(number: u8) -> Self {
        Self::ALL.into_iter().find(|view| *view as u8 == number).unwrap_or_default()
    }

    pub(super) fn title(self) -> &'static str {
        match self {
            Self::Fleet => "fleet",
            Self::Actors => "actors",
            Self::Apps => "apps",
            Self::Decisions => "decisions",
            Self::Events => "events",
        }
    }

    /// Returns the view `by` places further on, wrapping around.
    fn shifted(self, by: usize) -> Self {
        Self::ALL[(self as usize + by) % Self::ALL.len()]
    }
}

/// The data that the screen needs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Query {
    View(View),
    /// The actors of this member, with their past.
    Tree(String),
    Log(ReplicaName),
}

/// The API responses for one view.
#[derive(Debug, Clone, Default)]
pub(super) struct ViewData {
    pub(super) view: View,
    /// The names of the hubs.
    pub(super) hubs: Vec<String>,
    pub(super) clusters: Vec<ClusterView>,
    pub(super) nodes: Vec<NodeView>,
    pub(super) links: Vec<LinkView>,
    pub(super) actors: Vec<ActorView>,
    pub(super) apps: Vec<AppView>,
    pub(super) replicas: Vec<ReplicaView>,
    pub(super) decisions: Vec<DecisionView>,
    pub(super) events: Vec<EventView>,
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
    /// The member, if the object is an actor.
    member: Option<String>,
}

/// The log of a replica, shown in place of the list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct LogPage {
    pub(super) replica: ReplicaName,
    /// `None` until the first answer.
    pub(super) log: Option<Log>,
    /// The number of the last line shown. `None` follows the end.
    pub(super) last_shown: Option<usize>,
    /// The filter of the list, which returns with the list.
    list_filter: String,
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
    pub(super) log_page: Option<LogPage>,
    /// The only member whose actors are shown, if one was chosen in the fleet.
    pub(super) member: Option<String>,
    /// The last answer to a [`Query::Tree`].
    tree: Option<ActorTreeView>,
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
            log_page: None,
            member: None,
            tree: None,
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

    /// Returns the query whose answers the screen shows.
    pub(super) fn query(&self) -> Query {
        let member = self.detail.as_ref().and_then(|detail| detail.member.as_ref()).or(self.member.as_ref());
        match (&self.log_page, member) {
            (Some(page), _) => Query::Log(page.replica.clone()),
            (None, Some(member)) => Query::Tree(member.clone()),
            (None, None) => Query::View(self.view),
        }
    }

    /// Handles an API response. Data for a view that is no longer visible is dropped.
    pub(super) fn on_response(&mut self, answer: Result<ViewData, String>) {
        match answer {
            Ok(data) if data.view == self.view && self.member.is_none() => {
                if !self.paused {
                    self.data = Some(data);
                }
                self.error = None;
            }
            Ok(_) => {}
            Err(error) => self.error = Some(error),
        }
    }

    /// Handles the actors of a member. Those of one that is no longer visible are dropped.
    pub(super) fn on_tree(&mut self, answer: Result<ActorTreeView, String>) {
        let Query::Tree(wanted) = self.query() else { return };
        match answer {
            Ok(tree) if tree.member == wanted && !self.paused => {
                if self.member.is_some() {
                    let actors = tree.actors.iter().map(|detail| detail.actor.clone()).collect();
                    let warnings = tree.warnings.clone();
                    self.data = Some(ViewData { actors, warnings, ..ViewData::of(View::Actors) });
                }
                self.tree = Some(tree);
                self.error = None;
            }
            Ok(_) => {}
            Err(error) => self.error = Some(error),
        }
    }

    /// Handles the latest lines of a log.
    pub(super) fn on_log(&mut self, log: Log) {
        if let Some(page) = self.log_page.as_mut().filter(|page| page.replica == log.replica && !self.paused)
        {
            page.log = Some(log);
        }
    }

    /// Returns the lines of the open detail page.
    pub(super) fn detail_lines(&self, now: WallTime) -> Vec<String> {
        let shown = self.detail.as_ref().zip(self.data());
        shown.map_or_default(|(detail, data)| rows::detail(data, self.tree.as_ref(), &detail.key, now))
    }

    /// Returns the rows that match the filter.
    pub(super) fn rows(&self, now: WallTime) -> Vec<Line> {
        let Some(data) = self.data() else { return Vec::new() };
        let wanted = self.filter.to_lowercase();
        let is_match = |line: &Line| line.cells.iter().any(|cell| cell.text.to_lowercase().contains(&wanted));
        let mut shown = Vec::new();
        // A heading stays with its matching rows, because it tells whose they are.
        let mut heading = None;
        for line in rows::lines(data, now) {
            if line.is_heading {
                heading = None;
            }
            if is_match(&line) {
                shown.extend(heading.take());
                shown.push(line);
            } else if line.is_heading {
                heading = Some(line);
            }
        }
        shown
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
            KeyCode::Char(digit @ '1'..='5') => self.show(View::from_index(digit as u8 - b'1')),
            KeyCode::Tab => self.show(self.view.shifted(1)),
            KeyCode::BackTab => self.show(self.view.shifted(View::ALL.len() - 1)),
            KeyCode::Char('/') => {
                self.typing = true;
                if self.detail.take().is_some() { KeyOutcome::Refresh } else { KeyOutcome::Draw }
            }
            KeyCode::Char('p') => {
                self.paused = !self.paused;
                if self.paused { KeyOutcome::Draw } else { KeyOutcome::Refresh }
            }
            KeyCode::Char('r') => KeyOutcome::Refresh,
            KeyCode::Enter | KeyCode::Char('a' | 'l') => self.open(key.code),
            KeyCode::Esc | KeyCode::Backspace => self.go_back(),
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
        if view == self.view && self.member.is_none() && self.log_page.is_none() {
            return KeyOutcome::Nothing;
        }
        self.view = view;
        self.selected = None;
        self.detail = None;
        self.data = None;
        self.log_page = None;
        self.member = None;
        self.error = None;
        self.filter.clear();
        // A new view has no data yet, so it cannot stay paused.
        self.paused = false;
        KeyOutcome::Refresh
    }

    /// Opens what the key stands for at the selected row: its details, its actors or its log.
    fn open(&mut self, code: KeyCode) -> KeyOutcome {
        // Row keys do not depend on the time.
        let rows = self.rows(WallTime(0));
        let Some(line) = rows.get(self.position(&rows)).filter(|_| self.log_page.is_none()) else {
            return KeyOutcome::Nothing;
        };
        match (code, line.subject.clone()) {
            (KeyCode::Char('a'), Subject::Node(member) | Subject::Hub(member))
            | (KeyCode::Enter, Subject::Hub(member)) => {
                self.show(View::Actors);
                self.member = Some(member);
            }
            (KeyCode::Char('l'), Subject::Replica(replica)) => {
                let list_filter = std::mem::take(&mut self.filter);
                self.log_page = Some(LogPage { replica, log: None, last_shown: None, list_filter });
                self.detail = None;
                self.paused = false;
            }
            (KeyCode::Enter, Subject::Actor { member }) if self.detail.is_none() => {
                self.detail = Some(Detail { key: line.key.clone(), scroll: 0, member: Some(member) });
            }
            (KeyCode::Enter, _) if self.detail.is_none() => {
                self.detail = Some(Detail { key: line.key.clone(), scroll: 0, member: None });
                return KeyOutcome::Draw;
            }
            _ => return KeyOutcome::Nothing,
        }
        KeyOutcome::Refresh
    }

    /// Undoes the last step: a detail page, else a filter, else a log or the choice of a member.
    fn go_back(&mut self) -> KeyOutcome {
        let before = self.query();
        if self.detail.is_some() {
            self.detail = None;
        } else if !self.filter.is_empty() {
            self.filter.clear();
        } else if let Some(page) = self.log_page.take() {
            self.filter = page.list_filter;
        } else if self.member.is_some() {
            self.show(View::Fleet);
        }
        if self.query() == before { KeyOutcome::Draw } else { KeyOutcome::Refresh }
    }

    /// Scrolls the log or the detail page if one is open; otherwise moves the selection.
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
        if let Some(page) = &mut self.log_page {
            let lines = page.log.as_ref().map_or_default(|log| log.lines(&self.filter));
            let last = lines.len().saturating_sub(1);
            let shown = page.last_shown.map(|shown| lines.partition_point(|(number, _)| *number < shown));
            let Some(index) = target(shown.unwrap_or(last), last) else { return KeyOutcome::Nothing };
            page.last_shown = lines.get(index).filter(|_| index < last).map(|(number, _)| *number);
            return KeyOutcome::Draw;
        }
        let line_count = self.detail_lines(WallTime(0)).len();
        if let Some(detail) = &mut self.detail {
            let Some(scroll) = target(detail.scroll, line_count.saturating_sub(1)) else {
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
