//! `port-forward`, `exec` and `logs` for pods.

use std::io::Write as _;
use std::process::Stdio;

use codeco_tests::bed::{Bed, MANAGEMENT};
use codeco_tests::{BED, IMAGE, Story, story};
use serde_json::json;

use super::{EDGE, PORT, application, server, wait_ready};
use crate::daily::tunnels::{ask, forward, use_a_shell};
use crate::stage::until;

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
}
