//! The needs of a pod, with a real API server and its controllers: its Service, its objects, and a node.
//! The parts use a namespace each and run side by side, because they mostly wait.

use codeco_console::kubernetes::{Cluster, KubernetesComponent, KwokNode};
use codeco_tests::{Fleet, FleetShape, KUBERNETES, Lease, PodEvent, PodLog, Story, cluster, story};
use serde_json::{Value, json};

use crate::stage::until;

pub(crate) const STORIES: &[Story] =
    &[story!(pods_get_their_services_their_objects_and_a_node, members: 8).needs(&KUBERNETES)];

/// One namespace of the cluster.
struct Part<'a> {
    fleet: &'a Fleet,
    cluster: &'a Cluster,
    namespace: &'a str,
}

fn node(name: &str, cpu: &str) -> KwokNode {
    KwokNode { name: name.into(), labels: vec![], cpu: cpu.into(), memory: "8Gi".into() }
}

/// Returns a service `db` whose only container has these further fields.
fn db(mut container: Value) -> Value {
    (container["name"], container["image"]) = ("main".into(), "example.com/none".into());
    json!({ "serviceName": "db", "podspec": { "containers": [container] } })
}

fn with_port(port: u16) -> Value {
    db(json!({ "ports": [{ "containerPort": port }] }))
}

/// Returns the spec of an application whose copies stay on probation, so that they replace no old one. Their pods
/// have the label `held`.
fn never_serving(mut spec: Value) -> Value {
    spec["codecoapp-msspec"][0]["podMetadata"] = json!({ "labels": { "held": "true" } });
    spec["placement"] = json!({ "minReady": "10min" });
    spec
}

