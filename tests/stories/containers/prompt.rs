//! `psql` reaches a database behind NAT in both ways, and a viewer in neither.

use std::io::{BufRead as _, BufReader};
use std::net::TcpStream;
use std::process::{Command, Stdio};
use std::time::Duration;

use codeco_tests::bed::{Machines, Stock};
use codeco_tests::{MACHINES_AND_SERVERS, Story, postgresql_programs, program, story};

use super::{MAKE_CLAIM, PAGE_PORT, STEADY, await_page, example, nodes_of};
use crate::stage::codeco;

pub(crate) const STORIES: &[Story] =
    &[story!(long_psql_reaches_a_site_behind_nat_and_a_viewer_is_refused, members: 8)
        .needs(&MACHINES_AND_SERVERS)];

/// The exit code of a command that lacks a right.
const FORBIDDEN: i32 = 4;
const FORWARD: [&str; 3] = ["port-forward", "guestbook/db", "15432:5432"];
const PROMPT: [&str; 9] = ["exec", "-it", "guestbook/db", "--", "psql", "-U", "postgres", "-P", "pager=off"];

/// Runs a statement with the client's own `psql`, through a forwarded port.
fn forwarded(machines: &Machines, statement: &str) {
    let mut command = Command::new(program());
    command.args(FORWARD).env_remove("CODECO_CONTEXT").env("CODECO_CONFIG", machines.contexts());
    let mut forward = command.stdout(Stdio::piped()).spawn().unwrap();
    let mut printed = BufReader::new(forward.stdout.take().unwrap());
    let mut line = String::new();
    printed.read_line(&mut line).unwrap();
    let mut psql = Command::new(postgresql_programs().unwrap().join("psql"));
    psql.args(["-h", "127.0.0.1", "-p", "15432", "-U", "postgres", "-c", statement]);
    let output = psql.env("PGPASSWORD", "change-me").output();
    forward.kill().unwrap();
    forward.wait().unwrap();
    assert!(output.as_ref().is_ok_and(|output| output.status.success()), "{line}{output:?}");
}

fn long_psql_reaches_a_site_behind_nat_and_a_viewer_is_refused() {
    let machines = Machines::start(Stock::Servers).unwrap();
    machines.add_hub("front").unwrap();
    machines.start_agent("front", "edge-1", STEADY).unwrap();
    machines.bed(&["add", "data", "nat"]).unwrap();
    machines.run("data", MAKE_CLAIM).unwrap();
    machines.start_agent("data", "edge-2", STEADY).unwrap();
    machines.codeco(&["apply", "-f", &example(), "--wait"]).unwrap();
    assert_eq!(nodes_of(&machines, "guestbook/db"), ["data"]);
    let hidden = machines.address("data", PAGE_PORT).unwrap();
    assert!(TcpStream::connect_timeout(&hidden, Duration::from_secs(1)).is_err(), "the site is hidden");

    forwarded(&machines, "insert into entries (words) values ('through the port')");
    let typed =
        "insert into entries (words) values ('at the prompt');\nselect 40 + count(*) from entries;\n\\q\n";
    let screen = codeco(&machines.contexts(), &PROMPT, typed).ok();
    // `psql` shows its prompt only on a terminal.
    assert!(screen.contains("postgres=#") && screen.contains(" 43\r\n"), "{screen:?}");
    // The end of the input is sent before runc has started.
    let counted = codeco(&machines.contexts(), &["exec", "-it", "guestbook/db", "--", "wc", "-c"], "abcd\n");
    assert!(counted.ok().ends_with("5\r\n"));
    let page = await_page(machines.address("front", PAGE_PORT).unwrap());
    assert!(page.ends_with("\nthrough the port\nat the prompt"), "{page}");
    let audit = machines.codeco(&["audit", "-o", "json"]).unwrap();
    assert!(audit.contains("/port-forward/") && audit.contains("/exec/"), "{audit}");

    let token = machines.codeco(&["token", "create", "--api", "viewer", "--name", "guest"]).unwrap();
    codeco(&machines.contexts(), &["context", "add", "guest"], &token).ok();
    assert_eq!(nodes_of(&machines, "guestbook/db"), ["data"], "the viewer's token is valid");
    for arguments in [&FORWARD[..], &PROMPT[..]] {
        let refusal = codeco(&machines.contexts(), arguments, typed).failed_with_exit_code(FORBIDDEN);
        assert!(refusal.contains("viewer"), "{refusal}");
    }
}
