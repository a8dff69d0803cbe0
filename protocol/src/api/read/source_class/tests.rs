use crate::api::{API_VERSION, ClassDocument, Documents, load_manifests};
use crate::sources::{Connector, Subsystem, Sysfs};
use crate::units::Micros;

fn text(spec: &str) -> String {
    format!("apiVersion: {API_VERSION}\nkind: SourceClass\nmetadata: {{name: press}}\nspec:\n  {spec}\n")
}

fn load(text: &str) -> Result<ClassDocument, String> {
    let submission = Documents::load("a.yaml", text).and_then(Documents::into_submission);
    let joined = |errors: Vec<_>| errors.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n");
    submission.map(|mut submission| submission.classes.remove(0)).map_err(joined)
}

#[test]
fn class_gets_its_defaults_and_stale_after_follows_the_period() {
    let plain = load(&text("folder: {}")).unwrap().class().clone();
    assert_eq!([plain.period, plain.stale_after, plain.settle], [10, 30, 10].map(Micros::from_secs));
    assert!(!plain.exclusive && plain.nodes.matches(|_| None) && plain.allows(&"any".parse().unwrap()));
    let slow =
        load(&text("folder: {}\n  period: 1min\n  namespaces: [plant-*, lab]")).unwrap().class().clone();
    assert_eq!(slow.stale_after, Micros::from_secs(180));
    let allowed = ["plant-1", "lab", "lab-2"].map(|name| slow.allows(&name.parse().unwrap()));
    assert_eq!(allowed, [true, true, false]);
}

#[test]
fn codes_and_files_as_people_write_them_give_one_class() {
    let (vendor, product) = (Some("046d".to_owned()), Some("0403".to_owned()));
    let expected = Connector::Sysfs(Sysfs { subsystem: Subsystem::Usb, vendor, product, class: None });
    for vendor in ["046d", "046D", "'0x046D'", "'0X046d '"] {
        let file = text(&format!("usb: {{vendor: {vendor}, product: '0403'}}"));
        for file in [format!("\u{feff}{}", file.replace('\n', " \r\n")), file] {
            assert_eq!(load(&file).unwrap().class().connector, expected, "{file}");
        }
    }
}

#[test]
fn every_connector_survives_json_and_yaml() {
    for spec in [
        "pci: {vendor: '1e10', product: '0403', class: '0302'}",
        "serial: {}",
        "video: {vendor: '8086'}",
        "resource: nvidia.com/gpu",
        "labels: 'a in (b,c),!d'",
        "mqtt: {broker: '[::1]:1883', brokerLabel: example.com/broker, topic: '+/a/#', tls: true, credentials: a}",
        "probe: {tcp: 'plc:502'}",
        "probe: {http: 'https://camera/health?size=2', credentials: camera}",
        "probe: {file: /run/meter}",
        "probe: {prometheus: {url: 'http://p:9090', query: 'up == 1'}}",
    ] {
        let document = load(&text(spec)).unwrap();
        let json = serde_json::to_string(&document).unwrap();
        assert_eq!(serde_json::from_str::<ClassDocument>(&json).unwrap(), document);
        assert_eq!(load(&serde_yaml_ng::to_string(&document).unwrap()), Ok(document));
    }
}

