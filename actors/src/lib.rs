//! The components of CODECO, their supervision and their introspection: ACM (applications and the API), MDM
//! (facts about nodes), NetMA (network measurements), PDLC (load forecasts) and SWM (placement).
#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod acm;
pub mod clock;
pub mod energy;
pub mod evidence;
pub mod fabric;
#[doc(hidden)]
pub mod hostile;
pub mod journal;
#[cfg(feature = "kubernetes")]
pub mod kubernetes;
pub mod mailbox;
pub mod mdm;
pub mod monitoring;
pub mod netma;
pub mod pdlc;
pub mod process;
pub mod rules;
pub mod supervision;
pub mod swm;
