//! The fields of a view and their types. They come from its schema, so no list of them can become outdated.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use schemars::generate::SchemaSettings;
use serde_json::Value;

/// Depth of a schema beyond which nothing is checked, so that a recursive one ends.
const DEPTH_MAX: usize = 16;

/// The type of a value, as far as it is known before any item is seen.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Shape {
    /// It is not known.
    Any,
    Bool,
    Int,
    Double,
    Text,
    /// Text that is one of the variants of an enum.
    Word(Vec<String>),
    /// Text that is one of these literals of the expression.
    Quoted(Vec<String>),
    List(Box<Shape>),
    /// A map with any keys, such as labels.
    Map(Box<Shape>),
    /// A map with known keys.
    Object(BTreeMap<String, Shape>),
}

impl Shape {
    pub(super) fn of<T: JsonSchema>() -> Self {
        let generator = SchemaSettings::draft2020_12().for_serialize().into_generator();
        let root = generator.into_root_schema_for::<T>().to_value();
        Self::read(&root, &root, 0)
    }

    fn read(root: &Value, schema: &Value, depth: usize) -> Self {
        if depth > DEPTH_MAX {
            return Self::Any;
        }
        let inner = |schema: &Value| Self::read(root, schema, depth + 1);
        if let Some(reference) = schema["$ref"].as_str() {
            return root.pointer(reference.trim_start_matches('#')).map_or(Self::Any, inner);
        }
        if let Some(choices) = schema["oneOf"].as_array().or(schema["anyOf"].as_array()) {
            let present = choices.iter().filter(|choice| choice["type"] != "null");
            return present.map(inner).reduce(Self::or).unwrap_or(Self::Any);
        }
        let listed = |keyword: &str| {
            let values =
                schema[keyword].as_array().map_or(std::slice::from_ref(&schema[keyword]), Vec::as_slice);
            values.iter().filter_map(Value::as_str).collect::<Vec<&str>>()
        };
        let words = [listed("const"), listed("enum")].concat();
        let mut types = listed("type");
        types.retain(|name| *name != "null");
        match types[..] {
            ["boolean"] => Self::Bool,
            ["integer"] => Self::Int,
            ["number"] => Self::Double,
            ["string"] if words.is_empty() => Self::Text,
            ["string"] => Self::Word(words.into_iter().map(str::to_owned).collect()),
            ["array"] => Self::List(Box::new(inner(&schema["items"]))),
            ["object"] => match schema["properties"].as_object() {
                Some(fields) => {
                    Self::Object(fields.iter().map(|(name, field)| (name.clone(), inner(field))).collect())
                }
                None => Self::Map(Box::new(inner(&schema["additionalProperties"]))),
            },
            _ => Self::Any,
        }
    }

    /// Returns the shape of a value that has one of two.
    pub(super) fn or(self, other: Self) -> Self {
        match (self, other) {
            (one, other) if one == other => one,
            (Self::Word(one), Self::Word(other)) => Self::Word([one, other].concat()),
            (Self::Quoted(one), Self::Quoted(other)) => Self::Quoted([one, other].concat()),
            (one, other) if one.is_text() && other.is_text() => Self::Text,
            _ => Self::Any,
        }
    }

    pub(super) fn is_text(&self) -> bool {
        matches!(self, Self::Text | Self::Word(_) | Self::Quoted(_))
    }

    /// Returns its kind in words. Values of different kinds are never equal.
    pub(super) fn kind(&self) -> Option<&'static str> {
        match self {
            Self::Any => None,
            Self::Bool => Some("true or false"),
            Self::Int | Self::Double => Some("a number"),
            Self::Text | Self::Word(_) | Self::Quoted(_) => Some("text"),
            Self::List(_) => Some("a list"),
            Self::Map(_) | Self::Object(_) => Some("a map"),
        }
    }
}
