//! Checks the names and types of an expression, and prepares it for the interpreter.
//!
//! The library has no type checker. Without this one a misspelt field would make every item unknown, and a misspelt
//! state would match none, both in silence.

use cel::IdedExpr;
use cel::common::ast::{CallExpr, ComprehensionExpr, EntryExpr, Expr, LiteralValue, MapExpr, operators};
use codeco_protocol::api::nearest;
use regex::bytes::Regex;

use super::pattern::{self, PATTERNS_MAX};
use super::shape::Shape;
use super::syntax::{RESERVED_FIELD, RESERVED_FIELD_RESPELT};

/// Prefixes of the variables that hold a field's value, and whether the item has the field. No user can write them,
/// so the variable of a macro hides neither.
pub(super) const VALUE_OF: char = '$';
pub(super) const PRESENCE_OF: char = '?';
/// Stands between a field and a key, in the variable that holds one entry of a map.
pub(super) const ENTRY: char = '/';
/// The function that charges a value to the budget, and returns it.
pub(super) const METER: &str = "@meter";
/// The function that matches a text against the pattern with a number.
pub(super) const MATCHES: &str = "@matches";

/// The item itself, as in the validation rules of Kubernetes.
const SELF: &str = "self";
/// The variable in which the library's macros gather their result.
const ACCUMULATOR: &str = "@result";
/// Deepest tree, with its macros expanded. The interpreter recurses once for each level.
const DEPTH_MAX: usize = 96;
const FUNCTIONS: [&str; 8] =
    ["size", "contains", "startsWith", "endsWith", "matches", "int", "double", "string"];
const MACROS: [&str; 6] = ["has", "all", "exists", "exists_one", "filter", "map"];

/// A problem in words, at the node with this id.
#[derive(Debug)]
pub(super) struct Mistake {
    pub(super) id: u64,
    pub(super) problem: String,
}

/// Checks the expressions of one query, and gathers what they need.
pub(super) struct Checker<'a> {
    item: &'a Shape,
    /// The variables of the enclosing macros, the innermost last.
    variables: Vec<(String, Shape)>,
    depth: usize,
    /// The fields of the item that are read.
    pub(super) fields: Vec<String>,
    pub(super) patterns: Vec<Regex>,
}

impl<'a> Checker<'a> {
    pub(super) fn new(item: &'a Shape) -> Self {
        Self { item, variables: Vec::new(), depth: 0, fields: Vec::new(), patterns: Vec::new() }
    }

    /// Checks and rewrites an expression, and returns the shape of its value.
    pub(super) fn check(&mut self, node: &mut IdedExpr) -> Result<Shape, Mistake> {
        let id = node.id;
        let here = |problem: String| Mistake { id, problem };
        if self.depth == DEPTH_MAX {
            return Err(here("the expression is nested too deep".to_owned()));
        }
        self.depth += 1;
        let shape = match &mut node.expr {
            Expr::Literal(literal) => shape_of(literal),
            Expr::Ident(name) => self.name(name).map_err(here)?,
            Expr::Select(select) if self.is_item(&select.operand) => {
                let shape = self.read_field(&select.field).map_err(here)?;
                let (prefix, shape) =
                    if select.test { (PRESENCE_OF, Shape::Bool) } else { (VALUE_OF, shape) };
                node.expr = Expr::Ident(format!("{prefix}{}", select.field));
                shape
            }
            Expr::Select(select) => {
                let whole = self.check(&mut select.operand)?;
                let shape = member(&whole, &select.field).map_err(here)?;
                match &select.operand.expr {
                    _ if select.test => Shape::Bool,
                    // An entry of a map is a variable of its own, so that the others are not converted.
                    Expr::Ident(name)
                        if name.starts_with(VALUE_OF)
                            && matches!(whole, Shape::Map(_))
                            && !name.contains(ENTRY) =>
                    {
                        node.expr = Expr::Ident(format!("{name}{ENTRY}{}", select.field));
                        shape
                    }
                    _ => shape,
                }
            }
            Expr::List(list) => {
                let parts = list.elements.iter_mut().map(|element| self.part(element));
                let shapes = parts.collect::<Result<Vec<_>, _>>()?;
                Shape::List(Box::new(shapes.into_iter().reduce(Shape::or).unwrap_or(Shape::Any)))
            }
            Expr::Map(map) => self.map(map)?,
            Expr::Comprehension(comprehension) => self.comprehension(comprehension)?,
            Expr::Call(call) => {
                let operands = call.target.as_deref_mut().into_iter().chain(&mut call.args);
                let shapes = operands.map(|operand| self.check(operand)).collect::<Result<Vec<_>, _>>()?;
                self.call(call, &shapes).map_err(here)?
            }
            Expr::Struct(_) | Expr::Unspecified => return Err(here("queries have no messages".to_owned())),
        };
        self.depth -= 1;
        Ok(shape)
    }

