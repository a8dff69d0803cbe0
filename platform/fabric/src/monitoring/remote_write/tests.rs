//! The sampler and the sender against a receiver on loopback, with clocks that the tests set.

use std::cell::Cell;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpListener;

use codeco_protocol::api::{EventType, Verdict};

use super::*;
use crate::monitoring::Access;
use crate::monitoring::request::decode;

const MINUTE_MS: u64 = 60_000;

/// A request that the receiver has got.
struct Received {
    /// The lines before the body, in lower case up to their colons.
    head: Vec<String>,
    body: Vec<u8>,
    status: u16,
}

/// Starts a receiver that answers each request with the status and the text of `answer`. Returns its URL.
fn receiver(
    answer: impl Fn(&Received) -> (u16, String) + Send + 'static,
) -> (String, Arc<Mutex<Vec<Received>>>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let all = Arc::new(Mutex::new(Vec::new()));
    let kept = Arc::clone(&all);
    std::thread::spawn(move || {
        for stream in listener.incoming() {
            let mut reader = BufReader::new(stream.unwrap());
            let head: Vec<String> =
                reader.by_ref().lines().map(Result::unwrap).take_while(|line| !line.is_empty()).collect();
            let length = head.iter().find_map(|line| line.strip_prefix("content-length: ")).unwrap();
            let mut body = vec![0; length.parse().unwrap()];
            reader.read_exact(&mut body).unwrap();
            let request = Received { head, body, status: 0 };
            let (status, text) = answer(&request);
            kept.lock().push(Received { status, ..request });
            write!(reader.get_mut(), "HTTP/1.1 {status} X\r\ncontent-length: {}\r\n\r\n{text}", text.len())
                .unwrap();
        }
    });
    (url, all)
}

/// An agent that sends `codeco_cluster_node_lost` once a minute.
struct Site {
    folder: tempfile::TempDir,
    writer: Arc<RemoteWrite>,
    now: Cell<BootTime>,
}

impl Site {
    fn open(url: &str, access: &Access, seconds: u64) -> Self {
        let server = Server::new("remote-write", url, access).unwrap();
        let metrics = ["codeco_cluster_node_lost".to_owned()];
        let config = RemoteWriteConfig::new(server, &metrics, Some(seconds), None).unwrap();
        let folder = tempfile::tempdir().unwrap();
        let writer = RemoteWrite::open(config, folder.path(), Labels::new()).unwrap();
        Self { folder, writer, now: Cell::new(boot_now()) }
    }

    fn restart(&mut self) {
        self.writer =
            RemoteWrite::open(self.writer.config.clone(), self.folder.path(), Labels::new()).unwrap();
    }

    fn sample(&self, minute: u64, office: Office, lost: &[&str]) -> Vec<Notice> {
        let series =
            |node: &&str| (vec![("cluster", "c".to_owned()), ("lost_node", (*node).to_owned())], 1.0);
        let series: Vec<_> = lost.iter().map(series).collect();
        let samples: Samples = Arc::new(move || vec![catalog::CLUSTER_NODE_LOST.with(series.clone())]);
        self.writer.sample(WallTime(minute * MINUTE_MS), office, &samples)
    }

    /// Sends an hour later than the last time, when every pause is over.
    fn send(&self) -> Option<Notice> {
        self.now.set(self.now.get() + Micros::from_secs(3_600));
        self.writer.send(&|| self.now.get(), Office::Lead)
    }

    fn waiting(&self) -> usize {
        self.writer.state().backlog.len()
    }

    fn send_all(&self) {
        for _ in 0..200 {
            assert_eq!(self.send(), None);
        }
        assert_eq!(self.waiting(), 0);
    }
}

/// Returns each accepted sample as its node, its minute, and its value or `stale`, in order.
fn accepted(requests: &[Received]) -> Vec<String> {
    let taken = requests.iter().filter(|request| request.status == 200);
    let word = |(labels, at, value): (Labels, u64, f64)| {
        let value =
            if value.to_bits() == 0x7ff0_0000_0000_0002 { "stale".to_owned() } else { value.to_string() };
        format!("{} {} {value}", labels["lost_node"], at / MINUTE_MS)
    };
    let mut all: Vec<String> = taken.flat_map(|request| decode(&request.body)).map(word).collect();
    all.sort();
    all
}

