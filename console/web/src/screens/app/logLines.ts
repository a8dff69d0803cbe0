// Bytes of several logs, as one list of lines.

export const LINES_MAX = 5_000;
export const LINE_LENGTH_MAX = 4_000;

export interface LogLine {
  id: number;
  source: string;
  text: string;
}

// biome-ignore lint/suspicious/noControlCharactersInRegex: the colours of a terminal (ECMA-48, 5.4) are what it removes.
const TERMINAL_CODES = /\u001b\[[0-?]*[ -/]*[@-~]/g;
// biome-ignore lint/suspicious/noControlCharactersInRegex: these are invisible, or turn the direction of what follows.
const INVISIBLE = /[\u0000-\u0008\u000b-\u001f\u007f\u202a-\u202e\u2066-\u2069]/g;

function cleaned(line: string): string {
  const text = line.replace(/\r$/, "").replace(TERMINAL_CODES, "").replace(INVISIBLE, "\ufffd");
  return text.length > LINE_LENGTH_MAX ? `${text.slice(0, LINE_LENGTH_MAX)}… (cut)` : text;
}

/** Splits an answer of the route for logs into the mark for the next request, and the bytes. */
export function splitAnswer(answer: Uint8Array): { mark: string; output: Uint8Array } {
  const end = answer.includes(10) ? answer.indexOf(10) : answer.length;
  return { mark: new TextDecoder().decode(answer.subarray(0, end)), output: answer.subarray(end + 1) };
}

/** Cuts one log into lines. A character or a line may end in a later piece. */
export class LineSplitter {
  private readonly decoder = new TextDecoder();
  private unfinished = "";

  /** Returns the lines that `bytes` completes. Without bytes an unfinished line comes out too, such as a prompt. */
  push(bytes: Uint8Array): string[] {
    const lines = (this.unfinished + this.decoder.decode(bytes, { stream: true })).split("\n");
    this.unfinished = lines.pop() ?? "";
    if (this.unfinished !== "" && (bytes.length === 0 || this.unfinished.length > LINE_LENGTH_MAX)) {
      lines.push(this.unfinished);
      this.unfinished = "";
    }
    return lines.map(cleaned);
  }
}

const LEADING_TIME = /^\W?(\d{4}-\d\d-\d\d[T ]\d\d:\d\d:\d\d(?:\.\d+)?(?:Z|[+-]\d\d:?\d\d)?)/;

function timeOf(text: string): number {
  return Date.parse(LEADING_TIME.exec(text)?.[1]?.replace(" ", "T") ?? "");
}

/**
 * Merges the lines that several logs gave at once. Lines are ordered by the times
 * that they begin with, and a line without one stays behind the line before it.
 */
export function merged(logs: { source: string; lines: string[] }[]): Omit<LogLine, "id">[] {
  const timed = logs.flatMap(({ source, lines }) => {
    let at = 0;
    return lines.map((text) => {
      at = Math.max(at, timeOf(text) || 0);
      return { source, text, at };
    });
  });
  return timed.sort((a, b) => a.at - b.at).map(({ source, text }) => ({ source, text }));
}
