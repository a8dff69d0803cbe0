//! kubectl's JSONPath templates (<https://kubernetes.io/docs/reference/kubectl/jsonpath/>): text with `{PATH}`,
//! `{"LITERAL"}` and `{range PATH}…{end}`.

use jsonpath_rust::JsonPath as _;
use serde_json::Value;

/// Maximum length of a template.
const TEMPLATE_LEN_MAX: usize = 1_024;
/// Maximum nesting of ranges, and of brackets within a path. The cost of either grows exponentially.
const DEPTH_MAX: usize = 4;

#[derive(Debug, Clone, PartialEq, Eq)]
enum Part {
    Text(String),
    Path(Path),
    Range(Path, Vec<Part>),
}

/// A path such as `.items[*].name`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Path {
    /// The same path in the syntax of RFC 9535.
    query: String,
    /// True if it begins with `$`, and so ignores the item of an enclosing range.
    is_absolute: bool,
}

impl Path {
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let bare = text.trim().trim_start_matches('{').trim_end_matches('}');
        let rest = bare.trim_start_matches(['$', '@']);
        let rest = if rest == "." { "" } else { rest };
        let dot = if rest.is_empty() || rest.starts_with(['.', '[']) { "" } else { "." };
        let path = Self {
            query: format!("${}", quote_names(&format!("{dot}{rest}"))),
            is_absolute: bare.starts_with('$'),
        };
        if text.len() > TEMPLATE_LEN_MAX
            || nesting(rest) > DEPTH_MAX
            || Value::Null.query(&path.query).is_err()
        {
            return Err(format!("{:?} is not a valid JSONPath", format!("{text:.80}")));
        }
        Ok(path)
    }

    pub(crate) fn find<'a>(&self, value: &'a Value) -> Vec<&'a Value> {
        value.query(&self.query).unwrap_or_default()
    }
}

fn nesting(path: &str) -> usize {
    let depths = path.chars().scan(0_usize, |depth, c| {
        match c {
            '[' | '(' => *depth += 1,
            ']' | ')' => *depth = depth.saturating_sub(1),
            _ => {}
        }
        Some(*depth)
    });
    depths.max().unwrap_or(0)
}

/// Puts the names outside of brackets into quotes, because kubectl allows `-`, `/` and `\.` in them.
fn quote_names(path: &str) -> String {
    let mut quoted = String::new();
    let mut depth = 0_usize;
    let mut chars = path.chars().peekable();
    while let Some(c) = chars.next() {
        match c {
            '.' if depth == 0 && chars.peek().is_some_and(|next| !matches!(next, '.' | '[' | '*')) => {
                let mut name = String::new();
                while let Some(c) = chars.next_if(|c| !matches!(c, '.' | '[')) {
                    name.extend(if c == '\\' { chars.next() } else { Some(c) });
                }
                let descent = if quoted.ends_with('.') { "." } else { "" };
                quoted += &format!("{descent}['{name}']");
                continue;
            }
            '[' => depth += 1,
            ']' => depth = depth.saturating_sub(1),
            _ => {}
        }
        quoted.push(c);
    }
    quoted
}

/// A parsed template.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Template(Vec<Part>);

impl Template {
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        if text.len() > TEMPLATE_LEN_MAX {
            return Err(format!("the template is longer than {TEMPLATE_LEN_MAX} bytes"));
        }
        let mut parts = Vec::new();
        let mut enclosing: Vec<(Path, Vec<Part>)> = Vec::new();
        let mut rest = text;
        while let Some((before, after)) = rest.split_once('{') {
            parts.push(Part::Text(before.to_owned()));
            let (expression, after) = split_expression(after).ok_or("a { has no matching }")?;
            rest = after;
            if expression == "end" {
                let (path, outer) = enclosing.pop().ok_or("an {end} has no {range}")?;
                let body = std::mem::replace(&mut parts, outer);
                parts.push(Part::Range(path, body));
            } else if let Some(path) = expression.strip_prefix("range ") {
                if enclosing.len() == DEPTH_MAX {
                    return Err(format!("more than {DEPTH_MAX} ranges are nested"));
                }
                enclosing.push((Path::parse(path)?, std::mem::take(&mut parts)));
            } else if let Some(literal) = expression.strip_prefix(['"', '\'']) {
                let literal = literal.strip_suffix(['"', '\'']).unwrap_or(literal);
                let literal = serde_json::from_str(&format!("\"{literal}\""));
                parts.push(Part::Text(literal.map_err(|_| format!("{expression} is not a valid string"))?));
            } else {
                parts.push(Part::Path(Path::parse(expression)?));
            }
        }
        parts.push(Part::Text(rest.to_owned()));
        if enclosing.is_empty() { Ok(Self(parts)) } else { Err("a {range} has no {end}".to_owned()) }
    }

    /// Fills in the template. Returns `None` if it has paths, and none of them has matched anything.
    pub(crate) fn render(&self, root: &Value) -> Option<String> {
        let mut output = Output::default();
        output.write(&self.0, root, root);
        (output.has_match || !output.has_path).then_some(output.text)
    }
}

