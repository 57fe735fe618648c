// The fields of the forms for repositories, and the server's messages in the words of these forms.

import { notice, withCode } from "../components/basics.js";
import { icon } from "../components/icons.js";
import { h, useStyles } from "../core/dom.js";
import { capitalized, capitalizedMessage } from "../core/format.js";

await useStyles(new URL("../styles/git.css", import.meta.url));

/** By the path of a field below a SyncAction's spec: its label, and howbectl's option for it. */
const FIELDS = new Map([
  ["url", { label: "Repository URL" }],
  ["branch", { label: "Branch", option: "--branch" }],
  ["path", { label: "Folder", option: "--path" }],
  ["name", { label: "Name" }],
  ["namespace", { label: "Namespace" }],
  ["serviceAccount", { label: "Service account" }],
  ["intervalSeconds", { label: "Seconds between polls" }],
  ["timeoutSeconds", { label: "Seconds to wait for Git", option: "--git-timeout" }],
  ["keys.token", { label: "Token", option: "--token-file" }],
  ["keys.username", { label: "User name", option: "--username" }],
  ["keys.ca.crt", { label: "CA certificate", option: "--ca-file" }],
  ["keys.ssh-key", { label: "Private key", option: "--key-file" }],
  ["keys.known-hosts", { label: "Host key", option: "--known-hosts" }],
  ["keys.age-key", { label: "Age key", option: "--age-key-file" }],
]);
const LABELS = new Map([...FIELDS.values()].map(({ label, option }) => [option, label]));
/** What a word before an option becomes before a field. */
const BEFORE_FIELD = { "": "", "add ": "fill in ", "with ": "in " };
const PLAIN_INPUT = { autocomplete: "off", autocapitalize: "off", spellcheck: "false" };

const idOf = (name) => `git-${name.replaceAll(".", "-")}`;

/** A sync's status serves howbectl too, so it names options. This puts the form's fields in their place. */
export function inFormWords(message) {
  function replace(whole, before = "", option = "") {
    if (!LABELS.has(option)) return whole;
    return `${BEFORE_FIELD[before]}the field “${LABELS.get(option)}”`;
  }
  // A command between backticks keeps its options.
  return withCode(message.replace(/`[^`]*`|(add |with )?(--[a-z-]+)/g, replace));
}

/** What was typed, and why the last request has failed. It is kept nowhere else, because it has credentials. */
export class Form {
  /** @type {Record<string, string>} */
  values = {};
  /** @type {Map<string, string>} */
  problems = new Map();

  value(name) {
    return this.values[name] ?? "";
  }

  set(name, value) {
    this.values[name] = value;
    this.problems.delete(name);
  }

  /** Show the problems of an ApiError at their fields, and go to the first. Returns whether there are any. */
  blame(error) {
    const causes = error.status?.details?.causes ?? [];
    const named = causes.map(({ field = "", message }) => [field.replace("spec.", ""), message]);
    this.problems = new Map(named.filter(([name]) => document.getElementById(idOf(name))));
    const [first] = this.problems.keys();
    if (!first) return false;
    const input = document.getElementById(idOf(first));
    input.closest("details")?.setAttribute("open", "");
    input.focus();
    return true;
  }

  /**
   * With `rows`, it takes several lines. Other props go to the input.
   * @param {string} name
   * @param {{hint?: Child, rows?: number} & Props} props
   */
  field(name, { hint, ...props } = {}) {
    const id = idOf(name);
    const { label } = FIELDS.get(name);
    const problem = this.problems.get(name);
    const input = h(props.rows ? "textarea" : "input", {
      ...PLAIN_INPUT,
      type: props.rows ? null : "text",
      id,
      "aria-describedby": `${id}-note`,
      "aria-invalid": Boolean(problem),
      value: this.value(name),
      oninput: (event) => this.set(name, event.target.value),
      ...props,
    });
    const note = problem
      ? h(
          "p",
          { id: `${id}-note`, class: "git-problem", role: "alert" },
          icon("error"),
          inFormWords(capitalized(problem)),
        )
      : h("p", { id: `${id}-note`, class: "muted small" }, hint);
    return h("div", { key: name, class: "field git-field" }, h("label", { for: id }, label), input, note);
  }
}

/** Why a request has failed. `lead` says what that means for the user. */
export const failureNotice = (lead, error) =>
  notice("error", h("p", { class: "strong" }, lead), h("p", null, inFormWords(capitalizedMessage(error.message))));
