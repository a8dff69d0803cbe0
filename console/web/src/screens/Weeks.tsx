// The learned week of a service, beside what it requests.
import type { RecommendationView } from "../api/schema";
import { bytes, capitalised, cores, counted } from "../format";
import { Empty } from "../ui/Notice";
import { Series } from "../ui/Plots";
import { Prose } from "../ui/Text";

const DAYS = ["Mon", "Tue", "Wed", "Thu", "Fri", "Sat", "Sun"];
const MEBIBYTE = 1 << 20;

function hourName(hour: number): string {
  return `${DAYS[Math.floor(hour / 24)]} ${String(hour % 24).padStart(2, "0")}:00 UTC`;
}

export function Week({ service }: { service: RecommendationView }) {
  const { week, requested, recommended, notes = [] } = service;
  if (week == null && (service.privateIn ?? []).length > 0)
    return <Empty>It runs in private clusters.</Empty>;
  if (week == null) return <Empty>Nothing was measured in the last week.</Empty>;
  const levels = (resource: "cpu" | "memory") =>
    [
      { name: "requested", value: requested[resource] },
      { name: "recommended", value: recommended?.[resource] ?? 0 },
    ].filter(({ value }) => value > 0);
  return (
    <>
      <div class="halves">
        <Series
          title="CPU"
          values={week.hourlyCpu}
          format={cores}
          nameOf={hourName}
          ticks={DAYS}
          levels={levels("cpu")}
        />
        <Series
          title="Memory"
          values={week.hourlyMemoryMib.map((mebibytes) => mebibytes * MEBIBYTE)}
          format={bytes}
          nameOf={hourName}
          ticks={DAYS}
          levels={levels("memory")}
        />
      </div>
      <p class="footnote">
        {week.hoursMeasured < week.hourlyCpu.length &&
          `Measured: ${counted(week.hoursMeasured, "hour")} of the week. The others repeat the highest comparable one. `}
        {notes.map((note) => (
          <span key={note}>
            <Prose text={`${capitalised(note)}. `} />
          </span>
        ))}
      </p>
    </>
  );
}
