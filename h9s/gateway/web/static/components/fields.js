// The fields of dialogs.

import { h } from "../core/dom.js";
import { select, text } from "./basics.js";

/**
 * A text field that edits `values[key]`. A `secret` one hides what is typed, and the browser does not fill it in.
 * With `rows`, it takes the text of a file, such as a key.
 * @param {Child} label
 * @param {Fields} values
 * @param {string} key
 * @param {{hint?: Child, placeholder?: string, suggestions?: string[], secret?: boolean, rows?: number,
 *   type?: string}} options
 */
export function textField(label, values, key, { hint, placeholder, suggestions, secret, rows, type = "text" } = {}) {
  const id = `field-${key}`;
  const input = h(rows ? "textarea" : "input", {
    id,
    ...(rows ? { rows, class: "mono" } : { type: secret ? "password" : type }),
    autocapitalize: "off",
    autocomplete: secret ? "new-password" : "off",
    spellcheck: "false",
    placeholder,
    list: suggestions && `${id}-suggestions`,
    "aria-describedby": hint && `${id}-hint`,
    value: values[key],
    oninput: (event) => (values[key] = event.target.value),
  });
  const options = [...new Set(suggestions)].map((value) => h("option", { value }));
  return h(
    "div",
    { key, class: "field" },
    h("label", { for: id }, label),
    input,
    suggestions && h("datalist", { id: `${id}-suggestions` }, options),
    hint && h("p", { id: `${id}-hint`, class: "muted small" }, hint),
  );
}

/** A choice among `[value, label]` pairs that edits `values[key]`. */
export function selectField(label, values, key, options) {
  const choice = select(label, options, values[key], (value) => (values[key] = value));
  return h("label", { key, class: "field" }, label, choice);
}

/** Asks for a name before data is destroyed. Put `field()` into the dialog, and wait for `matches()`. */
export function nameConfirmation(name) {
  const values = { confirmation: "" };
  return {
    field: () => textField(["Type ", h("code", null, text(name)), " to confirm"], values, "confirmation"),
    matches: () => values.confirmation.trim() === name,
  };
}
