// Applications and faults that give every screen something to show.
import { until } from "./fleet.mjs";

export function application(name, containers, placement, namespace = "default") {
  const services = Object.entries(containers).map(([serviceName, container]) => ({
    serviceName,
    podspec: { terminationGracePeriodSeconds: 1, containers: [{ name: "main", ...container }] },
  }));
  return {
    apiVersion: "codeco.he-codeco.eu/v1alpha1",
    kind: "CodecoApp",
    metadata: { namespace, name },
    spec: { "codecoapp-msspec": services, placement },
  };
}

export const script = (text, cpu = "100m", memory = "64Mi") => ({
  command: ["sh", "-c", text],
  resources: { requests: { cpu, memory } },
});

const SERVE = 'while :; do echo "$(date -u +%FT%TZ) GET /basket 200"; sleep 1; done';

/** Only a version that is meant to fail gets a short deadline, which a sound one could miss on a slow machine. */
export const shop = (command, progressDeadline = "2min") =>
  application(
    "shop",
    { web: script(command, "500m", "512Mi") },
    {
      each: "cluster",
      rollout: { waves: [1, "100%"], soak: "1s", progressDeadline },
    },
  );

/** It fits only the third node of a cluster: the others lack its label. */
export const vision = application(
  "vision",
  { detector: script(SERVE, "1500m", "1Gi") },
  {
    nodeSelector: { "codeco.he-codeco.eu/position": "stretch-3" },
  },
);

/** It fits nowhere, for two reasons on every node. */
export const trainer = application(
  "trainer",
  { worker: script(SERVE, "6") },
  { nodeSelector: { accelerator: "gpu" } },
);

const backup = application("backup", { nightly: script("echo saved") }, {});
backup.spec["codecoapp-msspec"][0].podspec.restartPolicy = "Never";

/** It reads the camera that `codeco dev` plays. */
export const porch = application("porch", { watcher: script(SERVE) }, { needs: [{ source: "camera" }] });

export async function applyHealthy(fleet) {
  await Promise.all([shop(SERVE), vision, backup].map((manifest) => fleet.apply(manifest, "--wait")));
}

/** Stops a rollout, leaves a replica without room, and makes an actor fail twice. */
export async function causeTrouble(fleet) {
  await fleet.apply(shop('echo "$(date -u +%FT%TZ) cannot open basket.db: no such table"; exit 1', "5s"));
  await fleet.apply(trainer);
  await fleet.codeco(["fault", "panic", "actor/measuring", "--member", "edge-1/node-2", "--times", "2"]);
  await until("the rollout has stopped", async () =>
    (await fleet.list("apps")).some(({ rollouts }) => rollouts?.some(({ phase }) => phase === "Stopped")),
  );
}

/** Ends all agents of one of four clusters, and one agent of another, where the example does not run. */
export async function loseMachines(fleet) {
  const replicas = await fleet.list("replicas", "--app", "media-streaming");
  const [silent, degraded] = ["edge-4", "edge-3", "edge-2"].filter((name) =>
    replicas.every(({ cluster }) => cluster !== name),
  );
  await Promise.all([1, 2, 3].map((node) => fleet.kill(`${silent}/node-${node}`)));
  await fleet.kill(`${degraded ?? "edge-1"}/node-3`);
}

/** The address of every screen, by the name of its picture. */
export const SCREENS = {
  fleet: "",
  clusters: "clusters",
  nodes: "nodes",
  cluster: "clusters/edge-1",
  node: "clusters/edge-1/node-1",
  applications: "apps",
  application: "apps/default/media-streaming",
  rollout: "apps/default/shop",
  logs: "apps/default/media-streaming/logs",
  use: "apps/default/media-streaming/use",
  runs: "apps/default/backup/runs",
  revisions: "apps/default/shop/revisions",
  "application-events": "apps/default/shop/events",
  decision: "apps/default/media-streaming/why/origin/0?why-not=edge-1/node-2&profile=Greenness",
  waiting: "apps/default/trainer/why/worker/0",
  sources: "sources",
  actors: "actors",
  actor: "actors/edge-1/node-2?actor=agent/netma/measuring",
  learning: "learning",
  changes: "events",
  events: "events/members",
  audit: "events/audit",
};
