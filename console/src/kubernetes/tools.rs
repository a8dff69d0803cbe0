//! Finds the Kubernetes programs in a folder of ready ones, and builds the others from their Go modules into
//! the user's cache folder.

use std::collections::BTreeMap;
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

/// Environment variable that names a folder whose `bin` holds ready programs, of any supported version.
const READY_VARIABLE: &str = "CODECO_KUBERNETES_READY";

/// The programs, ready to run.
#[derive(Debug, Clone)]
pub struct Tools {
    /// The programs that are not built, and their paths.
    ready: BTreeMap<&'static str, PathBuf>,
    /// Holds what Go builds.
    folder: PathBuf,
    build: Build,
    etcd: PathBuf,
}

/// The way in which Go compiles.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Build {
    /// The machine code of Kubernetes' releases, so that benchmarks can compare CODECO with it.
    Optimised,
    /// Only Go's own library is optimised. For kwok beside ready servers: it mostly waits for them.
    Quick,
}

impl Build {
    /// The linker would drop debug information anyway (`-w`). Of two patterns, Go applies the later one.
    fn compiler_flags(self) -> &'static [&'static str] {
        match self {
            Self::Optimised => &["-gcflags=all=-dwarf=false"],
            Self::Quick => &["-gcflags=all=-dwarf=false -N -l", "-gcflags=std=-dwarf=false"],
        }
    }
}

fn on_path(program: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH")?;
    std::env::split_paths(&path).map(|folder| folder.join(program)).find(|file| file.is_file())
}

/// Describes how to install etcd and Go, whichever is missing. Returns `None` if both are present.
fn missing_prerequisites(has_etcd: bool, has_go: bool) -> Option<String> {
    let etcd = (!has_etcd).then_some("etcd: apt-get install etcd-server");
    let go = (!has_go).then_some("Go 1.27 or newer, which builds Kubernetes' programs");
    let all: Vec<&str> = etcd.into_iter().chain(go).collect();
    (!all.is_empty()).then(|| all.join("; "))
}

fn env_path(name: &str) -> Option<PathBuf> {
    std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from)
}

fn cache_folder() -> PathBuf {
    let cache = || env_path("XDG_CACHE_HOME").or_else(|| env_path("HOME").map(|home| home.join(".cache")));
    env_path(FOLDER_VARIABLE)
        .unwrap_or_else(|| cache().unwrap_or_else(std::env::temp_dir).join("codeco").join("kubernetes"))
}

fn etcd() -> Result<PathBuf, KubernetesError> {
    on_path("etcd").ok_or(KubernetesError::Missing {
        program: "etcd",
        remedy: "install it (on Debian: apt-get install etcd-server)",
    })
}

impl Tools {
    /// Takes the programs that `CODECO_KUBERNETES_READY` has, and finds or builds the others. The first build
    /// of all takes about ten minutes on two cores. Progress messages go to `report`.
    ///
    /// # Errors
    /// [`KubernetesError`]: Go or etcd is missing, or something cannot be built.
    pub fn find_or_build(report: &mut dyn FnMut(&str)) -> Result<Self, KubernetesError> {
        let ready_folder = env_path(READY_VARIABLE);
        let tools = Self::locate(ready_folder.as_deref(), cache_folder(), etcd()?);
        tools.complete(report)?;
        Ok(tools)
    }

    /// Finds the programs of a control plane: on the `PATH`, in `CODECO_KUBERNETES_READY`, or from an earlier build. Only
    /// if one is missing and Go is installed are they built.
    ///
    /// # Errors
    /// [`KubernetesError`]: a program is missing, or cannot be built.
    pub fn for_control_plane(report: &mut dyn FnMut(&str)) -> Result<Self, KubernetesError> {
        let mut tools = Self::locate(env_path(READY_VARIABLE).as_deref(), cache_folder(), etcd()?);
        for program in ["kube-apiserver", "kube-controller-manager", "kubectl"] {
            if let Some(path) = on_path(program) {
                tools.ready.entry(program).or_insert(path);
            }
            if tools.program(program).is_file() {
                continue;
            }
            if on_path("go").is_some() {
                return Self::find_or_build(report);
            }
            let remedy =
                "install it, for example with conda-forge's packages kubernetes-server and kubernetes-client";
            return Err(KubernetesError::Missing { program, remedy });
        }
        Ok(tools)
    }

