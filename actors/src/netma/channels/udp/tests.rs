//! Flows between real sockets on loopback, with both halves in one task.

use std::net::IpAddr;

use async_trait::async_trait;
use codeco_protocol::channels::ServiceKey;
use parking_lot::Mutex;
use tokio::net::UdpSocket;
use tokio::sync::watch;

use super::super::Receivers;
use super::super::room::Room;
use super::*;

/// A node on which no new socket is the receiver's.
#[derive(Clone, Copy)]
enum Node {
    Processes,
    Pods,
}

#[async_trait]
impl Receivers for Node {
    fn addresses(&self, _: &FlowRequest) -> Result<Vec<SocketAddr>, String> {
        Ok(Vec::new())
    }

    async fn own_addresses(
        &self,
        _: &FlowRequest,
        _: &BTreeSet<CopyBound>,
    ) -> Result<Vec<SocketAddr>, String> {
        Err("another program of the node holds it".to_owned())
    }

    fn pod_check(&self, _: &ServiceKey, _: IpAddr) -> Option<PodCheck> {
        match self {
            Self::Processes => None,
            Self::Pods => Some(Box::new(|| true)),
        }
    }

    fn bounds(&self, _: &ServiceKey) -> BTreeSet<CopyBound> {
        BTreeSet::new()
    }

    fn subscribe_new_copies(&self) -> watch::Receiver<()> {
        watch::channel(()).1
    }
}

async fn socket() -> UdpSocket {
    UdpSocket::bind("127.0.0.1:0").await.unwrap()
}

fn address(socket: &UdpSocket) -> SocketAddr {
    socket.local_addr().unwrap()
}

async fn receive(socket: &UdpSocket) -> (Vec<u8>, SocketAddr) {
    let mut payload = Vec::with_capacity(PAYLOAD_LEN_MAX);
    let (_, from) = socket.recv_buf_from(&mut payload).await.unwrap();
    (payload, from)
}

/// Empties a socket, and returns the number of its datagrams.
fn drain(socket: UdpSocket) -> u64 {
    let socket = socket.into_std().unwrap();
    std::iter::from_fn(|| socket.recv(&mut [0; 8]).ok()).count() as u64
}

/// Closes a socket, and opens another with its port. A process that another test starts may hold the first for a moment.
async fn replace(socket: UdpSocket) -> UdpSocket {
    let at = address(&socket);
    drop(socket);
    loop {
        match UdpSocket::bind(at).await {
            Ok(successor) => return successor,
            Err(_) => tokio::task::yield_now().await,
        }
    }
}

struct Bench {
    _entrance: Arc<UdpSocket>,
    end: SenderEnd,
    shared: Shared,
    losses: Mutex<Vec<Loss>>,
}

impl Bench {
    async fn of(sender: &UdpSocket) -> Self {
        let entrance = Arc::new(socket().await);
        let shared = Shared::default();
        let end = SenderEnd {
            entrance: Arc::downgrade(&entrance),
            local: address(&entrance),
            peer: address(sender),
            witness: Witness::Socket(find_socket(address(&entrance), address(sender)).unwrap().inode),
            backlog: Backlog::new(Arc::clone(&shared.backlog_budget)),
        };
        Self { _entrance: entrance, end, shared, losses: Mutex::default() }
    }

    fn send(&self, payload: &[u8]) {
        assert_eq!(self.end.backlog.offer(payload), Offered::Queued);
    }

    /// Runs a flow beside the `programs`, and ends it after them.
    async fn run(&self, node: Node, addresses: &[SocketAddr], programs: impl Future<Output = ()>) {
        let service = ServiceKey {
            namespace: "plant".parse().unwrap(),
            app: "line".parse().unwrap(),
            service: "dns".parse().unwrap(),
        };
        let request = FlowRequest {
            kind: FlowKind::Udp,
            from: service.clone(),
            to: service,
            port: 53,
            rate: None,
            address: None,
        };
        let wanted = Wanted { receivers: Arc::new(node), request, bounds: BTreeSet::new() };
        let receiver =
            ReceiverEnd::connect(wanted, Arc::clone(&self.shared.refusals), addresses.to_vec()).unwrap();
        let place = Room::new(8).place().await.unwrap();
        let (volume, inflow) = (Volume::default(), Volume::default());
        let count = |loss: Loss| self.losses.lock().push(loss);
        let programs = async {
            programs.await;
            self.end.backlog.close();
        };
        let both =
            async { tokio::join!(join(&self.end, receiver, &place, [&volume, &inflow], &count), programs) };
        tokio::time::timeout(Duration::from_secs(180), both).await.expect("a datagram is missing");
    }

