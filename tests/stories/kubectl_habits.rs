//! The commands of kubectl's quick reference either work as typed, or name their equivalent.

use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;

use codeco_console::local::RuntimeKind;
use codeco_tests::{Story, program, story};
use serde_json::json;

use crate::stage::{CommandOutput, Stage, scripts, until};

pub(crate) const STORIES: &[Story] =
    &[story!(kubectl_habits_work_or_name_their_equivalent, members: 3).on_every_change()];

/// Shell commands in the order of a day's work, each with its exit code and a part of its output.
const WORKING: &[(&str, i32, &str)] = &[
    ("kubectl apply -f shop.yaml --dry-run=client", 0, "app/shop is valid"),
    ("kubectl apply -f shop.yaml --dry-run=server", 0, "1 to create"),
    ("kubectl apply -f shop.yaml", 0, "app/shop created"),
    ("kubectl wait --for=condition=Available deployment/shop --timeout=90s", 0, "app/shop condition met"),
    ("kubectl wait --for=condition=Ready pod/web-0", 0, "replica/shop/web-0 condition met"),
    ("cat shop.yaml | kubectl apply -f -", 0, "app/shop unchanged"),
    ("kubectl apply -R -f tree -n team", 0, "app/deep created"),
    ("kubectl apply -k overlay", 0, "app/deep created"),
    ("kubectl get deployment shop", 0, "Running"),
    ("kubectl -n team get deployments", 0, "deep"),
    ("kubectl get pods", 0, "shop/web-0"),
    ("kubectl get pods --all-namespaces", 0, "team"),
    ("kubectl get pods -o wide", 0, "TOKEN"),
    ("kubectl get pod web-0 -o yaml", 0, "phase: Running"),
    ("kubectl get pods -o name", 0, "replica/deep/job-0\nreplica/shop/web-0\n"),
    (
        "echo \"[$(kubectl get pods --selector=tier=front -o jsonpath='{.items[*].metadata.name}')]\"",
        0,
        "[shop/web-0]",
    ),
    (
        "kubectl get nodes -o jsonpath='{range .items[*]}{.metadata.name}{\"\\n\"}{end}'",
        0,
        "edge-1/node-1\nedge-1/node-2\n",
    ),
    ("kubectl get node --selector='!node-role.kubernetes.io/control-plane'", 0, "node-2"),
    ("kubectl get pods --no-headers=true | wc -l", 0, "2\n"),
    ("kubectl get services", 0, ""),
    ("kubectl get events --sort-by=.metadata.creationTimestamp", 0, "REASON"),
    ("kubectl describe nodes node-1", 0, "Conditions"),
    ("kubectl describe pods web-0", 0, "Decisions"),
    ("kubectl logs web-0", 0, "version one"),
    ("kubectl logs deploy/shop -c main", 0, "version one"),
    ("kubectl exec web-0 -- echo hello", 0, "hello"),
    ("kubectl exec deploy/shop -c main -- echo hello", 0, "hello"),
    ("kubectl top pod", 0, "shop/web-0"),
    ("kubectl top node", 0, "node-1"),
    ("kubectl cluster-info", 0, "Clusters"),
    ("kubectl config get-contexts", 0, "admin"),
    ("kubectl config use-context admin", 0, "admin"),
    ("kubectl diff -f shop.yaml", 0, ""),
    ("sed s/one/two/ shop.yaml | kubectl diff -f -", 1, "version two"),
    (
        "KUBE_EDITOR='sed -i s/version.one/version-two/' kubectl edit deployment/shop",
        0,
        "app/shop configured",
    ),
    ("kubectl rollout status -w deployment/shop", 0, "1 of 1 replicas ready"),
    ("kubectl rollout history deployment/shop", 0, "version-two"),
    ("kubectl rollout undo deployment/shop", 0, "goes back to generation 1"),
    ("kubectl rollout undo deployment/shop --to-revision=2", 0, "goes back to generation 2"),
    ("kubectl rollout restart deployment/shop", 0, "app/shop restarted"),
    ("kubectl scale --replicas=3 deployment/shop", 0, "app/shop configured"),
    ("kubectl cordon node-2", 0, "cordoned"),
    ("kubectl drain node-2 --ignore-daemonsets", 0, "drained"),
    ("kubectl uncordon node-2", 0, "uncordoned"),
    ("kubectl delete -R -f tree -n team", 0, "app/deep deleting"),
    ("kubectl wait --for=delete deployment/deep -n team --timeout=90s", 0, "condition met"),
    ("kubectl delete deployment deep", 0, "app/deep deleting"),
];

/// Shell commands that fail, each with the equivalent that its error names.
const REFUSED: &[(&str, &str)] = &[
    ("kubectl create deployment nginx --image=nginx", "codeco apply -f"),
    ("kubectl set image deployment/shop main=image:v2", "codeco edit"),
    ("kubectl patch deployment shop -p '{}'", "codeco edit"),
    ("kubectl autoscale deployment shop --min=2 --max=10", "placement.autoscale"),
    ("kubectl get pods --field-selector=status.phase=Running", "--state"),
    ("kubectl get pods --sort-by='.status.containerStatuses[0].restartCount'", "codeco get replicas -o json"),
    ("kubectl get node -o custom-columns=NAME:.metadata.name", "--columns"),
    ("kubectl get secrets", "-o manifest"),
    ("kubectl logs -l tier=front", "--all"),
    ("kubectl delete pod web-0", "codeco restart"),
    ("kubectl delete pod shop/web-0", "codeco restart"),
    ("kubectl delete job shop", "codeco delete app/shop"),
    ("kubectl wait --for=condition=Ready pod -l tier=front", "codeco wait app/NAME"),
    ("kubectl cp web-0:/tmp/a /tmp/a", "codeco exec"),
];

