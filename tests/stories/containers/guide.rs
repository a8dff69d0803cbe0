//! Three machines in two sites, set up from the Debian package by the commands of docs/install/linux.md.

use std::fs;
use std::process::Command;

use codeco_tests::bed::{Machines, Requests, Stock, request};
use codeco_tests::{MACHINES_AND_SERVERS, Story, program, story};

use super::{PAGE_PORT, await_page, example, nodes_of};
use crate::stage::{until, workspace};

pub(crate) const STORIES: &[Story] =
    &[story!(long_page_from_the_guide_survives_rollout_bad_image_rollback_and_drain, members: 16)
        .needs(&MACHINES_AND_SERVERS)];

/// The first two are the site `edge-1`. The third is `edge-2`, behind NAT.
const MACHINES: [&str; 3] = ["machine-1", "machine-2", "machine-3"];

/// Builds the package, and copies it to each machine.
fn build_package(machines: &Machines) {
    let (target, stripped) = (machines.folder().join("target"), machines.folder().join("stripped"));
    // Symbols are half of a debug program, which is compressed twice.
    assert!(Command::new("strip").arg("-o").arg(&stripped).arg(program()).status().unwrap().success());
    let mut build = Command::new(workspace("deploy/packages/build"));
    assert!(
        build.env("CODECO_PROGRAM", stripped).env("CARGO_TARGET_DIR", &target).status().unwrap().success()
    );
    for machine in MACHINES {
        machines.run(machine, &format!("cp {}/packages/*.deb .", target.display())).unwrap();
    }
}

/// The machines that a text names last.
fn places(text: &str) -> &'static [&'static str] {
    let all: &'static [&'static str] = &MACHINES;
    let phrases = [
        ("each machine", all),
        ("On the hub", &all[..1]),
        ("`machine-1`", &all[..1]),
        ("`machine-2`", &all[1..2]),
        ("`machine-3`", &all[2..]),
    ];
    let named = phrases.into_iter().filter_map(|(phrase, places)| Some((text.rfind(phrase)?, places)));
    named.max().unwrap_or_else(|| panic!("no machine is named in: {text}")).1
}

/// Runs each block of `sh` where the text before it says, with the token that was printed last.
fn follow_guide(machines: &Machines) {
    let guide = fs::read_to_string(workspace("docs/install/linux.md")).unwrap();
    let (mut rest, mut token) = (guide.as_str(), String::new());
    while let Some((text, after)) = rest.split_once("```sh\n") {
        let block;
        (block, rest) = after.split_once("```").unwrap();
        for place in places(text) {
            let printed = machines.run(place, &block.replace("TOKEN", &token)).unwrap();
            if let Some(new) =
                printed.split_whitespace().rev().find_map(|word| word.strip_prefix("CODECO_JOIN="))
            {
                new.clone_into(&mut token);
            }
            machines.say(&format!("{place}: {}", block.lines().next().unwrap()));
        }
    }
}

fn long_page_from_the_guide_survives_rollout_bad_image_rollback_and_drain() {
    let machines = Machines::start(Stock::Servers).unwrap();
    machines.bed(&["add", MACHINES[0]]).unwrap();
    machines.bed(&["add", MACHINES[1]]).unwrap();
    machines.bed(&["add", MACHINES[2], "nat"]).unwrap();
    build_package(&machines);
    follow_guide(&machines);
    let contexts = machines.run(MACHINES[0], "cat ~/.config/codeco/contexts.yaml").unwrap();
    fs::write(machines.contexts(), contexts).unwrap();
    assert_eq!(nodes_of(&machines, "guestbook/db"), [MACHINES[2]]);

    let doors = [MACHINES[0], MACHINES[1]].map(|machine| machines.address(machine, PAGE_PORT).unwrap());
    let [first_page, same] = doors.map(await_page);
    assert!(
        first_page.starts_with("Guestbook on Python 3.12\n") && first_page == same,
        "{first_page}\n{same}"
    );
    let requests = doors.map(|door| Requests::from_outside(&machines, door));
    let codeco = |line: &str| machines.codeco(&line.split(' ').collect::<Vec<_>>()).unwrap();
    let apply = |python: &str, more: &str| {
        let text = fs::read_to_string(example()).unwrap().replace("nginx:1.28", "nginx:1.29");
        let path = machines.folder().join("changed.yaml");
        fs::write(&path, text.replace("python:3.12", &format!("python:{python}"))).unwrap();
        codeco(&format!("apply -f {}{more}", path.display()));
    };
    let await_python = |version: &str| {
        let wanted = first_page.replacen("3.12", version, 1);
        until(&format!("the page of Python {version}"), || {
            let pages = doors.map(|door| request(door, "/").unwrap());
            if pages.iter().all(|page| *page == wanted) { Ok(()) } else { Err(format!("{pages:?}")) }
        });
    };

    apply("3.13", " --wait");
    await_python("3.13");
    machines.say("nginx and the application have new images");

    apply("3.99", "");
    let reason = until("`explain` to name the bad image", || {
        let explained = codeco("explain app/guestbook");
        let reason = explained.lines().find(|line| line.contains("python:3.99") && line.contains("not"));
        reason.map(str::to_owned).ok_or_else(|| explained.clone())
    });
    await_python("3.13");
    machines.say(&format!("the bad image has a reason: {reason}"));
    codeco("rollback app/guestbook --wait");
    await_python("3.13");

    // The tag of the first version now names other bytes, which a rollback must not take.
    machines.bed(&["tag", "library/python:3.13-slim", "3.12-slim"]).unwrap();
    codeco("rollback app/guestbook --to 1 --wait");
    await_python("3.12");
    machines.say("the rollback runs the first bytes");

    for machine in &MACHINES[..2] {
        codeco(&format!("drain edge-1/{machine}"));
        let nodes = ["guestbook/web", "guestbook/app"].map(|service| nodes_of(&machines, service)).concat();
        assert!(nodes.len() == 4 && nodes.iter().all(|node| node != machine), "{nodes:?}");
        codeco(&format!("uncordon edge-1/{machine}"));
        machines.say(&format!("{machine} has been drained"));
    }
    await_python("3.12");

    for (answered, failed) in requests.map(Requests::finish) {
        machines.say(&format!("{answered} requests were answered, and {} failed", failed.len()));
        assert!(answered > 100 && failed.is_empty(), "{failed:#?}");
    }
}