    fn lost(&self, reason: LossReason) -> u64 {
        let losses = self.losses.lock();
        assert!(losses.iter().all(|loss| loss.reason == reason), "{losses:?}");
        losses.iter().map(|loss| loss.datagrams).sum()
    }
}

#[tokio::test]
async fn burst_of_all_lengths_arrives_in_order_although_it_exceeds_the_sockets() {
    let sender = socket().await;
    let receiver = socket().await;
    let bench = Bench::of(&sender).await;
    let lengths = [0, 1, 1_200, 1_500, 9_000, 65_507].into_iter().cycle().take(240);
    let burst: Vec<Vec<u8>> = (0..=u8::MAX).zip(lengths).map(|(mark, len)| vec![mark; len]).collect();
    burst.iter().for_each(|payload| bench.send(payload));
    let programs = async {
        for expected in &burst {
            let (payload, from) = receive(&receiver).await;
            assert!(payload == *expected, "{} bytes for {}", payload.len(), expected.len());
            receiver.send_to(&payload, from).await.unwrap();
            assert!(receive(&sender).await.0 == *expected);
        }
    };
    bench.run(Node::Processes, &[address(&receiver)], programs).await;
    assert_eq!(*bench.losses.lock(), []);
}

#[tokio::test]
async fn first_datagram_finds_the_address_at_which_the_receiver_listens() {
    for node in [Node::Processes, Node::Pods] {
        let sender = socket().await;
        let receiver = socket().await;
        // A socket that is connected elsewhere keeps its port, and the kernel refuses all others there.
        let deaf = socket().await;
        deaf.connect(address(&sender)).await.unwrap();
        let bench = Bench::of(&sender).await;
        bench.send(b"first");
        bench.send(b"second");
        let programs = async {
            assert_eq!(receive(&receiver).await.0, b"first");
            assert_eq!(receive(&receiver).await.0, b"second");
        };
        bench.run(node, &[address(&deaf), address(&receiver)], programs).await;
        assert_eq!(*bench.losses.lock(), []);
    }
}

#[tokio::test]
async fn program_that_takes_the_senders_port_gets_no_answer() {
    let sender = socket().await;
    let receiver = socket().await;
    let bench = Bench::of(&sender).await;
    bench.send(b"question");
    let stranger = replace(sender).await;
    let programs = async {
        let (_, from) = receive(&receiver).await;
        receiver.send_to(b"answer", from).await.unwrap();
        while bench.losses.lock().is_empty() {
            tokio::task::yield_now().await;
        }
    };
    bench.run(Node::Processes, &[address(&receiver)], programs).await;
    assert_eq!((drain(stranger), bench.lost(LossReason::SocketClosed)), (0, 1));
}

#[tokio::test]
async fn program_that_takes_the_receivers_port_gets_no_datagram() {
    let sender = socket().await;
    let receiver = socket().await;
    let addresses = [address(&receiver)];
    let bench = Bench::of(&sender).await;
    let mut stranger = None;
    let programs = async {
        stranger = Some(replace(receiver).await);
        bench.send(b"secret");
    };
    bench.run(Node::Processes, &addresses, programs).await;
    // The flow may have ended first, and left the datagram for the next.
    let kept = bench.end.backlog.clear();
    assert_eq!((drain(stranger.unwrap()), bench.lost(LossReason::SocketClosed) + kept), (0, 1));
}

#[tokio::test]
async fn each_datagram_that_an_unread_socket_drops_is_counted() {
    let sender = socket().await;
    let receiver = socket().await;
    rustix::net::sockopt::set_socket_recv_buffer_size(&receiver, 8 << 10).unwrap();
    let bench = Bench::of(&sender).await;
    for _ in 0..100 {
        bench.send(&[0; 500]);
    }
    bench.run(Node::Processes, &[address(&receiver)], async {}).await;
    let lost = bench.lost(LossReason::SocketFull);
    assert!(lost > 0);
    assert_eq!(drain(receiver) + lost, 100);
}