    fn variable(&self, name: &str) -> Option<&Shape> {
        self.variables.iter().rfind(|(known, _)| known == name).map(|(_, shape)| shape)
    }

    fn is_item(&self, node: &IdedExpr) -> bool {
        is_named(node, SELF) && self.variable(SELF).is_none()
    }

    /// Resolves a name: the variable of a macro, or else a field of the item.
    fn name(&mut self, name: &mut String) -> Result<Shape, String> {
        if let Some(shape) = self.variable(name) {
            return Ok(shape.clone());
        }
        let field = match name.as_str() {
            SELF => return Err("self needs a field, as in self.cluster".to_owned()),
            RESERVED_FIELD_RESPELT => RESERVED_FIELD,
            other => other,
        };
        let shape = self.read_field(field)?;
        *name = format!("{VALUE_OF}{field}");
        Ok(shape)
    }

    fn read_field(&mut self, field: &str) -> Result<Shape, String> {
        let shape = member(self.item, field)?;
        if !self.fields.iter().any(|known| known == field) {
            self.fields.push(field.to_owned());
        }
        Ok(shape)
    }

    /// Checks a value that becomes part of a list or a map.
    fn part(&mut self, node: &mut IdedExpr) -> Result<Shape, Mistake> {
        let shape = self.check(node)?;
        self.meter(node);
        Ok(shape)
    }

    fn meter(&self, node: &mut IdedExpr) {
        // Outside of macros a literal is copied once, and the limit on the text bounds it.
        if !(matches!(node.expr, Expr::Literal(_)) && self.variables.is_empty()) {
            wrap(node, METER);
        }
    }

    fn map(&mut self, map: &mut MapExpr) -> Result<Shape, Mistake> {
        for entry in &mut map.entries {
            let EntryExpr::MapEntry(pair) = &mut entry.expr else {
                return Err(Mistake { id: entry.id, problem: "queries have no messages".to_owned() });
            };
            self.part(&mut pair.key)?;
            self.part(&mut pair.value)?;
        }
        Ok(Shape::Map(Box::new(Shape::Any)))
    }

    fn comprehension(&mut self, each: &mut ComprehensionExpr) -> Result<Shape, Mistake> {
        let element = match self.check(&mut each.iter_range)? {
            Shape::List(element) => *element,
            Shape::Object(_) => Shape::Text,
            Shape::Map(_) | Shape::Any => Shape::Any,
            other => {
                let problem = format!("found {}, expected a list or a map", other.kind().unwrap_or_default());
                return Err(Mistake { id: each.iter_range.id, problem });
            }
        };
        let start = self.check(&mut each.accu_init)?;
        let outer = self.variables.len();
        self.variables.push((each.accu_var.clone(), start));
        self.variables.push((each.iter_var.clone(), element));
        self.check(&mut each.loop_cond)?;
        let step = self.check(&mut each.loop_step)?;
        let result = self.check(&mut each.result)?;
        self.variables.truncate(outer);
        // Only the step of `map` and `filter` knows the elements of their result.
        Ok(if matches!(result, Shape::List(_)) { step } else { result })
    }

