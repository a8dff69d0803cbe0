//! The logs of all replicas, of earlier runs and of a time; their size; and their way to journald.

use std::io::{BufRead as _, BufReader};
use std::os::unix::net::UnixDatagram;
use std::process::{Command, Stdio};

use codeco_console::local::RuntimeKind;
use codeco_protocol::api::parse_rfc3339;
use codeco_tests::{JOURNALD, Story, WAIT_TIMEOUT, story};
use serde_json::json;

use super::tunnels::{Background, Follower, codeco};
use crate::stage::{Stage, scripts, until};

pub(crate) const STORIES: &[Story] = &[
    story!(logs_are_read_whole_by_run_and_by_time_and_reach_journald, members: 3),
    story!(long_burst_of_lines_reaches_a_real_journald_whole, members: 2).needs(&JOURNALD),
];

/// Runs journald with the folders `sockets` and `journal` of the working directory, and apart from the machine's own.
const JOURNALD_APART: &str = "set -e
    mkdir sockets journal
    mount -t tmpfs none /run
    mount -t tmpfs none /var/log
    mkdir -p /run/systemd/journal /run/systemd/journald.conf.d /run/log/journal
    mount --bind sockets /run/systemd/journal
    mount --bind journal /run/log/journal
    echo 0123456789abcdef0123456789abcdef >/run/machine-id
    mount --bind /run/machine-id /etc/machine-id
    printf '[Journal]\\nReadKMsg=no\\nAudit=\\nRuntimeKeepFree=0\\nRuntimeMaxUse=64M\\n' >/run/systemd/journald.conf.d/apart.conf
    exec /usr/lib/systemd/systemd-journald";

fn long_burst_of_lines_reaches_a_real_journald_whole() {
    let folder = codeco_tests::folder("journald-").unwrap();
    let mut journald = Command::new("unshare");
    journald.args(["--mount", "--net", "sh", "-c", JOURNALD_APART]).current_dir(folder.path());
    let _journald = Background(journald.spawn().unwrap());
    let socket = folder.path().join("sockets/socket");
    until("journald's socket", || socket.exists().then_some(()).ok_or_else(String::new));
    let options = vec!["--log-to-journald".into(), "--journald-socket".into(), socket.into()];
    let stage = Stage::with(1, 1, RuntimeKind::Process, options, |_| {});
    let script = "printf 'Gr\\374n=1\\n'; seq -f %099g 5000; exec sleep 1000";
    stage.apply_and_wait(&scripts("shop", &[("db", script, json!({}))], &json!({})));

    let numbers = (1..=5_000).flat_map(|number| format!("{number:099}\n").into_bytes());
    let written: Vec<u8> = b"Gr\xfcn=1\n".iter().copied().chain(numbers).collect();
    let by_fields =
        ["CODECO_NAMESPACE=default", "CODECO_APP=shop", "CODECO_SERVICE=db", "CODECO_CONTAINER=main"];
    for filter in [&["-t", "shop/db-0"][..], &by_fields[..]] {
        until("the journal to have each line", || {
            let mut journalctl = Command::new("journalctl");
            journalctl.arg("--directory").arg(folder.path().join("journal")).args(["--all", "-o", "cat"]);
            let read = journalctl.args(filter).output().unwrap().stdout;
            (read == written)
                .then_some(())
                .ok_or_else(|| format!("{} of {} bytes", read.len(), written.len()))
        });
    }
    assert!(stage.metric("edge-1/node-1", "codeco_journald_dropped_lines_total") < 1.0);
}

