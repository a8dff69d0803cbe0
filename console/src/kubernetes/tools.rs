//! Builds the Kubernetes programs from their Go modules into the user's cache folder.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Command;

use rustix::fs::{FlockOperation, flock};

use super::KubernetesError;
use crate::local::file;

/// Names and versions of all modules: the same files that `go build` uses in `tests/kubernetes`.
const GO_MOD: &str = include_str!("../../../tests/kubernetes/go.mod");
const GO_SUM: &str = include_str!("../../../tests/kubernetes/go.sum");

/// The programs and their Go packages, in the order in which they are needed.
const PROGRAMS: [(&str, &str); 8] = [
    ("kube-apiserver", "k8s.io/kubernetes/cmd/kube-apiserver"),
    ("kubectl", "k8s.io/kubernetes/cmd/kubectl"),
    ("kwok", "sigs.k8s.io/kwok/cmd/kwok"),
    ("kube-controller-manager", "k8s.io/kubernetes/cmd/kube-controller-manager"),
    ("kube-scheduler", "k8s.io/kubernetes/cmd/kube-scheduler"),
    ("helm", "helm.sh/helm/v4/cmd/helm"),
    ("kubelet", "k8s.io/kubernetes/cmd/kubelet"),
    ("kube-proxy", "k8s.io/kubernetes/cmd/kube-proxy"),
];

/// The stages of kwok, the kubelet simulator, as paths within its module. A stage is one lifecycle step of a
/// node or pod.
const STAGES: [&str; 5] = [
    "node/fast/node-initialize.yaml",
    "node/heartbeat-with-lease/node-heartbeat-with-lease.yaml",
    "pod/fast/pod-ready.yaml",
    "pod/fast/pod-complete.yaml",
    "pod/fast/pod-delete.yaml",
];

/// Environment variable that sets the folder for the programs. The default is the user's cache folder.
const FOLDER_VARIABLE: &str = "CODECO_KUBERNETES_TOOLS";

/// The programs, ready to run.
#[derive(Debug, Clone)]
pub struct Tools {
    folder: PathBuf,
    etcd: PathBuf,
}

fn on_path(program: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH")?;
    std::env::split_paths(&path).map(|folder| folder.join(program)).find(|file| file.is_file())
}

/// Describes how to install etcd and Go, whichever is missing. Returns `None` if both are present.
fn missing_prerequisites(has_etcd: bool, has_go: bool) -> Option<String> {
    let etcd = (!has_etcd).then_some("etcd: apt-get install etcd-server");
    let go = (!has_go).then_some("Go 1.26 or newer, which builds Kubernetes' programs");
    let all: Vec<&str> = etcd.into_iter().chain(go).collect();
    (!all.is_empty()).then(|| all.join("; "))
}

fn cache_folder() -> PathBuf {
    let env_path = |name| std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    let cache = || env_path("XDG_CACHE_HOME").or_else(|| env_path("HOME").map(|home| home.join(".cache")));
    env_path(FOLDER_VARIABLE)
        .unwrap_or_else(|| cache().unwrap_or_else(std::env::temp_dir).join("codeco").join("kubernetes"))
}

impl Tools {
    /// Finds the programs, or builds them. The first build takes about ten minutes on two cores. Progress
    /// messages go to `report`.
    ///
    /// # Errors
    /// [`KubernetesError`]: Go or etcd is missing, or something cannot be built.
    pub fn find_or_build(report: &mut dyn FnMut(&str)) -> Result<Self, KubernetesError> {
        let etcd = on_path("etcd").ok_or(KubernetesError::Missing {
            program: "etcd",
            remedy: "install it (on Debian: apt-get install etcd-server)",
        })?;
        let tools = Self { folder: cache_folder(), etcd };
        let source = tools.folder.join("source");
        std::fs::create_dir_all(&source).map_err(file(&source, "make the folder"))?;
        let lock_path = tools.folder.join("lock");
        let lock = File::create(&lock_path).map_err(file(&lock_path, "create"))?;
        if flock(&lock, FlockOperation::NonBlockingLockExclusive).is_err() {
            report("waiting for another process that builds Kubernetes' programs");
            flock(&lock, FlockOperation::LockExclusive).map_err(|e| file(&lock_path, "lock")(e.into()))?;
        }
        // The file `built` holds the `go.mod` and `go.sum` of the last build, so a change to them triggers a
        // new one.
        let built_path = tools.folder.join("built");
        let wanted = format!("{GO_MOD}{GO_SUM}");
        let has_all_programs = PROGRAMS.iter().all(|(program, _)| tools.program(program).is_file());
        if has_all_programs && std::fs::read_to_string(&built_path).is_ok_and(|built| built == wanted) {
            return Ok(tools);
        }
        tools.build(&source, report)?;
        std::fs::write(&built_path, wanted).map_err(file(&built_path, "write"))?;
        Ok(tools)
    }