#[test]
fn mistake_names_its_file_field_and_line() {
    let mqtt = |topic: &str| format!("mqtt: {{broker: 'b:1883', topic: '{topic}'}}");
    let setting = |line: &str| format!("folder: {{}}\n  {line}");
    let attributes: Vec<String> = (0..9).map(|n| format!("a{n}: b")).collect();
    for (spec, line, expected) in [
        (setting("periode: 1s"), 6, "did you mean \"period\"?"),
        ("usb: {}\n  pci: {}".to_owned(), 6, "spec.pci: found both usb and pci"),
        ("folder:".to_owned(), 4, "is written {}"),
        ("usb: {vendor: 46g}".to_owned(), 5, "spec.usb.vendor: found \"46g\", expected four hexadecimal"),
        ("usb: {vendor: 0x046d}".to_owned(), 5, "write it in quotes: \"0x046d\""),
        ("usb: {vendor: 1e10}".to_owned(), 5, "write it in quotes: \"1e10\""),
        (mqtt("a/#/b"), 5, "spec.mqtt.topic"),
        (mqtt("a/*/b"), 5, "such as line/+/press"),
        (mqtt("a+/b"), 5, "spec.mqtt.topic"),
        (mqtt("#/#"), 5, "spec.mqtt.topic"),
        (mqtt(""), 5, "spec.mqtt.topic"),
        ("mqtt: {broker: 'b:1', topic: 'line/#', sparkplug: true}".to_owned(), 5, "a filter of Sparkplug B"),
        (mqtt("$share/g/a"), 5, "take messages away"),
        ("mqtt: {broker: 'mqtt://b:1883', topic: a}".to_owned(), 5, "without a scheme"),
        ("mqtt: {broker: b, topic: a}".to_owned(), 5, "expected HOST:PORT"),
        ("probe: {http: 'http://a', credentials: ../etc}".to_owned(), 5, "the name of a folder"),
        ("probe: {http: 'http://a', credentials: '..'}".to_owned(), 5, "the name of a folder"),
        ("probe: {tcp: 'a:1', credentials: b}".to_owned(), 5, "only with http or prometheus"),
        ("probe: {file: meter}".to_owned(), 5, "an absolute path"),
        ("resource: cpu".to_owned(), 5, "an extended resource"),
        (setting("period: soon"), 6, "a span of time"),
        (setting("period: 1ms"), 6, "from 100ms"),
        (setting("staleAfter: 10s"), 6, "longer than the period"),
        (setting("nodes: zone in a"), 6, "spec.nodes: found \"zone in a\", expected KEY=VALUE"),
        (setting("nodes: {zone: a}"), 6, "a selector as text"),
        (setting("namespaces: []"), 6, "leave the field out"),
        (setting("namespaces:"), 6, "leave the field out"),
        (setting(&format!("attributes: {{{}}}", attributes.join(", "))), 6, "found 9 attributes"),
    ] {
        let error = load(&text(&spec)).unwrap_err();
        assert!(error.starts_with("a.yaml: document 1: "), "{error}");
        assert!(error.contains(expected) && error.contains(&format!("(line {line})")), "{spec}: {error}");
    }
    let large = text("folder: {}").replace("press", &format!("a, annotations: {{a: {}}}", "b".repeat(9_000)));
    assert!(load(&large).unwrap_err().contains("expected at most 8192"));
    let twice = [text("folder: {}"), text("usb: {}")].join("---\n");
    assert!(load(&twice).unwrap_err().contains("\"press\" a second time"));
}

#[test]
fn password_is_refused_and_never_quoted() {
    for spec in [
        "mqtt: {broker: 'me:hunter2@b:1883', topic: a}",
        "mqtt: 'mqtt://me:hunter2@b:1883/a'",
        "mqtt: {broker: 'b:1883', topic: a, password: hunter2}",
        "mqtt: {broker: 'b:1883', topic: a, credentials: 'me:hunter2'}",
        "probe: {http: 'https://me:hunter2@camera/'}",
        "probe: {http: 'https://camera/?token=hunter2'}",
        "probe: {prometheus: {url: 'https://hunter2@p', query: up}}",
        "folder: {}\n  attributes: {url: 'rtsp://me:hunter2@camera'}",
    ] {
        let error = load(&text(spec)).unwrap_err();
        assert!(error.contains("credentials") && !error.contains("hunter2"), "{error}");
    }
}

#[test]
fn reader_of_applications_checks_classes_and_leaves_them_out() {
    let app = format!(
        "{{apiVersion: {API_VERSION}, kind: CodecoApp, metadata: {{name: press}}, spec: \
         {{codecoapp-msspec: [{{serviceName: s, podspec: {{containers: [{{name: c, image: i}}]}}}}]}}}}"
    );
    let with = |spec| load_manifests("a.yaml", &format!("{}---\n{app}", text(spec))).map(|apps| apps.len());
    assert_eq!(with("folder: {}"), Ok(1));
    assert!(with("folder: 1").is_err() && load_manifests("a.yaml", &text("folder: {}")).is_err());
}
