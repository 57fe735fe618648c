// A plain textarea for YAML. Its own text is transparent; the visible lines are drawn behind it, highlighted.

import { h, redraw, verbatim } from "../core/dom.js";
import { highlighted, yamlLines } from "./code.js";

const ID = "yaml-editor";
const MARKS = new Map([
  ["Error", "✕"],
  ["Conflict", "≠"],
  ["Warning", "!"],
]);

export const levelOf = ({ severity }) => (severity === "Error" ? "error" : "warning");
const lineHeightOf = (area) => parseFloat(getComputedStyle(area).lineHeight);

/** Put the cursor on a line of the page's editor, from 1. */
export function goToLine(line) {
  const area = /** @type {HTMLTextAreaElement} */ (document.getElementById(ID));
  const lines = area.value.split("\n", line);
  const position = lines.join("\n").length - lines.at(-1).trimStart().length;
  area.setSelectionRange(position, position);
  area.focus();
  area.scrollTo(0, line * lineHeightOf(area) - area.clientHeight / 2);
}

/**
 * Props: `text`, `problems`, `placeholder`, `hasFocus` at first, and then maybe `startsAtEnd`, `onchange(text)`, and
 * `onsubmit()` for Ctrl+Enter.
 */
export function Editor({ hasFocus, startsAtEnd }, signal) {
  let [shown, lines] = [null, []];
  let view = { top: 0, left: 0, height: 800, lineHeight: 20 };

  function measure(area) {
    view = {
      top: area.scrollTop,
      left: area.scrollLeft,
      height: area.clientHeight,
      lineHeight: lineHeightOf(area) || 20,
    };
    redraw();
  }

  function ref(area) {
    const observer = new ResizeObserver(() => measure(area));
    observer.observe(area);
    signal.addEventListener("abort", () => observer.disconnect());
    const position = hasFocus && startsAtEnd ? area.value.length : 0;
    area.setSelectionRange(position, position);
    if (hasFocus) area.focus({ preventScroll: true });
  }

  function visibleLines(problems) {
    const first = Math.max(Math.floor(view.top / view.lineHeight) - 1, 0);
    const rows = lines.slice(first, first + Math.ceil(view.height / view.lineHeight) + 2).map((line, index) => {
      const number = first + index + 1;
      const problem = problems.find((each) => each.line === number);
      return h(
        "div",
        { key: number, class: problem && ["marked", levelOf(problem)] },
        h("span", { class: "yaml-number", "data-mark": MARKS.get(problem?.severity) }, number),
        h("span", { style: { translate: `${-view.left}px` } }, highlighted(line, verbatim)),
      );
    });
    const style = { translate: `0 ${first * view.lineHeight - view.top}px` };
    return h("div", { class: "yaml-lines", "aria-hidden": true, style }, rows);
  }

  return ({ text, problems = [], placeholder, onchange, onsubmit }) => {
    if (text !== shown) [shown, lines] = [text, yamlLines(text)];
    return h(
      "div",
      { class: "yaml yaml-editor", translate: "no", style: { "--digits": Math.max(String(lines.length).length, 2) } },
      visibleLines(problems),
      h("textarea", {
        id: ID,
        "aria-label": "YAML",
        "aria-invalid": problems.some((each) => each.severity === "Error"),
        wrap: "off",
        spellcheck: "false",
        autocapitalize: "off",
        autocomplete: "off",
        autocorrect: "off",
        placeholder,
        value: text,
        ref,
        oninput: (event) => onchange(event.target.value),
        onscroll: (event) => measure(event.target),
        onkeydown: (event) => onEnter(event, onsubmit),
      }),
    );
  };
}

// Tab is left alone: it moves the focus, as everywhere.
function onEnter(event, onsubmit) {
  if (event.key !== "Enter" || event.isComposing) return;
  event.preventDefault();
  if (event.ctrlKey || event.metaKey) return onsubmit();
  const before = event.target.value.slice(0, event.target.selectionStart);
  const line = before.slice(before.lastIndexOf("\n") + 1);
  const indent = /^ *(?:- (?=.*:(?: |$)))?/.exec(line)[0].length + (/:(?: [|>]-?)?$/.test(line) ? 2 : 0);
  // Only this way of inserting keeps the browser's undo.
  document.execCommand("insertText", false, `\n${" ".repeat(indent)}`);
}
