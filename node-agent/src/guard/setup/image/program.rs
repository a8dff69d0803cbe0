//! The program of a container: its manifest goes before its image (core/v1 `Container.command`; the OCI image spec's
//! conversion.md).

use std::net::IpAddr;

use codeco_protocol::api::Lifecycle;
use codeco_protocol::workload::{ContainerSpec, WorkloadSpec};
use rustix::process::Signal;
use serde_json::{Value, json};

use super::{NodeFiles, Variables, variables};
use crate::guard::sandbox::{CopyNetwork, UnpackedImage};
use crate::guard::shim;
use crate::replica::containers::text_of;

/// The first word of a command that is meant for an image. No file can have this path, so an init of a release
/// without images runs nothing on the machine, and quotes these words.
const MARK: &str =
    "/dev/null/(this node's guard is too old for images: drain the node, and stop its agent for 15 s)";
/// The second word tells if the others replace the image's entrypoint, or follow it.
const OWN_COMMAND: &str = "command";
const IMAGES_COMMAND: &str = "entrypoint";

/// The signals that an image may name (signal(7)).
const SIGNALS: [(&str, Signal); 12] = [
    ("ABRT", Signal::ABORT),
    ("ALRM", Signal::ALARM),
    ("CONT", Signal::CONT),
    ("HUP", Signal::HUP),
    ("INT", Signal::INT),
    ("KILL", Signal::KILL),
    ("PWR", Signal::POWER),
    ("QUIT", Signal::QUIT),
    ("TERM", Signal::TERM),
    ("USR1", Signal::USR1),
    ("USR2", Signal::USR2),
    ("WINCH", Signal::WINCH),
];

/// Has a workload run its images under a guard of any release, or nothing at all. Idempotent.
pub(crate) fn mark_commands(spec: &mut WorkloadSpec) {
    spec.containers.iter_mut().for_each(mark);
}

/// Returns `true` if the runtime `containers` has started the copy that a guard lists with `spec`.
pub(crate) fn has_marked_commands(spec: &WorkloadSpec) -> bool {
    spec.containers.iter().any(|container| is_marked(&container.command))
}

pub(in crate::guard) fn mark(container: &mut ContainerSpec) {
    if !is_marked(&container.command) {
        let kind = if container.command.is_empty() { IMAGES_COMMAND } else { OWN_COMMAND };
        container.command.splice(0..0, [MARK.to_owned(), kind.to_owned()]);
    }
}

pub(in crate::guard) fn is_marked(command: &[String]) -> bool {
    command.first().is_some_and(|word| word == MARK)
}

/// Returns program and arguments. `marked` holds the manifest's `command` and `args`, after the mark.
pub(super) fn command_line(
    marked: &[String],
    image: &UnpackedImage,
    variables: &Variables,
) -> Result<Vec<String>, String> {
    let own = expand_all(marked.get(2..).unwrap_or_default(), variables)?;
    let words = if marked.get(1).is_some_and(|kind| kind == OWN_COMMAND) {
        own
    } else {
        // An image that has cleared its entrypoint may have one empty word there.
        let entrypoint = if image.entrypoint == [""] { &[][..] } else { image.entrypoint.as_slice() };
        let arguments = if own.is_empty() { image.cmd.as_slice() } else { own.as_slice() };
        [entrypoint, arguments].concat()
    };
    if words.is_empty() {
        return Err(format!("neither the manifest nor the image {} has a command", image.reference));
    }
    Ok(words)
}

/// Returns the variables of guard and manifest. Only these can be referred to; those of the image come later.
pub(super) fn variables_of(
    container: &Value,
    base_env: &Variables,
    node_address: Option<IpAddr>,
    network: Option<&CopyNetwork>,
    files: &NodeFiles<'_>,
) -> Result<Variables, String> {
    let own: Vec<String> = network.iter().flat_map(|it| &it.addresses).map(ToString::to_string).collect();
    let mut container = container.clone();
    for variable in container.get_mut("env").and_then(Value::as_array_mut).into_iter().flatten() {
        let value = match variable["valueFrom"]["fieldRef"]["fieldPath"].as_str() {
            Some("status.podIP") => own.first().cloned(),
            Some("status.podIPs") => (!own.is_empty()).then(|| own.join(",")),
            _ if variable["valueFrom"].is_null() => text_of(&variable["value"]).as_deref().map(halve_dollars),
            _ => None,
        };
        if let Some(value) = value {
            *variable = json!({ "name": variable["name"], "value": value });
        }
    }
    // The guard's search path is the machine's. That of a manifest is in the pod spec too.
    let mut base_env = base_env.clone();
    base_env.remove("PATH");
    variables::resolve(&container, &base_env, node_address, files)
}

