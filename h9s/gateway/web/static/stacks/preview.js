// What a change of a stack would do: its warnings, its diff and its plan. Every change is confirmed with this.

import { button, notice, status, text, withCode } from "../components/basics.js";
import { h, useStyles } from "../core/dom.js";
import { capitalizedMessage, count, integer, listed, truncated } from "../core/format.js";
import { findingText, levelOf } from "../overview/findings.js";

await useStyles(new URL("../styles/maintenance.css", import.meta.url));
await useStyles(new URL("../styles/stacks.css", import.meta.url));

const MOST_ROWS = 100;
const LONGEST_VALUE = 300;
const HIDDEN = "••••••••";
const DIFF_TAGS = { "+": "ins", "-": "del" };
/** What happens to a pod, for one pod and for several. */
const FATES = {
  Ends: ["stops", "stop"],
  Preempted: ["is preempted", "are preempted"],
  Starts: ["starts", "start"],
  Pending: ["cannot start", "cannot start"],
};

/** A message of the gateway. One that begins with the path of a file or a key keeps its spelling. */
export const asSentence = (message) => withCode(capitalizedMessage(message));

const section = (title, aside, ...children) =>
  h("section", { "aria-label": title }, h("div", { class: "row between" }, h("h3", null, title), aside), children);

function rows(items, row) {
  const more = items.length > MOST_ROWS && h("li", { class: "muted" }, `and ${integer(items.length - MOST_ROWS)} more`);
  return h("ul", null, items.slice(0, MOST_ROWS).map(row), more);
}

function diffLine(line) {
  if (line.startsWith("@@")) return h("span", { class: "stacks-hunk" }, line);
  return h(DIFF_TAGS[line[0]] ?? "span", null, line);
}

/** A file other than YAML often is a list of passwords, so its diff stays closed until the user opens it. */
function fileChange({ path, change, diff }) {
  const title = [h("code", null, text(path)), " ", h("span", { class: "muted" }, change)];
  if (!diff) return h("li", { key: path }, title, h("span", { class: "muted" }, " · no lines to compare"));
  const lines = { class: "stacks-diff", tabindex: 0, role: "group", "aria-label": `Changes of ${path}` };
  return h(
    "li",
    { key: path },
    h(
      "details",
      { open: /\.ya?ml$/.test(path) },
      h("summary", null, title),
      h("pre", { ...lines, translate: "no" }, diff.split("\n").map(diffLine)),
    ),
  );
}

function variableChange({ name, change, before, after }, isRevealed) {
  const value = (tag, written) =>
    written !== undefined && h(tag, null, isRevealed ? text(truncated(written, LONGEST_VALUE) || '""') : HIDDEN);
  return h(
    "li",
    { key: name, class: "stacks-change" },
    h("span", null, h("code", null, text(name)), " ", h("span", { class: "muted" }, change)),
    h("code", null, value("del", before), before !== undefined && after !== undefined && " → ", value("ins", after)),
  );
}

function podsOfWorkload([name, pods]) {
  const sentence = ([fate, [one, several]]) => {
    const own = pods.filter((each) => each.fate === fate);
    const nodes = [...new Set(own.map((each) => each.node).filter(Boolean))].sort();
    const where = nodes.length ? ` on ${listed(nodes)}` : "";
    return own.length > 0 && `${count(own.length, "pod")} ${own.length === 1 ? one : several}${where}`;
  };
  const fates = Object.entries(FATES).map(sentence).filter(Boolean).join(", ");
  return h("li", { class: "stacks-change" }, h("span", { class: "strong" }, text(name)), text(fates));
}

function podsSection({ change: { pods = [], findings = [] } = {}, notes }) {
  const byWorkload = [...Map.groupBy(pods, (each) => each.workload?.name ?? each.name)];
  const finding = (each) =>
    h(
      "li",
      null,
      status({ level: levelOf(each), label: findingText(each) }),
      each.advice && h("p", { class: "muted small" }, withCode(each.advice)),
    );
  return section(
    "Pods",
    null,
    pods.length ? rows(byWorkload, podsOfWorkload) : status({ level: "ok", label: "No pod stops or starts." }),
    findings.length > 0 && rows(findings, finding),
    notes.map((note) => h("p", { class: "muted small" }, withCode(note))),
  );
}

function objectsSection(objects) {
  const changing = [...Map.groupBy(objects, (each) => each.verb)].filter(([verb]) => verb !== "unchanged");
  const line = ([verb, own]) => {
    const names = own.map(({ kind, name }) => `${kind} ${name}`);
    return h("li", { class: "stacks-change" }, h("span", null, `Will be ${verb}`), text(listed(names, MOST_ROWS)));
  };
  return section("Objects", null, changing.length ? rows(changing, line) : h("p", null, "No object changes."));
}

/** Props: `warnings`, `objects`, `changes` and `plan` of a dry run. An earlier release has only the first two. */
export function Preview() {
  let isRevealed = false;
  const toggle = () =>
    button(isRevealed ? "Hide values" : "Show values", { icon: "lock", onclick: () => (isRevealed = !isRevealed) });
  return ({ warnings, objects, changes, plan }) =>
    h(
      "div",
      { class: "maintenance-plan stacks-preview" },
      warnings.map((each) => notice("warning", asSentence(each))),
      changes &&
        section(
          "Files",
          null,
          changes.files.length ? rows(changes.files, fileChange) : h("p", null, "No file changes."),
        ),
      changes?.variables.length > 0 &&
        section(
          "Variables",
          toggle(),
          rows(changes.variables, (each) => variableChange(each, isRevealed)),
        ),
      plan && podsSection(plan),
      objectsSection(objects),
    );
}