    /// Describes the prerequisites of [`Tools::find_or_build`] that this machine lacks. Builds nothing.
    #[must_use]
    pub fn missing() -> Option<String> {
        let ready_folder = env_path(READY_VARIABLE);
        let is_built = Self::locate(ready_folder.as_deref(), cache_folder(), PathBuf::new()).is_built();
        missing_prerequisites(on_path("etcd").is_some(), is_built || on_path("go").is_some())
    }

    fn locate(ready_folder: Option<&Path>, cache: PathBuf, etcd: PathBuf) -> Self {
        let find = |program| {
            // Programs are started in other folders, and linked from there.
            let path = std::path::absolute(ready_folder?.join("bin").join(program)).ok()?;
            path.is_file().then_some((program, path))
        };
        let ready: BTreeMap<_, _> = PROGRAMS.iter().filter_map(|(program, _)| find(*program)).collect();
        if PROGRAMS.iter().all(|(program, _)| *program == "kwok" || ready.contains_key(program)) {
            // A folder of its own keeps this build from a run without ready programs.
            Self { ready, folder: cache.join("quick"), build: Build::Quick, etcd }
        } else {
            Self { ready, folder: cache, build: Build::Optimised, etcd }
        }
    }

    /// Returns the programs that are neither ready nor built, and their Go packages.
    fn lacking(&self) -> Vec<(&'static str, &'static str)> {
        PROGRAMS.into_iter().filter(|(program, _)| !self.program(program).is_file()).collect()
    }

    /// The file `built` holds the `go.mod` and `go.sum` of the last build, so a change to them triggers a new
    /// one.
    fn is_current(&self) -> bool {
        std::fs::read_to_string(self.folder.join("built"))
            .is_ok_and(|built| built.strip_prefix(GO_MOD) == Some(GO_SUM))
    }

    fn is_built(&self) -> bool {
        self.is_current() && self.lacking().is_empty()
    }

    /// Builds what is lacking, in one process at a time.
    fn complete(&self, report: &mut dyn FnMut(&str)) -> Result<(), KubernetesError> {
        let source = self.folder.join("source");
        std::fs::create_dir_all(&source).map_err(file(&source, "make the folder"))?;
        let lock_path = self.folder.join("lock");
        let lock = File::create(&lock_path).map_err(file(&lock_path, "create"))?;
        if flock(&lock, FlockOperation::NonBlockingLockExclusive).is_err() {
            report("waiting for another process that builds Kubernetes' programs");
            flock(&lock, FlockOperation::LockExclusive).map_err(|e| file(&lock_path, "lock")(e.into()))?;
        }
        if self.is_built() {
            return Ok(());
        }
        self.build(&source, report)?;
        let built_path = self.folder.join("built");
        std::fs::write(&built_path, format!("{GO_MOD}{GO_SUM}")).map_err(file(&built_path, "write"))?;
        Ok(())
    }

    /// Removes what was built from other modules. That includes programs which are ready now, because a later
    /// run without the ready ones would take them for current.
    fn remove_outdated(&self) -> Result<(), KubernetesError> {
        if self.is_current() {
            return Ok(());
        }
        for (program, _) in PROGRAMS {
            let path = self.folder.join("bin").join(program);
            if path.exists() {
                std::fs::remove_file(&path).map_err(file(&path, "remove"))?;
            }
        }
        Ok(())
    }

