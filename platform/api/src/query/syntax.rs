//! From the text of a parameter to expressions, and from their nodes back to lines and columns.

use cel::common::ast::SourceInfo;
use cel::parser::Parser;
use cel::{IdedExpr, ParseError, ParseErrors};

use super::invalid;
use crate::fleet::ApiError;
use crate::reply::Reply;

/// Longest text of a parameter. The parser cannot be interrupted, so this bounds its time.
const TEXT_BYTES_MAX: usize = 1_024;
/// Deepest nesting of brackets, and longest chain of operators other than `&&` and `||`.
const NESTING_MAX: u16 = 24;
/// Maximum number of expressions in a list.
const EXPRESSIONS_MAX: usize = 16;
/// A field of views that CEL reserves as a word (cel-spec, doc/langdef.md, «Syntax»).
pub(super) const RESERVED_FIELD: &str = "namespace";
/// The name that the parser gets in its place. It is as long, so that positions stay true.
pub(super) const RESERVED_FIELD_RESPELT: &str = "namespac_";

/// The text of one parameter.
#[derive(Debug, Clone, Copy)]
pub(super) struct Parameter<'a> {
    name: &'static str,
    text: &'a str,
}

/// One expression of a parameter.
#[derive(Debug, Clone, Copy)]
pub(super) struct Piece<'a> {
    parameter: Parameter<'a>,
    /// Its offset in the parameter, in bytes.
    start: usize,
    pub(super) text: &'a str,
}

impl<'a> Parameter<'a> {
    pub(super) fn new(name: &'static str, text: &'a str) -> Reply<Self> {
        if text.len() > TEXT_BYTES_MAX {
            let message = format!("{name} has {} bytes, expected at most {TEXT_BYTES_MAX}", text.len());
            return Err(invalid(message).next("shorten it"));
        }
        Ok(Self { name, text })
    }

    fn piece(self, start: usize, end: usize) -> Piece<'a> {
        let untrimmed = &self.text[start..end];
        // An expression that was saved in a file may begin with a byte order mark.
        let text = untrimmed.trim_start_matches(|c: char| c.is_whitespace() || c == '\u{feff}');
        Piece { parameter: self, start: end - text.len(), text: text.trim_end() }
    }

    /// Returns the whole text as one expression.
    pub(super) fn whole(self) -> Piece<'a> {
        self.piece(0, self.text.len())
    }

    /// Splits the text at the commas that are outside of brackets and quotes.
    pub(super) fn split(self) -> Reply<Vec<Piece<'a>>> {
        let mut pieces = Vec::new();
        let mut start = 0;
        let mut depth = 0_usize;
        let mut quote = None;
        let mut characters = self.text.char_indices();
        while let Some((offset, character)) = characters.next() {
            match (quote, character) {
                (Some(_), '\\') => _ = characters.next(),
                (Some(open), _) if open == character => quote = None,
                (None, '"' | '\'') => quote = Some(character),
                (None, '(' | '[' | '{') => depth += 1,
                (None, ')' | ']' | '}') => depth = depth.saturating_sub(1),
                (None, ',') if depth == 0 => {
                    pieces.push(self.piece(start, offset));
                    start = offset + 1;
                }
                _ => {}
            }
        }
        pieces.push(self.piece(start, self.text.len()));
        if pieces.len() > EXPRESSIONS_MAX {
            let message =
                format!("{} has {} expressions, expected at most {EXPRESSIONS_MAX}", self.name, pieces.len());
            return Err(invalid(message).next("leave some out"));
        }
        Ok(pieces)
    }
}

impl Piece<'_> {
    /// Returns the refusal of a mistake at this offset of the piece.
    pub(super) fn mistake_at(&self, offset: usize, problem: &str) -> ApiError {
        let Parameter { name, text } = self.parameter;
        let before = &text[..text.floor_char_boundary(self.start + offset)];
        let line = before.matches('\n').count() + 1;
        let column = before.chars().rev().take_while(|c| *c != '\n').count() + 1;
        invalid(format!("{name}, line {line}, column {column}: {problem}"))
    }

    pub(super) fn parse(&self) -> Reply<(IdedExpr, SourceInfo)> {
        if self.text.is_empty() {
            return Err(self.mistake_at(0, "an expression is missing"));
        }
        let parsed = parse(self.text).or_else(|errors| match self.respelt(&errors) {
            Some(text) => parse(&text),
            None => Err(errors),
        });
        parsed.map_err(|ParseErrors { errors }| match errors.first() {
            Some(error) => self.mistake_at(self.offset_of(error), &problem_of(error)),
            None => self.mistake_at(0, "this is no expression"),
        })
    }

    /// Returns the text with another name wherever the parser has refused [`RESERVED_FIELD`], if it has.
    fn respelt(&self, errors: &ParseErrors) -> Option<String> {
        let mut text = self.text.to_owned();
        for error in errors.errors.iter().filter(|error| error.msg.starts_with("reserved identifier")) {
            let start = self.offset_of(error);
            if self.text[start..].starts_with(RESERVED_FIELD) {
                text.replace_range(start..start + RESERVED_FIELD.len(), RESERVED_FIELD_RESPELT);
            }
        }
        (text != self.text).then_some(text)
    }

    /// Returns the offset of an error, whose line and column count from one.
    fn offset_of(&self, error: &ParseError) -> usize {
        let [lines, columns] =
            [error.pos.0, error.pos.1].map(|number| usize::try_from(number - 1).unwrap_or(0));
        let line_start: usize = self.text.split_inclusive('\n').take(lines).map(str::len).sum();
        line_start + self.text[line_start..].chars().take(columns).map(char::len_utf8).sum::<usize>()
    }
}

fn parse(text: &str) -> Result<(IdedExpr, SourceInfo), ParseErrors> {
    // Only the first error is shown, and the recovery from errors is the slowest part of the parser.
    Parser::new().max_recursion_depth(NESTING_MAX).error_recovery_limit(1).parse_with_source_info(text)
}

/// Returns an error of the parser without its list of all tokens of the grammar.
fn problem_of(error: &ParseError) -> String {
    let cause = error.source.as_ref().map_or_default(|source| format!("{source:?}"));
    if [&error.msg, &cause].iter().any(|text| text.contains("Recursion limit")) {
        return format!("the expression is nested more than {NESTING_MAX} deep");
    }
    if error.msg.contains("error recovery") {
        return "the expression cannot be read from here on".to_owned();
    }
    if error.msg.contains("has() macro") {
        return "has() takes a path, such as has(self.node) or has(labels.zone)".to_owned();
    }
    let problem = error.msg.trim_start_matches("Syntax error: ");
    let problem = problem.split(" expecting {").next().unwrap_or(problem);
    let problem = problem.replace("mismatched input '<EOF>'", "the expression ends too early");
    format!("{:.200}", problem.replace("token recognition error at:", "unexpected"))
}
