//! Tests of manifests and their schemas. They share one binary, which saves build time.
#![allow(clippy::unwrap_used)]

mod api_schema;
mod manifests;
mod published;
mod samples;
