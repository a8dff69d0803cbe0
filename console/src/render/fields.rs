//! Blocks of `Name:   value`, as `describe` prints them.

use super::clean;

/// Named values, aligned.
#[derive(Debug, Default)]
pub(crate) struct Fields(Vec<(&'static str, String)>);

impl Fields {
    /// Adds a field. An empty value is shown as `-`.
    #[allow(clippy::needless_pass_by_value, reason = "numbers and formatted texts are passed as they are")]
    pub(crate) fn with(mut self, name: &'static str, value: impl ToString) -> Self {
        let value = clean(&value.to_string());
        self.0.push((name, if value.is_empty() { "-".to_owned() } else { value }));
        self
    }

    /// Adds a field with an optional value.
    pub(crate) fn maybe<T: ToString>(self, name: &'static str, value: Option<&T>) -> Self {
        self.with(name, value.map_or_default(ToString::to_string))
    }

    /// Adds a field only if it has a value.
    pub(crate) fn if_known(self, name: &'static str, value: Option<String>) -> Self {
        value.into_iter().fold(self, |fields, value| fields.with(name, value))
    }

    /// Renders one line per field.
    pub(crate) fn render(&self) -> String {
        let width = self.0.iter().map(|(name, _)| name.len()).max().unwrap_or(0) + 1;
        self.0.iter().map(|(name, value)| format!("{:<width$}   {value}\n", format!("{name}:"))).collect()
    }
}
