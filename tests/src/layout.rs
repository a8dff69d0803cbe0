//! Checks the rules of ARCHITECTURE.md that the compiler cannot: layers of crates, pure cores, supervised
//! tasks, comments.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;

/// A crate may depend only on crates of earlier layers.
const LAYERS: [&[&str]; 9] = [
    &["protocol", "solver"],
    &["membership", "transport"],
    &["placement", "session"],
    &["learning", "fabric", "workloads"],
    &["api", "simulations", "training", "federation"],
    &["actors"],
    &["node-agent", "hub"],
    &["console"],
    &["bench", "tests", "fuzz"],
];

pub(crate) fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap().to_owned()
}

/// The direct dependencies of every package. They are read once, because each `cargo tree` takes a second.
static DEPENDENCIES: LazyLock<BTreeMap<String, BTreeSet<String>>> = LazyLock::new(|| {
    let mut cargo = Command::new(env!("CARGO"));
    cargo.args([
        "tree",
        "--frozen",
        "--workspace",
        "--edges",
        "normal",
        "--prefix",
        "depth",
        "--format",
        " {p}",
    ]);
    let output = cargo.current_dir(root()).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let mut dependencies = BTreeMap::<String, BTreeSet<String>>::new();
    let mut ancestors: Vec<String> = Vec::new();
    for line in String::from_utf8(output.stdout).unwrap().lines() {
        let [depth, name, ..] = line.split(' ').collect::<Vec<_>>()[..] else { continue };
        ancestors.truncate(depth.parse().unwrap());
        if let Some(parent) = ancestors.last() {
            dependencies.get_mut(parent).unwrap().insert(name.to_owned());
        }
        dependencies.entry(name.to_owned()).or_default();
        ancestors.push(name.to_owned());
    }
    dependencies
});

fn transitive_dependencies(package: &str) -> BTreeSet<&str> {
    let mut found = BTreeSet::new();
    let mut pending = vec![package];
    while let Some(next) = pending.pop() {
        if found.insert(next) {
            pending.extend(DEPENDENCIES[next].iter().map(String::as_str));
        }
    }
    found
}

/// Files under `folder`, except build products, packages of npm and hidden folders.
pub(crate) fn all_files(folder: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_name().unwrap().to_string_lossy();
        if path.is_dir() && !["target", "node_modules"].contains(&&*name) && !name.starts_with('.') {
            found.extend(all_files(&path));
        } else if path.is_file() {
            found.push(path);
        }
    }
    found
}

pub(crate) fn files(folder: &Path, extension: &str) -> Vec<PathBuf> {
    let mut found = all_files(folder);
    found.retain(|path| path.extension().is_some_and(|own| own == extension));
    found
}

/// Lines of the Rust files under `folder` for which `is_wrong` holds, each with its file and number.
fn lines_where(folder: &Path, is_wrong: impl Fn(&str) -> bool) -> Vec<String> {
    let mut found = Vec::new();
    for file in files(folder, "rs") {
        let text = std::fs::read_to_string(&file).unwrap();
        let wrong = text.lines().zip(1..).filter(|(line, _)| is_wrong(line.trim()));
        found.extend(wrong.map(|(line, number)| format!("{}:{number}: {}", file.display(), line.trim())));
    }
    found
}

#[test]
fn crates_depend_only_on_earlier_layers() {
    let layer_of = |package: &str| {
        let name = package.strip_prefix("codeco-")?;
        Some(LAYERS.iter().position(|layer| layer.contains(&name)).expect("every crate has a layer"))
    };
    let packages: Vec<_> = DEPENDENCIES.keys().filter(|name| layer_of(name).is_some()).collect();
    assert_eq!(packages.len(), LAYERS.concat().len(), "{packages:?}");
    for package in packages {
        for used in &DEPENDENCIES[package] {
            // A package outside the workspace has no layer; `None` is less than any layer, so it is always
            // allowed.
            assert!(layer_of(used) < layer_of(package), "{package} uses {used}");
        }
    }
}

#[test]
fn cores_and_simulator_depend_on_no_runtime_and_no_socket_library() {
    let input_and_output = ["tokio", "mio", "socket2", "quinn", "rustls", "hyper", "ractor", "kube"];
    let used_by = |package: &str| {
        let tree = transitive_dependencies(package);
        input_and_output.into_iter().filter(|name| tree.contains(*name)).collect::<Vec<_>>()
    };
    assert!(used_by("codeco-transport").contains(&"tokio"), "the check finds a runtime where there is one");
    for package in [
        "codeco-placement",
        "codeco-membership",
        "codeco-learning",
        "codeco-federation",
        "codeco-simulations",
    ] {
        assert_eq!(used_by(package), [""; 0], "{package}");
    }
}

#[test]
fn standalone_agent_links_no_tensor_library() {
    assert!(transitive_dependencies("codeco-hub").contains("burn-autodiff"), "the check finds it in the hub");
    assert!(!transitive_dependencies("codeco-node-agent").contains("codeco-training"));
}

