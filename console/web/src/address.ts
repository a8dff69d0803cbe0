// The address of a view. It lies in the fragment, so it works below any base path and reaches no server's log.

export type Query = Record<string, string | number | boolean | undefined>;

export interface Address {
  path: string[];
  query: Record<string, string | undefined>;
}

function decoded(segment: string): string {
  try {
    return decodeURIComponent(segment);
  } catch {
    return segment;
  }
}

export function parseAddress(fragment: string): Address {
  const [path = "", ...query] = fragment.replace(/^#/, "").split("?");
  return {
    path: path.split("/").filter(Boolean).map(decoded),
    query: Object.fromEntries(new URLSearchParams(query.join("?"))),
  };
}

/** Returns `?a=1&b=2`, without the values that are absent or empty. */
export function queryString(query: Query): string {
  const pairs = Object.entries(query).filter(([, value]) => value !== undefined && value !== "");
  const text = new URLSearchParams(pairs.map(([name, value]) => [name, String(value)])).toString();
  return text === "" ? "" : `?${text}`;
}

export function formatAddress(path: (string | number)[], query: Query): string {
  return `#/${path.map(encodeURIComponent).join("/")}${queryString(query)}`;
}