/// A folder with manifests, and with a `PATH` on which `kubectl` and `codeco` are the program under test.
struct Shell<'a>(&'a Stage);

impl Shell<'_> {
    fn write(&self, path: &str, text: &str) {
        let path = self.0.folder().join(path);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(&path, text).unwrap();
        std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o755)).unwrap();
    }

    fn prepare(&self) {
        let mut shop = scripts("shop", &[("web", "echo version one; exec sleep 999", json!({}))], &json!({}));
        shop["metadata"]["labels"] = json!({"tier": "front"});
        self.write("shop.yaml", &shop.to_string());
        self.write(
            "tree/below/deep.json",
            &scripts("deep", &[("job", "exec sleep 999", json!({}))], &json!({})).to_string(),
        );
        self.write(
            "bin/kustomize",
            "#!/bin/sh\n[ \"$*\" = 'build ./overlay' ] && cat tree/below/deep.json\n",
        );
        for name in ["kubectl", "codeco"] {
            let program = Path::new(program()).canonicalize().unwrap();
            std::os::unix::fs::symlink(program, self.0.folder().join("bin").join(name)).unwrap();
        }
    }

    fn run(&self, line: &str) -> CommandOutput {
        let folder = self.0.folder();
        let path = format!("{}:{}", folder.join("bin").display(), std::env::var("PATH").unwrap());
        let mut shell = Command::new("bash");
        shell.args(["-c", line]).current_dir(folder).env("PATH", path).env("TMPDIR", folder);
        let output =
            shell.env("CODECO_CONFIG", self.0.contexts()).env_remove("CODECO_CONTEXT").output().unwrap();
        let text = |bytes| String::from_utf8(bytes).unwrap();
        CommandOutput {
            code: output.status.code().unwrap(),
            stdout: text(output.stdout),
            stderr: text(output.stderr),
        }
    }
}

fn every_printed_name_is_accepted(shell: &Shell<'_>) {
    for kind in ["apps", "replicas", "nodes", "clusters"] {
        let name = shell.run(&format!("codeco get {kind} -o name | tail -1")).ok();
        for name in [name.trim(), name.trim().split_once('/').unwrap().1] {
            let verbs: &[&str] = if kind == "apps" || kind == "replicas" {
                &["get", "describe", "explain", "logs"]
            } else {
                &["get", "describe"]
            };
            for verb in verbs {
                until(&format!("{verb} {name}"), || {
                    let output = shell.run(&format!("codeco {verb} {name}"));
                    if output.code == 0 { Ok(()) } else { Err(output.stderr) }
                });
            }
        }
    }
}

fn completion_knows_kinds_and_names(shell: &Shell<'_>) {
    let complete = |words: &str| {
        let call = "COMP_CWORD=$((${#COMP_WORDS[@]} - 1)); _codeco_with_names codeco \"${COMP_WORDS[-1]}\" \"${COMP_WORDS[-2]}\"";
        shell.run(&format!("source <(codeco completion bash); COMP_WORDS=(codeco {words}); {call}; echo \"${{COMPREPLY[*]}}\"")).ok()
    };
    assert_eq!(complete("expl"), "explain\n");
    assert_eq!(complete("get no"), "nodes\n");
    assert_eq!(complete("rollout undo app/s"), "app/shop\n");
    assert_eq!(complete("drain ''"), "edge-1/node-1 edge-1/node-2\n");
}

fn failed_edit_keeps_the_changes(shell: &Shell<'_>) {
    let said = shell.run("EDITOR='sed -i s/serviceName/name/' codeco edit shop").failed_with_exit_code(6);
    let path = said.lines().find_map(|line| line.split("codeco apply -f ").nth(1)).expect(&said);
    assert!(std::fs::read_to_string(path).unwrap().contains("name: web"));
}

fn kubectl_habits_work_or_name_their_equivalent() {
    let stage = Stage::new(1, 2, RuntimeKind::Process);
    stage.clusters_ready();
    let shell = Shell(&stage);
    shell.prepare();
    for (line, code, text) in WORKING {
        // Only reading may be repeated, until the fleet has caught up.
        let is_reading = ["get", "logs", "top"].iter().any(|verb| line.contains(&format!(" {verb} ")));
        until(line, || {
            let output = shell.run(line);
            let is_right = output.code == *code && output.stdout.contains(text);
            assert!(is_right || is_reading, "{line}: {output:?}");
            if is_right { Ok(()) } else { Err(format!("{output:?}")) }
        });
    }
    for (line, equivalent) in REFUSED {
        let said = shell.run(line).failed_with_exit_code(2);
        assert!(said.contains(equivalent), "{line}: {said}");
    }
    every_printed_name_is_accepted(&shell);
    completion_knows_kinds_and_names(&shell);
    failed_edit_keeps_the_changes(&shell);
}
