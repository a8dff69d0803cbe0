//! The environment of a container, by the rules of Kubernetes' core/v1 `EnvVar` and `Container.envFrom`.

use std::collections::BTreeMap;
use std::path::Path;
use std::{fs, io};

use codeco_protocol::api::{
    CONTAINER_ITEMS_MAX, ENV_APP, ENV_INDEX, ENV_NAMESPACE, ENV_SERVICE, RESERVED_ENV,
};
use codeco_protocol::text;
use serde_json::Value;

use super::{NodeFiles, file_name, items};
use crate::guard::spawn::{ENV_NODE, GUARD_VARIABLES};

/// Maximum length of a variable or argument that the kernel accepts (execve(2), `MAX_ARG_STRLEN`).
const VALUE_LEN_MAX: usize = 128 * 1024;
const SECRETS: &str = "secrets";
const CONFIG_MAPS: &str = "configmaps";

type Variables = BTreeMap<String, String>;

/// Returns `given` extended with the resolved variables of `container`.
pub(super) fn of(container: &Value, given: &Variables, files: &NodeFiles<'_>) -> Result<Variables, String> {
    let mut own = Variables::new();
    for (at, source) in items(container, "envFrom") {
        own.extend(all_of(source, files).map_err(|why| format!("envFrom[{at}]: {why}"))?);
    }
    for (at, variable) in items(container, "env") {
        let value = match &variable["valueFrom"] {
            Value::Null => expand(variable["value"].as_str().unwrap_or_default(), &own).map(Some),
            from => value_from(from, given, files).map_err(|why| format!("env[{at}].valueFrom: {why}")),
        };
        own.extend(variable["name"].as_str().map(str::to_owned).zip(value?));
    }
    own.retain(|name, _| !RESERVED_ENV.contains(&name.as_str()) && !GUARD_VARIABLES.contains(&name.as_str()));
    Ok(given.clone().into_iter().chain(own).collect())
}

fn value_from(from: &Value, given: &Variables, files: &NodeFiles<'_>) -> Result<Option<String>, String> {
    let given = |name: &str| given.get(name).cloned().unwrap_or_default();
    let (kind, source) = match from["fieldRef"]["fieldPath"].as_str() {
        Some("metadata.namespace") => return Ok(Some(given(ENV_NAMESPACE))),
        Some("spec.nodeName") => return Ok(Some(given(ENV_NODE))),
        Some(_) => return Ok(Some([ENV_APP, ENV_SERVICE, ENV_INDEX].map(given).join("-"))),
        None if from["secretKeyRef"].is_object() => (SECRETS, &from["secretKeyRef"]),
        None => (CONFIG_MAPS, &from["configMapKeyRef"]),
    };
    let file = files.folder_of(kind, &source["name"])?.join(file_name(&source["key"])?);
    unless_optional(source, &file, read(&file))
}

fn all_of(from: &Value, files: &NodeFiles<'_>) -> Result<Variables, String> {
    let (kind, source) = if from["secretRef"].is_object() {
        (SECRETS, &from["secretRef"])
    } else {
        (CONFIG_MAPS, &from["configMapRef"])
    };
    let (folder, prefix) =
        (files.folder_of(kind, &source["name"])?, from["prefix"].as_str().unwrap_or_default());
    let mut all = Variables::new();
    for entry in unless_optional(source, &folder, fs::read_dir(&folder))?.into_iter().flatten().flatten() {
        let (key, file) = (entry.file_name().to_string_lossy().into_owned(), entry.path());
        // Editors leave hidden files and backups behind.
        if key.starts_with('.') || key.ends_with('~') || key.contains('=') || !file.is_file() {
            continue;
        }
        if all.len() == CONTAINER_ITEMS_MAX {
            return Err(format!("{} has more than {CONTAINER_ITEMS_MAX} files", folder.display()));
        }
        all.extend(
            unless_optional(source, &file, read(&file))?.map(|value| (format!("{prefix}{key}"), value)),
        );
    }
    Ok(all)
}

/// Reads a value from a file. The trailing newline of a single-line file is dropped, since editors add it.
fn read(file: &Path) -> io::Result<String> {
    let text = text::read_file(file, VALUE_LEN_MAX)?;
    let line = text.trim_end_matches(['\r', '\n']);
    Ok(if line.contains('\n') { text } else { line.to_owned() })
}

fn unless_optional<T>(source: &Value, path: &Path, read: io::Result<T>) -> Result<Option<T>, String> {
    match read {
        Ok(read) => Ok(Some(read)),
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(format!("{}: {error}", path.display())),
        Err(_) if source["optional"] == true => Ok(None),
        Err(_) => Err(format!("this node has no {}", path.display())),
    }
}

pub(super) fn expand_all(words: &[String], variables: &Variables) -> Result<Vec<String>, String> {
    words.iter().map(|word| expand(word, variables)).collect()
}

/// Expands `$(NAME)` references. An unknown name is left as is, and `$$(` yields `$(`. Unlike in Kubernetes,
/// any other `$$` is kept, because manifests for released versions use it in shell scripts.
fn expand(text: &str, variables: &Variables) -> Result<String, String> {
    let (mut expanded, mut rest) = (String::new(), text);
    while let Some((before, after)) = rest.split_once("$(") {
        let dollars = before.len() - before.trim_end_matches('$').len();
        expanded.push_str(&before[..before.len() - dollars.div_ceil(2)]);
        let name = &after[..after.find([')', '(']).unwrap_or(0)];
        match (
            variables.get(name).filter(|_| dollars.is_multiple_of(2)),
            after[name.len()..].strip_prefix(')'),
        ) {
            (Some(value), Some(after)) => {
                expanded.push_str(value);
                rest = after;
            }
            _ => {
                expanded.push_str("$(");
                rest = after;
            }
        }
        if expanded.len() > VALUE_LEN_MAX {
            return Err(format!("a value is longer than {VALUE_LEN_MAX} bytes once variables are put in"));
        }
    }
    Ok(expanded + rest)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn reference_is_replaced_once_and_what_is_escaped_or_unknown_stays() {
        let variables = Variables::from([("A".into(), "1".into()), ("B".into(), "$(A)".into())]);
        for (text, expected) in [
            ("x$(A)y$(A)", "x1y1"),
            ("$(B)", "$(A)"),
            ("$$(A) $$$(A) $$$$(A)", "$(A) $1 $$(A)"),
            ("$(C) $() $(A $A $$ $((1 + 2))", "$(C) $() $(A $A $$ $((1 + 2))"),
        ] {
            assert_eq!(expand(text, &variables).as_deref(), Ok(expected));
        }
    }

    #[test]
    fn variables_that_double_each_other_are_refused_before_they_grow() {
        let doubled = (0..64).map(|_| json!({"name": "A", "value": "$(A)$(A)"}));
        let container = json!({"env": doubled.collect::<Vec<_>>()});
        let files = NodeFiles { folder: Path::new(""), namespace: "default" };
        assert!(of(&container, &Variables::new(), &files).unwrap_err().contains("longer than 131072 bytes"));
    }
}
