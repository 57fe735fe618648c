// The list of stacks and Git repositories. With a namespace and a name in its address, it is the page of that stack.

import { RANKS, isUnwell } from "../cluster/health.js";
import { mayRun } from "../cluster/permissions.js";
import { cluster, memoized } from "../cluster/state.js";
import { card, errorState, loadingState, notice, pageHeader, status, text } from "../components/basics.js";
import { h } from "../core/dom.js";
import { integer } from "../core/format.js";
import { href, route } from "../core/router.js";
import { ADD_PAGE, AddRepository, addLink } from "../git/add.js";
import { repositoriesCard, unfinishedNotice } from "../git/repositories.js";
import { AGE, NONE, muted, namespaceColumn, textColumn } from "../lists/columns.js";
import { listing } from "../lists/listing.js";
import { STACK_KINDS, followStacks, healthIn, stackHref, stackNamespaces } from "../stacks/api.js";
import { StackPage, causeOf, publishedLink } from "../stacks/page.js";

const MOST_LINKS = 2;
const health = (stack) => healthIn(stack.status);

function published({ status: { links } }) {
  const shown = links.slice(0, MOST_LINKS).map((each) => h("p", null, publishedLink(each)));
  return links.length
    ? [shown, links.length > MOST_LINKS && muted(`and ${integer(links.length - MOST_LINKS)} more`)]
    : NONE;
}

const columns = () => [
  {
    title: "Name",
    class: "wide list-name",
    sort: ({ metadata }) => metadata.name,
    cell: (stack) => [h("a", { href: stackHref(stack.metadata) }, text(stack.metadata.name)), causeOf(stack.status)],
  },
  namespaceColumn(),
  {
    title: "Status",
    class: "list-status",
    sort: (stack) => RANKS[health(stack).level],
    cell: (stack) => status(health(stack)),
  },
  {
    title: "Services up",
    cell: ({ status: { services } }) => `${services.filter((each) => each.up).length}/${services.length}`,
  },
  { title: "Published", class: "wide list-links", cell: published },
  textColumn("Commit", (stack) => stack.status.git?.commit, "extra muted"),
  AGE,
];

const deployLink = () =>
  !cluster.isPast &&
  mayRun(route.params.namespace) &&
  h("a", { class: "button primary", href: href("/run", { mode: "compose" }) }, "Deploy a Compose file");

function listOf(stacks) {
  // Rows are told apart by their uid, which a stack does not have.
  const rows = stacks.map((each) => ({ ...each, metadata: { ...each.metadata, uid: stackHref(each.metadata) } }));
  const searchText = (stack) => [health(stack).label, ...stack.status.links.map((each) => each.text)].join(" ");
  return listing({
    what: "stacks",
    empty: { icon: "stacks", detail: "A stack runs the services of a Compose file." },
    stateOf: (stack) => (isUnwell(health(stack)) ? "unwell" : health(stack).level),
    sections: [{ title: "Stacks", kinds: STACK_KINDS, objects: () => rows, columns, searchText }],
  });
}

function StackList(_, signal) {
  const stacks = followStacks(signal);
  const list = memoized([], listOf);
  return () => {
    const namespaces = stackNamespaces();
    const { value, error } = namespaces ? stacks(namespaces) : { value: null, error: null };
    return h(
      "div",
      { class: "stack" },
      pageHeader("Stacks", "Applications that were deployed from Compose files.", addLink(), deployLink()),
      unfinishedNotice(),
      value && error && notice("warning", "This may be out of date: ", text(error.message)),
      value ? list(value)() : error ? card({}, errorState(error)) : loadingState(),
      repositoriesCard(),
    );
  };
}

export default function Stacks() {
  return () => {
    const [, namespace, name] = route.segments;
    if (namespace === ADD_PAGE && !name) return h(AddRepository);
    return name ? h(StackPage, { key: `${namespace}/${name}`, namespace, name }) : h(StackList);
  };
}
