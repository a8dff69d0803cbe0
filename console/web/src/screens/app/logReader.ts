// The position in one replica's log, and the requests that advance it.
import type { LogPage } from "../../api/schema";
import { LINES_MAX, LineSplitter, splitAnswer } from "./logLines";

const TAIL_BYTES = 16 << 10;
/** Bounds the time for which one log keeps the others waiting. */
const PAGES_AT_ONCE = 8;

/** The parts of a log that can be chosen. Each but the first needs members that give pages. */
export const PARTS = [
  { value: "", title: "the latest lines" },
  { value: "10m", title: "the last 10 minutes", sinceSeconds: 600 },
  { value: "1h", title: "the last hour", sinceSeconds: 3_600 },
  { value: "24h", title: "the last 24 hours", sinceSeconds: 86_400 },
  { value: "previous", title: "the run before", previous: true },
] as const;

export interface Part {
  sinceSeconds?: number;
  previous?: boolean;
  value: string;
}

export interface PageQuery {
  after?: string;
  previous?: boolean;
  sinceSeconds?: number;
  tailLines: number;
  timestamps: boolean;
}

/** The two routes for one container's log. */
export interface LogRoutes {
  tail(tailBytes: number, mark: string): Promise<Uint8Array>;
  page(query: PageQuery): Promise<LogPage>;
}

export class LogReader {
  /** The node's remarks so far, such as on output that was discarded before it was read. */
  readonly notes = new Set<string>();
  private readonly splitter = new LineSplitter();
  private position: string | undefined;
  private hasEnded = false;

  constructor(private readonly part: Part) {}

  /** Adds the lines that are new to `lines`. Those before a failed request stay there. */
  async read(routes: LogRoutes, lines: string[]): Promise<void> {
    if (this.part.value === "") {
      const { mark, output } = splitAnswer(await routes.tail(TAIL_BYTES, this.position ?? ""));
      this.position = mark;
      this.take(output, lines);
      return;
    }
    const { previous, sinceSeconds } = this.part;
    for (let pages = 0; pages < PAGES_AT_ONCE && !this.hasEnded; pages += 1) {
      const after = this.position;
      const page = await routes.page({
        after,
        previous,
        sinceSeconds,
        tailLines: LINES_MAX,
        timestamps: true,
      });
      for (const note of page.notes ?? []) this.notes.add(note);
      if (previous && after === undefined && page.previous == null)
        this.notes.add("its node has no earlier run");
      this.position = page.next;
      this.take(
        Uint8Array.from(atob(page.text), (character) => character.charCodeAt(0)),
        lines,
      );
      if (page.more) continue;
      if (previous) {
        this.hasEnded = true;
        this.take(new Uint8Array(), lines);
      }
      return;
    }
  }

  private take(bytes: Uint8Array, lines: string[]) {
    for (const line of this.splitter.push(bytes)) lines.push(line);
  }
}
