// The lanes of the time line: the fleet, the hubs, and each cluster with its leads.
import type { ComponentChildren } from "preact";
import { length } from "../ui/Plots";
import { endOf, type Incident, type Lane, type Run, type Tenure } from "./data";

/** Incidents that overlap get rows of their own, up to this many. */
const ROWS_MAX = 6;
const ROW_PX = 17;
/** The least share of the time line that an incident takes. */
const SHARE_MIN = 0.006;

export function Row({
  name,
  value,
  children,
}: {
  name: string;
  value?: ComponentChildren;
  children: ComponentChildren;
}) {
  return (
    <div class="row">
      <div class="name">
        <strong>{name}</strong>
        {value !== undefined && <span>{value}</span>}
      </div>
      <div class="course">{children}</div>
    </div>
  );
}

function Incidents({ run, incidents }: { run: Run; incidents: Incident[] }) {
  const rowEnds: number[] = [];
  const marks = incidents.map((incident, index) => {
    const from = incident.atS / run.endS;
    const share = Math.max(SHARE_MIN, endOf(incident, run) / run.endS - from);
    const free = rowEnds.findIndex((end) => end <= from);
    const crowded = rowEnds.length < ROWS_MAX ? rowEnds.length : rowEnds.indexOf(Math.min(...rowEnds));
    const row = free >= 0 ? free : crowded;
    rowEnds[row] = from + share + SHARE_MIN / 3;
    const isMoment = incident.end.kind === "moment";
    const style = {
      left: length(from),
      top: `${row * ROW_PX}px`,
      width: isMoment ? undefined : length(Math.min(share, 1 - from)),
    };
    return (
      <span key={index} class={`incident ${incident.harm} ${isMoment ? "moment" : ""}`} style={style}>
        {!isMoment && <span>{incident.words}</span>}
      </span>
    );
  });
  return (
    <div class="incidents" aria-hidden="true" style={{ height: `${rowEnds.length * ROW_PX}px` }}>
      {marks}
    </div>
  );
}

function Leads({ run, tenures }: { run: Run; tenures: Tenure[] }) {
  let term = 0;
  return (
    <div class="leads" aria-hidden="true">
      {tenures.map(({ fromS, lead }, index) => {
        const share = ((tenures[index + 1]?.fromS ?? run.endS) - fromS) / run.endS;
        const isElected = lead != null && lead.term !== term;
        term = lead?.term ?? term;
        // The time before the first election is no trouble.
        const state = lead == null ? (term === 0 ? "unborn" : "vacant") : lead.isBraked ? "braked" : "led";
        return (
          <span
            key={fromS}
            class={`tenure ${state} ${isElected ? "elected" : ""}`}
            style={{ left: length(fromS / run.endS), width: length(share) }}
          >
            {lead != null && <span>{lead.node}</span>}
          </span>
        );
      })}
    </div>
  );
}

export function leadAt({ tenures }: Lane, atS: number): string {
  const lead = tenures.findLast(({ fromS }) => fromS <= atS)?.lead;
  if (lead == null) return "no leader";
  return `${lead.node}, ${lead.isBraked ? "circuit breaker open" : `term ${lead.term}`}`;
}

export function FleetLanes({ run }: { run: Run }) {
  const ofFleet = run.incidents.filter(({ isFleetWide }) => isFleetWide);
  return (
    <>
      {ofFleet.length > 0 && (
        <Row name="Fleet">
          <Incidents run={run} incidents={ofFleet} />
        </Row>
      )}
      {run.hubs > 0 && (
        <Row name={run.hubs === 1 ? "Hub" : "Hubs"}>
          <Incidents run={run} incidents={run.incidents.filter(({ hitsHub }) => hitsHub)} />
        </Row>
      )}
    </>
  );
}

export function ClusterCourse({ run, lane }: { run: Run; lane: Lane }) {
  return (
    <>
      <Leads run={run} tenures={lane.tenures} />
      <Incidents
        run={run}
        incidents={run.incidents.filter(({ clusters }) => clusters.includes(lane.cluster))}
      />
    </>
  );
}
