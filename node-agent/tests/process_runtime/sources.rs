//! The sources of a process: variables that stay text, and access to its own device alone.

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::Path;

use codeco_node_agent::guard::probe_namespaces;
use codeco_node_agent::runtime::{ProcessRuntime, Runtime};
use codeco_protocol::sources::{GivenSource, GivenSources};
use codeco_protocol::workload::Workload;
use rustix::fs::{CWD, FileType, Mode, makedev, mknodat};
use serde_json::json;

use super::{log_of, wait_for_log};
use crate::support::*;

/// Builds a copy whose shell runs `script` with `words` as its arguments.
fn copy_with(service: &str, source: GivenSource, script: &str, words: &[&str]) -> Workload {
    let script = format!("{script}; echo END; exec sleep 1000");
    let args = [&[script.as_str(), "sh"], words].concat();
    let env = json!([{"name": "URL", "value": "<$(CODECO_SOURCE_ID)>"}, {"name": "CODECO_SOURCE_ID", "value": "own"}]);
    let container = json!({"name": "main", "command": ["sh", "-c"], "args": args, "env": env});
    let mut workload =
        of_pod(service, &json!({"terminationGracePeriodSeconds": 0, "containers": [container]}));
    let source = GivenSource { class: "front-camera".into(), ..source };
    workload.spec.extensions.set(&GivenSources { list: vec![source] }).unwrap();
    workload
}

async fn output_of(runtime: &ProcessRuntime, workload: Workload) -> String {
    let service = workload.replica.service.to_string();
    runtime.start(workload).await.unwrap();
    wait_for_log(runtime, &service, "END\n").await;
    log_of(runtime, &service).await
}

#[tokio::test]
async fn id_of_a_source_arrives_as_it_is_in_variables_and_arguments() {
    let node = Node::new();
    let (runtime, _events) = node.connect().await;
    let id = "$(PATH) $$(PATH) $$$(PATH) $$ ($";
    let source = GivenSource { id: id.into(), ..GivenSource::default() };
    let script = r#"printf '%s\n' "$CODECO_SOURCE_ID" "$URL" "$1""#;
    let copy = copy_with("text", source, script, &["$(CODECO_SOURCE_FRONT_CAMERA_ID)"]);
    let given = copy.spec.given_sources();
    assert_eq!(output_of(&runtime, copy).await, format!("{id}\n<{id}>\n{id}\nEND\n"));
    assert_eq!(runtime.list().await.unwrap()[0].workload.spec.given_sources(), given, "for the next agent");
}

/// Makes a file of the device that reads as zeros, which only root may open. Returns its inode.
fn make_device(path: &Path) -> u64 {
    mknodat(CWD, path, FileType::CharacterDevice, Mode::RUSR | Mode::WUSR, makedev(1, 5)).unwrap();
    fs::metadata(path).unwrap().ino()
}

#[tokio::test]
#[ignore = "needs root: .ci/run"]
async fn confined_copy_opens_its_own_device_and_no_other() {
    probe_namespaces().unwrap();
    let (state, dev) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    fs::set_permissions(dev.path(), Permissions::from_mode(0o755)).unwrap();
    let (own, other) = (dev.path().join("own"), dev.path().join("other"));
    let inode = make_device(&own);
    let other_inode = make_device(&other);
    let node = Node { folder: tempfile::tempdir_in(state.path()).unwrap() };
    let (runtime, _events) = node.connect().await;
    let script = r#"for file; do head -c 1 "$file" >/dev/null 2>&1 && echo open || echo closed; done"#;
    for (service, inode, expected) in [
        ("granted", Some(inode), "open\nclosed\nEND\n"),
        ("no-device", None, "closed\nclosed\nEND\n"),
        ("replaced", Some(other_inode), "another file has taken its place\nclosed\nclosed\nEND\n"),
    ] {
        let source = GivenSource { device: own.display().to_string(), inode, ..GivenSource::default() };
        let mut copy =
            copy_with(service, source, script, &["$(CODECO_SOURCE_DEVICE)", other.to_str().unwrap()]);
        runtime.confine(&mut copy);
        assert!(runtime.mounts_devices(&copy.spec));
        let output = output_of(&runtime, copy).await;
        assert!(output.ends_with(expected), "{service}: {output}");
        let on_node = fs::metadata(&own).unwrap();
        assert_eq!((on_node.uid(), on_node.mode() & 0o777), (0, 0o600), "the node's file");
        runtime.stop(&replica(service), token(1)).await.unwrap();
    }

    // Another device takes the path of one that was unplugged.
    let source =
        GivenSource { device: own.display().to_string(), inode: Some(inode), ..GivenSource::default() };
    let later = format!("{script}; echo WAITS; until [ -e \"$1.go\" ]; do sleep 0.05; done; {script}");
    let mut copy = copy_with("unplugged", source, &later, &["$(CODECO_SOURCE_DEVICE)"]);
    runtime.confine(&mut copy);
    runtime.start(copy).await.unwrap();
    wait_for_log(&runtime, "unplugged", "WAITS\n").await;
    fs::remove_file(&own).unwrap();
    make_device(&own);
    fs::write(own.with_extension("go"), "").unwrap();
    wait_for_log(&runtime, "unplugged", "END\n").await;
    assert_eq!(log_of(&runtime, "unplugged").await, "open\nWAITS\nclosed\nEND\n");
    runtime.stop(&replica("unplugged"), token(1)).await.unwrap();
    assert_eq!(fs::read_dir(state.path().join("devices")).unwrap().count(), 0, "no grant is left");
}
