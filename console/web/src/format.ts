// Amounts and times in words. An absent value is «unknown», never zero.

export type Maybe<T> = T | null | undefined;

export const UNKNOWN = "unknown";

const WHOLE = new Intl.NumberFormat("en");
const SHORT = new Intl.NumberFormat("en", { maximumSignificantDigits: 3, signDisplay: "negative" });
const TIME_OF_DAY = new Intl.DateTimeFormat("en-GB", { timeStyle: "medium" });
const DAY = new Intl.DateTimeFormat("en-GB", { day: "numeric", month: "short" });
const FULL_TIME = new Intl.DateTimeFormat("en-GB", { dateStyle: "full", timeStyle: "long" });

export const SECOND_MS = 1_000;
export const MINUTE_MS = 60 * SECOND_MS;
export const HOUR_MS = 60 * MINUTE_MS;
export const DAY_MS = 24 * HOUR_MS;

export function whole(value: number): string {
  return WHOLE.format(value);
}

export function short(value: number): string {
  return SHORT.format(value);
}

/** Returns «1 node» or «3 nodes». */
export function counted(count: number, noun: string, plural = `${noun}s`): string {
  return `${whole(count)} ${count === 1 ? noun : plural}`;
}

function scaled(value: Maybe<number>, step: number, units: string[]): string {
  if (value == null) return UNKNOWN;
  let amount = value;
  let index = 0;
  while (amount >= 999.5 && index < units.length - 1) {
    amount /= step;
    index += 1;
  }
  return `${short(amount)} ${units[index]}`;
}

export const bytes = (value: Maybe<number>) => scaled(value, 1024, ["B", "KiB", "MiB", "GiB", "TiB", "PiB"]);
export const bitRate = (value: Maybe<number>) => scaled(value, 1000, ["bit/s", "kbit/s", "Mbit/s", "Gbit/s"]);
export const micros = (value: Maybe<number>) => scaled(value, 1000, ["µs", "ms", "s"]);
export const carbon = (micrograms: Maybe<number>) => scaled(micrograms, 1000, ["µg", "mg", "g", "kg", "t"]);

export function energy(microjoules: Maybe<number>): string {
  return scaled(microjoules == null ? undefined : microjoules / 3.6e6, 1000, ["mWh", "Wh", "kWh", "MWh"]);
}

export function cores(millicores: Maybe<number>): string {
  if (millicores == null) return UNKNOWN;
  return `${short(millicores / 1000)} ${millicores === 1000 ? "core" : "cores"}`;
}

export function percent(share: Maybe<number>): string {
  return share == null ? UNKNOWN : `${Math.round(share * 100)} %`;
}

export function span(ms: number): string {
  if (ms < SECOND_MS) return `${Math.max(0, Math.round(ms))} ms`;
  if (ms < 10 * SECOND_MS) return `${short(Math.round(ms / 100) / 10)} s`;
  if (ms < 2 * MINUTE_MS) return `${Math.floor(ms / SECOND_MS)} s`;
  if (ms < 2 * HOUR_MS) return `${Math.floor(ms / MINUTE_MS)} min`;
  if (ms < 2 * DAY_MS) return `${Math.floor(ms / HOUR_MS)} h`;
  return `${Math.floor(ms / DAY_MS)} days`;
}

export function ago(at: number, now: number): string {
  const seconds = Math.trunc((now - at) / SECOND_MS);
  if (Math.abs(seconds) < 2) return "just now";
  return seconds > 0 ? `${span(seconds * SECOND_MS)} ago` : `in ${span(-seconds * SECOND_MS)}`;
}

function isDate(at: number): boolean {
  return !Number.isNaN(new Date(at).getTime());
}

/** Returns the time of day in the reader's zone, with the date unless that is the date of `now`. */
export function clockTime(at: number, now: number): string {
  if (!isDate(at)) return UNKNOWN;
  const isToday = new Date(at).toDateString() === new Date(now).toDateString();
  return isToday ? TIME_OF_DAY.format(at) : `${DAY.format(at)} ${TIME_OF_DAY.format(at)}`;
}

export function fullTime(at: number): string {
  return isDate(at) ? FULL_TIME.format(at) : UNKNOWN;
}

/** Labels for the released JSON values that differ from the terms users know. */
const LABELS = new Map([
  ["Well", "healthy"],
  ["Changing", "progressing"],
  ["Short", "degraded"],
  ["Silent", "unreachable"],
]);

/** Returns the label of a JSON value: "not ready" for `NotReady`. */
export function words(name: string): string {
  return LABELS.get(name) ?? name.replace(/([a-z])([A-Z])/g, "$1 $2").toLowerCase();
}

export function capitalised(text: string): string {
  return text.charAt(0).toUpperCase() + text.slice(1);
}