    fn build(&self, source: &Path, report: &mut dyn FnMut(&str)) -> Result<(), KubernetesError> {
        if on_path("go").is_none() {
            return Err(KubernetesError::Missing {
                program: "go",
                remedy: "install Go 1.27 or newer, which builds Kubernetes' programs from their source",
            });
        }
        self.remove_outdated()?;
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
        let lacking = self.lacking();
        let total = lacking.len();
        for (number, (program, package)) in (1..).zip(lacking) {
            report(&format!(
                "building {program} ({number} of {total}; needed only once; the first takes minutes)"
            ));
            let mut go = Command::new("go");
            go.args(["build", "-mod=readonly"]).args(self.build.compiler_flags());
            go.args(["-ldflags", &flags, "-o"]).arg(self.program(program)).arg(package);
            // The compiler spends much of its time in garbage collection otherwise.
            go.env("GOGC", "400").env("GOMEMLIMIT", "2GiB");
            run_go(&mut go, source, program)?;
        }
        self.write_stages(source)
    }

    fn write_stages(&self, source: &Path) -> Result<(), KubernetesError> {
        let mut list = Command::new("go");
        // Listing a package fetches its module, which no build has done if kwok is ready.
        list.args(["list", "-mod=readonly", "-find", "-f", "{{.Module.Dir}}", "sigs.k8s.io/kwok/cmd/kwok"]);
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
        if name == "etcd" {
            return self.etcd.clone();
        }
        self.ready.get(name).cloned().unwrap_or_else(|| self.folder.join("bin").join(name))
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

    fn put(folder: &Path, programs: impl IntoIterator<Item = &'static str>) {
        std::fs::create_dir_all(folder.join("bin")).unwrap();
        for program in programs {
            std::fs::write(folder.join("bin").join(program), "").unwrap();
        }
    }

    fn all_but(left_out: &[&str]) -> Vec<&'static str> {
        PROGRAMS.into_iter().map(|(program, _)| program).filter(|name| !left_out.contains(name)).collect()
    }

    fn lacking(tools: &Tools) -> Vec<&'static str> {
        tools.lacking().into_iter().map(|(program, _)| program).collect()
    }

    #[test]
    fn only_programs_that_are_not_ready_are_built_and_only_kwok_without_optimising() {
        let folder = tempfile::tempdir().unwrap();
        let ready = folder.path().join("ready");
        let locate = |ready| Tools::locate(ready, folder.path().join("cache"), PathBuf::new());
        assert_eq!(lacking(&locate(Some(&ready))), all_but(&[]));

        put(&ready, all_but(&["kwok", "kubelet"]));
        assert_eq!(lacking(&locate(Some(&ready))), ["kwok", "kubelet"]);
        assert_eq!(locate(Some(&ready)).build, Build::Optimised);

        put(&ready, ["kubelet"]);
        let tools = locate(Some(&ready));
        assert_eq!(lacking(&tools), ["kwok"]);
        assert_eq!(tools.build, Build::Quick);
        assert_eq!(tools.program("helm"), ready.join("bin/helm"));

        put(&tools.folder, ["kwok"]);
        assert_eq!(lacking(&locate(None)), all_but(&[]), "a run without ready programs takes neither kind");
    }

    #[test]
    fn programs_of_other_modules_are_removed_even_if_ready_ones_hide_them() {
        let folder = tempfile::tempdir().unwrap();
        let ready = folder.path().join("ready");
        let cache = folder.path().join("cache");
        put(&ready, ["helm"]);
        put(&cache, all_but(&[]));
        std::fs::write(cache.join("built"), "other modules").unwrap();
        Tools::locate(Some(&ready), cache.clone(), PathBuf::new()).remove_outdated().unwrap();
        assert_eq!(lacking(&Tools::locate(None, cache, PathBuf::new())), all_but(&[]));
    }

    #[test]
    fn go_mod_lists_every_program_and_the_kubernetes_version() {
        for (_, package) in PROGRAMS {
            assert!(GO_MOD.lines().any(|line| line.trim() == package), "{package} is not in go.mod");
        }
        assert!(version().starts_with("v1."), "{}", version());
    }
}
