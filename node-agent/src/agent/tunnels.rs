//! The node's end of [tunnels](codeco_protocol::tunnel): commands in its copies, and connections to their ports.

mod port;

use std::io;
use std::sync::{Arc, Weak};

use codeco_fabric::evidence::{AuditEntry, Poll};
use codeco_fabric::process::{Member, Metric, catalog};
use codeco_fabric::tunnel::{self, OPEN_DEADLINE, Reader, Writer, read_record, write_record};
use codeco_protocol::api::EventType;
use codeco_protocol::ids::Identity;
use codeco_protocol::tunnel::{ALIVE_INTERVAL, Opening, Record, Target};
use futures::FutureExt as _;
use tokio::io::AsyncWriteExt as _;
use tokio::sync::{Semaphore, mpsc};
use tokio::time::timeout;

use super::channels::Carrier;
use super::workloads::Workloads;
use crate::runtime::TunnelEnds;

/// Maximum number of tunnels to a node.
const TUNNELS_MAX: usize = 64;
/// Maximum number of records that wait in each direction.
const QUEUE_LEN: usize = 4;

struct Permits(Semaphore);

impl Default for Permits {
    fn default() -> Self {
        Self(Semaphore::new(TUNNELS_MAX))
    }
}

pub(super) fn metric(member: &Member) -> Metric {
    let open = TUNNELS_MAX - member.shared_state.components.get::<Permits>().0.available_permits();
    catalog::TUNNELS.value(u32::try_from(open).unwrap_or(u32::MAX).into())
}

/// Has this node serve tunnels.
pub(super) fn offer(workloads: &Arc<Workloads>, carrier: &Arc<Carrier>) {
    // Both hold the member, which must not hold them in turn.
    let node = Node { workloads: Arc::downgrade(workloads), carrier: Arc::downgrade(carrier) };
    tunnel::set_server(&workloads.member.shared_state, move |from, reader, writer| {
        node.clone().serve(from, reader, writer).boxed()
    });
}

#[derive(Clone)]
struct Node {
    workloads: Weak<Workloads>,
    carrier: Weak<Carrier>,
}

impl Node {
    /// Serves one tunnel until its client closes it. That drops the work, which ends its command or connection.
    async fn serve(self, from: Identity, mut reader: Reader, writer: Writer) {
        let Ok(Ok(Some(Record::Open(opening)))) = timeout(OPEN_DEADLINE, read_record(&mut reader)).await
        else {
            return;
        };
        let (to_work, inbound) = mpsc::channel(QUEUE_LEN);
        let (outbound, from_work) = mpsc::channel(QUEUE_LEN);
        let receive = async {
            while let Ok(Some(record)) = read_record(&mut reader).await {
                // Input that comes after the work has ended is discarded.
                let _ = to_work.send(record).await;
            }
        };
        let work = async move {
            let ended = self.reach(&from, *opening, TunnelEnds { inbound, outbound: outbound.clone() }).await;
            // A failure means that the stream is gone.
            let _ = outbound.send(ended.map_or_else(Record::Failure, Record::Exit)).await;
            Ok::<(), io::Error>(())
        };
        tokio::select! {
            () = receive => {}
            Err(_) = futures::future::try_join(work, send(from_work, writer)) => {}
        }
    }

    /// Does the work of a tunnel, and returns its exit code.
    async fn reach(&self, from: &Identity, opening: Opening, ends: TunnelEnds) -> Result<u8, String> {
        let (workloads, carrier) =
            self.workloads.upgrade().zip(self.carrier.upgrade()).ok_or("the agent is stopping")?;
        audit(&workloads.member, from, &opening);
        let Opening { replica, target } = opening;
        let permits = workloads.member.shared_state.components.get::<Permits>();
        let _permit = permits.0.try_acquire().map_err(|_| {
            format!("{TUNNELS_MAX} commands and forwarded connections are already open on the replica's node")
        })?;
        let list = workloads.runtime.list().await.map_err(|error| error.to_string())?;
        let copy = list.into_iter().find(|copy| copy.workload.replica == replica);
        let copy = copy.ok_or_else(|| format!("{replica} does not run on this node"))?;
        let record =
            |reason, message| workloads.member.record_about(&replica, EventType::Normal, reason, message);
        match target {
            Target::Check => ends.opened().await.map(|()| 0),
            Target::Command(command) => {
                record("Exec", "an operator runs a command in it".to_owned());
                workloads.runtime.run_command(&copy, &command, ends).await
            }
            Target::Port(number) => {
                record("PortForward", format!("an operator connects to its port {number}"));
                match port::connect(&carrier, &copy, number).await {
                    Ok(socket) => {
                        ends.opened().await?;
                        port::carry(socket, ends).await.map(|()| 0)
                    }
                    Err(why) => match workloads.runtime.carry_to_loopback(&copy, number, ends).await {
                        Some(carried) => {
                            carried.map(|()| 0).map_err(|too| format!("{why}; on its loopback: {too}"))
                        }
                        None => Err(why),
                    },
                }
            }
        }
    }
}

/// Records a hub's order in the node's audit trail. The requests to the node's own API are there already.
fn audit(member: &Member, from: &Identity, Opening { replica, target }: &Opening) {
    // The arguments of a command are left out, because they may hold a password.
    let (order, detail) = match target {
        Target::Command(command) => {
            ("exec", format!("program {:.200}", command.command.first().map_or("", String::as_str)))
        }
        Target::Port(number) => ("port-forward", format!("port {number}")),
        Target::Check => return,
    };
    if *from == member.shared_state.own {
        return;
    }
    let now = member.shared_state.transport.clock().now();
    let entry = AuditEntry {
        objects: vec![format!("replica/{}", member.replica_name(replica)), detail],
        allowed: true,
        status: Some(200),
        ..AuditEntry::of_member(now, member.full_name(), from, order)
    };
    let is_change = matches!(target, Target::Command(_));
    // A client may connect many times a second, and would push all else out of the trail.
    let poll =
        Poll { name: None, sender: from.to_string(), source: entry.objects.join(" "), is_answered: true };
    if is_change || !member.audit.is_repeat(poll, now) {
        member.audit.record(&entry, is_change);
    }
}

/// Sends the records of the work, and signs of life between them.
async fn send(mut records: mpsc::Receiver<Record>, mut writer: Writer) -> io::Result<()> {
    while let Some(record) = timeout(ALIVE_INTERVAL, records.recv()).await.unwrap_or(Some(Record::Alive)) {
        write_record(&mut writer, &record).await?;
    }
    writer.shutdown().await
}