    /// Checks an operator or a function. `shapes` are those of its target and its arguments.
    fn call(&mut self, call: &mut CallExpr, shapes: &[Shape]) -> Result<Shape, String> {
        use operators::{
            ADD, CONDITIONAL, DIVIDE, EQUALS, GREATER, GREATER_EQUALS, IN, INDEX, LESS, LESS_EQUALS,
            LOGICAL_AND, LOGICAL_NOT, LOGICAL_OR, MODULO, MULTIPLY, NEGATE, NOT_EQUALS, NOT_STRICTLY_FALSE,
            SUBSTRACT,
        };
        let is_accumulator =
            |position: usize| call.args.get(position).is_some_and(|it| is_named(it, ACCUMULATOR));
        let (begins_with_accumulator, ends_with_accumulator) = (is_accumulator(0), is_accumulator(2));
        match (call.func_name.as_str(), shapes) {
            (LOGICAL_AND | LOGICAL_OR | LOGICAL_NOT | NOT_STRICTLY_FALSE, _) => {
                shapes.iter().try_for_each(|shape| expect(shape, &Shape::Bool)).map(|()| Shape::Bool)
            }
            (CONDITIONAL, [condition, then, otherwise]) => {
                expect(condition, &Shape::Bool)?;
                Ok(if ends_with_accumulator { then.clone() } else { then.clone().or(otherwise.clone()) })
            }
            (EQUALS | NOT_EQUALS | LESS | LESS_EQUALS | GREATER | GREATER_EQUALS, [left, right]) => {
                comparable(left, right).map(|()| Shape::Bool)
            }
            (IN, [wanted, Shape::List(element)]) => comparable(wanted, element).map(|()| Shape::Bool),
            (IN, [_, within]) if within.is_text() => {
                Err("text is searched with TEXT.contains(PART)".to_owned())
            }
            (IN, _) => Ok(Shape::Bool),
            (INDEX, [Shape::List(element) | Shape::Map(element), _]) => Ok((**element).clone()),
            (INDEX, [within, Shape::Quoted(keys)]) if keys.len() == 1 => member(within, &keys[0]),
            (INDEX, _) => Ok(Shape::Any),
            (NEGATE, [number]) => expect(number, &Shape::Int).map(|()| number.clone()),
            // The interpreter appends in place only if it finds this step as the macro wrote it.
            (ADD, [_, addition]) if begins_with_accumulator => Ok(addition.clone()),
            (ADD | SUBSTRACT | MULTIPLY | DIVIDE | MODULO, [left, right]) => {
                self.arithmetic(call, left, right)
            }
            ("size" | "int", [_]) => Ok(Shape::Int),
            ("double", [_]) => Ok(Shape::Double),
            ("string", [_]) => Ok(Shape::Text),
            ("contains", [Shape::List(_) | Shape::Map(_), _]) => {
                Err("a list or a map is searched with VALUE in LIST".to_owned())
            }
            ("contains" | "startsWith" | "endsWith", [text, part]) if call.target.is_some() => {
                expect(text, &Shape::Text).and(expect(part, &Shape::Text)).map(|()| Shape::Bool)
            }
            ("matches", [text, _]) => {
                expect(text, &Shape::Text)?;
                self.compile_pattern(call)
            }
            (name, _) if FUNCTIONS.contains(&name) || MACROS.contains(&name) => {
                Err(format!("{name}() does not take these arguments"))
            }
            (name, _) => Err(unknown("function", name, &[&FUNCTIONS[..], &MACROS[..]].concat())),
        }
    }

    fn arithmetic(&self, call: &mut CallExpr, left: &Shape, right: &Shape) -> Result<Shape, String> {
        match (left, right) {
            (Shape::Int, Shape::Int) => Ok(Shape::Int),
            // JSON has one kind of number, so `capacity.cpu * 0.8` works here, although CEL would refuse it.
            (Shape::Int | Shape::Double, Shape::Int | Shape::Double) => {
                call.args.iter_mut().for_each(|operand| wrap(operand, "double"));
                Ok(Shape::Double)
            }
            _ => {
                expect(right, left)?;
                call.args.iter_mut().for_each(|operand| self.meter(operand));
                Ok(if left.is_text() { Shape::Text } else { left.clone().or(right.clone()) })
            }
        }
    }

