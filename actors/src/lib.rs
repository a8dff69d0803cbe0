//! The components of CODECO: ACM (applications), MDM (facts about nodes), NetMA (the network), PDLC (load
//! forecasts) and SWM (placement). They run on `codeco-fabric`.
#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod acm;
pub mod mdm;
pub mod netma;
pub mod pdlc;
