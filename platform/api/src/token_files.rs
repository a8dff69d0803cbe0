//! The two files of a member's API tokens.
//!
//! The first has the tokens without limits, as every version reads them. The second has those with limits,
//! and the keys of all. An earlier version therefore still starts, and refuses the tokens whose limits it
//! could not enforce.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use codeco_protocol::api::{ApiRole, TokenScope};
use codeco_protocol::ids::MemberId;
use codeco_transport::identity::{read_private, write_private};
use serde::{Deserialize, Serialize};

use super::tokens::{ApiTokensError, Bearer, Entry, HUBS_MAX, TOKENS_MAX};

/// Version of the file format. A newer version is refused, so that an older program never drops unknown
/// fields.
pub(super) const FORMAT: u32 = 1;
/// Largest file read, in bytes: more than the tokens of all hubs take.
const FILE_LEN_MAX: u64 = 8 << 20;

#[derive(PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Stored {
    name: String,
    role: ApiRole,
    /// Hash of the whole text, base64url.
    sha256: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    hub: Option<MemberId>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    scope: Option<TokenScope>,
}

#[derive(PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Content {
    format: u32,
    tokens: Vec<Stored>,
    /// Public keys by the hash of their token, both base64url.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    keys: BTreeMap<String, String>,
}

fn paths(first: &Path) -> [PathBuf; 2] {
    [first.to_owned(), first.with_extension("scoped.json")]
}

fn decode(text: &str) -> Option<[u8; 32]> {
    URL_SAFE_NO_PAD.decode(text).ok()?.try_into().ok()
}

/// Reads both files. A missing one counts as empty.
pub(super) fn read(first: &Path) -> Result<Vec<Entry>, ApiTokensError> {
    let (mut entries, mut keys) = (Vec::new(), BTreeMap::new());
    for path in paths(first) {
        let (tokens, more_keys) = match read_private(&path, FILE_LEN_MAX) {
            Ok(bytes) => parse(&bytes).map_err(|detail| ApiTokensError::NotTokens { path, detail })?,
            Err(error) if error.is_not_found() => continue,
            Err(error) => return Err(error.into()),
        };
        entries.extend(tokens);
        keys.extend(more_keys);
    }
    for entry in &mut entries {
        entry.key = keys.get(&URL_SAFE_NO_PAD.encode(entry.hash)).and_then(|key| decode(key));
    }
    Ok(entries)
}

/// Writes the files whose content differs between `before` and `after`.
pub(super) fn write(first: &Path, before: &[Entry], after: &[Entry]) -> Result<(), ApiTokensError> {
    for ((path, old), new) in paths(first).into_iter().zip(contents(before)).zip(contents(after)) {
        if old != new {
            let text = serde_json::to_vec_pretty(&new)
                .map_err(|e| ApiTokensError::NotTokens { path: path.clone(), detail: e.to_string() })?;
            write_private(&path, &text)?;
        }
    }
    Ok(())
}

fn contents(entries: &[Entry]) -> [Content; 2] {
    let empty = || Content { format: FORMAT, tokens: Vec::new(), keys: BTreeMap::new() };
    let (mut plain, mut scoped) = (empty(), empty());
    for Entry { bearer, hash, key, hub } in entries {
        let sha256 = URL_SAFE_NO_PAD.encode(hash);
        scoped.keys.extend(key.map(|key| (sha256.clone(), URL_SAFE_NO_PAD.encode(key))));
        let scope = Some(bearer.scope.clone()).filter(|scope| *scope != TokenScope::default());
        let file = if scope.is_some() { &mut scoped } else { &mut plain };
        file.tokens.push(Stored { name: bearer.name.clone(), role: bearer.role, sha256, hub: *hub, scope });
    }
    [plain, scoped]
}

/// Parses a token file and returns the number of its tokens. It exposes the private parser to tests with
/// malformed input; see [`codeco_fabric::hostile`].
///
/// # Errors
/// A description of the parse error.
#[doc(hidden)]
pub fn api_tokens(content: &[u8]) -> Result<usize, String> {
    parse(content).map(|(tokens, _)| tokens.len())
}

fn parse(content: &[u8]) -> Result<(Vec<Entry>, BTreeMap<String, String>), String> {
    let content: Content = serde_json::from_slice(content).map_err(|e| e.to_string())?;
    if content.format != FORMAT {
        return Err(format!("its format is {}", content.format));
    }
    if content.tokens.len() > TOKENS_MAX * HUBS_MAX {
        let max = TOKENS_MAX * HUBS_MAX;
        return Err(format!("it holds {} tokens, at most {max} are expected", content.tokens.len()));
    }
    let entry = |Stored { name, role, sha256, hub, scope }| {
        let hash = decode(&sha256).ok_or_else(|| format!("the hash of token {name:?} is damaged"))?;
        Ok(Entry { bearer: Bearer { name, role, scope: scope.unwrap_or_default() }, hash, key: None, hub })
    };
    Ok((content.tokens.into_iter().map(entry).collect::<Result<_, String>>()?, content.keys))
}
