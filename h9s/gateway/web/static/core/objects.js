// Small operations on the API's objects and maps. Pure.

/** For sorting. */
export const byName = (one, other) => (one.metadata.name < other.metadata.name ? -1 : 1);

/** Labels or a selector as `key=value`. */
export const pairsOf = (map) => Object.entries(map ?? {}).map(([key, value]) => `${key}=${value}`);

/** A copy of a JSON object without these fields. Any other value stays as it is. */
export function without(value, ...names) {
  if (typeof value !== "object" || value === null || Array.isArray(value)) return value;
  return Object.fromEntries(Object.entries(value).filter(([name]) => !names.includes(name)));
}
