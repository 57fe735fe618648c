// The result of a check, beside the editor: the problems, and what happens to each object.

import { button, notice, objectLink, status, text, withCode } from "../components/basics.js";
import { icon } from "../components/icons.js";
import { h, useStyles } from "../core/dom.js";
import { capitalizedMessage, count, integer, truncated } from "../core/format.js";
import { goToLine, levelOf } from "./editor.js";

await useStyles(new URL("../styles/run.css", import.meta.url));

const MOST_OBJECTS = 100;
const MOST_FIELDS = 8;
const LONGEST_VALUE = 120;
const VERBS = new Map([
  ["created", { icon: "plus", planned: "Will be created", done: "Created" }],
  ["changed", { icon: "edit", planned: "Will be changed", done: "Changed" }],
  ["deleted", { icon: "minus", planned: "Will be deleted", done: "Deleted" }],
  ["unchanged", { icon: "minus", planned: "Stays as it is", done: "Unchanged" }],
]);

/** A few words on the state of a Submission, which screen readers announce. */
export function checkStatus({ result, error, isChecking, isWriting }, idle = "") {
  const counted = (severity) => result.problems.filter((each) => each.severity === severity).length;
  const worst = result && ["Error", "Conflict", "Warning"].find(counted);
  let state = { level: "ok", label: "No problems" };
  if (isWriting || isChecking) state = { level: "busy", label: isWriting ? "Writing" : "Checking" };
  else if (!result) state = error ? { level: "warning", label: "Not checked" } : { level: "idle", label: idle };
  else if (worst) state = { level: levelOf({ severity: worst }), label: count(counted(worst), worst.toLowerCase()) };
  return h("span", { class: "small", role: "status" }, state.label && status(state));
}

export const failure = ({ error }) => error && notice("error", withCode(capitalizedMessage(error.message)));

/** `onsubmit` gets the options of `submit`. */
export function submitButton(submission, label, onsubmit) {
  const isForced = submission.hasConflicts && !submission.hasErrors;
  const onclick = () => onsubmit({ force: isForced });
  const props = { "aria-disabled": !submission.isReady, title: isForced ? null : "Ctrl+Enter", onclick };
  return button(isForced ? `Overwrite and ${label.toLowerCase()}` : label, {
    kind: isForced ? "danger" : "primary",
    ...props,
  });
}

/** `isDone`: the objects have been written. `onshow(line, file)` shows the place of a problem. */
export function report(
  { objects, problems, moreProblems },
  { isDone = false, isStale = false, onshow = (line, _file) => goToLine(line) } = {},
) {
  const hasConflicts = problems.some((each) => each.severity === "Conflict");
  const advice = "To keep the other value, write it here or leave the field as it was. Or overwrite it with yours.";
  return h(
    "div",
    { class: "run-report", "aria-busy": isStale },
    problems.length > 0 &&
      h(
        "ul",
        { "aria-label": "Problems" },
        problems.map((each) => problemRow(each, onshow)),
        more(moreProblems, "li"),
      ),
    hasConflicts && h("p", { class: "muted small" }, advice),
    objects.length > 0 &&
      h(
        "ul",
        { "aria-label": "Objects" },
        objects.slice(0, MOST_OBJECTS).map((each) => objectRow(each, isDone)),
        more(objects.length - MOST_OBJECTS, "li"),
      ),
  );
}

const more = (number, tag) => number > 0 && h(tag, { class: "muted small" }, `and ${integer(number)} more`);

function problemRow(problem, onshow) {
  const { severity, file, line, path, message } = problem;
  const place =
    line && h("button", { type: "button", class: "link", onclick: () => onshow(line, file) }, `line ${line}`);
  return h(
    "li",
    { class: levelOf(problem) },
    icon(levelOf(problem)),
    h(
      "div",
      null,
      h("p", null, withCode(capitalizedMessage(message))),
      h(
        "p",
        { class: "muted small" },
        severity,
        file && [" in ", text(file)],
        line && [" on ", place],
        path && [" · ", h("code", null, fieldPath(path))],
      ),
    ),
  );
}

function objectRow({ verb, apiVersion, kind, namespace, name, fields = [], moreFields = 0 }, isDone) {
  const words = VERBS.get(verb);
  const exists = isDone && verb !== "deleted";
  const title = exists ? objectLink({ apiVersion, kind, metadata: { namespace, name } }) : text(name);
  return h(
    "li",
    { class: verb === "unchanged" ? "idle" : "info" },
    icon(words.icon),
    h(
      "div",
      null,
      h("p", null, text(kind), " ", h("span", { class: "strong" }, title)),
      h("p", { class: "muted small" }, isDone ? words.done : words.planned, namespace && [" in ", text(namespace)]),
      fields.slice(0, MOST_FIELDS).map(fieldRow),
      more(Math.max(fields.length - MOST_FIELDS, 0) + moreFields, "p"),
    ),
  );
}

function fieldRow({ path, before, after }) {
  const shown = (tag, sign, value) => {
    const written = typeof value === "string" && value ? value : JSON.stringify(value);
    return written && h(tag, null, sign, text(truncated(written, LONGEST_VALUE)));
  };
  return h("p", { class: "run-change mono" }, fieldPath(path), shown("del", "−", before), shown("ins", "+", after));
}

/** It wraps between its parts. */
const fieldPath = (path) => text(path.split(/(?=[.[])/).map((part) => [h("wbr"), part]));
