// Shows the folders of a repository: in a plan, and as its last run has left them.

import { notice, status, text } from "../components/basics.js";
import { h } from "../core/dom.js";
import { capitalizedMessage } from "../core/format.js";
import { inFormWords } from "./fields.js";

const LEVELS = {
  Synced: "ok",
  Planned: "ok",
  Pending: "busy",
  Failed: "error",
  Differs: "warning",
  Orphaned: "warning",
};

export const shortCommit = (commit) => h("code", null, text(commit.slice(0, 10)));

export const warningNotice = (warning) => notice("warning", inFormWords(capitalizedMessage(warning)));

/**
 * @param {Fields} folder of a Sync's status, or of a plan
 * @param {{name?: Child, action?: Child}} parts
 */
export function folderItem({ path, state, message, changes = [], warnings = [] }, { name, action } = {}) {
  if (state === "Planned" && !changes.length) message ||= "It is already running, and nothing changes.";
  const label = state === "Synced" ? "Deployed" : state;
  return h(
    "li",
    { key: path },
    h(
      "div",
      { class: "row between" },
      h("span", { class: "strong" }, name || text(path)),
      h("span", { class: "row" }, status({ level: LEVELS[state] ?? "idle", label }), action),
    ),
    message && h("p", { class: "muted" }, inFormWords(capitalizedMessage(message))),
    changes.length > 0 &&
      h(
        "ul",
        { class: "git-changes mono" },
        changes.map((each) => h("li", null, text(each))),
      ),
    warnings.map(warningNotice),
  );
}

/** The status of the action Plan. */
export function planView({ commit, powers, folders, warnings }, prunes) {
  return h(
    "div",
    { class: "stack git-plan" },
    h(
      "p",
      null,
      "The repository can be read, and nothing is saved yet. This is the plan for commit ",
      shortCommit(commit),
      ":",
    ),
    h(
      "ul",
      { class: "git-folders" },
      folders.map((each) => folderItem(each)),
    ),
    folders.some((each) => each.state === "Failed") &&
      notice(
        "error",
        "A failed folder is not deployed, but the others are. If it only needs another folder, it succeeds after that one.",
      ),
    warnings.map(warningNotice),
    prunes && h("p", null, "Stacks and objects that a later commit removes will be deleted, except for their data."),
    warningNotice(powers),
  );
}