impl Part<'_> {
    fn kubectl(&self, arguments: &[&str]) -> String {
        self.cluster.kubectl(&[&["-n", self.namespace], arguments].concat(), "").unwrap()
    }

    fn codeco(&self, arguments: &[&str]) -> String {
        self.fleet.output_of(&[arguments, &["-n", self.namespace]].concat()).unwrap()
    }

    /// Applies an application together with `objects`, and returns what the command says.
    fn apply_spec(&self, name: &str, spec: &Value, objects: &[Value]) -> String {
        let app = json!({
            "apiVersion": "codeco.he-codeco.eu/v1alpha1", "kind": "CodecoApp", "metadata": { "name": name }, "spec": spec,
        });
        let document = |object: &Value| {
            let mut object = object.clone();
            object["metadata"]["namespace"] = self.namespace.into();
            object.to_string()
        };
        let documents: Vec<String> = objects.iter().chain([&app]).map(document).collect();
        let file = self
            .fleet
            .write_manifest(&format!("{}-{name}", self.namespace), &documents.join("\n---\n"))
            .unwrap();
        let output = self.fleet.spawn_codeco(&["apply", "-f", &file]).unwrap().wait_with_output().unwrap();
        let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert!(output.status.success(), "{said}");
        said
    }

    fn apply(&self, name: &str, service: &Value) -> String {
        self.apply_spec(name, &json!({ "codecoapp-msspec": [service] }), &[])
    }

    /// Waits until `kubectl get` of `what` prints the words of `expected` for the JSONPath `path`, in any order.
    fn await_words(&self, what: &str, path: &str, expected: &str) {
        let words = |text: &str| {
            let mut words: Vec<String> = text.split_whitespace().map(str::to_owned).collect();
            words.sort();
            words
        };
        let output = format!("-o=jsonpath={path}");
        let arguments: Vec<&str> =
            ["-n", self.namespace, "get", &output].into_iter().chain(what.split(' ')).collect();
        until(&format!("{what} in {} has {path} {expected:?}", self.namespace), || {
            let found = self.cluster.kubectl(&arguments, "").map_err(|e| e.to_string())?;
            if words(&found) == words(expected) { Ok(()) } else { Err(found) }
        });
    }

    /// Waits until the pods that run are those of `apps`.
    fn await_pods(&self, apps: &str) {
        let path = r"{.items[*].metadata.labels.app\.kubernetes\.io/name}";
        self.await_words("pods --field-selector=status.phase=Running", path, apps);
    }

    fn await_description(&self, app: &str, wanted: &str) {
        until(&format!("`describe` of {app} says {wanted:?}"), || {
            let text = self.codeco(&["describe", &format!("app/{app}")]);
            if text.contains(wanted) { Ok(()) } else { Err(text) }
        });
    }

    fn await_holder(&self, service: &str, app: &str) {
        self.await_words(&format!("service/{service}"), r"{.spec.selector.app\.kubernetes\.io/name}", app);
    }

    fn service_belongs_to_the_first_application(&self) {
        self.apply("shop", &with_port(5432));
        self.await_holder("db", "shop");
        let said = self.apply("art", &with_port(5432));
        assert!(said.contains("application shop also has a Service db"), "{said}");
        self.await_description("art", "the Service db belongs to application shop");
        self.apply("aide", &db(json!({})));
        self.await_pods("shop aide");

        self.kubectl(&["delete", "service/db"]);
        let mut renamed = with_port(5432);
        renamed["service"] = json!({ "name": "art-db", "type": "NodePort", "annotations": { "a": "b" } });
        self.apply("art", &renamed);
        self.await_words("service/art-db", "{.spec.type} {.metadata.annotations.a}", "NodePort b");
        self.await_holder("db", "shop");
        self.await_pods("shop aide art");

        // The port that only a channel calls gets no node port.
        let mut site = db(json!({ "ports": [{ "containerPort": 8080 }, { "containerPort": 9000 }] }));
        site["serviceName"] = "site".into();
        site["service"] =
            json!({ "type": "NodePort", "ports": [{ "port": 80, "targetPort": 8080, "nodePort": 30_082 }] });
        let mut worker = db(json!({}));
        worker["serviceName"] = "worker".into();
        worker["serviceChannels"] = json!([{ "otherService": { "serviceName": "site", "port": 9000 } }]);
        let shape = "{.spec.type} {.spec.ports[*].port} {.spec.ports[*].nodePort}";
        self.apply("public", &site);
        self.await_words("service/site", shape, "NodePort 80 30082");
        self.apply_spec("public", &json!({ "codecoapp-msspec": [site, worker] }), &[]);
        self.await_words("service/site", shape, "ClusterIP 80 9000");
        self.await_words("service/site-exposed", shape, "NodePort 80 30082");
        self.apply("public", &site);
        self.await_words("service/site", shape, "NodePort 80 30082");

        // Two services swap their node ports, and a third is told that it has none.
        let at = |name: &str, node_port: u16| {
            let mut service = site.clone();
            service["serviceName"] = name.into();
            service["service"]["ports"][0]["nodePort"] = node_port.into();
            service
        };
        for [first, second] in [[30_082, 30_083], [30_083, 30_082]] {
            self.apply_spec(
                "public",
                &json!({ "codecoapp-msspec": [at("site", first), at("twin", second)] }),
                &[],
            );
            self.await_words("service/site", shape, &format!("NodePort 80 {first}"));
            self.await_words("service/twin", shape, &format!("NodePort 80 {second}"));
        }
        self.apply("late", &at("clash", 30_082));
        self.await_description("late", "clash 30082/TCP: closed on");
    }

    fn old_port_stays_and_the_service_returns_with_its_namespace(&self) {
        let slices = "endpointslices -l kubernetes.io/service-name=db";
        let ports_of_slices = r"{range .items[*]}{.ports[*].port}:{.endpoints[*].conditions.ready} {end}";
        self.apply("web", &with_port(80));
        self.await_words(slices, ports_of_slices, "80:true");
        self.await_description("web", "1/1");
        self.apply_spec("web", &never_serving(json!({ "codecoapp-msspec": [with_port(8080)] })), &[]);
        self.await_words("service/db", "{.spec.ports[*].port}", "80 8080");
        self.await_words(slices, ports_of_slices, "80:true 8080:true");
        self.apply("web", &with_port(8080));
        self.await_words("service/db", "{.spec.ports[*].port} {.spec.ports[*].targetPort}", "8080 8080");

        self.kubectl(&["delete", "namespace", self.namespace, "--wait=false"]);
        let uid = |what: &str| {
            self.cluster.kubectl(
                &["-n", self.namespace, "get", what, "-o=jsonpath={.metadata.uid} {.status.phase}"],
                "",
            )
        };
        until("the namespace is back", || {
            uid(&format!("namespace/{}", self.namespace))
                .ok()
                .filter(|it| it.ends_with("Active"))
                .ok_or_else(String::new)
        });
        self.await_holder("db", "web");
    }

    fn replica_waits_without_a_pod_for_what_its_cluster_lacks(&self) {
        let mut service = db(
            json!({ "envFrom": [{ "configMapRef": { "name": "tuning" } }, { "secretRef": { "name": "x", "optional": true } }] }),
        );
        service["podspec"]["serviceAccountName"] = "robot".into();
        self.apply("needy", &service);
        self.await_description("needy", "configmaps \"tuning\" not found");
        self.await_description("needy", "CannotStart: replica");
        self.cluster.kubectl(&["create", "namespace", self.namespace], "").ok();
        self.kubectl(&["create", "configmap", "tuning"]);
        self.await_description("needy", "serviceaccount \"robot\" not found");
        assert!(!self.codeco(&["describe", "app/needy"]).contains("request to the API server has failed"));
        assert_eq!(self.kubectl(&["get", "pods", "-o=name"]), "");
        self.kubectl(&["create", "serviceaccount", "robot"]);
        self.await_pods("needy");
    }

    fn objects_follow_the_versions_and_go_with_the_last_pod(&self) {
        let object = |kind: &str, name: &str, mut fields: Value| {
            (fields["apiVersion"], fields["kind"], fields["metadata"]) =
                ("v1".into(), kind.into(), json!({ "name": name }));
            fields
        };
        let sources = json!({ "envFrom": [{ "secretRef": { "name": "key" } }, { "configMapRef": { "name": "local" } }] });
        let mut service = db(sources);
        service["podspec"]["serviceAccountName"] = "robot".into();
        let listing = |names: &[&str]| {
            let entry = |name: &&str| json!({ "apiVersion": "v1", "kind": "ConfigMap", "name": name });
            json!({ "codecoapp-msspec": [service], "objects": names.iter().map(entry).collect::<Vec<_>>() })
        };
        let apply = |spec: &Value, word: &str| {
            let objects = [
                object("Secret", "key", json!({ "stringData": { "word": word } })),
                object("Secret", "pull", json!({})),
                object("ServiceAccount", "robot", json!({ "imagePullSecrets": [{ "name": "pull" }] })),
                object("ConfigMap", "local", json!({ "data": { "word": word } })),
                object("ConfigMap", "listed", json!({ "data": { word: word } })),
            ];
            self.apply_spec("till", spec, &objects);
        };
        let (carried, secret_words) = ("-l codeco.he-codeco.eu/carried", "{.items[*].data.word}");
        self.kubectl(&["create", "namespace", self.namespace]);
        self.kubectl(&["create", "configmap", "local", "--from-literal=word=theirs"]);
        apply(&listing(&["listed", "local"]), "one");
        self.await_description("till", "1/1");
        let of_pod =
            |path: &str| self.kubectl(&["get", "pods", &format!("-o=jsonpath={{.items[0].spec.{path}}}")]);
        let key = of_pod("containers[0].envFrom[0].secretRef.name");
        self.await_words(&format!("secret/{key}"), "{.immutable} {.data.word}", "true b25l");
        self.await_words(&format!("secret/{}", of_pod("imagePullSecrets[0].name")), "{.immutable}", "true");
        assert_eq!(of_pod("containers[0].envFrom[1].configMapRef.name"), "local");

        // A version that never serves has its own Secret, and its listed content until it is withdrawn.
        apply(&never_serving(listing(&["listed", "local"])), "two");
        self.await_words("secrets", secret_words, "b25l dHdv");
        self.await_words("configmap/listed", "{.data}", r#"{"two":"two"}"#);
        // The next pod of the old version gets its Secret back, and leaves the newer content alone.
        self.kubectl(&["delete", "secret", &key]);
        self.kubectl(&["delete", "pods", "-l", "!held"]);
        self.await_words("secrets", secret_words, "b25l dHdv");
        assert_eq!(self.kubectl(&["get", "configmap/listed", "-o=jsonpath={.data}"]), r#"{"two":"two"}"#);
        self.codeco(&["rollback", "app/till"]);
        self.await_words("configmap/listed", "{.data}", r#"{"one":"one"}"#);
        self.await_words("secrets", secret_words, "b25l");

        apply(&listing(&[]), "one");
        self.await_words(&format!("configmaps {carried}"), "{.items[*].metadata.name}", "");
        self.codeco(&["delete", "app/till"]);
        self.await_words(
            &format!("secrets,serviceaccounts,controllerrevisions {carried}"),
            "{.items[*].metadata.name}",
            "",
        );
        self.await_words("configmap/local", "{.data.word} {.metadata.ownerReferences}", "theirs");

        let route = json!({ "apiVersion": "gateway.networking.k8s.io/v1", "kind": "HTTPRoute", "metadata": { "name": "r" } });
        let listed = json!([{ "apiVersion": route["apiVersion"], "kind": "HTTPRoute", "name": "r" }]);
        self.apply_spec(
            "routed",
            &json!({ "codecoapp-msspec": [db(json!({}))], "objects": listed }),
            &[route],
        );
        self.await_description("routed", "the API server has no kind HTTPRoute");
    }

    fn listed_objects_are_updated_without_touching_a_pod(&self) {
        let secret = |name: &str, word: &str| json!({ "apiVersion": "v1", "kind": "Secret", "metadata": { "name": name }, "data": { "word": word } });
        let service = db(json!({ "envFrom": [{ "secretRef": { "name": "key" } }] }));
        let apply = |listed: &[Value]| {
            let entry =
                |it: &Value| json!({ "apiVersion": "v1", "kind": "Secret", "name": it["metadata"]["name"] });
            let entries: Vec<Value> = listed.iter().map(entry).collect();
            let spec = json!({ "codecoapp-msspec": [service], "objects": entries });
            self.apply_spec("site", &spec, &[listed, &[secret("key", "used")]].concat());
        };
        let await_secrets = |words: &str| self.await_words("secrets", "{.items[*].data.word}", words);
        let uids = || {
            self.kubectl(&["get", "pods", "-o=jsonpath={.items[*].metadata.uid}"])
                + &self.kubectl(&["get", "secret/tls", "-o=jsonpath={.metadata.uid}"])
        };
        apply(&[secret("tls", "tls1"), secret("first", "1111")]);
        self.await_description("site", "1/1");
        let before = uids();

        apply(&[secret("tls", "tls2"), secret("second", "2222")]);
        await_secrets("used tls2 2222");
        apply(&[secret("tls", "tls3")]);
        await_secrets("used tls3");

        // The type of a Secret is immutable. The refused object stays, and the others are still written.
        let mut refused = secret("tls", "tls4");
        refused["type"] = "example.com/other".into();
        apply(&[refused, secret("unhindered", "4444")]);
        self.await_description("site", "ObjectNotUpdated");
        await_secrets("used tls3 4444");
        self.codeco(&["rollback", "app/site"]);
        await_secrets("used tls3");
        assert_eq!(uids(), before);

        apply(&[]);
        await_secrets("used");
        self.codeco(&["delete", "app/site"]);
        self.await_words("secrets,controllerrevisions", "{.items[*].metadata.name}", "");
    }

    fn job_that_has_ended_does_not_run_again_without_its_pod(&self) {
        for (app, phase, result) in [("lucky", "Succeeded", "Succeeded"), ("unlucky", "Failed", "Failed")] {
            let mut job = db(json!({}));
            job["podspec"]["restartPolicy"] = "Never".into();
            self.apply(app, &job);
            self.await_pods(app);
            let pod = self.kubectl(&["get", "pods", "-o=name"]);
            let status = json!({ "status": { "phase": phase } }).to_string();
            self.kubectl(&["patch", pod.trim(), "--subresource=status", "--type=merge", "-p", &status]);
            until(&format!("the run of {app} has ended"), || {
                let runs = self.codeco(&["get", "runs", &format!("app/{app}")]);
                if runs.contains(result) { Ok(()) } else { Err(runs) }
            });
            self.kubectl(&["delete", pod.trim()]);
        }
        // The node has handled both deletions by the time that it reports a later pod as ready.
        self.apply("later", &db(json!({})));
        self.await_description("later", "1/1");
        let log = PodLog::read(&self.cluster.audit_log()).unwrap();
        let created = log
            .0
            .iter()
            .filter(|(_, pod, event)| pod.contains("lucky") && matches!(event, PodEvent::Created { .. }));
        assert_eq!(created.count(), 2);
        assert!(!self.codeco(&["get", "events"]).contains("Lost"));
    }

    /// The agents' namespace is `default`, where this part runs.
    fn waiting_replica_has_a_placeholder_that_makes_way_for_it(&self) {
        self.kubectl(&["create", "priorityclass", "low", "--value=-10", "--preemption-policy=Never"]);
        self.apply("big", &db(json!({ "resources": { "requests": { "cpu": "6" } } })));
        let placeholders = "pods -l codeco.he-codeco.eu/placeholder";
        let path =
            "{.items[*].spec.containers[0].resources.requests.cpu} {.items[*].status.conditions[0].reason}";
        self.await_words(placeholders, path, "6 Unschedulable");
        self.await_description("big", "cluster edge-1 keeps a placeholder pod");
        // A node that the fleet does not use yet grows, and so stands for a new one whose agent has yet to join.
        self.fleet.codeco(&["cordon", "edge-1/node-2"]).unwrap();
        let larger =
            json!({ "status": { "allocatable": { "cpu": "8" }, "capacity": { "cpu": "8" } } }).to_string();
        self.kubectl(&["patch", "node/node-2", "--subresource=status", "--type=merge", "-p", &larger]);
        self.await_words(placeholders, "{.items[*].spec.nodeName}", "node-2");
        self.fleet.codeco(&["uncordon", "edge-1/node-2"]).unwrap();
        self.await_words(placeholders, "{.items[*].metadata.name}", "");
        self.await_pods("big");
    }
}

fn pods_get_their_services_their_objects_and_a_node() {
    let (_folder, mut cluster) = cluster();
    // Only then does the API server refuse a pod whose service account is missing.
    cluster.mount_tokens().unwrap();
    cluster.start_component(KubernetesComponent::Scheduler).unwrap();
    cluster.add_nodes(&[node("node-1", "4"), node("node-2", "4")]).unwrap();
    let shape = FleetShape { clusters: 1, nodes: 2, lease: Lease::Long };
    let fleet = Fleet::start_placed(shape, false, |local| {
        local.run_pods("edge-1", &cluster.kubeconfig());
        (0..2).for_each(|agent| local.add_agent_args(agent, ["--placeholder-class", "low"]));
    });
    let (fleet, cluster) = (&fleet.unwrap(), &cluster);
    let part = |namespace| Part { fleet, cluster, namespace };
    std::thread::scope(|scope| {
        scope.spawn(|| part("names").service_belongs_to_the_first_application());
        scope.spawn(|| part("ports").old_port_stays_and_the_service_returns_with_its_namespace());
        scope.spawn(|| part("lacks").replica_waits_without_a_pod_for_what_its_cluster_lacks());
        scope.spawn(|| part("objects").objects_follow_the_versions_and_go_with_the_last_pod());
        scope.spawn(|| part("updates").listed_objects_are_updated_without_touching_a_pod());
        scope.spawn(|| part("jobs").job_that_has_ended_does_not_run_again_without_its_pod());
        scope.spawn(|| part("default").waiting_replica_has_a_placeholder_that_makes_way_for_it());
    });
}
