//! A question that is checked, and its evaluation on items. Each call MUST have a thread of its own, whose processor
//! time it charges to the budget.

use std::sync::Arc;

use cel::common::ast::Expr;
use cel::common::types::{CelBool, CelInt, CelString, DYN_TYPE, INT_TYPE, STRING_TYPE};
use cel::common::value::CowVal;
use cel::context::VariableResolver;
use cel::{Context, DeclarationError, Env, ExecutionError, IdedExpr, Interrupt as _, RuntimeOptions};
use regex::bytes::Regex;
use serde::Serialize;
use serde_json::Value;

use super::budget::{Budget, Excess, ITERATIONS_MAX};
use super::check::{Checker, ENTRY, MATCHES, METER, Mistake, PRESENCE_OF, VALUE_OF, expect};
use super::pattern::SUBJECT_BYTES_MAX;
use super::shape::Shape;
use super::syntax::{Parameter, Piece};
use super::values::{size_of_cel, size_of_json, to_cel, to_json};
use super::{Question, fields, invalid};
use crate::fleet::ApiError;
use crate::reply::Reply;
use crate::scan::Outline;

/// The result of the condition for one item.
#[derive(Debug)]
pub(super) enum Verdict {
    /// It is true. The values are those of the columns, `null` where one is unknown.
    Matched(Vec<Value>),
    NotMatched,
    /// It needs a field that the item lacks, or has failed.
    Unknown,
}

/// The verdicts on the first items of a page.
#[derive(Debug, Default)]
pub(super) struct Judged {
    pub(super) verdicts: Vec<Verdict>,
    /// The first failure of an expression other than a missing field.
    pub(super) failure: Option<String>,
}

pub(super) struct Program {
    condition: Option<IdedExpr>,
    columns: Vec<IdedExpr>,
    titles: Vec<String>,
    /// The fields that any expression reads.
    fields: Vec<String>,
    env: Arc<Env>,
    budget: Arc<Budget>,
}

impl Program {
    /// Parses and checks a question about items of this shape.
    pub(super) fn compile(question: &Question, item: &Shape) -> Reply<Self> {
        let budget = Arc::new(Budget::default());
        let mut checker = Checker::new(item);
        let mut compile = |piece: &Piece<'_>, wanted: &Shape| -> Reply<IdedExpr> {
            budget.read_clock();
            budget.ensure_left()?;
            let (mut expression, source) = piece.parse()?;
            let shape = checker.check(&mut expression).map_err(|Mistake { id, problem }| {
                piece.mistake_at(source.offset_for(id).map_or(0, |(start, _)| start as usize), &problem)
            })?;
            expect(&shape, wanted).map_err(|problem| piece.mistake_at(0, &problem))?;
            Ok(expression)
        };
        let condition = match &question.condition {
            Some(text) => Some(compile(&Parameter::new("where", text)?.whole(), &Shape::Bool)?),
            None => None,
        };
        let pieces = match (&question.columns, &question.count_by) {
            (Some(text), _) => Parameter::new("columns", text)?.split()?,
            (None, Some(text)) => Parameter::new("countBy", text)?.split()?,
            (None, None) => Vec::new(),
        };
        let columns = pieces.iter().map(|piece| compile(piece, &Shape::Any)).collect::<Reply<_>>()?;
        let titles = pieces.iter().map(|piece| piece.text.to_owned()).collect();
        let env = environment(&budget, checker.patterns).map_err(|e| ApiError::internal(e.to_string()))?;
        budget.end_thread();
        Ok(Self { condition, columns, titles, fields: checker.fields, env: Arc::new(env), budget })
    }

    /// Returns the texts of the columns, or of the expressions to count by.
    pub(super) fn titles(&self) -> &[String] {
        &self.titles
    }

    /// Judges items in their order, and ends before the first match for which there is no `room`.
    pub(super) fn judge<T: Serialize>(&self, items: &[T], mut room: usize) -> Reply<Judged> {
        let mut judged = Judged::default();
        for item in items {
            let verdict = self.judge_item(item, &mut judged.failure)?;
            if matches!(verdict, Verdict::Matched(_)) {
                let Some(left) = room.checked_sub(1) else { break };
                room = left;
            }
            judged.verdicts.push(verdict);
        }
        self.budget.end_thread();
        Ok(judged)
    }

    /// Judges one item. `failure` gets the first failure of an expression other than a missing field.
    fn judge_item(&self, item: &impl Serialize, failure: &mut Option<String>) -> Reply<Verdict> {
        self.evaluate(&self.pick(item, &[])?, failure)
    }

    /// Judges one item like that, and builds its details only if the verdict depends on them.
    pub(super) fn judge_outline<T: Serialize>(
        &self,
        outline: &mut Outline<'_, T>,
        failure: &mut Option<String>,
    ) -> Reply<Verdict> {
        let lacking = outline.lacking();
        let is_lacking = |field: &String| lacking.contains(&field.as_str());
        if self.fields.iter().any(is_lacking) {
            // A field that is withheld is an error, which `&&` and `||` absorb only where no value would change their
            // result (cel-spec, langdef.md, «Logical Operators»). So a condition that is false without it stays false.
            let may_decide = !self.fields.iter().all(is_lacking);
            if may_decide && self.is_false(&self.pick(outline.item(), lacking)?)? {
                return Ok(Verdict::NotMatched);
            }
            outline.complete();
        }
        self.judge_item(outline.item(), failure)
    }

    fn pick<'a>(&'a self, item: &impl Serialize, withheld: &'a [&'a str]) -> Reply<Item<'a>> {
        let values = fields::pick(item, &self.fields).map_err(|e| ApiError::internal(e.to_string()))?;
        Ok(Item { names: &self.fields, values, withheld })
    }

    /// Gives back the room that the values of a match have in the answer, which does not keep them.
    pub(super) fn release(&self, values: &[Value]) {
        self.budget.release_answer(values.iter().map(size_of_json).sum());
    }

    fn is_false(&self, item: &Item<'_>) -> Reply<bool> {
        let Some(condition) = &self.condition else { return Ok(false) };
        Ok(matches!(
            self.known(self.context_of(item)?.resolve(condition), &mut None)?,
            Some(cel::Value::Bool(false))
        ))
    }

    fn context_of<'a>(&'a self, item: &'a Item<'_>) -> Reply<Context<'a, 'a>> {
        self.budget.begin_item();
        self.budget.ensure_left()?;
        let mut context = Context::with_env(Arc::clone(&self.env));
        context.set_variable_resolver(item);
        context.set_interrupt(&*self.budget);
        Ok(context)
    }

    fn evaluate(&self, item: &Item<'_>, failure: &mut Option<String>) -> Reply<Verdict> {
        let context = self.context_of(item)?;
        if let Some(condition) = &self.condition {
            match self.known(context.resolve(condition), failure)? {
                Some(cel::Value::Bool(true)) => {}
                Some(cel::Value::Bool(false)) => return Ok(Verdict::NotMatched),
                Some(cel::Value::Null) | None => return Ok(Verdict::Unknown),
                Some(other) => {
                    return Err(invalid(format!(
                        "where: found a {}, expected true or false",
                        other.type_of()
                    )));
                }
            }
        }
        let mut values = Vec::with_capacity(self.columns.len());
        for column in &self.columns {
            let value = match &column.expr {
                // Most columns are a field, which needs no interpreter.
                Expr::Ident(variable) if variable.starts_with(VALUE_OF) => item.value(variable).cloned(),
                _ => self.known(context.resolve(column), failure)?.as_ref().map(to_json),
            };
            let value = value.unwrap_or_default();
            self.budget.charge_answer(size_of_json(&value));
            self.budget.ensure_left()?;
            values.push(value);
        }
        Ok(Verdict::Matched(values))
    }

    /// Returns the value of a result, or `None` if it is unknown. Fails if the query has passed a limit.
    fn known(&self, result: cel::ResolveResult, failure: &mut Option<String>) -> Reply<Option<cel::Value>> {
        if matches!(result, Err(ExecutionError::IterationBudgetExceeded { .. })) {
            self.budget.exceed(Excess::Iterations);
        }
        self.budget.ensure_left()?;
        match result {
            Ok(value) => Ok(Some(value)),
            Err(
                ExecutionError::UndeclaredReference(_)
                | ExecutionError::NoSuchKey(_)
                | ExecutionError::IndexOutOfBounds(_),
            ) => Ok(None),
            Err(error) => {
                failure.get_or_insert_with(|| error.to_string().chars().take(200).collect());
                Ok(None)
            }
        }
    }
}

