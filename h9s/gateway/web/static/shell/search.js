// The search dialog: finds pages by their title or subject, and stacks and objects by name, kind, namespace or label.

import { matching } from "../cluster/filter.js";
import { RESOURCES, objectHref } from "../cluster/resources.js";
import { STACK_LABEL, cluster, isOfRehearsal } from "../cluster/state.js";
import { text } from "../components/basics.js";
import { icon } from "../components/icons.js";
import { openDialog } from "../components/overlays.js";
import { h } from "../core/dom.js";
import { href, navigate } from "../core/router.js";
import { PAGES, SEARCH_WORDS } from "../routes.js";
import { STACK_KINDS, stackHref } from "../stacks/api.js";

/** The gateway renders the manual of its own version at this address. */
export const MANUAL = "manual/";
const LIMIT = 12;
/** What `rankOf` returns, the best first. */
const RANKS = /** @type {const} */ ([0, 1, 2, 3]);
// What people look for comes before what controllers have made.
const LAST = ["Pod", "ReplicaSet", "EndpointSlice"];
const KINDS = [...[...RESOURCES.keys()].filter((kind) => kind !== "Event" && !LAST.includes(kind)), ...LAST];

export const openSearch = () => openDialog("Search", Search);

// A match in the name comes before one in an image, a label or the namespace.
function rankOf(name, words) {
  if (words.includes(name)) return 0;
  if (words.some((word) => name.startsWith(word))) return 1;
  return words.some((word) => name.includes(word)) ? 2 : 3;
}

/** The pages that have the query in their title, and those that have it only among their search words. */
function findPages(words) {
  const pages = [...PAGES]
    .filter(([path]) => path !== "object")
    .map(([path, page]) => ({
      name: page.title,
      detail: "Page",
      href: href(`/${path}`),
      about: SEARCH_WORDS.get(path),
    }));
  pages.push({ name: "Manual", detail: "Opens in a new tab", href: MANUAL, about: "help docs documentation" });
  const hasTitle = ({ name }) => name.toLowerCase().includes(words.join(" "));
  function isAbout({ name, about = "" }) {
    const known = `${name} ${about}`.toLowerCase().split(" ");
    return words.every((word) => known.some((each) => each.startsWith(word)));
  }
  return { titled: pages.filter(hasTitle), related: pages.filter((page) => !hasTitle(page) && isAbout(page)) };
}

/** A stack is not stored, so it is found by the label of its parts. */
function findStacks(query) {
  const stacks = new Map();
  for (const part of STACK_KINDS.flatMap((kind) => cluster.all(kind))) {
    const { namespace, labels } = part.metadata;
    const name = labels?.[STACK_LABEL];
    if (name && !isOfRehearsal(part))
      stacks.set(`${namespace}/${name}`, { kind: "Stack", metadata: { namespace, name } });
  }
  return matching([...stacks.values()], query);
}

const resultOf = (object) => ({
  name: object.metadata.name,
  detail: [object.kind, object.metadata.namespace].filter(Boolean).join(" · "),
  href: object.kind === "Stack" ? stackHref(object.metadata) : objectHref(object),
});

function find(query) {
  const words = query.toLowerCase().split(/\s+/).filter(Boolean);
  const { titled, related } = findPages(words);
  if (!words.length) return titled.slice(0, LIMIT);
  const objects = [...findStacks(query), ...KINDS.flatMap((kind) => matching(cluster.all(kind), query))];
  const ranks = Map.groupBy(objects, (each) => rankOf(each.metadata.name.toLowerCase(), words));
  const [exact, ...others] = RANKS.map((rank) => (ranks.get(rank) ?? []).slice(0, LIMIT).map(resultOf));
  return [...titled, ...exact, ...related, ...others.flat()].slice(0, LIMIT);
}

function Search({ close }) {
  let [results, chosen] = [find(""), 0];

  function open(result) {
    close();
    if (result.href === MANUAL) window.open(MANUAL, "_blank", "noopener");
    else navigate(result.href);
  }

  function onkeydown(event) {
    const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
    if (!results.length || (!step && event.key !== "Enter")) return;
    event.preventDefault();
    if (step) chosen = (chosen + step + results.length) % results.length;
    else open(results[chosen]);
  }

  const oninput = (event) => ([results, chosen] = [find(event.target.value), 0]);
  const option = (result, index) =>
    h(
      "li",
      { id: `result-${index}`, role: "option", "aria-selected": index === chosen, onclick: () => open(result) },
      text(result.name),
      h("span", { class: "muted" }, result.detail),
    );
  return () =>
    h(
      "div",
      { class: "search" },
      h(
        "label",
        null,
        icon("search"),
        h("input", {
          role: "combobox",
          "aria-label": "Search",
          "aria-expanded": results.length > 0,
          "aria-controls": "results",
          "aria-activedescendant": results.length ? `result-${chosen}` : null,
          placeholder: "A name, a kind, or a label such as app=web",
          spellcheck: "false",
          oninput,
          onkeydown,
        }),
      ),
      h(
        "ul",
        { id: "results", role: "listbox", "aria-label": "Results", hidden: !results.length },
        results.map(option),
      ),
      !results.length && h("p", { class: "muted", role: "status" }, "Nothing matches."),
    );
}
