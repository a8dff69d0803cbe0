//! Questions about lists that the tests write.

use std::collections::BTreeMap;

use codeco_protocol::api::{AppView, NodeView, ReplicaView, SourceView};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use serde_json::{Value, json};

use super::*;
use crate::scan::{Details, Outline};

/// Returns source number `number`. Every tenth is stale, and every third lacks the attribute `line`.
fn source(number: usize) -> SourceView {
    let mut source = json!({
        "class": "press", "id": number.to_string(), "cluster": format!("edge-{}", number % 2), "nodes": ["a", "b"],
        "state": "Fresh", "since": 0, "staleAfterMs": 30_000, "exclusive": false, "ageMs": number,
        "usedBy": [{"namespace": "plant", "app": "reader", "service": "main", "index": number, "node": "a"}],
    });
    if number.is_multiple_of(10) {
        source["state"] = json!("Stale");
        source["lastDataAgeMs"] = json!(number * 1_000);
    }
    if !number.is_multiple_of(3) {
        source["attributes"] = json!({"line": format!("l{}", number % 3)});
    }
    serde_json::from_value(source).unwrap()
}

fn worker() -> Worker {
    Worker(Arc::new(turns().try_acquire_owned().unwrap()))
}

async fn ask_about(sources: &[SourceView], filter: Filter, question: Question) -> Reply<List<SourceView>> {
    let fetch = |filter: Filter| -> BoxFuture<'_, Reply<List<SourceView>>> {
        let first: usize = filter.continue_from.map_or(0, |token| token.parse().unwrap());
        let end = sources.len().min(first + filter.limit.unwrap() as usize);
        let continue_from = (end < sources.len()).then(|| end.to_string());
        std::future::ready(Ok(List { continue_from, ..List::new("Source", sources[first..end].to_vec()) }))
            .boxed()
    };
    let paged = answer(&worker(), filter.clone(), question.clone(), &fetch).await;
    let scanned = answer_by_scan(&worker(), &filter, question, scan_of(sources.to_vec(), &filter)).await;
    match (&paged, &scanned) {
        (Ok(paged), Ok(scanned)) => assert!(json!(paged) == json!(scanned), "pages and a scan differ"),
        (Err(paged), Err(scanned)) => assert_eq!(paged.body.code, scanned.body.code),
        _ => panic!("only one of pages and a scan has an answer"),
    }
    scanned
}

fn scan_of(sources: Vec<SourceView>, filter: &Filter) -> Scan<SourceView> {
    let first: usize = filter.continue_from.as_ref().map_or(0, |token| token.parse().unwrap());
    Box::new(move |visit| {
        let end = sources.into_iter().skip(first).position(|source| {
            let fill = |view: &mut SourceView| view.clone_from(&source);
            let bare = SourceView { attributes: BTreeMap::new(), address: None, ..source.clone() };
            visit(Outline::new(bare, Some(Details { fields: &["attributes", "address"], fill: &fill })))
                .is_break()
        });
        Ok(List {
            continue_from: end.map(|end| (first + end).to_string()),
            ..List::new("Source", Vec::new())
        })
    })
}

/// Asks about the sources 0 to 29.
async fn ask(question: Question) -> Reply<List<SourceView>> {
    ask_about(&(0..30).map(source).collect::<Vec<_>>(), Filter::default(), question).await
}

fn condition(text: &str) -> Question {
    Question { condition: Some(text.to_owned()), ..Question::default() }
}

fn columns(text: &str) -> Question {
    Question { columns: Some(text.to_owned()), ..Question::default() }
}

async fn refusal(question: Question) -> (String, String) {
    let shown = format!("{question:?}");
    let Err(ApiError { body, .. }) = ask(question).await else { panic!("{shown} was answered") };
    (body.code, body.message)
}

