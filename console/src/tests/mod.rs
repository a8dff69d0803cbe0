//! Tests of the real client against the real server over TLS. Only the fleet behind the server is fake.

mod access;
pub(crate) mod actors;
mod alto_rfcs;
mod classes;
mod commands;
mod commands_page;
mod configuration_page;
mod diagnostics;
mod failures;
mod fake_fleet;
mod feed;
mod fixture;
pub(crate) mod fleet;
mod graph;
mod hostile;
mod inputs;
mod models;
mod openapi;
mod plain;
mod queries;
mod receivers;
mod released;
mod residency;
mod roles;
mod tables;
mod usage;
mod web;