fn logs_are_read_whole_by_run_and_by_time_and_reach_journald() {
    let folder = codeco_tests::folder("journald-").unwrap();
    let socket = folder.path().join("socket");
    let journald = UnixDatagram::bind(&socket).unwrap();
    journald.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
    let options =
        vec!["--log-size=8Mi".into(), "--log-to-journald".into(), "--journald-socket".into(), socket.into()];
    let mut stage = Stage::with(1, 2, RuntimeKind::Process, options, |_| {});

    // The first run of each replica fails.
    let script = format!(
        "if mkdir {}/$CODECO_INDEX 2>/dev/null; then echo first; exit 1; fi; echo on $CODECO_NODE; exec sleep 1000",
        folder.path().display()
    );
    stage.apply_and_wait(&scripts("shop", &[("web", &script, json!({}))], &json!({})));
    let mut entry = [0; 1_000];
    let len = journald.recv(&mut entry).unwrap();
    let entry = String::from_utf8_lossy(&entry[..len]);
    assert!(
        entry.contains("\nSYSLOG_IDENTIFIER=shop/web-0\n") && entry.ends_with("\nMESSAGE=first\n"),
        "{entry}"
    );
    assert_eq!(stage.run(&["logs", "shop", "--previous"]).ok(), "first\n");
    let stamped = stage.run(&["logs", "shop", "--since", "1h", "--timestamps"]).ok();
    let times: Vec<_> = stamped.lines().filter_map(|line| parse_rfc3339(line.split_once(' ')?.0)).collect();
    assert!(times.len() == 2 && times[0] <= times[1], "{stamped}");
    until("the output to be older than a second", || {
        Some(stage.run(&["logs", "shop", "--since", "1s"]).ok())
            .filter(|log| !log.is_empty())
            .map_or(Ok(()), Err)
    });

    // A copy that was replaced is read on the node that it has left.
    let mut follower = Follower::start(codeco(&stage, &["logs", "-f", "shop"]));
    follower.await_line("on node-");
    let node = stage.list(&["get", "replicas"])[0]["node"].as_str().unwrap().to_owned();
    stage.run(&["drain", &format!("edge-1/{node}")]).ok();
    stage.replicas_ready();
    assert_eq!(stage.run(&["logs", "shop", "--previous"]).ok(), format!("on {node}\n"));
    follower.await_line("note: the replica has moved");
    drop(follower);
    stage.run(&["uncordon", &format!("edge-1/{node}")]).ok();

    // A reader of all replicas also gets one that is added.
    let mut follower = Background(
        codeco(&stage, &["logs", "-f", "--all", "app/shop"]).stdout(Stdio::piped()).spawn().unwrap(),
    );
    let mut lines = BufReader::new(follower.0.stdout.take().unwrap()).lines().map(Result::unwrap);
    assert!(lines.next().unwrap().starts_with("[web-0] on node-"));
    stage.run(&["scale", "app/shop", "--replicas", "2", "--wait"]).ok();
    assert_eq!(lines.next().unwrap(), "[web-1] first");
    assert!(lines.next().unwrap().starts_with("[web-1] on node-"));
    let all = stage.run(&["logs", "--all", "shop/web", "--lines", "1"]).ok();
    assert_eq!(all.lines().map(|line| &line[..10]).collect::<Vec<_>>(), ["[web-0] on", "[web-1] on"]);

    // Nobody reads journald's socket any more, and that holds up no program.
    stage.apply_and_wait(&scripts(
        "long",
        &[("talks", "seq -f %099g 30000; exec sleep 1000", json!({}))],
        &json!({}),
    ));
    stage.await_output(&["logs", "long", "--lines", "1"], "30000");
    let numbers = |arguments: &[&str]| -> Vec<u32> {
        stage
            .run(&[&["logs", "long"], arguments].concat())
            .ok()
            .lines()
            .map(|line| line.parse().unwrap())
            .collect()
    };
    assert!(numbers(&["--whole"]).into_iter().eq(1..=30_000));
    assert!(numbers(&["--lines", "9000"]).into_iter().eq(21_001..=30_000));
    let dropped = ["edge-1/node-1", "edge-1/node-2"]
        .map(|node| stage.metric(node, "codeco_journald_dropped_lines_total"));
    assert!((1.0..=30_000.0).contains(&dropped.iter().sum::<f64>()), "{dropped:?}");

    // A node that does not answer hides no other log.
    let replicas = stage.list(&["get", "replicas", "--app", "shop"]);
    assert_ne!(replicas[0]["node"], replicas[1]["node"]);
    stage.fleet.kill(Some(usize::from(replicas[0]["node"] == "node-2")));
    let rest = stage.run(&["logs", "--all", "shop", "--lines", "1"]);
    assert!(rest.stdout.contains("[web-1] on node-"), "{rest:?}");
}
