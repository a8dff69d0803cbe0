//! A container's init, as a program of its own. It does the same as `codeco shim`, but links nothing else, so each
//! container has far fewer pages to relocate and to keep. It is in this crate so that it is built and installed with
//! `codeco`.

fn main() -> std::process::ExitCode {
    codeco_node_agent::guard::shim(std::env::args_os().skip(1))
}