#[tokio::test]
async fn items_are_counted_as_matched_not_matched_or_unknown() {
    for (text, expected) in [
        (r#"state == "Stale""#, [3, 27, 0]),
        ("\u{feff} state in ['Stale', 'Gone']\r\n  && cluster == 'edge-0' \r\n", [3, 27, 0]),
        ("attributes.line == 'l1'", [10, 10, 10]),
        ("attributes['line'] != 'l1'", [10, 10, 10]),
        ("!(attributes.line == 'l1')", [10, 10, 10]),
        // The other side of `&&` or `||` decides where it can, in either order.
        ("attributes.line == 'l1' || state == 'Stale'", [12, 9, 9]),
        ("lastDataAgeMs > 5000 && state == 'Stale'", [2, 28, 0]),
        ("attributes.line == 'l1' && state == 'Stale'", [1, 28, 1]),
        ("has(self.attributes) && size(attributes) > 0 && state == 'Stale'", [2, 28, 0]),
        ("lastDataAgeMs > 5000", [2, 1, 27]),
        ("has(self.lastDataAgeMs)", [3, 27, 0]),
        ("has(attributes.line) && 'line' in attributes", [20, 10, 0]),
        ("ageMs == 7.0 || ageMs > 28.5 || ageMs in [1.0, 2u]", [4, 26, 0]),
        ("ageMs * 0.5 >= 14 && ageMs - 1 < 28", [1, 29, 0]),
        ("usedBy.exists(u, u.namespace == 'plant' && u.index < 2)", [2, 28, 0]),
        ("usedBy.all(id, id.index == int(self.id))", [30, 0, 0]),
        ("nodes.map(n, n + id).filter(n, n.endsWith('7')).size() == 2", [3, 27, 0]),
        ("nodes.exists_one(n, n == 'a') && size(nodes) == 2", [30, 0, 0]),
        ("id.matches('^2\\\\d$') || matches(class, '(?i)^X')", [10, 20, 0]),
        ("nodes[2] == 'c'", [0, 0, 30]),
    ] {
        let list = ask(condition(text)).await.unwrap_or_else(|error| panic!("{text}: {error:?}"));
        let query = list.query.unwrap();
        assert_eq!([query.matched, query.not_matched, query.unknown], expected, "{text}");
        assert_eq!((list.items.len() as u64, list.warnings), (query.matched, Vec::new()), "{text}");
    }
}

#[tokio::test]
async fn failure_other_than_a_missing_field_is_unknown_and_said() {
    let list = ask(condition("int(attributes.line) > 0")).await.unwrap();
    assert_eq!(list.query.unwrap().unknown, 30);
    assert!(list.warnings[0].starts_with("an expression has failed"), "{:?}", list.warnings);
}

#[tokio::test]
async fn pages_of_matches_add_up_to_a_filter_over_the_json() {
    let sources: Vec<SourceView> = (0..2_300).map(source).collect();
    let is_wanted =
        |source: &&SourceView| serde_json::to_value(source).unwrap()["attributes"]["line"] == "l2";
    let expected: Vec<SourceView> = sources.iter().filter(is_wanted).cloned().collect();
    for limit in [None, Some(333)] {
        let mut filter = Filter { limit, ..Filter::default() };
        let mut listed = Vec::new();
        let mut judged = 0;
        loop {
            let page =
                ask_about(&sources, filter.clone(), condition("attributes.line == 'l2'")).await.unwrap();
            assert!(page.continue_from.is_none() || page.items.len() == 333);
            let query = page.query.unwrap();
            judged += query.matched + query.not_matched + query.unknown;
            listed.extend(page.items);
            filter.continue_from = page.continue_from;
            if filter.continue_from.is_none() {
                break;
            }
        }
        assert!(listed == expected && judged == 2_300, "{limit:?}: {} of {judged}", listed.len());
    }
}

#[tokio::test]
async fn columns_and_counts_take_the_place_of_the_items() {
    let chosen = Question {
        condition: Some("ageMs < 2".to_owned()),
        ..columns("id, attributes.line,[1, 'a,b'],ageMs/2.0")
    };
    let list = ask(chosen).await.unwrap();
    let query = list.query.unwrap();
    assert_eq!(query.columns, ["id", "attributes.line", "[1, 'a,b']", "ageMs/2.0"]);
    assert_eq!(json!(query.rows), json!([["0", null, [1, "a,b"], 0.0], ["1", "l1", [1, "a,b"], 0.5]]));
    assert!(list.items.is_empty());

    let counted = Question { count_by: Some("state,cluster".to_owned()), ..Question::default() };
    let counts = ask(counted).await.unwrap().query.unwrap().counts;
    let counts: Vec<Value> = counts.iter().map(|group| json!([group.values, group.count])).collect();
    assert_eq!(
        json!(counts),
        json!([[["Fresh", "edge-1"], 15], [["Fresh", "edge-0"], 12], [["Stale", "edge-0"], 3]])
    );
}

#[tokio::test]
async fn counts_take_room_for_each_group_and_not_for_each_item() {
    let long = SourceView { address: Some("a".repeat(4_000)), ..source(1) };
    let counted = Question { count_by: Some("address".to_owned()), ..Question::default() };
    let list = ask_about(&vec![long; 2_200], Filter::default(), counted).await.unwrap();
    assert_eq!(list.query.unwrap().counts[0].count, 2_200);
}

#[tokio::test]
async fn mistake_is_refused_with_its_line_and_column() {
    for (question, expected) in [
        (
            condition("stat == 'Stale'"),
            r#"where, line 1, column 1: there is no field "stat"; did you mean "state"?"#,
        ),
        (condition("id == 'ä' &&\n  clustr == 'a'"), r#"line 2, column 3: there is no field "clustr""#),
        (condition("id == 'äöü' && clustr == 'a'"), r#"line 1, column 16: there is no field "clustr""#),
        (condition("state == 'stale'"), r#"column 7: there is no value "stale"; did you mean "Stale"?"#),
        (
            condition("state in ['Gone', 'old']"),
            r#"no value "old"; expected one of Fresh, Stale, Gone, Unknown"#,
        ),
        (condition("usedBy.filter(u, true).exists(u, u.ap == 'a')"), r#"did you mean "app"?"#),
        (condition("usedBy.app == 'a'"), "a list has no field"),
        (condition("attributes.line == 3"), "text is compared with a number"),
        (condition("id.startWith('1')"), r#"did you mean "startsWith"?"#),
        (condition("nodes.contains('a')"), "VALUE in LIST"),
        (condition("id"), "found text, expected true or false"),
        (condition("state = 'Stale'"), "line 1, column 7: "),
        (condition("state =="), "line 1, column 9: the expression ends too early"),
        (condition("(a.(a.(a."), "line 1, column 3: the expression cannot be read from here on"),
        (condition("has(node)"), "has(self.node)"),
        (condition(" "), "an expression is missing"),
        (condition("id.matches('(')"), "the pattern is wrong: unclosed group"),
        (condition("id.matches(class)"), "must be text in quotes"),
        (condition("id.matches('(a{99}){99}')"), "the pattern is too large"),
        (condition("id.matches('(?iu)a')"), "the flags u and x"),
        (columns("id, adress"), r#"columns, line 1, column 5: there is no field "adress""#),
        (columns("id,,class"), "column 4: an expression is missing"),
        (columns(&"id,".repeat(20)), "expected at most 16"),
        (Question { count_by: Some("id".to_owned()), ..columns("id") }, "not both"),
    ] {
        let (code, message) = refusal(question).await;
        assert!(code == "invalid-query" && message.contains(expected), "{expected}: {message} [{code}]");
    }
}

#[tokio::test]
async fn deep_or_long_expression_is_refused_and_overflows_no_stack() {
    let nested =
        |open: &str, close: &str, depth: usize| format!("{}1{}", open.repeat(depth), close.repeat(depth));
    for text in [
        nested("(", ")", 500),
        nested("[", "]", 500),
        nested("[", "", 1_000),
        nested("{1:", "}", 250),
        nested("size(", ")", 160),
        nested("", "+1", 500),
        nested("", ".a", 500),
        nested("", "[0]", 300),
        nested("true?1:", "", 140),
        nested("nodes.map(n,", ")", 70),
        nested("(", ")", 10_000),
    ] {
        let (code, message) = refusal(columns(&text)).await;
        assert!(
            code == "invalid-query" && !message.contains("interpreter"),
            "{text:.20}: {message} [{code}]"
        );
    }
    // The deepest that is allowed runs.
    ask(columns(&nested("[1].map(n,", ")", 20))).await.unwrap();
}

#[tokio::test]
async fn runaway_expression_is_stopped_even_where_its_error_would_be_absorbed() {
    let ten = "[0,1,2,3,4,5,6,7,8,9]";
    let loops = format!("{}true{}", format!("{ten}.all(x,").repeat(9), ")".repeat(9));
    let growing = |step: &str| format!("[class]{}.size() > 0", format!(".map(a, {step})").repeat(9));
    let long_text = format!("[class]{}[0].matches('x')", ".map(a, a+a+a+a+a+a+a+a)".repeat(3));
    for (text, limits) in [
        // A slow machine may pass the limit on time first.
        (loops, &["iterations", "CPU time"][..]),
        (growing("a+a+a+a+a+a+a+a"), &["builds more than"]),
        (growing("[a,a,a,a,a,a,a,a]"), &["builds more than"]),
        (growing("{1:a,2:a,3:a,4:a,5:a}"), &["builds more than"]),
        (long_text, &["matches a pattern"]),
    ] {
        let (code, message) = refusal(condition(&format!("({text}) || true"))).await;
        assert!(
            code == "query-too-costly" && limits.iter().any(|it| message.contains(it)),
            "{text}: {message}"
        );
    }
}

#[tokio::test]
async fn expression_within_the_limits_of_an_item_is_stopped_by_those_of_the_request() {
    let sources: Vec<SourceView> = (0..1_000).map(source).collect();
    let twenty = format!("[{}0]", "0,".repeat(19));
    let slow =
        condition(&format!("{twenty}.all(a, {twenty}.all(b, {twenty}.all(c, a + b + c + 1 + 1 + 1 > 0)))"));
    let large = columns(&format!("[class]{}", ".map(a, a+a+a+a+a+a+a+a)".repeat(5)));
    for (question, limit) in [(slow, "CPU time"), (large, "its columns have")] {
        let message = ask_about(&sources, Filter::default(), question).await.unwrap_err().body.message;
        assert!(message.contains(limit), "{message}");
    }
}

#[tokio::test]
async fn panic_is_a_refusal_and_frees_the_turn() {
    let turns = turns();
    let worker = Worker::wait_for_turn(&turns).await.unwrap();
    let failed: Reply<()> = worker.run(|| std::panic::resume_unwind(Box::new(()))).await;
    assert_eq!(failed.unwrap_err().body.code, "invalid-query");
    drop(worker);
    drop(turns.acquire_many(u32::try_from(QUERIES_MAX).unwrap()).await.unwrap());
}

#[test]
fn every_field_of_the_views_has_a_known_shape() {
    fn assert_known(path: &str, shape: &Shape) {
        match shape {
            Shape::Any => panic!("{path} would not be checked"),
            Shape::List(inner) | Shape::Map(inner) => assert_known(path, inner),
            Shape::Object(fields) => {
                fields.iter().for_each(|(name, it)| assert_known(&format!("{path}.{name}"), it));
            }
            _ => {}
        }
    }
    assert_known("node", &Shape::of::<NodeView>());
    assert_known("source", &Shape::of::<SourceView>());
    assert_known("replica", &Shape::of::<ReplicaView>());
    assert_known("app", &Shape::of::<AppView>());
}

#[test]
fn picked_fields_are_those_of_the_json() {
    let names = ["usedBy", "node", "state"].map(str::to_owned);
    let json = serde_json::to_value(source(1)).unwrap();
    let expected: Vec<_> = names.iter().map(|name| json.get(name).cloned()).collect();
    assert_eq!(fields::pick(&source(1), &names).unwrap(), expected);
    let as_map: BTreeMap<String, Value> = serde_json::from_value(json).unwrap();
    assert_eq!(fields::pick(&as_map, &names).unwrap(), expected);
}

#[test]
fn query_string_has_filters_and_expressions_and_nothing_else() {
    let parse = |query: &str| Selection::parse(&format!("/nodes{query}").parse().unwrap());
    let Selection { filter, question } = parse("?limit=5&where=a%20%26%26%20b&cluster=c").unwrap();
    assert_eq!((filter.limit, filter.cluster.is_some(), question), (Some(5), true, condition("a && b")));
    assert!(parse("").unwrap().question.is_empty());
    assert!(parse("?were=a").is_err() && parse("?where=a&where=b").is_err());
}
