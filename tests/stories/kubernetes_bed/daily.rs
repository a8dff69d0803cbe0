//! `port-forward`, `exec` and `logs` for pods.

use std::io::Write as _;
use std::process::Stdio;

use codeco_tests::bed::{Bed, MANAGEMENT};
use codeco_tests::{BED, IMAGE, Story, story};
use serde_json::json;

use super::{EDGE, PORT, application, server, wait_ready};
use crate::daily::tunnels::{Follower, ask, forward, use_a_shell};
use crate::stage::until;

/// A container that obeys the files in /runs: at `end` it says its last words, and at `flood` it writes 20 MB.
const OBEYS: &str = "echo begun; busybox httpd -p 127.0.0.1:8099 -h /runs
    until [ -e /runs/flood ]; do
        if busybox rm /runs/end 2>/dev/null; then echo last words; exit 1; fi
        busybox sleep 0.2
    done
    busybox seq 200000 | busybox sed \"s/$/ $(printf %092d 0)/\"
    while echo after; do busybox sleep 1; done";

pub(crate) const STORIES: &[Story] =
    &[story!(long_pods_give_their_ports_a_shell_and_their_logs, members: 8).needs(&BED)];

fn long_pods_give_their_ports_a_shell_and_their_logs() {
    let mut bed = Bed::start().unwrap();
    bed.add_cluster(EDGE, 1).unwrap();
    bed.install_agents(EDGE, &[]).unwrap();
    let mut pod = server("web", "1", PORT, "for n in $(busybox seq 12000); do printf '%099d\\n' $n; done");
    let fails_once = "if busybox mkdir /runs/one 2>/dev/null; then echo first; exit 1; fi; echo second; exec busybox sleep 9000";
    pod["volumes"] = json!([{"name": "runs", "emptyDir": {}}]);
    pod["containers"].as_array_mut().unwrap().push(json!({
        "name": "side", "image": IMAGE, "command": ["/bin/sh", "-c", fails_once],
        "env": [{"name": "SIDE", "value": "yes"}], "volumeMounts": [{"name": "runs", "mountPath": "/runs"}],
    }));
    pod["containers"].as_array_mut().unwrap().push(json!({
        "name": "obeys", "image": IMAGE, "command": ["/bin/sh", "-c", OBEYS],
        "volumeMounts": [{"name": "runs", "mountPath": "/runs"}],
    }));
    bed.apply(MANAGEMENT, &application("web", &pod, &json!({}))).unwrap();
    wait_ready(&bed, "web");

    let (_forwarder, address) = forward(bed.codeco_command(&["port-forward", "web", &format!(":{PORT}")]));
    let page = String::from_utf8(ask(address, b"GET / HTTP/1.0\r\n\r\n").unwrap()).unwrap();
    assert!(page.ends_with("\r\n\r\n1\n"), "{page}");

    let whole = bed.codeco(&["logs", "web", "--whole"]).unwrap();
    assert!(whole.lines().map(|line| line.parse::<u32>().unwrap()).eq(1..=12_000));
    until("the second run of the container", || match bed.codeco(&["logs", "web", "-c", "side"]) {
        Ok(log) if log.contains("second") => Ok(()),
        other => Err(format!("{other:?}")),
    });
    assert_eq!(bed.codeco(&["logs", "web", "-c", "side", "--previous"]).unwrap().trim(), "first");
    assert!(bed.codeco(&["logs", "web", "--previous"]).unwrap_err().to_string().contains("an earlier run"));
    let last =
        bed.codeco(&["logs", "--all", "web", "--since", "1h", "--lines", "1", "--timestamps"]).unwrap();
    assert!(last.starts_with("[web-0] 2") && last.trim().ends_with(&format!("Z {:099}", 12_000)), "{last}");

    let refused = bed.codeco(&["exec", "web", "--", "busybox", "true"]).unwrap_err().to_string();
    assert!(refused.contains("pods.exec=true"), "{refused}");
    bed.install(EDGE, "node-agent", "pods.exec=true").unwrap();
    until("the agent to have its right", || {
        match bed.codeco(&["exec", "web", "-c", "side", "--", "sh", "-c", "echo $SIDE"]) {
            Ok(output) if output.trim() == "yes" => Ok(()),
            other => Err(format!("{other:?}")),
        }
    });
    let mut count =
        bed.codeco_command(&["exec", "-i", "web", "--", "sh", "-c", "busybox wc -c; echo no >&2; exit 3"]);
    let mut count =
        count.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    count.stdin.take().unwrap().write_all(&vec![0; 1 << 20]).unwrap();
    let counted = count.wait_with_output().unwrap();
    assert_eq!(
        (counted.status.code(), &*counted.stdout, &*counted.stderr),
        (Some(3), &b"1048576\n"[..], &b"no\n"[..])
    );
    use_a_shell(bed.codeco_command(&["exec", "-it", "web", "--", "sh", "-i"]), "busybox ");
    loopback_is_reached(&bed);
    no_line_is_lost_in_silence(&bed);
}

fn write_file(bed: &Bed, name: &str) {
    bed.codeco(&["exec", "web", "-c", "side", "--", "sh", "-c", &format!("busybox seq 50000 >/runs/{name}")])
        .unwrap();
}

fn loopback_is_reached(bed: &Bed) {
    write_file(bed, "numbers");
    let (_forwarder, address) = forward(bed.codeco_command(&["port-forward", "web", ":8099"]));
    let page = String::from_utf8(ask(address, b"GET /numbers HTTP/1.0\r\n\r\n").unwrap()).unwrap();
    let (_, body) = page.split_once("\r\n\r\n").unwrap();
    assert!(body.lines().map(|line| line.parse::<u32>().unwrap()).eq(1..=50_000));
    let (_forwarder, address) = forward(bed.codeco_command(&["port-forward", "web", ":8098"]));
    assert!(ask(address, b"?").is_err(), "a closed port must not pass for an empty answer");
}

fn no_line_is_lost_in_silence(bed: &Bed) {
    let logs = |options: &[&'static str]| [&["logs", "web", "-c", "obeys"], options].concat();
    let mut follower = Follower::start(bed.codeco_command(&logs(&["-f"])));
    follower.await_line("begun");
    follower.miss(|| {
        write_file(bed, "end");
        until("the next run", || match bed.codeco(&logs(&["--previous"])) {
            Ok(log)
                if log.contains("last words")
                    && bed.codeco(&logs(&[])).is_ok_and(|now| now.trim() == "begun") =>
            {
                Ok(())
            }
            other => Err(format!("{other:?}")),
        });
    });
    assert_eq!(follower.await_line("begun"), ["last words"]);

    // The kubelet begins a new file within ten seconds, and gives the old one no longer.
    follower.miss(|| {
        write_file(bed, "flood");
        until("a new file", || match bed.codeco(&logs(&["--lines", "100"])) {
            Ok(log) if log.starts_with("after") && log.lines().count() < 100 => Ok(()),
            other => Err(format!("{:.200}", format!("{other:?}"))),
        });
    });
    follower.await_line("note: the kubelet has begun a new file");
    let whole = bed.codeco_command(&logs(&["--whole"])).output().unwrap();
    assert!(whole.stdout.starts_with(b"after\n"));
    assert!(String::from_utf8_lossy(&whole.stderr).contains("only the current file"), "{whole:?}");
}
