//! A reader of all frames that a process receives, after their decryption. The program installs none; the end-to-end
//! tests do in theirs, to see what a private cluster really sends.

use std::sync::OnceLock;

static READER: OnceLock<fn(&[u8])> = OnceLock::new();

/// Has `reader` see each frame from now on. Only the first call counts.
pub fn install(reader: fn(&[u8])) {
    let _ = READER.set(reader);
}

/// Shows the reader a received frame, given in its parts.
pub fn observe(parts: &[&[u8]]) {
    if let Some(reader) = READER.get() {
        reader(&parts.concat());
    }
}
