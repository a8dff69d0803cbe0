//! The half of a UDP flow at the receiver's agent. It reports its losses to the other half, and asks that to end
//! the flow, so that no datagram is on its way to a flow that is gone.

use std::time::Duration;

use codeco_protocol::api::LossReason;
use codeco_protocol::channels::Notice;
use futures::future::OptionFuture;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until, timeout};

use super::super::room::{Party, Place};
use super::delivery::{Delivery, Sight, Target as _, reason_of};
use super::link::{Broken, Link, Reader, Record, Writer};
use super::receiver_end::ReceiverEnd;
use super::{CLOSE_DEADLINE, awaits_answer};

/// Interval between looks at the receiver. The flow to one that is gone ends, so that the next datagram finds another.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);
/// Time for which one look at the receiver serves a run of its answers.
const LOOK_LIFE: Duration = Duration::from_millis(1);
/// Maximum number of losses that wait to be reported.
const LOSSES_QUEUED_MAX: usize = 32;

/// Carries datagrams until the flow ends. A flow within one node has its `place` at the sender's half.
pub(super) async fn run(mut end: ReceiverEnd, place: Option<&Place>, link: Link<'_>) -> Result<(), Broken> {
    let Link { mut writer, mut reader, .. } = link;
    let (lost, losses) = mpsc::channel(LOSSES_QUEUED_MAX);
    if end.has_choice() {
        let first = timeout(CLOSE_DEADLINE, reader.read()).await.map_err(|_| Broken)??;
        let Some(Record::Datagram(first)) = first else { return Err(Broken) };
        if let Err(error) = end.search(&first).await {
            lost.send(reason_of(&error)).await.map_err(|_| Broken)?;
        }
    }
    let mut answers =
        Answers { end: &end, place, writer: &mut writer, close_by: None, has_answered: false, dropped: 0 };
    tokio::try_join!(deliver_all(&end, place, &mut reader, lost), answers.send_all(losses))?;
    writer.finish().await;
    writer.settle();
    Ok(())
}

async fn deliver_all(
    end: &ReceiverEnd,
    place: Option<&Place>,
    reader: &mut Reader<'_>,
    lost: mpsc::Sender<LossReason>,
) -> Result<(), Broken> {
    let mut delivery = Delivery::new();
    while let Some(record) = reader.read().await? {
        let Record::Datagram(payload) = record else { return Err(Broken) };
        if let Some(place) = place {
            place.touch(Party::Sender);
        }
        if let Err(reason) = delivery.deliver(end, &payload).await {
            lost.send(reason).await.map_err(|_| Broken)?;
        }
    }
    match end.take_error() {
        Some(error) => lost.send(reason_of(&error)).await.map_err(|_| Broken),
        None => Ok(()),
    }
}

/// All that goes back to the sender's half.
struct Answers<'a, 'link> {
    end: &'a ReceiverEnd,
    place: Option<&'a Place>,
    writer: &'a mut Writer<'link>,
    /// The time by which the other half must have finished, once it was asked to.
    close_by: Option<Instant>,
    /// True if an answer has come since the dropped ones were last counted.
    has_answered: bool,
    /// The dropped answers that are reported.
    dropped: u32,
}

impl Answers<'_, '_> {
    /// Returns when the sender's last datagram is delivered, which closes `losses`.
    async fn send_all(&mut self, mut losses: mpsc::Receiver<LossReason>) -> Result<(), Broken> {
        let mut next_look = Instant::now() + LOOK_INTERVAL;
        let mut trusted_until = Instant::now();
        let mut is_displaced = false;
        loop {
            let displaced = OptionFuture::from(self.place.map(Place::displaced));
            tokio::select! {
                loss = losses.recv() => match loss {
                    Some(reason) => self.report(reason).await?,
                    None => break,
                },
                answer = self.end.receive() => match answer {
                    Ok(payload) => {
                        if Instant::now() >= trusted_until {
                            // The program that has taken the receiver's port must not answer in its name.
                            if self.end.look().await == Sight::Replaced {
                                self.close().await?;
                                continue;
                            }
                            trusted_until = Instant::now() + LOOK_LIFE;
                        }
                        if let Some(place) = self.place {
                            place.touch(Party::Receiver);
                        }
                        self.has_answered = true;
                        self.writer.write(Record::Datagram(payload)).await?;
                    }
                    Err(error) => self.report(reason_of(&error)).await?,
                },
                Some(()) = displaced => {
                    is_displaced = true;
                    self.close().await?;
                }
                () = sleep_until(next_look) => {
                    next_look = Instant::now() + LOOK_INTERVAL;
                    self.look().await?;
                }
            }
        }
        if is_displaced && self.place.is_some_and(awaits_answer) {
            self.tell(Notice::Displaced).await?;
        }
        self.report_dropped_answers().await
    }

    async fn look(&mut self) -> Result<(), Broken> {
        if self.close_by.is_some_and(|deadline| Instant::now() >= deadline) {
            return Err(Broken);
        }
        if matches!(self.end.look().await, Sight::Closed | Sight::Replaced) {
            self.close().await?;
        }
        self.report_dropped_answers().await
    }

    async fn report(&mut self, reason: LossReason) -> Result<(), Broken> {
        self.tell(Notice::Undelivered(reason)).await?;
        if matches!(reason, LossReason::SocketClosed | LossReason::Unreachable) {
            self.close().await?;
        }
        Ok(())
    }

    async fn report_dropped_answers(&mut self) -> Result<(), Broken> {
        if !std::mem::take(&mut self.has_answered) {
            return Ok(());
        }
        let dropped = self.end.answers_dropped().unwrap_or(self.dropped);
        while self.dropped < dropped {
            let count = u16::try_from(dropped - self.dropped).unwrap_or(u16::MAX);
            self.dropped += u32::from(count);
            self.tell(Notice::AnswersDropped(count)).await?;
        }
        Ok(())
    }

    async fn close(&mut self) -> Result<(), Broken> {
        if self.close_by.is_some() {
            return Ok(());
        }
        self.close_by = Some(Instant::now() + CLOSE_DEADLINE);
        self.tell(Notice::Closing).await
    }

    async fn tell(&mut self, notice: Notice) -> Result<(), Broken> {
        timeout(CLOSE_DEADLINE, self.writer.write(Record::Notice(notice))).await.map_err(|_| Broken)?
    }
}
