//! The example for OPC UA, between two real servers and two nodes that each reach one.

use std::net::SocketAddr;

use codeco_console::local::free_address;
use codeco_protocol::api::SourceStatus::{Fresh, Stale};
use codeco_tests::{Fleet, FleetShape, Lease, folder, host, with_asyncua};

use super::{apply, await_reader, await_source};
use crate::stage::workspace;

pub(super) fn example_for_opc_ua_makes_a_reader_run_and_follow() {
    let outside = folder("opcua-").unwrap();
    let features = ["a", "b"].map(|node| outside.path().join(node));
    let ip = host();
    let urls = [(); 2].map(|()| format!("opc.tcp://{}", SocketAddr::new(ip, free_address().unwrap().port())));
    let start_server = |index: usize| {
        let arguments = format!("{} urn:example:plc-{index}", urls[index]);
        let log = outside.path().join(format!("server-{index}.log"));
        with_asyncua(&workspace("tests/asyncua/server.py"), &arguments, &log)
    };
    let first_server = start_server(0);
    let _finders = [0, 1].map(|index| {
        std::fs::create_dir(&features[index]).unwrap();
        let folder = features[index].display();
        let arguments =
            format!("--folder {folder} --class plc --variable ns=1;s=Pressure --period 1 {}", urls[index]);
        let log = outside.path().join(format!("finder-{index}.log"));
        with_asyncua(&workspace("deploy/examples/opcua/opcua_sources.py"), &arguments, &log)
    });
    let fleet =
        Fleet::start_placed(FleetShape { clusters: 1, nodes: 2, lease: Lease::Long }, false, |local| {
            for (agent, folder) in features.iter().enumerate() {
                local.add_agent_args(agent, ["--features-dir".as_ref(), folder.as_os_str()]);
            }
        })
        .unwrap();
    let site = fleet.local.agents()[0].cluster.clone();

    let example = std::fs::read_to_string(workspace("deploy/examples/opcua/reader.yaml")).unwrap();
    assert!(example.contains("  period: 10s\n"));
    apply(&fleet, &example.replace("  period: 10s\n", "  period: 1s\n  staleAfter: 6s\n  settle: 1s\n"));
    let first = await_reader(&fleet, &format!("urn:example:plc-0 at {}", urls[0]));

    let _second_server = start_server(1);
    await_source(&fleet, &site, "plc/urn:example:plc-1", Fresh);
    drop(first_server);
    await_source(&fleet, &site, "plc/urn:example:plc-0", Stale);
    let second = await_reader(&fleet, &format!("urn:example:plc-1 at {}", urls[1]));
    assert_ne!(second.node, first.node);
}
