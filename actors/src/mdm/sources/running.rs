//! Runs the connectors of one actor, and restarts each by itself.
//!
//! Supervisors have fixed children, and one that gives a child up makes its process unready. Classes come and go,
//! and a wrong one must not take its node out of service. So an actor restarts its connectors itself.

use std::any::Any;
use std::collections::BTreeMap;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use codeco_fabric::clock::boot_now;
use codeco_protocol::backoff::Backoff;
use codeco_protocol::sources::SourceClass;
use codeco_protocol::units::Micros;
use futures::future::{AbortHandle, BoxFuture, abortable};
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};

use super::OwnSources;
use super::book::Assignment;
use super::connectors::Kind;
use super::job::Reporter;
use super::moment::Moment;

/// The delay before a restart.
const BACKOFF: Backoff = Backoff { first: Micros::from_millis(100), max: Micros::from_secs(30) };
/// A connector that has run for this long starts again with the shortest delay.
const STEADY_AFTER: Micros = Micros::from_secs(60);

/// Starts the connector of a class.
pub(super) type Connect =
    Arc<dyn Fn(SourceClass, Reporter) -> BoxFuture<'static, Result<(), String>> + Send + Sync>;

/// Keeps a connector running for each class of `kind` that the node looks for.
pub(super) async fn run(own: Arc<OwnSources>, kind: Kind, connect: Connect) {
    let mut assignments = own.assignments.subscribe();
    let mut running: BTreeMap<u64, AbortHandle> = BTreeMap::new();
    let mut connectors = FuturesUnordered::new();
    loop {
        let mut wanted = assignments.borrow_and_update().clone();
        wanted.retain(|assignment| Kind::of(&assignment.class.connector) == kind);
        let mut earlier = std::mem::take(&mut running);
        for assignment in wanted {
            let number = assignment.number;
            let handle = earlier.remove(&number).unwrap_or_else(|| {
                let (connector, handle) =
                    abortable(keep_up(Arc::clone(&own), assignment, Arc::clone(&connect)));
                connectors.push(connector);
                handle
            });
            running.insert(number, handle);
        }
        earlier.values().for_each(AbortHandle::abort);
        tokio::select! {
            _ = assignments.changed() => {}
            Some(_) = connectors.next() => {}
        }
    }
}

async fn keep_up(own: Arc<OwnSources>, assignment: Assignment, connect: Connect) {
    let mut delay = Micros::ZERO;
    loop {
        let began = boot_now();
        run_once(&own, &assignment, &connect).await;
        delay = BACKOFF.after(if boot_now().since(began) < STEADY_AFTER { delay } else { Micros::ZERO });
        tokio::time::sleep(delay.to_duration()).await;
    }
}

/// Runs a connector until it fails. Its class is blind afterwards, also if this future is dropped.
async fn run_once(own: &Arc<OwnSources>, assignment: &Assignment, connect: &Connect) {
    let run = own.book.lock().begin(assignment);
    let mut failure = scopeguard::guard(None, |failure| {
        own.book.lock().handle_end(Moment::now(), &run, failure);
        own.news.notify_one();
    });
    let reporter = {
        let own = Arc::clone(own);
        let run = run.clone();
        Reporter::new(move |report| {
            if own.book.lock().handle_report(Moment::now(), &run, report) {
                own.news.notify_one();
            }
        })
    };
    let connector = AssertUnwindSafe(async { connect(assignment.class.clone(), reporter).await });
    let end = connector.catch_unwind().await;
    *failure = Some(match end {
        Ok(Ok(())) => "its connector has ended".to_owned(),
        Ok(Err(error)) => error,
        Err(panic) => format!("its connector has crashed: {}", panic_text(&*panic)),
    });
}

fn panic_text(panic: &(dyn Any + Send)) -> &str {
    panic.downcast_ref::<String>().map(String::as_str).or_else(|| panic.downcast_ref().copied()).unwrap_or("")
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};

    use codeco_protocol::sources::ClassReport;

    use super::*;
    use crate::mdm::sources::choice::Choice;
    use crate::mdm::sources::samples::{at, class, finding, states};

    const NAMES: [&str; 4] = ["crashes", "fails", "returns", "works"];

    async fn connector(name: String, reporter: Reporter, is_mended: Arc<AtomicBool>) -> Result<(), String> {
        reporter.report(finding([1]));
        match name.as_str() {
            _ if is_mended.load(Ordering::Relaxed) => {}
            "crashes" => panic!("on purpose"),
            "fails" => return Err("no way".to_owned()),
            "returns" => return Ok(()),
            _ => {}
        }
        std::future::pending().await
    }

    /// Waits until the classes have these states. `seconds` is the book's time, which outruns its rate limit.
    async fn until(own: &OwnSources, seconds: &mut u64, expected: [&str; 4]) -> Vec<ClassReport> {
        loop {
            own.news.notified().await;
            *seconds += 10;
            let Some(fact) = own.book.lock().poll_fact(at(*seconds).boot) else { continue };
            if fact.classes.values().map(states).eq(expected) {
                return fact.classes.into_values().collect();
            }
        }
    }

    #[tokio::test]
    async fn connector_that_crashes_fails_or_returns_blinds_only_its_class_until_it_works() {
        let own = Arc::new(OwnSources::default());
        let choices = NAMES.map(|name| Choice { class: class(name), awaits_cluster: false });
        own.book.lock().choose(at(0), choices.into());
        own.assignments.send_replace(own.book.lock().assignments());
        let is_mended = Arc::new(AtomicBool::new(false));
        let flag = Arc::clone(&is_mended);
        let connect: Connect =
            Arc::new(move |class, reporter| connector(class.name, reporter, Arc::clone(&flag)).boxed());
        let mut seconds = 0;
        let story = async {
            let reports = until(&own, &mut seconds, ["1:Unknown", "1:Unknown", "1:Unknown", "1:Fresh"]).await;
            let problems: Vec<&str> = reports.iter().map(|report| report.problem.as_str()).collect();
            assert_eq!(
                problems,
                ["its connector has crashed: on purpose", "no way", "its connector has ended", ""]
            );
            is_mended.store(true, Ordering::Relaxed);
            until(&own, &mut seconds, ["1:Fresh"; 4]).await;
        };
        tokio::select! {
            () = run(Arc::clone(&own), Kind::Folder, connect) => unreachable!("the actor does not end"),
            () = story => {}
        }
        // The actor is dropped, as at its restart.
        until(&own, &mut seconds, ["1:Unknown"; 4]).await;
    }
}
