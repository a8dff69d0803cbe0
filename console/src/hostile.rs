//! Fuzzing entry points for the contexts file parser. Only `codeco-fuzz` uses them.

use std::path::Path;

use crate::contexts::{Context, Contexts};

/// Parses a contexts file and selects the current context. Returns the number of contexts.
///
/// # Errors
/// A human-readable description of the parse error.
pub fn contexts(content: &[u8]) -> Result<usize, String> {
    let contexts = Contexts::parse(content)?;
    if let Ok(context) = contexts.pick(None, Path::new("contexts.yaml")) {
        let _ = context.role();
    }
    Ok(contexts.contexts.len())
}

/// Returns a valid sample of a contexts file.
#[must_use]
pub fn contexts_sample() -> String {
    let context = |name: &str| Context {
        name: name.to_owned(),
        server: "https://127.0.0.1:7443".to_owned(),
        ca: "-----BEGIN CERTIFICATE-----".to_owned(),
        token: "codeco-api.admin.x".to_owned(),
        members: vec!["https://127.0.0.1:7444".to_owned()],
    };
    let all = Contexts { current: Some("dev".to_owned()), contexts: vec![context("dev"), context("prod")] };
    serde_yaml_ng::to_string(&all).unwrap_or_default()
}
