//! Stable replica identities and per-replica claims, as in a Kubernetes `StatefulSet`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

/// Maximum number of claim templates of a service.
pub const CLAIM_TEMPLATES_MAX: usize = 16;

/// Gives replica N the host name `<service>-N` and its own claims.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct StatefulSettings {
    /// Name of the governing headless Service, which is the subdomain of each replica.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub service_name: Option<String>,
    /// Templates of `PersistentVolumeClaims`. Replica N mounts the claim `<template>-<service>-N`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub volume_claim_templates: Vec<Map<String, Value>>,
}