#[test]
fn series_that_ends_gets_one_stale_marker_also_across_restarts() {
    let (url, requests) = receiver(|_| (200, String::new()));
    let mut site = Site::open(&url, &Access::default(), 60);
    site.sample(1, Office::Lead, &["a", "b"]);
    site.sample(2, Office::Lead, &["b"]);
    site.sample(3, Office::Lead, &["b"]);
    site.send_all();
    site.restart();
    site.sample(4, Office::Lead, &["a"]);
    site.restart();
    site.send_all();
    assert_eq!(
        accepted(&requests.lock()),
        ["a 1 1", "a 2 stale", "a 4 1", "b 1 1", "b 2 1", "b 3 1", "b 4 stale"]
    );
}

#[test]
fn former_lead_ends_its_series_once_it_has_missed_a_whole_interval() {
    let (url, requests) = receiver(|_| (200, String::new()));
    let site = Site::open(&url, &Access::default(), 60);
    site.sample(0, Office::Other, &["a"]);
    site.sample(1, Office::Lead, &["a"]);
    // A lead that is elected again within the interval loses no sample.
    site.sample(2, Office::Other, &["a"]);
    site.sample(2, Office::Lead, &["a"]);
    for minute in 3..9 {
        site.sample(minute, Office::Other, &["a"]);
    }
    assert_eq!(site.waiting(), 3, "an agent that does not lead writes nothing more");
    site.send_all();
    assert_eq!(accepted(&requests.lock()), ["a 1 1", "a 2 1", "a 3 stale"]);
}

#[test]
fn request_that_is_too_large_is_halved_and_loses_no_sample() {
    // The second limit is below the size of one row.
    for limit in [7, 2] {
        let (url, requests) = receiver(move |request| {
            (if decode(&request.body).len() > limit { 413 } else { 200 }, String::new())
        });
        let site = Site::open(&url, &Access::default(), 60);
        for minute in 0..10 {
            site.sample(minute, Office::Lead, &["a", "b", "c"]);
        }
        site.send_all();
        let expected = ["a", "b", "c"]
            .map(|node| (0..10).map(|minute| format!("{node} {minute} 1")).collect::<Vec<_>>());
        assert_eq!(accepted(&requests.lock()), expected.concat());
        assert_eq!(site.writer.state().counts.sent, 30);
    }
}

#[test]
fn samples_wait_for_a_receiver_that_finds_even_one_too_large() {
    let (url, _) = receiver(|_| (413, String::new()));
    let site = Site::open(&url, &Access::default(), 60);
    site.sample(1, Office::Lead, &["a", "b"]);
    let notices: Vec<Notice> = (0..9).filter_map(|_| site.send()).collect();
    assert!(matches!(&notices[..], [Notice::Unsent(problem)] if problem.contains("413")), "{notices:?}");
    assert_eq!(site.waiting(), 1);
}

#[test]
fn failed_request_is_not_repeated_before_its_pause_is_over() {
    let (url, requests) = receiver(|_| (503, String::new()));
    let site = Site::open(&url, &Access::default(), 60);
    site.sample(1, Office::Lead, &["a"]);
    for second in 0..600 {
        site.writer.send(&|| site.now.get() + Micros::from_secs(second), Office::Lead);
    }
    // The pauses are at least 10, 20, 40, 80, 160 and 320 s.
    assert_eq!(requests.lock().len(), 6);
}

