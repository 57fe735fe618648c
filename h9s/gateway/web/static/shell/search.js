// The search dialog: finds pages, and objects by name, kind, namespace or label.

import { matching } from "../cluster/filter.js";
import { RESOURCES, objectHref } from "../cluster/resources.js";
import { cluster } from "../cluster/state.js";
import { text } from "../components/basics.js";
import { icon } from "../components/icons.js";
import { openDialog } from "../components/overlays.js";
import { h } from "../core/dom.js";
import { href, navigate } from "../core/router.js";
import { PAGES } from "../routes.js";

const LIMIT = 12;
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

function find(query) {
  const word = query.trim().toLowerCase();
  const pages = [...PAGES]
    .filter(([path, page]) => path !== "object" && page.title.toLowerCase().includes(word))
    .map(([path, page]) => ({ name: page.title, detail: "Page", href: href(`/${path}`) }));
  const objects = word ? KINDS.flatMap((kind) => matching(cluster.all(kind), query)) : [];
  const ranks = Map.groupBy(objects, (each) => rankOf(each.metadata.name.toLowerCase(), word.split(/\s+/)));
  const found = [...ranks]
    .sort(([one], [other]) => one - other)
    .flatMap(([, ranked]) => ranked.slice(0, LIMIT))
    .slice(0, LIMIT)
    .map((object) => ({
      name: object.metadata.name,
      detail: [object.kind, object.metadata.namespace].filter(Boolean).join(" · "),
      href: objectHref(object),
    }));
  return [...pages, ...found].slice(0, LIMIT);
}

function Search({ close }) {
  let [results, chosen] = [find(""), 0];

  function open(result) {
    close();
    navigate(result.href);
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
