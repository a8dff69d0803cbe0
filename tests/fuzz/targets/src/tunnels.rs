//! Fuzz target for the streams of `exec` and `port-forward`.

/// The records of a tunnel, and the frames of an API server's WebSocket.
pub(crate) mod tunnel_streams {
    use codeco_protocol::ids::{AppUid, ReplicaId};
    use codeco_protocol::tunnel::{Opening, Record, StreamedCommand, Target, TerminalSize};

    pub(crate) fn run(data: &[u8]) {
        for record in codeco_fabric::hostile::tunnel_records(data) {
            assert_eq!(codeco_fabric::hostile::tunnel_records(&record.encode()).len(), 1);
        }
        assert!(codeco_fabric::hostile::websocket_payload_len(data) <= data.len());
    }

    pub(crate) fn seeds() -> Vec<Vec<u8>> {
        let size = TerminalSize { columns: 80, rows: 24 };
        let command =
            StreamedCommand { command: vec!["sh".to_owned()], terminal: Some(size), ..Default::default() };
        let replica = ReplicaId { app: AppUid(7), service: "db".parse().expect("a valid name"), index: 0 };
        let records = [
            Record::Open(Box::new(Opening { replica, target: Target::Command(command) })),
            Record::Data(b"ls\n".to_vec()),
            Record::Resize(size),
            Record::End,
            Record::Exit(3),
        ];
        let frames = b"\x02\x03\x01He\x89\x01!\x80\x7e\x00\x03llo\x88\x00";
        vec![records.iter().flat_map(Record::encode).collect(), frames.to_vec()]
    }
}
