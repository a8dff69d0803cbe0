// The fields in which two manifests differ, named as `codeco history` names them.

export interface Difference {
  field: string;
  from?: unknown;
  to?: unknown;
}

function isRecord(value: unknown): value is Record<string, unknown> {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

/** Returns the parts of a map or list by their path segments. Items of a list go by their names, if all have their own. */
function childrenOf(value: unknown): Map<string, unknown> | undefined {
  if (isRecord(value)) return new Map(Object.entries(value).map(([key, child]) => [`.${key}`, child]));
  if (!Array.isArray(value)) return undefined;
  const names = value.map((item) => (isRecord(item) ? (item.serviceName ?? item.name) : undefined));
  const areNamed = names.every((name) => typeof name === "string") && new Set(names).size === names.length;
  return areNamed ? new Map(value.map((item, index) => [`[${names[index]}]`, item])) : undefined;
}

export function differences(from: unknown, to: unknown, field = ""): Difference[] {
  const before = childrenOf(from);
  const after = childrenOf(to);
  const whole =
    JSON.stringify(from) === JSON.stringify(to) ? [] : [{ field: field.replace(/^\./, ""), from, to }];
  if (before === undefined || after === undefined || whole.length === 0) return whole;
  const segments = new Set([...before.keys(), ...after.keys()]);
  const found = [...segments].flatMap((segment) =>
    differences(before.get(segment), after.get(segment), field + segment),
  );
  // The order of a list matters, and that of a map does not.
  return found.length === 0 && Array.isArray(to) ? whole : found;
}

/** Returns a manifest without `spec.contents`, and the digests of that list by their objects, such as `Secret/db`. */
export function splitContents(manifest: unknown): { rest: unknown; digests: Map<string, unknown> } {
  if (!isRecord(manifest) || !isRecord(manifest.spec)) return { rest: manifest, digests: new Map() };
  const { contents, ...spec } = manifest.spec;
  const entries = Array.isArray(contents) ? contents.filter(isRecord) : [];
  const digests = new Map(entries.map(({ kind, name, digest }) => [`${kind}/${name}`, digest]));
  return { rest: { ...manifest, spec }, digests };
}

/** Returns the changes of what travels, in words. Their digests would tell a person nothing. */
export function objectChanges(from: Map<string, unknown>, to: Map<string, unknown>) {
  const changeOf = (object: string) => {
    if (!from.has(object)) return "now propagated";
    return to.has(object) ? "content changed" : "no longer propagated";
  };
  return [...new Set([...from.keys(), ...to.keys()])]
    .filter((object) => from.get(object) !== to.get(object))
    .map((object) => ({ object, change: changeOf(object) }));
}