#[test]
fn cores_use_no_clock_socket_file_or_thread_of_the_standard_library() {
    let forbidden = ["Instant", "SystemTime", "TcpStream", "TcpListener", "UdpSocket", "std::fs", "thread::"];
    let uses_one = |line: &str| !line.starts_with("//") && forbidden.iter().any(|name| line.contains(name));
    assert!(
        !lines_where(&root().join("platform/transport"), uses_one).is_empty(),
        "the check finds them in a shell"
    );
    for folder in ["cores/placement", "cores/membership", "cores/learning", "cores/federation"] {
        assert_eq!(lines_where(&root().join(folder), uses_one), [""; 0]);
    }
}

/// The files that may start a task or thread themselves, each with the reason.
const MAY_SPAWN: [(&str, &str); 3] = [
    ("platform/fabric/src/supervision/task.rs", "it holds the supervised ways to start a task"),
    ("platform/fabric/src/process/drill.rs", "a thread reaps the helper that ends a pause"),
    ("node-agent/src/guard", "the guard is a process of its own, without actors"),
];

/// Returns the lines of a source file, up to its tests, that start a task or thread which nothing supervises.
fn bare_spawns(source: &str) -> Vec<&str> {
    let bare = [
        "tokio::spawn",
        "task::spawn(",
        "task::spawn;",
        "task::spawn_local",
        "runtime.spawn(",
        "current().spawn(",
        "thread::spawn",
        "thread::Builder",
    ];
    let product = source.split("#[cfg(test)]\nmod tests {").next().unwrap_or(source);
    let code = product.lines().map(str::trim).filter(|line| !line.starts_with("//"));
    code.filter(|line| bare.iter().any(|call| line.contains(call))).collect()
}

#[test]
fn hub_and_agent_start_no_task_outside_their_trees() {
    let spawns_in = |path: &Path| {
        let sources = if path.is_dir() { files(path, "rs") } else { vec![path.to_owned()] };
        let mut found = Vec::new();
        for file in sources.into_iter().filter(|file| !file.ends_with("tests.rs")) {
            let source = std::fs::read_to_string(&file).unwrap();
            found.extend(bare_spawns(&source).into_iter().map(|line| (file.clone(), line.to_owned())));
        }
        found
    };
    for (path, reason) in MAY_SPAWN {
        assert!(!spawns_in(&root().join(path)).is_empty(), "the check finds one in {path}: {reason}");
    }
    for package in ["platform/fabric", "platform/api", "actors", "node-agent", "hub"] {
        let mut found = spawns_in(&root().join(package).join("src"));
        found.retain(|(file, _)| !MAY_SPAWN.iter().any(|(path, _)| file.starts_with(root().join(path))));
        assert_eq!(found, [], "start these with platform/fabric/src/supervision/task.rs");
    }
}

/// Returns the lines of a source file, up to its tests, that search a text for several words.
fn phrase_searches(source: &str) -> Vec<&str> {
    let searches_phrase = |line: &str| {
        let calls = ["contains", "starts_with", "ends_with", "strip_prefix", "strip_suffix", "split_once"];
        let argument = |call: &str| line.split_once(&format!(".{call}(\""))?.1.split('"').next();
        let is_phrase = |text: &str| text.contains(' ') && text.contains(char::is_alphabetic);
        calls.into_iter().filter_map(argument).any(is_phrase)
    };
    let product = source.split("#[cfg(test)]\nmod tests {").next().unwrap_or(source);
    product.lines().map(str::trim).filter(|line| searches_phrase(line)).collect()
}

#[test]
fn code_that_decides_or_reports_status_searches_no_sentence() {
    assert_eq!(phrase_searches("if why.contains(\" is held by \") {").len(), 1);
    let folders = ["cores", "actors/src/acm", "actors/src/swm", "hub/src/kubernetes", "console/src/commands"];
    for file in folders.into_iter().flat_map(|folder| files(&root().join(folder), "rs")) {
        let is_test =
            file.strip_prefix(root()).unwrap().iter().any(|part| part == "tests" || part == "tests.rs");
        let source = std::fs::read_to_string(&file).unwrap();
        let found = if is_test { Vec::new() } else { phrase_searches(&source) };
        assert_eq!(found, [""; 0], "{}: use an enum, or protocol/src/compat/sentences.rs", file.display());
    }
}

#[test]
fn comments_begin_with_their_subject_and_not_with_a_question_word() {
    let question_words =
        ["What", "Whether", "Who", "Whom", "Whose", "Whoever", "Where", "How", "Why", "Which"];
    let begins_with_one = |line: &str| {
        let comment = line.strip_prefix("//").map(|rest| rest.trim_start_matches(['/', '!', ' ']));
        comment
            .and_then(|text| text.split([' ', '.']).next())
            .is_some_and(|word| question_words.contains(&word))
    };
    assert!(begins_with_one("/// What a node has.") && !begins_with_one("/// Capacity of a node."));
    assert_eq!(lines_where(&root(), begins_with_one), [""; 0]);
}
