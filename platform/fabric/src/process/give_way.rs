//! Work that gives way to the rest of the process, such as a long list for a client.
//!
//! A member has one thread for its network and its actors. quinn reads datagrams for 50 µs in each of its turns
//! (`RECV_TIME_BOUND` in its `lib.rs`), so between turns of 50 ms it falls behind, and the member takes its peers for dead.

use std::future::poll_fn;
use std::pin::pin;
use std::time::Duration;

use codeco_protocol::units::Micros;
use tokio::sync::Mutex;

use crate::clock::boot_now;

/// Time for which work may hold the thread without giving way afterwards.
const HOLD_FREE: Micros = Micros::from_millis(2);
/// Time that other tasks get, in lengths of the time for which the work has held the thread.
const SHARE_OF_OTHERS: u64 = 3;
/// A yield that returns sooner has found no other work.
const IDLE_YIELD: Micros = Micros(200);
/// Number of such yields in a row that show an idle thread. One is not enough: tokio may resume a task ahead of those
/// that the network has just woken.
const IDLE_YIELDS: u32 = 2;
/// Longest delay of a result.
const DELAY_MAX: Duration = Duration::from_secs(3);

/// The turns in which pieces of work give way. They do so one after the other, so that together they leave the same
/// share of the thread as one alone.
#[derive(Debug, Default)]
pub struct GiveWay(Mutex<()>);

impl GiveWay {
    /// Runs `work`. If that has held the thread for long, the result waits while other tasks catch up. On an idle
    /// thread it does not wait.
    pub async fn after<T>(&self, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        let mut held = Micros::ZERO;
        let result = poll_fn(|context| {
            let began = boot_now();
            let poll = work.as_mut().poll(context);
            held = held.saturating_add(boot_now().since(began));
            poll
        })
        .await;
        if let Some(debt) = Debt::after(held) {
            let _ = tokio::time::timeout(DELAY_MAX, self.pay(debt)).await;
        }
        result
    }

    async fn pay(&self, mut debt: Debt) {
        let _turn = self.0.lock().await;
        while !debt.is_paid() {
            let began = boot_now();
            tokio::task::yield_now().await;
            debt.note_yield(boot_now().since(began));
        }
    }
}

/// The time that work still owes to other tasks.
#[derive(Debug)]
struct Debt {
    left: Micros,
    idle_yields: u32,
}

impl Debt {
    fn after(held: Micros) -> Option<Self> {
        let left = Micros(held.0.saturating_mul(SHARE_OF_OTHERS));
        (held > HOLD_FREE).then_some(Self { left, idle_yields: 0 })
    }

    fn note_yield(&mut self, length: Micros) {
        self.left = self.left.saturating_sub(length);
        self.idle_yields = if length < IDLE_YIELD { self.idle_yields + 1 } else { 0 };
    }

    fn is_paid(&self) -> bool {
        self.left == Micros::ZERO || self.idle_yields >= IDLE_YIELDS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the number of yields after work of `held_ms`, if they last for these microseconds in turn.
    fn yields(held_ms: u64, lengths: &[u64]) -> usize {
        let Some(mut debt) = Debt::after(Micros::from_millis(held_ms)) else { return 0 };
        let is_last = |length: &u64| {
            debt.note_yield(Micros(*length));
            debt.is_paid()
        };
        1 + lengths.iter().cycle().position(is_last).unwrap()
    }

    #[test]
    fn long_work_gives_way_until_others_are_idle_or_have_had_their_share() {
        assert_eq!(yields(1, &[1_000]), 0);
        assert_eq!(yields(50, &[10]), 2);
        assert_eq!(yields(50, &[1_000]), 150);
        assert_eq!(yields(50, &[0, 1_000]), 300);
    }

    fn hold_thread(span: Micros) {
        let began = boot_now();
        while boot_now().since(began) < span {}
    }

    #[tokio::test]
    async fn pieces_of_work_give_way_to_a_busy_task_one_after_the_other() {
        let busy = tokio::spawn(async {
            loop {
                hold_thread(Micros::from_millis(1));
                tokio::task::yield_now().await;
            }
        });
        let (turns, held, began) = (GiveWay::default(), Micros::from_millis(10), boot_now());
        let piece = || turns.after(async { hold_thread(held) });
        tokio::join!(piece(), piece(), piece());
        busy.abort();
        assert!(boot_now().since(began).0 >= 3 * SHARE_OF_OTHERS * held.0);
    }
}
