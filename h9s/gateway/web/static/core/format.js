// Numbers, quantities and times as text. Pure.

const SUFFIXES = { n: 1e-9, u: 1e-6, m: 1e-3, k: 1e3, M: 1e6, G: 1e9, T: 1e12, P: 1e15, E: 1e18 };
for (const [index, letter] of [..."KMGTPE"].entries()) SUFFIXES[`${letter}i`] = 1024 ** (index + 1);
const INTEGER = new Intl.NumberFormat("en");
const DATE_TIME = new Intl.DateTimeFormat(undefined, { dateStyle: "medium", timeStyle: "medium" });
const TIME = new Intl.DateTimeFormat(undefined, { timeStyle: "medium", hourCycle: "h23" });

/** A quantity such as "250m" or "64Mi" as a number: 0 if it is missing, NaN if it is malformed. */
export function parseQuantity(text) {
  if (text == null) return 0;
  const match = /^([+-]?[\d.]+(?:[eE][+-]?\d+)?)([A-Za-z]*)$/.exec(text);
  return match ? Number(match[1]) * (match[2] ? SUFFIXES[match[2]] : 1) : NaN;
}

export const integer = (number) => INTEGER.format(number);

/** "1 pod", "1,200 pods". */
export const count = (number, one, many = `${one}s`) => `${integer(number)} ${number === 1 ? one : many}`;

const rounded = (number) => (number >= 100 ? integer(Math.round(number)) : String(Number(number.toPrecision(3))));

/** "64 MiB". */
export function bytes(number) {
  const power = Math.min(Math.max(Math.floor(Math.log2(number || 1) / 10), 0), 5);
  return `${rounded(number / 1024 ** power)} ${["B", "KiB", "MiB", "GiB", "TiB", "PiB"][power]}`;
}

/** "250m" below one core, else "1.5 cores". */
export function cores(number) {
  if (number === 0) return "0";
  return number < 1 ? `${rounded(number * 1000)}m` : `${rounded(number)} ${number === 1 ? "core" : "cores"}`;
}

export const percent = (fraction) => `${Math.round(fraction * 100)}%`;

/** "45s", "3m", "2h", "12d". */
export function duration(seconds) {
  if (seconds < 60) return `${Math.max(Math.floor(seconds), 0)}s`;
  if (seconds < 7200) return `${Math.floor(seconds / 60)}m`;
  return seconds < 172800 ? `${Math.floor(seconds / 3600)}h` : `${Math.floor(seconds / 86400)}d`;
}

/** Both take milliseconds since 1970 or a timestamp of the API. */
export const dateTime = (time) => DATE_TIME.format(new Date(time));
export const clockTime = (time) => TIME.format(new Date(time));

export const capitalized = (text) => text.charAt(0).toUpperCase() + text.slice(1);

/** Like `capitalized`, but a key path or a file's name at the start stays as it is written. */
export const capitalizedMessage = (message) => (/^\S+[.:]\S/.test(message) ? message : capitalized(message));

/** At most `length` characters, and an ellipsis if there were more. */
export const truncated = (text, length) => (text.length > length ? `${text.slice(0, length)}…` : text);

/** A string as it is, any other value as JSON. */
export const asText = (value) => (typeof value === "string" ? value : JSON.stringify(value));

/** "a", "a and b", "a, b, c and 4 more". */
export function listed(words, limit = 3) {
  const shown = words.length > limit ? [...words.slice(0, limit), `${words.length - limit} more`] : words;
  return shown.length > 1 ? `${shown.slice(0, -1).join(", ")} and ${shown.at(-1)}` : (shown[0] ?? "");
}
