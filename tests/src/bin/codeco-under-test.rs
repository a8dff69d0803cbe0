//! The `codeco` command as the end-to-end tests run it: the same program, built with them. With `CODECO_TEST_TAP`,
//! it appends each frame that it receives to that file: the time in milliseconds and the length as eight bytes
//! each, little-endian, and then the frame. Under the name of an init it is that program.

use std::fs::File;
use std::io::Write as _;
use std::process::ExitCode;
use std::sync::OnceLock;

static TAP: OnceLock<File> = OnceLock::new();

fn record(frame: &[u8]) {
    let now = codeco_fabric::clock::wall_now().0;
    let record = [&now.to_le_bytes(), &(frame.len() as u64).to_le_bytes(), frame].concat();
    // A story fails if it finds too little in the file.
    let _ = TAP.get().map(|mut file| file.write_all(&record));
}

fn main() -> ExitCode {
    let mut arguments = std::env::args_os();
    let invoked_as = std::path::PathBuf::from(arguments.next().unwrap_or_default());
    if invoked_as.ends_with("codeco-init") {
        return codeco_node_agent::guard::shim(arguments);
    }
    if invoked_as.ends_with("codeco-init-lean") {
        return codeco_node_agent::guard::lean_shim(arguments);
    }
    let path = std::env::var_os("CODECO_TEST_TAP");
    if let Some(file) = path.and_then(|path| File::options().create(true).append(true).open(path).ok()) {
        TAP.get_or_init(|| file);
        codeco_transport::tap::install(record);
    }
    codeco_console::program()
}
