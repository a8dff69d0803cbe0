//! Reads the fields of a request. Each mistake becomes an error of RFC 7285 §8.5.2 that names its field.

use std::net::IpAddr;

use serde_json::{Value, json};

/// An answer with status 400, of the type `application/alto-error+json`.
#[derive(Debug, Clone, PartialEq)]
pub struct AltoError(pub Value);

/// Reads the body of a request.
///
/// # Errors
/// It is no JSON.
pub fn parse(body: &[u8]) -> Result<Value, AltoError> {
    let syntax = |error: String| AltoError(json!({ "meta": { "code": "E_SYNTAX", "syntax-error": error } }));
    serde_json::from_slice(body).map_err(|error| syntax(error.to_string()))
}

/// A value of a request, and its path.
#[derive(Debug, Clone)]
pub(super) struct Field<'a> {
    pub(super) value: &'a Value,
    path: String,
}

impl<'a> Field<'a> {
    pub(super) fn root(value: &'a Value) -> Self {
        Self { value, path: String::new() }
    }

    fn error(&self, code: &str) -> AltoError {
        AltoError(json!({ "meta": { "code": code, "field": self.path } }))
    }

    pub(super) fn missing(&self) -> AltoError {
        self.error("E_MISSING_FIELD")
    }

    pub(super) fn invalid(&self) -> AltoError {
        let mut error = self.error("E_INVALID_FIELD_VALUE");
        let text = self.value.as_str().map_or_else(|| self.value.to_string(), str::to_owned);
        error.0["meta"]["value"] = format!("{text:.200}").into();
        error
    }

    /// Returns the value as `read` takes it.
    pub(super) fn typed<T>(&self, read: impl FnOnce(&'a Value) -> Option<T>) -> Result<T, AltoError> {
        let code = if self.value.is_null() { "E_MISSING_FIELD" } else { "E_INVALID_FIELD_TYPE" };
        read(self.value).ok_or_else(|| self.error(code))
    }

    /// Returns a member of this object. It is null if it or the object is absent.
    pub(super) fn get(&self, name: &str) -> Result<Self, AltoError> {
        self.typed(|value| (value.is_object() || value.is_null()).then_some(()))?;
        let path = if self.path.is_empty() { name.to_owned() } else { format!("{}/{name}", self.path) };
        Ok(Self { value: &self.value[name], path })
    }

    pub(super) fn required(self) -> Result<Self, AltoError> {
        self.typed(|value| (!value.is_null()).then_some(())).map(|()| self)
    }

    /// Returns the meaning of this text.
    pub(super) fn text<T>(&self, read: impl FnOnce(&'a str) -> Option<T>) -> Result<T, AltoError> {
        read(self.typed(Value::as_str)?).ok_or_else(|| self.invalid())
    }

    /// Returns the meanings of an array of texts. An absent array is empty.
    pub(super) fn texts<T, C: FromIterator<T>>(
        &self,
        read: impl Fn(&'a str) -> Option<T>,
    ) -> Result<C, AltoError> {
        let items =
            self.typed(|value| if value.is_null() { Some(&[][..]) } else { Some(&value.as_array()?[..]) })?;
        let item = |value| {
            let item = Self { value, path: self.path.clone() };
            value.as_str().and_then(&read).ok_or_else(|| item.invalid())
        };
        items.iter().map(item).collect()
    }
}

/// Reads a typed endpoint address (§10.4.3), and returns it with its text.
pub(super) fn endpoint(text: &str) -> Option<(String, IpAddr)> {
    let address = match text.split_once(':')? {
        ("ipv4", address) => IpAddr::V4(address.parse().ok()?),
        ("ipv6", address) => IpAddr::V6(address.parse().ok()?),
        _ => return None,
    };
    Some((text.to_owned(), address))
}

/// A constraint on costs (§11.3.2.3): the orderings against a bound that it allows.
#[derive(Debug, Clone, Copy)]
pub(super) struct Constraint(fn(std::cmp::Ordering) -> bool, f64);

impl Constraint {
    pub(super) fn read(text: &str) -> Option<Self> {
        use std::cmp::Ordering;
        let (operator, bound) = text.split_once(char::is_whitespace)?;
        let allows = match operator {
            "gt" => Ordering::is_gt,
            "lt" => Ordering::is_lt,
            "ge" => Ordering::is_ge,
            "le" => Ordering::is_le,
            "eq" => Ordering::is_eq,
            _ => return None,
        };
        Some(Self(allows, bound.trim().parse().ok().filter(|bound: &f64| bound.is_finite())?))
    }

    pub(super) fn allows(self, cost: f64) -> bool {
        cost.partial_cmp(&self.1).is_some_and(self.0)
    }
}
