//! Fuzz targets for the traffic of channels, and for ALTO's requests.

/// The messages of agents about channels, and the datagrams of trunks.
pub(crate) mod wire_channels {
    use codeco_protocol::channels::{
        Answer, Datagram, FlowKind, FlowRequest, HostList, Opening, Part, Record, RecordHead, Records,
        ServiceKey, Subscription,
    };
    use codeco_protocol::services::{Address, HostName};

    use crate::input::{read, seeds_of};

    pub(crate) fn run(data: &[u8]) {
        let _ =
            (read::<Opening>(data), read::<Answer>(data), read::<Subscription>(data), read::<HostList>(data));
        let _ = codeco_transport::hostile::trunk_datagrams(data);
        if let Some(head) = data.first_chunk().copied().and_then(RecordHead::read) {
            assert_eq!(RecordHead::read(head.write()), Some(head));
        }
        let mut records = Records::default();
        for mut piece in data.chunks(7) {
            while let Some(record) = records.take(&mut piece) {
                assert_ne!(record, Record::Data(&[]), "a piece of data is never empty");
            }
            assert!(piece.is_empty(), "each byte is used");
        }
        if let Some(datagram) = Datagram::read(data) {
            assert_eq!(datagram.write(), data, "a datagram has one encoding");
        }
    }

    pub(crate) fn seeds() -> Vec<Vec<u8>> {
        let key = || {
            Some(ServiceKey {
                namespace: "a".parse().ok()?,
                app: "b".parse().ok()?,
                service: "c".parse().ok()?,
            })
        };
        let Some(key) = key() else { return Vec::new() };
        let request = FlowRequest {
            kind: FlowKind::Udp,
            from: key.clone(),
            to: key.clone(),
            port: 80,
            rate: None,
            address: None,
        };
        let host = HostName { service: key.service.clone(), replica: Some((key.service.clone(), 1)) };
        let address = Address { host, kind: FlowKind::Udp, port: 80 };
        let part = Datagram::Part(Part { flow: 1, number: 2, index: 0, count: 2 }, b"payload");
        // The size of a batch's datagrams, then two packets of one trunk.
        let batch = [&[16][..], &b"\x08trunk0123456789".repeat(2)].concat();
        let messages = [
            seeds_of(&Opening::StatedFlow(request.clone(), Default::default())),
            seeds_of(&Opening::FlowOfRecords(request.clone(), None)),
            seeds_of(&Opening::ServiceFlow(request.clone(), address, Default::default())),
            seeds_of(&Opening::Flow(request)),
            seeds_of(&Answer::AcceptedBy(Default::default())),
            seeds_of(&Answer::Refused("no".to_owned())),
            seeds_of(&Subscription([key.clone()].into())),
            seeds_of(&HostList(key, Vec::new())),
            vec![part.write(), batch],
        ];
        messages.concat()
    }
}

/// A request for an update stream, which holds requests for all other resources.
pub(crate) mod alto_requests {
    use codeco_api::alto::{History, Network, Node, UpdateStream, parse};
    use codeco_protocol::ids::MemberId;
    use codeco_protocol::units::WallTime;

    pub(crate) fn run(data: &[u8]) {
        let client = [10, 0, 0, 1].into();
        let node = Node {
            id: MemberId(1),
            pid: "a".to_owned(),
            address: Some(client),
            prefixes: Vec::new(),
            point: None,
        };
        let network = Network::new(WallTime(0), &[node], [].into(), History::default());
        let _ = parse(data).and_then(|request| UpdateStream::open(&network, &request, client));
    }

    pub(crate) fn seeds() -> Vec<Vec<u8>> {
        let cost = r#""cost-type":{"cost-mode":"numerical","cost-metric":"delay-rt"}"#;
        let inputs = [
            ("filtered-network-map", r#""pids":["a"],"address-types":["ipv4"]"#.to_owned()),
            ("filtered-cost-map", format!(r#"{cost},"constraints":["le 1e3"],"pids":{{"srcs":["a"]}}"#)),
            (
                "endpoint-costs",
                format!(r#"{cost},"calendared":[true],"endpoints":{{"dsts":["ipv4:10.0.0.1"]}}"#),
            ),
            (
                "endpoint-properties",
                r#""properties":["network-map.pid"],"endpoints":["ipv6:::1"]"#.to_owned(),
            ),
        ];
        inputs
            .map(|(id, input)| {
                format!(r#"{{"add":{{"x":{{"resource-id":"{id}","input":{{{input}}}}}}}}}"#).into()
            })
            .into()
    }
}