    /// Describes the prerequisites of [`Tools::find_or_build`] that this machine lacks. Builds nothing.
    #[must_use]
    pub fn missing() -> Option<String> {
        let is_built = cache_folder().join("built").is_file();
        missing_prerequisites(on_path("etcd").is_some(), is_built || on_path("go").is_some())
    }

    fn build(&self, source: &Path, report: &mut dyn FnMut(&str)) -> Result<(), KubernetesError> {
        if on_path("go").is_none() {
            return Err(KubernetesError::Missing {
                program: "go",
                remedy: "install Go 1.26 or newer, which builds Kubernetes' programs from their source",
            });
        }
        for (name, text) in [("go.mod", GO_MOD), ("go.sum", GO_SUM)] {
            let path = source.join(name);
            std::fs::write(&path, text).map_err(file(&path, "write"))?;
        }
        let version = version();
        let minor = version.split('.').nth(1).unwrap_or_default();
        // The linker sets the version that the programs report.
        let variable_prefix = "k8s.io/component-base/version.git";
        let flags = format!(
            "-s -w -X {variable_prefix}Version={version} -X {variable_prefix}Major=1 -X {variable_prefix}Minor={minor}"
        );
        for (index, (program, package)) in PROGRAMS.iter().enumerate() {
            let (number, total) = (index + 1, PROGRAMS.len());
            report(&format!(
                "building {program} ({number} of {total}; needed only once; the first takes minutes)"
            ));
            let out = self.program(program);
            let mut go = Command::new("go");
            // Speed up the build: the linker would drop debug information anyway (`-w`), and the compiler
            // spends much of its time in garbage collection. Neither setting changes the machine code,
            // against which the benchmarks compare CODECO.
            go.args(["build", "-mod=readonly", "-gcflags=all=-dwarf=false", "-ldflags", &flags, "-o"]);
            go.arg(out).arg(package).env("GOGC", "400").env("GOMEMLIMIT", "2GiB");
            run_go(&mut go, source, program)?;
        }
        let mut list = Command::new("go");
        list.args(["list", "-mod=readonly", "-m", "-f", "{{.Dir}}", "sigs.k8s.io/kwok"]);
        let module = run_go(&mut list, source, "kwok")?;
        let module = Path::new(module.trim()).join("kustomize").join("stage");
        let mut stages = String::new();
        for stage in STAGES {
            let path = module.join(stage);
            stages += "---\n";
            stages += &std::fs::read_to_string(&path).map_err(file(&path, "read"))?;
        }
        let path = self.stages();
        std::fs::write(&path, stages).map_err(file(&path, "write"))?;
        Ok(())
    }

    /// Returns the path of a program, such as `kubectl`.
    #[must_use]
    pub fn program(&self, name: &str) -> PathBuf {
        if name == "etcd" { self.etcd.clone() } else { self.folder.join("bin").join(name) }
    }

    /// Returns the path of the file with the kwok stages.
    pub(super) fn stages(&self) -> PathBuf {
        self.folder.join("stages.yaml")
    }
}

/// Returns the Kubernetes version named in `go.mod`.
fn version() -> &'static str {
    let line = GO_MOD.lines().find_map(|line| line.trim().strip_prefix("k8s.io/kubernetes "));
    line.and_then(|rest| rest.split_whitespace().next()).unwrap_or("v1.0.0")
}

fn run_go(go: &mut Command, source: &Path, program: &'static str) -> Result<String, KubernetesError> {
    let output = go.current_dir(source).output().map_err(file(source, "run go in"))?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    let text = String::from_utf8_lossy(&output.stderr);
    // Keep the last twelve lines of the error output.
    let lines: Vec<&str> = text.lines().rev().take(12).collect();
    let said = lines.into_iter().rev().collect::<Vec<_>>().join("\n");
    Err(KubernetesError::Build { program, said })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_etcd_and_go_are_both_reported() {
        let message = missing_prerequisites(false, false).unwrap();
        assert!(message.contains("etcd") && message.contains("Go "), "{message}");
        assert_eq!(missing_prerequisites(true, true), None);
    }

    #[test]
    fn go_mod_lists_every_program_and_the_kubernetes_version() {
        for (_, package) in PROGRAMS {
            assert!(GO_MOD.lines().any(|line| line.trim() == package), "{package} is not in go.mod");
        }
        assert!(version().starts_with("v1."), "{}", version());
    }
}