/// Splits at the first `}` outside of quotes.
fn split_expression(text: &str) -> Option<(&str, &str)> {
    let mut quote = None;
    let mut is_escaped = false;
    for (position, c) in text.char_indices() {
        match (c, quote) {
            _ if is_escaped => {}
            ('}', None) => return Some((text[..position].trim(), &text[position + 1..])),
            ('"' | '\'', None) => quote = Some(c),
            (_, Some(open)) if c == open => quote = None,
            _ => {}
        }
        is_escaped = c == '\\' && !is_escaped;
    }
    None
}

#[derive(Default)]
struct Output {
    text: String,
    has_path: bool,
    has_match: bool,
}

impl Output {
    fn write(&mut self, parts: &[Part], root: &Value, current: &Value) {
        let find = |path: &Path| path.find(if path.is_absolute { root } else { current });
        for part in parts {
            match part {
                Part::Text(text) => self.text += text,
                Part::Range(path, body) => {
                    for item in find(path) {
                        self.write(body, root, item);
                    }
                }
                Part::Path(path) => {
                    let plain =
                        |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
                    let found: Vec<String> = find(path).into_iter().map(plain).collect();
                    self.has_path = true;
                    self.has_match |= !found.is_empty();
                    self.text += &found.join(" ");
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn render(template: &str) -> Result<Option<String>, String> {
        let item =
            |name: &str, ready: bool| json!({"name": name, "ready": ready, "labels": {"a.io/tier-x": name}});
        Ok(Template::parse(template)?
            .render(&json!({"kind": "List", "items": [item("a", true), item("b", false)]})))
    }

    #[test]
    fn templates_print_what_kubectl_prints() {
        for (template, expected) in [
            ("{.items[*].name}", "a b"),
            ("{.items..name}", "a b"),
            ("{.items[-1].ready}", "false"),
            (r"{.items[0].labels.a\.io/tier-x}", "a"),
            (r#"{.items[?(@.name=="b")].name}"#, "b"),
            (r#"{range .items[*]}{@.name}={$.kind}{"}\n"}{end}."#, "a=List}\nb=List}\n."),
            ("{.items[0].labels}", r#"{"a.io/tier-x":"a"}"#),
        ] {
            assert_eq!(render(template).unwrap().as_deref(), Some(expected), "{template}");
        }
        assert_eq!(render("{.items[*].status.podIP}"), Ok(None));
    }

    #[test]
    fn invalid_template_is_refused() {
        let deep = format!("{{.a{}}}", "[?(@.a".repeat(100));
        for template in ["{.a", "{end}", "{range .items[*]}", "{.items[}", &deep, &"{range .a}".repeat(9)] {
            assert!(render(template).is_err(), "{template}");
        }
    }

    #[test]
    fn no_mutation_of_a_template_panics() {
        let template: Vec<char> =
            r#"{range .items[?(@.name=="é")]}{.labels.a\.b}{"\n"}{end}"#.chars().collect();
        for cut in 0..template.len() {
            for other in "{}[]().\\\"'é$@*".chars() {
                let mut mutated = template.clone();
                mutated[cut] = other;
                let _ = render(&String::from_iter(&mutated));
                let _ = render(&String::from_iter(&mutated[..=cut]));
            }
        }
    }
}
