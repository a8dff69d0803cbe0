//! `codeco-init` without the clients of HTTP and gRPC, for the containers whose probes and hooks need neither.

fn main() -> std::process::ExitCode {
    codeco_node_agent::guard::lean_shim(std::env::args_os().skip(1))
}
