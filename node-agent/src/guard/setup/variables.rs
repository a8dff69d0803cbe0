//! The environment of a container, by the rules of Kubernetes' core/v1 `EnvVar` and `Container.envFrom`.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::Path;
use std::{fs, io};

use codeco_protocol::api::{
    ADDRESS_FIELDS, CONTAINER_ITEMS_MAX, ENV_APP, ENV_FENCING_TOKEN, ENV_INDEX, ENV_NAMESPACE, ENV_SERVICE,
    RESERVED_ENV, ResourceField, all_containers,
};
use codeco_protocol::objects::Digest;
use codeco_protocol::resources::Resources;
use codeco_protocol::text;
use codeco_protocol::units::{Bytes, MilliCpu};
use serde_json::{Value, json};

use super::{CONFIG_MAPS, NodeFiles, SECRETS, file_name, items};
use crate::guard::spawn::{ENV_NODE, ENV_REPLICA, GUARD_VARIABLES};
use crate::replica::containers;

/// Maximum length of a variable or argument that the kernel accepts (execve(2), `MAX_ARG_STRLEN`).
const VALUE_LEN_MAX: usize = 128 * 1024;

type Variables = BTreeMap<String, String>;

/// Returns `base_env`, the variables set by the guard, extended with the resolved variables of `container`.
/// `address` is the node's.
pub(super) fn resolve(
    container: &Value,
    base_env: &Variables,
    address: Option<IpAddr>,
    files: &NodeFiles<'_>,
) -> Result<Variables, String> {
    let mut declared = Variables::new();
    for (index, source) in items(container, "envFrom") {
        declared.extend(env_from(source, files).map_err(|why| format!("envFrom[{index}]: {why}"))?);
    }
    for (_, variable) in items(container, "env") {
        let value = match &variable["valueFrom"] {
            Value::Null => {
                expand(&containers::text_of(&variable["value"]).unwrap_or_default(), &declared).map(Some)
            }
            from => value_from(from, base_env, address, files),
        };
        // The index would mislead, because CODECO adds its own variables to the list.
        let value = value
            .map_err(|why| format!("variable {:.64}: {why}", variable["name"].as_str().unwrap_or_default()));
        // The value is `None` if an optional source is missing. The variable then stays unset.
        declared.extend(variable["name"].as_str().map(str::to_owned).zip(value?));
    }
    // A manifest cannot override the variables that CODECO sets.
    declared.retain(|name, _| {
        !RESERVED_ENV.contains(&name.as_str()) && !GUARD_VARIABLES.contains(&name.as_str())
    });
    Ok(base_env.clone().into_iter().chain(declared).collect())
}

/// Returns `container` with a plain value in the place of each `resourceFieldRef`.
pub(super) fn with_resource_values(pod: &Value, container: &Value) -> Result<Value, String> {
    let mut changed = container.clone();
    for variable in changed.get_mut("env").and_then(Value::as_array_mut).into_iter().flatten() {
        let Some(field) = ResourceField::of(&variable["valueFrom"]["resourceFieldRef"]) else { continue };
        let named = |name: &str| {
            let found = all_containers(pod).map(|(_, other)| other).find(|other| other["name"] == name);
            found.ok_or_else(|| format!("resourceFieldRef: the pod spec has no container {name:.64}"))
        };
        let value = field.value(field.container.map_or(Ok(container), named)?, &of_machine());
        *variable = json!({ "name": variable["name"], "value": value.to_string() });
    }
    Ok(changed)
}

fn of_machine() -> Resources {
    let cores = std::thread::available_parallelism().map_or(1, |cores| cores.get() as u64);
    let system = rustix::system::sysinfo();
    let memory = u128::from(system.totalram) * u128::from(system.mem_unit);
    Resources {
        cpu: MilliCpu(cores * 1_000),
        memory: Bytes(memory.try_into().unwrap_or(u64::MAX)),
        ..Resources::default()
    }
}

/// Returns the uid of a copy, which all its containers and their restarts have in common.
fn uid_of(replica: &str, token: &str) -> String {
    let digest = Digest::of(format!("{replica} {token}").as_bytes());
    let bytes = std::array::from_fn(|index| digest.as_bytes()[index]);
    uuid::Builder::from_custom_bytes(bytes).into_uuid().to_string()
}