/// The fields of one item, as the variables that `check` has named.
struct Item<'a> {
    names: &'a [String],
    values: Vec<Option<Value>>,
    /// The fields of which it is not even known if the item has them.
    withheld: &'a [&'a str],
}

impl Item<'_> {
    fn field(&self, wanted: &str) -> Option<&Value> {
        if self.withheld.contains(&wanted) {
            return None;
        }
        self.values[self.names.iter().position(|name| name == wanted)?].as_ref()
    }

    fn value(&self, variable: &str) -> Option<&Value> {
        let name = variable.strip_prefix(VALUE_OF)?;
        match name.split_once(ENTRY) {
            Some((field, key)) => self.field(field)?.get(key),
            None => self.field(name),
        }
    }
}

impl VariableResolver for Item<'_> {
    fn resolve<'b>(&'b self, variable: &str) -> Option<CowVal<'b, 'b>> {
        if let Some(name) = variable.strip_prefix(PRESENCE_OF) {
            let is_present = self.field(name).is_some();
            return (!self.withheld.contains(&name)).then(|| CowVal::owned(CelBool::from(is_present)));
        }
        Some(CowVal::Owned(to_cel(self.value(variable)?)))
    }
}

/// Returns the standard library of CEL, with the functions whose calls `check` inserts.
fn environment(budget: &Arc<Budget>, patterns: Vec<Regex>) -> Result<Env, DeclarationError> {
    let mut env = Env::stdlib();
    env.set_options(RuntimeOptions::default().with_max_iterations(ITERATIONS_MAX));
    let of_meter = Arc::clone(budget);
    env.add_overload_with(METER, METER, vec![DYN_TYPE], move |mut arguments| {
        let value = arguments.pop().ok_or(ExecutionError::MissingArgumentOrTarget)?;
        of_meter.charge_built(size_of_cel(&*value));
        if of_meter.is_interrupted() { Err(ExecutionError::Interrupted) } else { Ok(value) }
    })?;
    let of_matches = Arc::clone(budget);
    env.add_overload_with(MATCHES, MATCHES, vec![STRING_TYPE, INT_TYPE], move |arguments| {
        let text = arguments.first().and_then(|text| text.downcast_ref::<CelString<'_>>());
        let number = arguments.last().and_then(|number| number.downcast_ref::<CelInt>());
        let pattern = number.and_then(|number| patterns.get(usize::try_from(*number.inner()).ok()?));
        let (text, pattern) = text.zip(pattern).ok_or(ExecutionError::MissingArgumentOrTarget)?;
        if text.inner().len() > SUBJECT_BYTES_MAX {
            of_matches.exceed(Excess::Subject);
        }
        if of_matches.is_interrupted() {
            return Err(ExecutionError::Interrupted);
        }
        Ok(CowVal::owned(CelBool::from(pattern.is_match(text.inner().as_bytes()))))
    })?;
    Ok(env)
}
