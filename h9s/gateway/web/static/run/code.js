// Shows YAML with line numbers and light highlighting. It goes by the look of each line, and parses nothing.

import { h, useStyles } from "../core/dom.js";

await useStyles(new URL("../styles/code.css", import.meta.url));

const LONGEST_HIGHLIGHTED_LINE = 1000;
const MOST_HIGHLIGHTED_LINES = 1500;
const PARTS =
  /^(\s*(?:- +)*)(?:("(?:[^"\\]|\\.)*"|[^\s#"'{[].*?)(:)(?=\s|$))?(\s*(?:"(?:[^"\\]|\\.)*"|'[^']*')?.*?)((?<!\S)#.*)?$/s;
const BLOCK_START = /^( *(?:- +)*)(\S.*: +)?[|>][-+\d]{0,2}$/;

/** The lines of a text: `{text, isLiteral}`, where a literal one belongs to a string of several lines. */
export function yamlLines(text) {
  let blockIndent = null;
  return text.split("\n").map((line) => {
    const indent = line.search(/\S/);
    if (blockIndent !== null && (indent < 0 || indent > blockIndent)) return { text: line, isLiteral: true };
    const start = line.length < LONGEST_HIGHLIGHTED_LINE && BLOCK_START.exec(line);
    blockIndent = start ? start[1].length - (start[2] ? 0 : 2) : null;
    return { text: line, isLiteral: false };
  });
}

/** The nodes of one of `yamlLines`. `show` makes the node of a piece of its text. */
export function highlighted({ text, isLiteral }, show = (piece) => piece) {
  if (isLiteral || text.length > LONGEST_HIGHLIGHTED_LINE) return show(text);
  const span = (name, content) => content && h("span", { class: name }, show(content));
  if (text === "---") return span("yaml-sign", text);
  const [, lead, key, colon, value, comment] = PARTS.exec(text);
  return [
    span("yaml-sign", lead),
    span("yaml-key", key),
    span("yaml-sign", colon),
    show(value),
    span("yaml-sign", comment),
  ];
}

/** A component for reading: `{text}`. Long lines wrap below their own indentation. */
export function CodeView() {
  let shown = { text: null, rows: null };
  const row = (line) => {
    const indent = Math.min(Math.max(line.text.search(/[^ ]/), 0) + 2, 16);
    return h("div", null, h("span", { style: { "--indent": `${indent}ch` } }, highlighted(line), "\n"));
  };
  return ({ text }) => {
    if (text !== shown.text) {
      const lines = yamlLines(text.replace(/\n$/, ""));
      shown = { text, rows: lines.length > MOST_HIGHLIGHTED_LINES ? h("pre", null, text) : lines.map(row) };
    }
    return h("div", { class: "yaml yaml-view", translate: "no" }, shown.rows);
  };
}