#[test]
fn refused_credentials_are_an_event_and_a_check_that_hide_them_and_end_with_the_right_ones() {
    let (url, requests) = receiver(|request| {
        let has = |line: &str| request.head.iter().any(|it| it == line);
        // This is `12345:open sesame`.
        if has("authorization: Basic MTIzNDU6b3BlbiBzZXNhbWU=") && has("x-scope-orgid: shops") {
            (200, r#"{"data":{"result":[{"metric":{},"value":[1,"2"]}]}}"#.to_owned())
        } else {
            let sent = request.head.iter().find(|line| line.starts_with("authorization"));
            (401, format!("hunter2 is wrong\nin {sent:?}"))
        }
    });
    let files = tempfile::tempdir().unwrap();
    let [basic, headers] = ["basic", "headers"].map(|name| files.path().join(name));
    std::fs::write(&basic, "12345:hunter2\n").unwrap();
    std::fs::write(&headers, "X-Scope-OrgID: shops\n").unwrap();
    let access = Access { basic: Some(basic.clone()), headers: Some(headers), ..Access::default() };
    let site = Site::open(&url, &access, 60);
    site.sample(1, Office::Lead, &["a"]);

    let notices: Vec<Notice> = (0..5).filter_map(|_| site.send()).collect();
    assert_eq!(
        notices.iter().map(Notice::event).collect::<Vec<_>>(),
        [(EventType::Warning, "SamplesUnsent")]
    );
    let check = site.writer.check();
    assert_eq!(check.verdict, Verdict::Warning);
    let query = || site.writer.config.server.query("up", WallTime(1_000));
    for said in [notices[0].message(), check.found, query().unwrap_err()] {
        assert!(
            said.contains("401") && said.contains(r#"*** is wrong in Some("authorization: Basic ***")"#),
            "{said}"
        );
    }

    std::fs::write(&basic, "12345:open sesame\r\n").unwrap();
    assert_eq!(site.send(), Some(Notice::Sent));
    assert_eq!(site.writer.check().verdict, Verdict::Ok);
    assert_eq!(accepted(&requests.lock()), ["a 1 1"]);
    assert_eq!(query().unwrap()[0].points, [(WallTime(1_000), 2.0)]);
    assert_eq!(requests.lock().last().unwrap().head[0], "POST /api/v1/query HTTP/1.1");
}

#[test]
fn refused_samples_are_counted_and_reported_at_once() {
    let (url, _) = receiver(|_| (400, "too old".to_owned()));
    let site = Site::open(&url, &Access::default(), 60);
    site.sample(1, Office::Lead, &["a", "b"]);
    assert!(matches!(site.send(), Some(Notice::Refused(problem)) if problem.contains("too old")));
    assert_eq!(site.waiting(), 0);
    assert_eq!(site.writer.state().counts.refused, 2);
}

#[test]
fn missing_authorities_are_named_in_the_check() {
    let empty = tempfile::NamedTempFile::new().unwrap();
    let (url, _) = receiver(|_| (200, String::new()));
    let access = Access { ca: Some(empty.path().to_owned()), ..Access::default() };
    let site = Site::open(&url.replace("http", "HTTPS"), &access, 60);
    site.sample(1, Office::Lead, &["a"]);
    site.send();
    assert!(site.writer.check().found.contains("name a PEM file with --prometheus-ca"));
}

#[test]
fn interval_beyond_the_lookback_of_queries_is_warned_of_once() {
    let (url, _) = receiver(|_| (200, String::new()));
    for (seconds, expected) in [(300, vec![]), (301, vec![Notice::Sparse(301)])] {
        let site = Site::open(&url, &Access::default(), seconds);
        assert_eq!([10, 20].map(|minute| site.sample(minute, Office::Lead, &["a"])).concat(), expected);
    }
}

#[test]
fn series_beyond_the_limit_are_those_of_the_last_metrics() {
    let lost = (0..60).map(|node| (vec![("cluster", "c".to_owned()), ("lost_node", node.to_string())], 1.0));
    let metrics = [
        catalog::CLUSTER_NODE_LOST.with(lost.collect()),
        catalog::LINKS.value(3.0),
        catalog::READY.value(1.0),
    ];
    let chosen = ["codeco_links", "codeco_cluster_node_lost"].map(str::to_owned);
    let (series, left_out) = choose(&metrics, &chosen, &Labels::from([("fleet".to_owned(), "f".to_owned())]));
    assert_eq!((series.len(), left_out), (50, 11));
    assert_eq!(series[0].0.values().collect::<Vec<_>>(), ["codeco_links", "f"]);
}

#[test]
fn each_interval_gets_one_row_also_if_the_clock_is_set_back() {
    let minute = |number: u64| WallTime(number * 60_000);
    let due = |now: WallTime| due_time(now, Some(minute(100)), 60_000);
    assert_eq!([minute(100), minute(90)].map(due), [None, None]);
    assert_eq!([WallTime(minute(101).0 + 7), minute(10)].map(due), [Some(minute(101)), Some(minute(10))]);
}
