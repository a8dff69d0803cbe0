//! Containers run under the smallest init that can do their work, lies beside the program and is of the same build.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use codeco_tests::{Fleet, FleetShape, Lease, Story, children, host, program, story};
use serde_json::json;

pub(crate) const STORIES: &[Story] =
    &[story!(small_init_is_used_only_while_it_is_of_the_programs_build, members: 2)];

const SHAPE: FleetShape = FleetShape { clusters: 1, nodes: 1, lease: Lease::Long };

fn install(from: &Path, to: &Path) {
    if fs::hard_link(from, to).is_err() {
        fs::copy(from, to).unwrap();
    }
}

/// Applies a program that leaves an orphan, which soon exits.
fn apply(fleet: &Fleet, name: &str) {
    apply_with(fleet, name, None);
}

fn apply_with(fleet: &Fleet, name: &str, probe: Option<serde_json::Value>) {
    let mut container = json!({"name": "main", "command": ["sh", "-c", "(sleep 0.2 &); exec sleep 600"]});
    if let Some(probe) = probe {
        container["livenessProbe"] = probe;
    }
    let service = json!({"serviceName": "main", "podspec": {"containers": [container]}});
    let manifest = json!({
        "apiVersion": "codeco.he-codeco.eu/v1alpha1", "kind": "CodecoApp", "metadata": {"name": name},
        "spec": {"codecoapp-msspec": [service]},
    });
    let file = fleet.write_manifest(name, &manifest.to_string()).unwrap();
    fleet.codeco(&["apply", "-f", &file]).unwrap();
}

/// Returns the program of the init above `pid`, once that has reaped the orphan.
fn init_of(pid: u32) -> Option<PathBuf> {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    let init: u32 = status.lines().find_map(|line| line.strip_prefix("PPid:")?.trim().parse().ok())?;
    let is_alone = status.starts_with("Name:\tsleep") && children(init).count() == 1;
    fs::read_link(format!("/proc/{init}/exe")).ok().filter(|_| is_alone)
}

fn await_init(fleet: &Fleet, app: &str, expected: &Path) {
    let has_init = |fleet: &Fleet| {
        let replicas = fleet.running().map_err(|error| error.to_string())?;
        let replica = replicas.iter().find(|replica| replica.app.as_str() == app);
        let found = replica.and_then(|replica| init_of(replica.pid?));
        if found.as_deref() == Some(expected) { Ok(()) } else { Err(format!("{found:?}")) }
    };
    fleet.until(&format!("{app} runs under {}", expected.display()), has_init).unwrap();
}

fn small_init_is_used_only_while_it_is_of_the_programs_build() {
    let folder = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let [whole, small, lean] = ["codeco", "codeco-init", "codeco-init-lean"]
        .map(|name| folder.path().canonicalize().unwrap().join(name));
    let built = Path::new(program()).canonicalize().unwrap();
    install(&built, &whole);
    // The program that is built with the stories plays all parts.
    let plays_all = built.ends_with("codeco-under-test");
    for init in [&small, &lean] {
        install(
            &if plays_all { built.clone() } else { built.with_file_name(init.file_name().unwrap()) },
            init,
        );
    }
    // The shell puts the installed program in the place of the built one.
    let launcher = vec!["sh".into(), "-c".into(), r#"shift; exec "$0" "$@""#.into(), whole.clone().into()];
    let fleet =
        Fleet::start_placed(SHAPE, false, |local| local.set_agent_launcher(0, launcher, host())).unwrap();
    apply(&fleet, "first");
    await_init(&fleet, "first", &lean);
    for (name, check) in [("http", "httpGet"), ("grpc", "grpc")] {
        apply_with(&fleet, name, Some(json!({check: {"port": 1}, "initialDelaySeconds": 600})));
        await_init(&fleet, name, &small);
    }

    // A rollback removes the files under the running guard.
    fs::remove_file(&lean).unwrap();
    apply(&fleet, "between");
    await_init(&fleet, "between", &small);
    fs::remove_file(&small).unwrap();
    apply(&fleet, "second");
    await_init(&fleet, "second", &whole);

    // A new guard finds the file of another release, which could start no container.
    fs::write(&small, "#!/bin/sh\necho 0.1.0+0\n").unwrap();
    fs::set_permissions(&small, fs::Permissions::from_mode(0o755)).unwrap();
    fleet.kill_guards().unwrap();
    await_init(&fleet, "first", &whole);
}
