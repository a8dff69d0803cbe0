//! Runs the `sh` blocks of `docs/start/tutorial.md` against `codeco dev`.

use std::fs;
use std::os::unix::fs::symlink;
use std::process::{Command, Stdio};

use codeco_console::local;
use codeco_tests::story::Need;
use codeco_tests::{CURL, PYTHON, Story, program, story};
use rustix::process::Signal;

use crate::dev_command::Dev;
use crate::stage::workspace;

static PYTHON_AND_CURL: Need = Need::without_preparation(|| (PYTHON.missing)().or_else(CURL.missing));

pub(crate) const STORIES: &[Story] = &[story!(tutorial_works_as_written, members: 7).needs(&PYTHON_AND_CURL)];

fn tutorial_works_as_written() {
    let folder = codeco_tests::folder("tutorial-").unwrap();
    // Each test has its own ports, which may lie outside the default range of node ports.
    let mut command = Command::new(program());
    command.env("CODECO_NODE_PORTS", "1024-65535");
    let mut dev = Dev::spawn(command, folder.path(), &[]);
    dev.await_line("Ctrl-C stops everything.");
    let [node_port, server_port] = [(); 2].map(|()| local::free_address().unwrap().port().to_string());

    let page = fs::read_to_string(workspace("docs/start/tutorial.md")).unwrap();
    let script: String = page.split("```").filter_map(|block| block.strip_prefix("sh\n")).collect();
    // The placeholder keeps a port such as 28080 from being replaced again.
    let script =
        script.replace("30080", "NODE_PORT").replace("8080", &server_port).replace("NODE_PORT", &node_port);
    symlink(program(), folder.path().join("codeco")).unwrap();
    let output = Command::new("bash")
        .args(["-exc", &script])
        .current_dir(folder.path())
        .env("PATH", format!("{}:{}", folder.path().display(), std::env::var("PATH").unwrap()))
        .env("CODECO_CONFIG", &dev.contexts)
        .env_remove("CODECO_CONTEXT")
        .stdin(Stdio::null())
        .output()
        .unwrap();

    let printed = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{printed}\n{}", String::from_utf8_lossy(&output.stderr));
    for expected in ["The rollout failed with exit code 7.", "ModuleNotFoundError"] {
        assert!(printed.contains(expected), "{expected} is missing from:\n{printed}");
    }
    assert!(printed.ends_with("Hello, version 2\napp/hello deleting\napp/hello deleted\n"), "{printed}");
    dev.signal(Signal::INT);
    assert!(dev.child.wait().unwrap().success());
}
