// The values of a ConfigMap or a Secret. The stream carries only their keys. A Secret's are read after a click.

import { button, card, emptyState, errorState, text } from "../../components/basics.js";
import { h } from "../../core/dom.js";
import { bytes, count, integer } from "../../core/format.js";
import { keysOf } from "../../lists/wording.js";
import { fetchObject, queryAtRevision } from "../locate.js";

const STEP = 30;
const MAX_CHARACTERS = 20_000;

function decoded(base64) {
  const data = Uint8Array.from(atob(base64), (character) => character.charCodeAt(0));
  try {
    return { value: new TextDecoder("utf-8", { fatal: true }).decode(data) };
  } catch {
    return { note: `${bytes(data.length)} of binary data` };
  }
}

/** By key: `{value}`, or `{note}` about what is not text. */
async function loadValues(resource, metadata, at, signal) {
  const { kind, data = {}, binaryData = {} } = (await fetchObject(resource, metadata, at, signal)) ?? {};
  /** @returns {[string, {value?: string, note?: string}][]} */
  const entries = (map, isEncoded) =>
    Object.entries(map).map(([key, value]) => [key, isEncoded ? decoded(value) : { value }]);
  return new Map([...entries(data, kind === "Secret"), ...entries(binaryData, true)]);
}

function valueView(key, { value, note }) {
  if (!value) return h("p", { class: "muted" }, note ?? "Empty");
  const rest = value.length - MAX_CHARACTERS;
  return [
    h(
      "pre",
      { class: "code summary-value", tabindex: 0, role: "group", "aria-label": `Value of ${key}` },
      text(value.slice(0, MAX_CHARACTERS)),
    ),
    rest > 0 && h("p", { class: "muted small" }, `${count(rest, "more character")} in the YAML.`),
  ];
}

function List() {
  let limit = STEP;
  return ({ keys, show }) =>
    h(
      "ul",
      { class: "summary-sections" },
      keys.slice(0, limit).map((key) => h("li", { key }, h("h3", { class: "mono" }, text(key)), show(key))),
      keys.length > limit &&
        h("li", null, button(`Show more (${integer(keys.length - limit)} left)`, { onclick: () => (limit += STEP) })),
    );
}

// The values leave the memory with this component.
function Loaded({ object: { metadata }, resource }, signal) {
  const values = queryAtRevision((at, stop) => loadValues(resource, metadata, at, stop), signal);
  let attempts = 0;
  return ({ object }) => {
    const { value, error } = values(`${object.metadata.resourceVersion} ${attempts}`);
    if (error) return errorState(error, button("Try again", { onclick: () => (attempts += 1) }));
    return h(List, { keys: keysOf(object), show: (key) => valueView(key, value?.get(key) ?? { note: "Loading…" }) });
  };
}

export function Values({ object: { kind } }) {
  let isShown = kind !== "Secret";
  return ({ object, resource }) => {
    const keys = keysOf(object);
    if (!keys.length) return card({ title: "Values" }, emptyState({ icon: "configuration", title: "It has no keys" }));
    const aside =
      kind === "Secret" &&
      button(isShown ? "Hide values" : "Show values", { icon: "lock", onclick: () => (isShown = !isShown) });
    const hidden = () => h("p", { class: "muted", role: "img", "aria-label": "Hidden" }, "••••••••");
    return card(
      { title: "Values", aside, flush: true },
      isShown ? h(Loaded, { object, resource }) : h(List, { keys, show: hidden }),
    );
  };
}
