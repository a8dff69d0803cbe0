//! Measures the bandwidth to another node with short trains of datagrams, which the slowest link spreads out.
//! Other traffic spreads them further, so the result lies between what is left and the link's capacity
//! (Dovrolis, Ramanathan and Moore, «What do packet dispersion techniques measure?», INFOCOM 2001).

use std::sync::Arc;
use std::time::{Duration, Instant};

use codeco_fabric::supervision::spawn_bounded;
use codeco_protocol::api::BandwidthView;
use codeco_protocol::channels::{Agent, Answer, Host, Opening, Serving};
use codeco_protocol::ids::MemberId;
use codeco_protocol::units::{BitsPerSecond, Bytes};
use codeco_transport::{read_frame, write_frame};
use tokio::time::{sleep, timeout};

use super::line::Line;
use super::{Channels, Dial};

/// Number of trains in each direction. The first only finds the length of the others.
const TRAINS: usize = 8;
/// Bounds of a train's number of datagrams. The longest fits Linux's default send buffer.
const TRAIN_LENGTH: (u8, u8) = (4, 64);
/// Bytes of each datagram.
const DATAGRAM_BYTES: u64 = 1_200;
/// Time in milliseconds for which a train may fill the link.
const TRAIN_MS: u64 = 40;
/// Pause before each train, in which the queues empty and a slow link's token bucket has little time to fill.
const PAUSE: Duration = Duration::from_millis(60);
/// Deadline of a measurement.
const DEADLINE: Duration = Duration::from_secs(25);
/// Time for which a result waits to be fetched. No other measurement begins meanwhile.
const RESULT_LIFE: Duration = Duration::from_secs(5);

/// The latest measurement of this node.
#[derive(Debug)]
pub(super) struct Measurement {
    peer: MemberId,
    result: Option<(Instant, Result<BandwidthView, String>)>,
}

pub(super) fn answer_train(line: &Line, count: u8) -> Answer {
    let rate = line.trunk.take_train();
    line.trunk.send_train(count.min(TRAIN_LENGTH.1).into());
    Answer::Train(rate)
}

fn median(rates: &[Option<BitsPerSecond>]) -> Option<BitsPerSecond> {
    let mut rates: Vec<_> = rates.iter().flatten().copied().collect();
    rates.sort_unstable();
    rates.get(rates.len() / 2).copied()
}

fn train_length(rates: &[Option<BitsPerSecond>]) -> u8 {
    let datagrams = median(rates).map_or(0, |rate| rate.0 / 8_000 * TRAIN_MS / DATAGRAM_BYTES);
    u8::try_from(datagrams).unwrap_or(u8::MAX).clamp(TRAIN_LENGTH.0, TRAIN_LENGTH.1)
}

impl Channels {
    /// Begins to measure the way to `agent`, unless a measurement is under way. Returns `None` until it has ended.
    ///
    /// # Errors
    /// The reason why it has failed.
    pub fn measure(self: &Arc<Self>, agent: Agent) -> Result<Option<BandwidthView>, String> {
        let peer = agent.identity.id;
        let mut latest = self.measurement.lock();
        match latest.take_if(|it| {
            it.result.as_ref().is_some_and(|(at, _)| it.peer == peer || at.elapsed() >= RESULT_LIFE)
        }) {
            Some(Measurement { result: Some((at, result)), .. }) if at.elapsed() < RESULT_LIFE => {
                return result.map(Some);
            }
            _ if latest.is_some() => return Ok(None),
            _ => *latest = Some(Measurement { peer, result: None }),
        }
        let channels = Arc::clone(self);
        spawn_bounded(2 * DEADLINE, async move {
            let result = timeout(DEADLINE, channels.send_trains(&agent)).await;
            let result = result.unwrap_or_else(|_| Err("it did not answer in time".to_owned()));
            let done = Measurement { peer, result: Some((Instant::now(), result)) };
            *channels.measurement.lock() = Some(done);
        });
        Ok(None)
    }

    async fn send_trains(self: &Arc<Self>, agent: &Agent) -> Result<BandwidthView, String> {
        let line = loop {
            match self.line_to(agent, None) {
                Dial::Done(line) if line.trunk.status().current.is_some() => break line,
                Dial::Done(line) if line.is_down() => return Err("it does not answer".to_owned()),
                Dial::Failed(why) => return Err(why),
                Dial::Done(_) | Dial::Pending => sleep(PAUSE).await,
            }
        };
        let _flow = line.enter(None);
        // The other end needs a round of pings to choose its path.
        sleep(4 * PAUSE).await;
        let (mut forward, mut backward, mut spent) = (Vec::new(), Vec::new(), 0);
        for _ in 0..TRAINS {
            sleep(PAUSE).await;
            let (there, back) = (train_length(&forward), train_length(&backward));
            spent += (u64::from(there) + u64::from(back)) * DATAGRAM_BYTES;
            let (mut send, mut receive) = line.trunk.quic().open_bi().await.map_err(|e| e.to_string())?;
            line.trunk.send_train(there.into());
            write_frame(&mut send, &Opening::Train(back), DEADLINE).await.map_err(|e| e.to_string())?;
            let Answer::Train(rate) = read_frame(&mut receive, DEADLINE).await.map_err(|e| e.to_string())?
            else {
                return Err("it gave the answer to another request".to_owned());
            };
            forward.push(rate);
            backward.push(line.trunk.take_train());
        }
        Ok(BandwidthView {
            from: self.member.full_name(),
            to: self.receiver_view(&Host { agent: agent.clone(), serving: Serving::Ready }, None),
            forward: median(&forward[1..]),
            backward: median(&backward[1..]),
            spent: Bytes(spent),
        })
    }
}