/// Adds the variables of the image that are still missing, and then those of `defaults`.
pub(super) fn add_defaults(variables: &mut Variables, image: &UnpackedImage, defaults: &[(&str, &str)]) {
    // Of two entries with one name, an image means the later.
    let of_image = image.env.iter().rev().filter_map(|entry| entry.split_once('='));
    for (name, value) in of_image.chain(defaults.iter().copied()) {
        variables.entry(name.to_owned()).or_insert_with(|| value.to_owned());
    }
}

/// Expands references as the kubelet does.
pub(super) fn expand_all(words: &[String], variables: &Variables) -> Result<Vec<String>, String> {
    let halved: Vec<String> = words.iter().map(|word| halve_dollars(word)).collect();
    variables::expand_all(&halved, variables)
}

/// Turns each `$$` into `$`, except before a parenthesis, where the expansion does that.
fn halve_dollars(text: &str) -> String {
    let halve = |piece: &str| {
        let kept = piece.strip_suffix('(').map_or(piece.len(), |before| before.trim_end_matches('$').len());
        let (plain, reference) = piece.split_at(kept);
        plain.replace("$$", "$") + reference
    };
    text.split_inclusive('(').map(halve).collect()
}

/// Returns the image's stop signal, unless the manifest names a valid one.
pub(super) fn stop_signal(container: &Value, image: &UnpackedImage) -> Option<Signal> {
    let is_named = container["lifecycle"]["stopSignal"].as_str().is_some_and(|name| !name.is_empty());
    let is_ignored = Lifecycle::from_container(container).ignored.iter().any(|key| key == "stopSignal");
    if image.stop_signal.is_empty() || (is_named && !is_ignored) {
        return None;
    }
    let signal = signal_named(&image.stop_signal);
    if signal.is_none() {
        shim::log_error(format!(
            "its image's stop signal {:.32} is not supported; it gets SIGTERM",
            image.stop_signal
        ));
    }
    signal
}

fn signal_named(name: &str) -> Option<Signal> {
    let name = name.to_ascii_uppercase();
    let name = name.strip_prefix("SIG").unwrap_or(&name);
    let is_meant = |(known, signal): &(&str, Signal)| *known == name || name.parse() == Ok(signal.as_raw());
    SIGNALS.into_iter().find(is_meant).map(|(_, signal)| signal)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(text: &str) -> Vec<String> {
        text.split_whitespace().map(str::to_owned).collect()
    }

    fn run(command: &str, args: &str, image: &UnpackedImage) -> Result<String, String> {
        let mut container = ContainerSpec { command: words(command), ..ContainerSpec::default() };
        mark(&mut container);
        mark(&mut container);
        let variables = Variables::from([("A".to_owned(), "1".to_owned())]);
        command_line(&[container.command, words(args)].concat(), image, &variables).map(|line| line.join(" "))
    }

    #[test]
    fn command_replaces_entrypoint_and_cmd_and_args_replace_only_cmd() {
        let image = UnpackedImage { entrypoint: words("entry"), cmd: words("$(A)"), ..Default::default() };
        assert_eq!(run("", "", &image).unwrap(), "entry $(A)");
        assert_eq!(run("", "$(A)", &image).unwrap(), "entry 1");
        assert_eq!(run("own", "", &image).unwrap(), "own");
        assert_eq!(run("own", "$$HOME $$$$ $$(A) $$$(A)", &image).unwrap(), "own $HOME $$ $(A) $1");
        assert!(run("", "", &UnpackedImage::default()).unwrap_err().contains("has a command"));
    }

    #[test]
    fn mark_is_no_program_on_any_machine() {
        let error = std::process::Command::new(MARK).spawn().unwrap_err();
        assert_eq!(error.kind(), std::io::ErrorKind::NotADirectory);
    }

    #[test]
    fn image_gives_the_stop_signal_unless_the_manifest_has_a_valid_one() {
        let image = UnpackedImage { stop_signal: "SIGQUIT".to_owned(), ..Default::default() };
        let with = |name: &str| stop_signal(&json!({"lifecycle": {"stopSignal": name}}), &image);
        assert_eq!(["SIGINT", "SIGNONE", ""].map(with), [None, Some(Signal::QUIT), Some(Signal::QUIT)]);
    }

    #[test]
    fn variables_come_from_the_manifest_then_the_image_then_the_defaults() {
        let image = UnpackedImage { env: words("A=image B=early B=late"), ..Default::default() };
        let mut variables = Variables::from([("A".to_owned(), "own".to_owned())]);
        add_defaults(&mut variables, &image, &[("B", "default"), ("C", "default")]);
        assert_eq!(variables.into_values().collect::<Vec<_>>(), ["own", "late", "default"]);
    }

    #[test]
    fn signals_have_names_and_numbers() {
        assert_eq!(["SIGQUIT", "quit", "3"].map(signal_named), [Some(Signal::QUIT); 3]);
        assert_eq!(signal_named("SIGRTMIN+3"), None);
    }
}
