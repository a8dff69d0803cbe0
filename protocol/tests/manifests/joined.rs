//! Tests of files that were joined or listed, and of times and schedules as people type them.

use codeco_protocol::api::load_manifests;
use codeco_protocol::units::Micros;

use super::{app_with, errors_of, load_one};

const POD: &str = "{restartPolicy: Never, containers: [{name: c, image: i}]}";

fn named(name: &str) -> String {
    app_with(POD).replace("{name: a}", &format!("{{name: {name}}}"))
}

fn with_placement(placement: &str) -> String {
    format!("{}  placement:\n    {placement}\n", named("a"))
}

fn count(text: &str) -> Option<usize> {
    load_manifests("all.yaml", text).ok().map(|apps| apps.len())
}

#[test]
fn joined_files_are_read_whole_or_refused() {
    let as_json = |name: &str| serde_json::to_string(&load_one(&named(name))).unwrap();
    let in_text = named("a").replace(
        POD,
        "\n      containers:\n      - name: c\n        image: i\n        args:\n        - |\n          run",
    );
    let firsts = [named("a"), named("a").replace('\n', "\r"), in_text, as_json("a")];
    for first in firsts.iter().map(|first| first.trim_end()) {
        for end in [
            "",
            "\n",
            "\r\n",
            "\n# end",
            "\n# end\n",
            "\n---",
            "\n---\n",
            "\n---\n# end",
            "\n...",
            "\n...\n",
            "\n... ",
        ] {
            for start in ["", "\u{feff}", "---\n", "\u{feff}---\n", "# b\n", "\u{feff}# b\n---\n"] {
                for second in [named("b"), as_json("b"), format!("# b\r{}", named("b").replace('\n', "\r"))] {
                    let text = format!("{first}{end}{start}{second}");
                    assert!(matches!(count(&text), None | Some(2)), "{text:?}");
                }
            }
        }
    }
    for joint in
        ["\u{feff}---\n", "---\n\u{feff}", "\u{feff}# b\n---\n# none\n--- # none\n---\n", "...\n\u{feff}"]
    {
        assert_eq!(count(&format!("\u{feff}{}{joint}{}---", named("a"), named("b"))), Some(2), "{joint:?}");
    }
    assert_eq!(count(&format!("\u{feff}{}\n\u{feff}{}", as_json("a"), as_json("b"))), Some(2));
}

#[test]
fn missing_marker_is_one_error_with_its_line() {
    for (joint, line) in [("\n", 8), ("\n\u{feff}", 8), ("---\n", 8), ("", 8)] {
        let errors = errors_of(&format!("{}{joint}{}", named("a").trim_end(), named("b")));
        let expected = format!("a second time, expected a line --- between two documents (line {line})");
        assert!(matches!(&errors[..], [only] if only.contains(&expected)), "{joint:?}: {errors:?}");
    }
}

#[test]
fn list_with_the_annotations_of_kubectl_is_read() {
    let applied = format!("{{\"spec\":[{}]}}", ["{\"a\":[\"b\"]}"; 12].join(","));
    let item = |number: u32| {
        let metadata = format!("\n  name: a{number}\n  annotations:\n    last-applied: |\n      {applied}");
        format!("- {}\n", named("a").replace(" {name: a}", &metadata).trim_end().replace('\n', "\n  "))
    };
    let items: String = (0..500).map(item).collect();
    assert_eq!(load_manifests("a.yaml", &format!("kind: List\nitems:\n{items}")).unwrap().len(), 500);
    assert!(errors_of(&"[\"]\",".repeat(10_001))[0].contains("at most 10000 that are open at once"));
}

#[test]
fn days_and_minutes_are_read_in_every_span_of_a_placement() {
    for (text, seconds) in [("1d", 86_400), ("5m", 300), ("1d12h", 129_600)] {
        let placement = format!(
            "{{lostAfter: {text}, minReady: {text}, startWithin: {text}, schedule: '@every {text}', \
             rollout: {{waves: [1], soak: {text}, progressDeadline: {text}}}}}\n  performanceProfile: Greenness"
        );
        let service = load_one(&with_placement(&placement)).resolve(1).unwrap().services.remove(0);
        let span = Some(Micros::from_secs(seconds));
        assert_eq!((service.lost_after, service.workload.start_within()), (span, span));
    }
}

#[test]
fn schedule_without_quotes_is_told_to_have_them() {
    for placement in ["schedule: @daily", "schedule: */5 * * * *", "{schedule: * * * * *}"] {
        let errors = errors_of(&with_placement(placement));
        assert!(errors[0].contains("expected it in quotes (line 9)"), "{errors:?}");
    }
}
