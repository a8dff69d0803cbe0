//! The components of CODECO: ACM (applications), MDM (facts about nodes), NetMA (the network), PDLC (load
//! forecasts) and SWM (placement). They run on `codeco-fabric`, and each builds its own subtree of actors.
#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod acm;
pub mod mdm;
pub mod netma;
pub mod pdlc;
pub mod swm;