fn value_from(
    from: &Value,
    base_env: &Variables,
    address: Option<IpAddr>,
    files: &NodeFiles<'_>,
) -> Result<Option<String>, String> {
    let base_value = |name: &str| base_env.get(name).cloned().unwrap_or_default();
    let (kind, source) = match from["fieldRef"]["fieldPath"].as_str() {
        Some("metadata.namespace") => return Ok(Some(base_value(ENV_NAMESPACE))),
        Some("metadata.uid") => {
            return Ok(Some(uid_of(&base_value(ENV_REPLICA), &base_value(ENV_FENCING_TOKEN))));
        }
        Some("spec.nodeName") => return Ok(Some(base_value(ENV_NODE))),
        Some(field) if ADDRESS_FIELDS.contains(&field) => {
            let address = address.ok_or("this node has no address; name one in the agent's --listen")?;
            return Ok(Some(address.to_string()));
        }
        // Any other field path yields the name of the replica, which stands in for the pod's name.
        Some(_) => return Ok(Some([ENV_APP, ENV_SERVICE, ENV_INDEX].map(base_value).join("-"))),
        None if from["secretKeyRef"].is_object() => (SECRETS, &from["secretKeyRef"]),
        None => (CONFIG_MAPS, &from["configMapKeyRef"]),
    };
    if let Some(keys) = files.travelled_variables(kind, &source["name"])? {
        let key = file_name(&source["key"])?;
        return match keys.get(key) {
            Some(value) => text_of(key, value).map(Some),
            None if source["optional"] == true => Ok(None),
            None => Err(format!("{} has no key {key:?}", source["name"])),
        };
    }
    let file = files.folder_of(kind, &source["name"])?.join(file_name(&source["key"])?);
    require_unless_optional(kind, source, &file, read(&file))
}

/// Reads one `envFrom` source: each file in its folder becomes a variable.
fn env_from(from: &Value, files: &NodeFiles<'_>) -> Result<Variables, String> {
    let (kind, source) = if from["secretRef"].is_object() {
        (SECRETS, &from["secretRef"])
    } else {
        (CONFIG_MAPS, &from["configMapRef"])
    };
    let (folder, prefix) =
        (files.folder_of(kind, &source["name"])?, from["prefix"].as_str().unwrap_or_default());
    if let Some(keys) = files.travelled_variables(kind, &source["name"])? {
        if keys.len() > CONTAINER_ITEMS_MAX {
            return Err(format!("{} has more than {CONTAINER_ITEMS_MAX} keys", source["name"]));
        }
        return keys
            .iter()
            .map(|(key, value)| Ok((format!("{prefix}{key}"), text_of(key, value)?)))
            .collect();
    }
    let mut variables = Variables::new();
    for entry in
        require_unless_optional(kind, source, &folder, fs::read_dir(&folder))?.into_iter().flatten().flatten()
    {
        let (key, file) = (entry.file_name().to_string_lossy().into_owned(), entry.path());
        // Editors leave hidden files and backups behind.
        if key.starts_with('.') || key.ends_with('~') || key.contains('=') || !file.is_file() {
            continue;
        }
        if variables.len() == CONTAINER_ITEMS_MAX {
            return Err(format!("{} has more than {CONTAINER_ITEMS_MAX} files", folder.display()));
        }
        variables.extend(
            require_unless_optional(kind, source, &file, read(&file))?
                .map(|value| (format!("{prefix}{key}"), value)),
        );
    }
    Ok(variables)
}

/// Returns a value that has travelled. It keeps its line end, as in Kubernetes.
fn text_of(key: &str, value: &[u8]) -> Result<String, String> {
    let text =
        std::str::from_utf8(value).ok().filter(|text| text.len() <= VALUE_LEN_MAX && !text.contains('\0'));
    text.map(str::to_owned).ok_or_else(|| {
        format!("key {key:?} is no text of at most {VALUE_LEN_MAX} bytes; mount it as a volume instead")
    })
}

/// Reads a value from a file. The trailing newline of a single-line file is dropped, since editors add it.
fn read(file: &Path) -> io::Result<String> {
    let text = text::read_file(file, VALUE_LEN_MAX)?;
    let line = text.trim_end_matches(['\r', '\n']);
    Ok(if line.contains('\n') { text } else { line.to_owned() })
}

/// Turns a missing file into `None` if `source` is optional, and into an error otherwise.
fn require_unless_optional<T>(
    kind: &str,
    source: &Value,
    path: &Path,
    read: io::Result<T>,
) -> Result<Option<T>, String> {
    match read {
        Ok(read) => Ok(Some(read)),
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(format!("{}: {error}", path.display())),
        Err(_) if source["optional"] == true => Ok(None),
        Err(_) => Err(super::key_files::missing(kind, source, path)),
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
        // Count the extra `$` before `$(`. Each pair collapses to one; an odd one escapes the reference.
        let dollars = before.len() - before.trim_end_matches('$').len();
        expanded.push_str(&before[..before.len() - dollars.div_ceil(2)]);
        // The name ends at the next parenthesis, and is empty if there is none.
        let name = &after[..after.find([')', '(']).unwrap_or(0)];
        // A reference is replaced if its name is known, it is not escaped, and `)` closes it.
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
            return Err(format!("a value is longer than {VALUE_LEN_MAX} bytes after expanding variables"));
        }
    }
    Ok(expanded + rest)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn references_expand_once_unless_escaped_or_unknown() {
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
    fn exponential_expansion_is_refused() {
        // Each of the 64 entries doubles the value of `A`.
        let doubled = (0..64).map(|_| json!({"name": "A", "value": "$(A)$(A)"}));
        let container = json!({"env": doubled.collect::<Vec<_>>()});
        let files =
            NodeFiles { folder: Path::new(""), namespace: "default", app: "shop", contents: &Value::Null };
        assert!(
            resolve(&container, &Variables::new(), None, &files)
                .unwrap_err()
                .contains("longer than 131072 bytes")
        );
    }
}
