//! The forms in which the releases 0.1.0 and 0.2.0 send and store what their types had no place for.
//!
//! Those releases had no [extensions](crate::extension), so they put new data into old fields. This module
//! alone reads and writes these forms, at the edge where values become bytes; every core and actor sees typed
//! values. A value that 0.2.0 can express is written in exactly the bytes that 0.2.0 writes, because 0.3.0
//! sends and stores the same bytes.
//!
//! A signature covers the encoded fact, so a form is unpacked only if packing it again gives the same bytes.

mod api_tokens;
mod facts;
mod refusals;
pub mod sentences;
pub mod workload;