    /// Turns a call of `matches` into one of [`MATCHES`].
    fn compile_pattern(&mut self, call: &mut CallExpr) -> Result<Shape, String> {
        let Some(IdedExpr { id, expr: Expr::Literal(LiteralValue::String(text)) }) = call.args.pop() else {
            return Err("the pattern of matches() must be text in quotes".to_owned());
        };
        if self.patterns.len() == PATTERNS_MAX {
            return Err(format!("a query has at most {PATTERNS_MAX} patterns"));
        }
        let number = i64::try_from(self.patterns.len()).unwrap_or_default();
        self.patterns.push(pattern::compile(text.inner())?);
        MATCHES.clone_into(&mut call.func_name);
        call.args.extend(call.target.take().map(|target| *target));
        call.args.push(IdedExpr { id, expr: Expr::Literal(LiteralValue::Int(number.into())) });
        Ok(Shape::Bool)
    }
}

fn is_named(node: &IdedExpr, wanted: &str) -> bool {
    matches!(&node.expr, Expr::Ident(name) if name == wanted)
}

/// Makes a node the argument of a function.
fn wrap(node: &mut IdedExpr, function: &str) {
    let inner = std::mem::take(node);
    node.id = inner.id;
    node.expr = Expr::Call(CallExpr { func_name: function.to_owned(), target: None, args: vec![inner] });
}

fn shape_of(literal: &LiteralValue) -> Shape {
    match literal {
        LiteralValue::Boolean(_) => Shape::Bool,
        LiteralValue::Int(_) => Shape::Int,
        LiteralValue::Double(_) => Shape::Double,
        LiteralValue::String(text) => Shape::Quoted(vec![text.inner().to_owned()]),
        LiteralValue::UInt(_) | LiteralValue::Bytes(_) | LiteralValue::Null => Shape::Any,
    }
}

/// Returns the shape of a field of a value.
fn member(of: &Shape, field: &str) -> Result<Shape, String> {
    match of {
        Shape::Any => Ok(Shape::Any),
        Shape::Map(value) => Ok((**value).clone()),
        Shape::Object(fields) => fields.get(field).cloned().ok_or_else(|| {
            let known: Vec<&str> = fields.keys().map(String::as_str).collect();
            unknown("field", field, &known)
        }),
        Shape::List(_) => Err(format!("a list has no field {field:?}; write LIST.exists(x, x.{field} == …)")),
        other => Err(format!("{} has no field {field:?}", other.kind().unwrap_or_default())),
    }
}

fn unknown(noun: &str, name: &str, known: &[&str]) -> String {
    match nearest(name, known) {
        Some(meant) => format!("there is no {noun} {name:?}; did you mean {meant:?}?"),
        None => format!("there is no {noun} {name:?}; expected one of {}", known.join(", ")),
    }
}

/// Fails if a value is surely of another kind than `wanted`.
pub(super) fn expect(found: &Shape, wanted: &Shape) -> Result<(), String> {
    match (found.kind(), wanted.kind()) {
        (Some(found), Some(wanted)) if found != wanted => Err(format!("found {found}, expected {wanted}")),
        _ => Ok(()),
    }
}

/// Fails if two values can never be equal.
fn comparable(left: &Shape, right: &Shape) -> Result<(), String> {
    if let (Shape::Word(words), Shape::Quoted(quoted)) | (Shape::Quoted(quoted), Shape::Word(words)) =
        (left, right)
        && let Some(wrong) = quoted.iter().find(|text| !words.contains(text))
    {
        let known: Vec<&str> = words.iter().map(String::as_str).collect();
        return Err(unknown("value", wrong, &known));
    }
    match (left.kind(), right.kind()) {
        (Some(left), Some(right)) if left != right => {
            Err(format!("{left} is compared with {right}; int(), double() and string() convert"))
        }
        _ => Ok(()),
    }
}
