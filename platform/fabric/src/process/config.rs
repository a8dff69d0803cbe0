//! Configuration: one struct defines the file format, flags, environment variables and documentation.
//!
//! Options are a clap `Args` struct of optional fields that also derives `Deserialize`. Flags win over the
//! environment (both read by clap), the environment over the file, the file over the defaults.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use codeco_protocol::text;
use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize, Deserializer, Serialize};

/// Longest configuration file.
const FILE_MAX: usize = 1 << 20;

/// An unusable configuration. Nothing was started.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// The configuration file cannot be read or parsed.
    #[error("configuration file {path}: {detail}")]
    File {
        /// The file.
        path: PathBuf,
        /// Description of the problem.
        detail: String,
    },
    /// An option has an invalid value.
    #[error("configuration: {field}: found {found}, expected {expected}")]
    Value {
        /// Name of the option.
        field: &'static str,
        /// The value that was found.
        found: String,
        /// Description of the valid values.
        expected: String,
    },
}

/// Reads options from a TOML file.
///
/// # Errors
/// [`ConfigError::File`] with the line and the key.
pub fn load_file<T: DeserializeOwned>(path: &Path) -> Result<T, ConfigError> {
    let file_error = |detail: String| ConfigError::File { path: path.to_owned(), detail };
    let text = text::read_file(path, FILE_MAX).map_err(|e| file_error(e.to_string()))?;
    toml::from_str(&text).map_err(|e| file_error(e.to_string()))
}

/// Deserializes a quantity in a file, with or without quotes.
///
/// # Errors
/// If it is neither text nor number.
pub fn text_or_number<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<String>, D::Error> {
    match serde_json::Value::deserialize(deserializer)? {
        serde_json::Value::Null => Ok(None),
        serde_json::Value::String(text) => Ok(Some(text)),
        serde_json::Value::Number(number) => Ok(Some(number.to_string())),
        other => Err(D::Error::custom(format!("found {other}, expected a text or a number"))),
    }
}

/// Reads the address of a member.
///
/// # Errors
/// A message with the text that was found and the expected form.
pub fn parse_address(text: &str) -> Result<SocketAddr, String> {
    let expected = "expected a numeric address and a port, such as 10.0.0.5:7300 or [fd00::5]:7300";
    text.trim().parse().map_err(|_| format!("found {text:?}, {expected}: names of hosts are not looked up"))
}

/// Reads an address to listen on. IPv6 may come without brackets, because a pod spec writes
/// `$(POD_IP):7400` for both families.
///
/// # Errors
/// As [`parse_address`].
pub fn parse_listen(text: &str) -> Result<SocketAddr, String> {
    parse_address(text).or_else(|error| {
        let bracketed = text.trim().rsplit_once(':').map(|(ip, port)| format!("[{ip}]:{port}"));
        bracketed.and_then(|text| text.parse().ok()).ok_or(error)
    })
}

/// Replaces `0.0.0.0` by `[::]` in a pod with an IPv6 address, where probes and peers would not reach it.
#[must_use]
pub fn in_family_of(pod: Option<std::net::IpAddr>, address: SocketAddr) -> SocketAddr {
    if address.ip().is_unspecified() && pod.is_some_and(|pod| pod.is_ipv6()) {
        (std::net::Ipv6Addr::UNSPECIFIED, address.port()).into()
    } else {
        address
    }
}

/// Reads a list of members' addresses in a file.
///
/// # Errors
/// As [`parse_address`].
pub fn addresses<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<SocketAddr>, D::Error> {
    Vec::<String>::deserialize(deserializer)?
        .iter()
        .map(|text| parse_address(text).map_err(D::Error::custom))
        .collect()
}

/// Fills the unset fields of `options` from `file`. Both are converted to JSON objects, and merged key by
/// key.
///
/// # Errors
/// [`ConfigError::File`] if the two do not fit together, which would be a bug in the option struct.
pub fn resolve_options<T: clap::Args + Serialize + DeserializeOwned>(
    options: &T,
    file: Option<(&Path, T)>,
) -> Result<T, ConfigError> {
    let bug = |detail: String| ConfigError::File { path: PathBuf::from("(merged)"), detail };
    let mut merged = serde_json::Map::new();
    let mut layers = Vec::new();
    if let Some((_, file)) = file {
        let mut file = serde_json::to_value(file).map_err(|e| bug(e.to_string()))?;
        super::paths::expand_in_file::<T>(&mut file);
        layers.push(file);
    }
    layers.push(serde_json::to_value(options).map_err(|e| bug(e.to_string()))?);
    for layer in layers {
        let serde_json::Value::Object(fields) = layer else { continue };
        for (key, value) in fields {
            // Clap gives an empty list or `false` for an absent option, so these do not override the file.
            let is_set = match &value {
                serde_json::Value::Null => false,
                serde_json::Value::Array(list) => !list.is_empty(),
                serde_json::Value::Bool(flag) => *flag,
                _ => true,
            };
            if is_set || !merged.contains_key(&key) {
                merged.insert(key, value);
            }
        }
    }
    serde_json::from_value(serde_json::Value::Object(merged)).map_err(|e| bug(e.to_string()))
}

/// Checks the value of `--usage-hour-ms`, and applies its default.
///
/// # Errors
/// [`ConfigError::Value`].
pub fn usage_hour_ms(configured: Option<u32>) -> Result<u32, ConfigError> {
    use codeco_protocol::usage::{HOUR_MS, HOUR_MS_DEFAULT};
    let hour_ms = configured.unwrap_or(HOUR_MS_DEFAULT);
    if HOUR_MS.contains(&hour_ms) {
        return Ok(hour_ms);
    }
    let expected = format!("{} to {}", HOUR_MS.start(), HOUR_MS.end());
    Err(ConfigError::Value { field: "usage-hour-ms", found: format!("\"{hour_ms}\""), expected })
}
