//! An answer under way: the matches, in the form that the question asks for.

use std::collections::HashMap;
use std::ops::ControlFlow;
use std::sync::Arc;

use codeco_protocol::api::{GroupCount, List, QueryView};
use serde::Serialize;
use serde_json::Value;

use super::program::{Judged, Program, Verdict};
use super::{Question, invalid};
use crate::reply::Reply;
use crate::scan::Scan;

/// The form in which matches are returned.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Form {
    Items,
    Rows,
    Counts,
}

impl Form {
    pub(super) fn of(question: &Question) -> Reply<Self> {
        match (&question.columns, &question.count_by) {
            (None, None) => Ok(Self::Items),
            (Some(_), None) => Ok(Self::Rows),
            (None, Some(_)) => Ok(Self::Counts),
            (Some(_), Some(_)) => {
                Err(invalid("a query has columns or countBy, not both").next("leave one out"))
            }
        }
    }
}

pub(super) struct Findings<T> {
    program: Arc<Program>,
    form: Form,
    /// Maximum number of items or rows.
    limit: usize,
    list: List<T>,
    view: QueryView,
    groups: HashMap<Vec<Value>, u64>,
    /// The first failure of an expression other than a missing field.
    failure: Option<String>,
}

impl<T: Serialize> Findings<T> {
    pub(super) fn new(program: Arc<Program>, form: Form, limit: usize) -> Self {
        let view = QueryView { columns: program.titles().to_vec(), ..QueryView::default() };
        let list = List::new("", Vec::new());
        Self { program, form, limit, list, view, groups: HashMap::new(), failure: None }
    }

    /// Returns the number of matches that still fit.
    pub(super) fn room(&self) -> usize {
        match self.form {
            Form::Counts => usize::MAX,
            Form::Items | Form::Rows => {
                self.limit.saturating_sub(self.list.items.len() + self.view.rows.len())
            }
        }
    }

    pub(super) fn add_page(&mut self, mut page: List<T>, judged: Judged) {
        self.failure = self.failure.take().or(judged.failure);
        for (item, verdict) in std::mem::take(&mut page.items).into_iter().zip(judged.verdicts) {
            self.add(|| item, verdict);
        }
        self.end_at(page);
    }

    /// Judges the items of a scan, up to the first match for which there is no room. It MUST have a thread of its own.
    pub(super) fn add_scan(&mut self, scan: Scan<T>) -> Reply<()> {
        let mut refusal = None;
        let end =
            scan(&mut |mut outline| match self.program.judge_outline(&mut outline, &mut self.failure) {
                Ok(Verdict::Matched(_)) if self.room() == 0 => ControlFlow::Break(outline.into_whole()),
                Ok(verdict) => {
                    self.add(|| outline.into_whole(), verdict);
                    ControlFlow::Continue(())
                }
                Err(error) => {
                    refusal = Some(error);
                    ControlFlow::Break(outline.into_whole())
                }
            })?;
        self.end_at(end);
        refusal.map_or(Ok(()), Err)
    }

    /// Takes all of a list but its items.
    fn end_at(&mut self, mut part: List<T>) {
        part.warnings.retain(|warning| !self.list.warnings.contains(warning));
        self.list.warnings.append(&mut part.warnings);
        self.list.kind = part.kind;
        self.list.continue_from = part.continue_from;
    }

    fn add(&mut self, item: impl FnOnce() -> T, verdict: Verdict) {
        match verdict {
            Verdict::Matched(values) => self.add_match(item, values),
            Verdict::NotMatched => self.view.not_matched += 1,
            Verdict::Unknown => self.view.unknown += 1,
        }
    }

    fn add_match(&mut self, item: impl FnOnce() -> T, values: Vec<Value>) {
        self.view.matched += 1;
        match self.form {
            Form::Items => self.list.items.push(item()),
            Form::Rows => self.view.rows.push(values),
            Form::Counts => match self.groups.get_mut(&values) {
                Some(count) => {
                    *count += 1;
                    self.program.release(&values);
                }
                None => _ = self.groups.insert(values, 1),
            },
        }
    }

    pub(super) fn finish(mut self) -> List<T> {
        self.view.counts =
            self.groups.into_iter().map(|(values, count)| GroupCount { values, count }).collect();
        self.view.counts.sort_by_cached_key(|group| {
            (std::cmp::Reverse(group.count), serde_json::to_string(&group.values).unwrap_or_default())
        });
        let warning =
            self.failure.map(|why| format!("an expression has failed, which counts as unknown: {why}"));
        self.list.warnings.extend(warning);
        List { query: Some(Box::new(self.view)), ..self.list }
    }
}
