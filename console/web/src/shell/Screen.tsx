// The screen of each address.
import { address, link } from "../router";
import { ActorTree } from "../screens/actors/ActorTree";
import { WorstActors } from "../screens/actors/WorstActors";
import { Application } from "../screens/app/Application";
import { Decision } from "../screens/decision/Decision";
import { Events } from "../screens/Events";
import { Fleet } from "../screens/fleet/Fleet";
import { Applications, Clusters, Nodes } from "../screens/fleet/Lists";
import { Learning } from "../screens/Learning";
import { Cluster } from "../screens/place/Cluster";
import { Node } from "../screens/place/Node";
import { Sources } from "../screens/sources/Sources";
import { Heading } from "../ui/Layout";

function NotFound() {
  return (
    <Heading title="No such view" tone="unknown">
      The console has nothing at this address. <a href={link([])}>Go to the fleet.</a>
    </Heading>
  );
}

function applicationScreen([namespace, app, tab, service, index]: string[]) {
  if (namespace === undefined) return <Applications />;
  if (app === undefined) return <NotFound />;
  if (tab !== "why") return <Application namespace={namespace} app={app} tab={tab} />;
  if (service === undefined || !/^\d{1,9}$/.test(index ?? "")) return <NotFound />;
  return <Decision replica={{ namespace, app, service, index: Number(index) }} />;
}

function placeScreen([cluster, node]: string[]) {
  if (cluster === undefined) return <Clusters />;
  return node === undefined ? <Cluster name={cluster} /> : <Node cluster={cluster} name={node} />;
}

export function Screen() {
  const [section, ...rest] = address.value.path;
  switch (section) {
    case undefined:
      return <Fleet />;
    case "clusters":
      return placeScreen(rest);
    case "nodes":
      return <Nodes />;
    case "apps":
      return applicationScreen(rest);
    case "sources":
      return <Sources />;
    case "actors":
      return rest.length === 0 ? <WorstActors /> : <ActorTree member={rest.join("/")} />;
    case "learning":
      return <Learning />;
    case "events":
      return <Events tab={rest[0]} />;
    default:
      return <NotFound />;
  }
}
