//! I3: replayed or reordered messages change nothing. A message that a core has just handled is delivered
//! again to a clone of the core (`engine/replay.rs`). The network also repeats and reorders messages.
