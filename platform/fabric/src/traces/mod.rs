//! One OpenTelemetry trace for each placement, through home, lead and node.
//!
//! No message carries a trace's context. Each party derives the ids from the token of the copy, which all three
//! learn anyway, and keeps its spans until it knows that token. The cores know nothing of this.
//!
//! | file | concept |
//! |---|---|
//! | `ids` | ids of traces and spans |
//! | `span` | a span |
//! | `placements` | the placements that a party follows, and their limits |
//! | `trackers/` | the spans of each party, from its core's inputs and outputs |
//! | `recorder` | a tracker in a core's shell |
//! | `export/` | the queue, and the actor that sends it by OTLP |

mod export;
mod ids;
mod placements;
mod recorder;
mod span;
mod trackers;

pub use export::{Exporter, Receiver, ReceiverFiles, child};
pub use ids::TraceId;
pub use recorder::Recorder;
