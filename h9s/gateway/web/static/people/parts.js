// What the dialogs about people share.

import { button, notice, text } from "../components/basics.js";
import { selectField } from "../components/fields.js";
import { openDialog } from "../components/overlays.js";
import { h, useStyles } from "../core/dom.js";
import { dateTime } from "../core/format.js";

await useStyles(new URL("../styles/people.css", import.meta.url));

const DAY_SECONDS = 86_400;
/** The lifetimes of a token, in days. */
const LIFETIMES = [
  ["1", "1 day"],
  ["30", "30 days"],
  ["90", "90 days"],
  ["365", "1 year"],
];

/** The choice of how long a token lasts. Put `field()` into the dialog, and read `seconds()`. */
export function lifetimeChoice() {
  const values = { days: "90" };
  return {
    field: () => selectField("The token lasts", values, "days", LIFETIMES),
    seconds: () => Number(values.days) * DAY_SECONDS,
  };
}

/** A checkbox that edits `values[key]`. */
export function checkField(label, values, key) {
  const input = h("input", { type: "checkbox", checked: values[key], onchange: () => (values[key] = !values[key]) });
  return h("label", { key, class: "people-choice" }, input, h("span", null, text(label)));
}

export const bullets = (lines) =>
  h(
    "ul",
    { class: "people-bullets" },
    lines.map((line) => h("li", null, text(line))),
  );

/**
 * Show a new token, for the only time. `path` is the page at which the person should begin.
 * @param {string} name
 * @param {{token: string, expirationTimestamp: string}} issued
 */
export function showToken(name, issued, path) {
  const address = `${location.origin}${location.pathname}#${path}`;
  // Escape is pressed by habit, and the token would be gone.
  openDialog(`Token of ${name}`, TokenDialog, { name, address, ...issued }, { ignoresEscape: true });
}

function TokenDialog({ name, address, token, expirationTimestamp, close }) {
  const isLocal = /^(localhost|127\.[\d.]+|\[::1\])$/.test(location.hostname);
  return () =>
    h(
      "div",
      { class: "stack dialog-body" },
      h("h2", null, text(`Token of ${name}`)),
      notice("warning", "Copy the token now. It is not stored, and cannot be shown again."),
      h(Copyable, { label: "Token", value: token }),
      h(Copyable, { label: "Address", value: address }),
      isLocal && h("p", { class: "muted" }, "This address works only on your machine. Others need a server's address."),
      h(
        "p",
        null,
        text(`${name} opens the address and pastes the token. It works until ${dateTime(expirationTimestamp)}, `),
        "unless you revoke it. Send it as you would send a password, and keep it in a password manager.",
      ),
      h("div", { class: "row end" }, button("Done", { kind: "primary", onclick: close })),
    );
}

function Copyable({ label, value }) {
  let outcome = "";
  async function copy() {
    try {
      await navigator.clipboard.writeText(value);
      outcome = "Copied.";
    } catch {
      outcome = "The browser does not allow copying. Select the text, and copy it yourself.";
    }
  }
  const id = `people-${label.toLowerCase()}`;
  const input = { id, type: "text", class: "mono", readonly: true, autocomplete: "off", value };
  return () =>
    h(
      "div",
      { class: "field" },
      h("label", { for: id }, label),
      h(
        "div",
        { class: "people-copy" },
        h("input", { ...input, onfocus: (event) => event.target.select() }),
        button("Copy", { icon: "copy", "aria-label": `Copy the ${label.toLowerCase()}`, onclick: copy }),
      ),
      h("p", { class: "muted small", role: "status" }, outcome),
    );
}
