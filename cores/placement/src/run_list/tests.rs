//! Tests of the list of runs. Each copy is the next attempt of one replica.

use codeco_protocol::api::load_manifests;
use codeco_protocol::ids::AppUid;
use codeco_protocol::token::Attempt;

use super::RunEvent::{
    DeadlineExceeded, Exited, Failed, Retried, RetriesListed, Started, Stopped, Succeeded,
};
use super::*;

fn copy(attempt: u64, backoff_limit: Option<u32>) -> Workload {
    let text = "{apiVersion: codeco.he-codeco.eu/v1alpha1, kind: CodecoApp, metadata: {name: a}, spec: \
                {codecoapp-msspec: [{serviceName: s, podspec: {restartPolicy: Never, containers: [{name: c, image: i}]}}]}}";
    let mut service = load_manifests("a.yaml", text).unwrap()[0].resolve(1).unwrap().services.remove(0);
    service.workload.set_backoff_limit(backoff_limit).unwrap();
    Workload {
        replica: ReplicaId { app: AppUid(1), service: service.name, index: 0 },
        token: Token { attempt: Attempt(attempt), ..Token::default() },
        spec: service.workload,
    }
}

/// Plays the events of a copy, and returns what the shell would store.
fn play(list: &mut RunList, copy: &Workload, events: &[RunEvent]) -> Vec<(u64, RunView)> {
    list.announce(WallTime(1), copy);
    let handle =
        |event: &RunEvent| list.handle(Seen::At(WallTime(2)), &copy.replica, copy.token, event.clone());
    events.iter().filter_map(handle).map(|change| (change.entry.number, change.entry.run)).collect()
}

fn runs(list: &RunList) -> Vec<RunView> {
    list.entries().map(|entry| entry.run.clone()).collect()
}

#[test]
fn result_tries_and_exit_status_follow_from_the_events() {
    use RunResult as R;
    let failed = || Failed("why".to_owned());
    let lost = || Stopped(StopCause::Lost);
    let ordered = || Stopped(StopCause::Ordered);
    for (limit, events, expected) in [
        (None, vec![Started], (R::Running, 1, None)),
        (None, vec![Exited(3), failed(), Started, ordered()], (R::Failed, 1, Some(3))),
        (None, vec![Started, Exited(3), Retried, Started, Succeeded, ordered()], (R::Succeeded, 2, None)),
        (None, vec![Started, DeadlineExceeded, failed()], (R::DeadlineExceeded, 1, None)),
        (None, vec![Started, ordered()], (R::Stopped, 1, None)),
        (None, vec![Started, Stopped(StopCause::LeaseExpired), Started], (R::Running, 2, None)),
        (Some(0), vec![Started, Exited(3), failed()], (R::Failed, 1, Some(3))),
        (Some(1), vec![Started, Exited(3), Retried, lost()], (R::Running, 2, Some(3))),
        (Some(1), vec![Retried, lost(), Started, Exited(4), failed()], (R::BackoffLimitExceeded, 2, Some(4))),
        (Some(2), vec![Started, RetriesListed(2), failed()], (R::BackoffLimitExceeded, 3, None)),
    ] {
        let mut list = RunList::default();
        play(&mut list, &copy(1, limit), &events);
        let found: Vec<_> = runs(&list).iter().map(|run| (run.result, run.tries, run.exit_code)).collect();
        assert_eq!(found, [expected], "{events:?}");
    }
}

#[test]
fn copy_that_never_started_is_no_run() {
    let mut list = RunList::default();
    play(&mut list, &copy(1, None), &[Stopped(StopCause::Evicted)]);
    assert_eq!(runs(&list), []);
}

#[test]
fn history_is_bounded_keeps_the_last_success_and_outlasts_a_reboot() {
    let mut list = RunList::default();
    let mut stored = play(&mut list, &copy(1, None), &[Started, Succeeded]);
    for attempt in 2..30 {
        stored.extend(play(&mut list, &copy(attempt, None), &[Started, Failed(String::new())]));
    }
    let last = copy(30, None);
    stored.extend(play(&mut list, &last, &[Started]));
    assert_eq!(runs(&list).len(), RUNS_PER_REPLICA_MAX);
    assert_eq!(runs(&list)[0].result, RunResult::Succeeded);

    let mut recovered = RunList::recover(stored);
    assert_eq!(runs(&recovered), runs(&list));
    assert_eq!(recovered.end_missing(|_, _| true), []);
    assert_eq!(recovered.end_missing(|_, _| false).len(), 1);
    let run = recovered.run_of(&last.replica, last.token).unwrap();
    assert_eq!((run.result, run.stop_cause, run.ended_at), (RunResult::Stopped, Some(StopCause::Lost), None));
}

#[test]
fn node_drops_its_oldest_run_that_has_ended() {
    let mut list = RunList::default();
    let mut next = copy(1, None);
    play(&mut list, &next, &[Started]);
    for _ in 0..RUNS_MAX {
        next.replica.index += 1;
        play(&mut list, &next, &[Succeeded]);
    }
    let indices: Vec<u32> = runs(&list).iter().map(|run| run.index).collect();
    assert_eq!((indices.len(), &indices[..2]), (RUNS_MAX, &[0, 2][..]));
}

#[test]
fn change_marks_only_the_event_that_gives_a_run_its_result() {
    let (mut list, job) = (RunList::default(), copy(1, None));
    list.announce(WallTime(1), &job);
    let steps = [
        (Retried, Some(false)),
        (Started, None),
        // The retry has begun, so this loss is not the replacement of its pod.
        (Stopped(StopCause::Lost), Some(true)),
        (Started, Some(false)),
        (Succeeded, Some(true)),
        (Succeeded, None),
    ];
    for (time, (event, has_ended)) in (2..).zip(steps) {
        let change = list.handle(Seen::At(WallTime(time)), &job.replica, job.token, event.clone());
        assert_eq!(change.map(|change| change.has_ended), has_ended, "{event:?} at {time}");
    }
}
