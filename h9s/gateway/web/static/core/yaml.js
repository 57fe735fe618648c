// Writes JSON values as YAML that every reader takes for the same values. Pure.

// What is invisible, changes the writing direction, or ends a line for some reader.
const HIDDEN = /(?![\n\t])[\p{Cc}\p{Cf}\p{Cs}\p{Zl}\p{Zp}\ufffe\uffff]/u;
const ESCAPED = new RegExp(`["\\\\\\n\\t]|${HIDDEN.source}`, "gu");
const ESCAPES = new Map([
  ['"', '\\"'],
  ["\\", "\\\\"],
  ["\n", "\\n"],
  ["\t", "\\t"],
  ["\r", "\\r"],
]);
const PLAIN = /^(?:[\w/]|--?[A-Za-z])[\w ./@+=,:-]*$/;
const WORD = /^(?:y|n|yes|no|on|off|true|false|null)$/i;
// More than any one version of YAML takes for a number or a time.
const NUMBER = /^(?:[\d_.:,+-]+(?:e[+-]?\d+)?|0[box][\da-f_]+|\d{4}-\d\d?-\d\d?\D.*)$/i;
const ADDRESS = /^\d+(?:\.\d+){3}$/;
const LONGEST_SIMPLE_KEY = 1000;

/** One document in block style, with a final newline. Fields that are undefined are left out. */
export function toYaml(value) {
  return `${written(value, "")}\n`;
}

/** Several documents. */
export const toDocuments = (values) => values.map(toYaml).join("---\n");

const entriesOf = (object) => Object.entries(object).filter(([, value]) => value !== undefined);
const isBlock = (value) => typeof value === "object" && value !== null && entriesOf(value).length > 0;

/** The text of a value whose first line is begun already. Its further lines get `indent`. */
function written(value, indent) {
  if (!isBlock(value)) return scalar(value, indent || "  ");
  const inner = `${indent}  `;
  const lines = Array.isArray(value)
    ? value.map((item) => `- ${written(item, inner)}`)
    : entriesOf(value).map(
        ([name, item]) => `${key(name, indent)}:${isBlock(item) ? `\n${inner}` : " "}${written(item, inner)}`,
      );
  return lines.join(`\n${indent}`);
}

function key(name, indent) {
  const text = oneLine(name);
  return text.length > LONGEST_SIMPLE_KEY ? `? ${text}\n${indent}` : text;
}

function scalar(value, indent) {
  if (value == null) return "null";
  if (typeof value === "object") return Array.isArray(value) ? "[]" : "{}";
  // In YAML 1.1 a number with an exponent needs a point.
  if (typeof value !== "string") return String(value).replace(/^(-?\d+)e/, "$1.0e");
  if (!value.includes("\n") || /^\s/.test(value) || value.endsWith("\n\n") || HIDDEN.test(value)) return oneLine(value);
  const lines = value.replace(/\n$/, "").split("\n");
  return [value.endsWith("\n") ? "|" : "|-", ...lines.map((line) => line && indent + line)].join("\n");
}

function oneLine(text) {
  const isOtherType = WORD.test(text) || (NUMBER.test(text) && !ADDRESS.test(text));
  return PLAIN.test(text) && !/: |[: ]$/.test(text) && !isOtherType ? text : `"${text.replace(ESCAPED, escape)}"`;
}

function escape(character) {
  const code = character.codePointAt(0).toString(16);
  return ESCAPES.get(character) ?? (code.length > 4 ? `\\U${code.padStart(8, "0")}` : `\\u${code.padStart(4, "0")}`);
}
