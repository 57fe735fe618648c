// The list of users and of what each can access.

import { cluster } from "../cluster/state.js";
import {
  backToNow,
  button,
  card,
  emptyState,
  errorState,
  forbiddenState,
  iconButton,
  loadingState,
  notice,
  pageHeader,
  status,
  text,
} from "../components/basics.js";
import { Table } from "../components/table.js";
import { perArguments, query } from "../core/async.js";
import { h, useStyles } from "../core/dom.js";
import { listed } from "../core/format.js";
import { AGE, muted } from "../lists/columns.js";
import { confirmNewToken, confirmRevoke, confirmUnbind } from "../people/actions.js";
import {
  mayMakeTokens,
  mayRevoke,
  maySeePeople,
  mayUnbind,
  ownWrites,
  readOwnName,
  readPeople,
} from "../people/api.js";
import { giveAccessButton } from "../people/form.js";
import { clusterRoleOf, describeGrant, grantsOf } from "../people/grants.js";
import { isConfined, stacksByNamespace } from "../people/namespaces.js";

await useStyles(new URL("../styles/lists.css", import.meta.url));

/** The page's stream of changes has neither Users nor bindings. */
const POLL_MS = 5000;

/** Whether the grant lets a person run pods in a namespace that is not confined, or end its confinement. */
function isUnconfined({ binding }) {
  // For an administrator of the whole cluster, this goes without saying.
  if (clusterRoleOf(binding) === "cluster-admin") return Boolean(binding.metadata.namespace);
  if (!["edit", "admin"].includes(clusterRoleOf(binding))) return false;
  if (!binding.metadata.namespace) return true;
  const namespace = cluster.get("Namespace", "", binding.metadata.namespace);
  return Boolean(namespace) && !isConfined(namespace);
}

function grantView(name, grant, isOwn) {
  const stacks = stacksByNamespace().get(grant.binding.metadata.namespace) ?? [];
  const isRemovable = !isOwn && !grant.group && mayUnbind(grant.binding);
  const label = `Remove access of ${name}: ${describeGrant(grant)}`;
  return h(
    "li",
    { class: "people-grant" },
    h(
      "div",
      null,
      h("p", null, text(describeGrant(grant))),
      stacks.length > 0 &&
        h("p", { class: "list-cause" }, text(`${stacks.length > 1 ? "Stacks" : "Stack"} ${listed(stacks)}`)),
      isUnconfined(grant) && status({ level: "warning", label: "Not confined: can become root on the machines" }),
    ),
    isRemovable && iconButton("close", label, { onclick: () => confirmUnbind(name, grant) }),
  );
}

function columns({ bindings, ownName }) {
  const nameOf = (user) => user.metadata.name;
  const isOwn = (user) => nameOf(user) === ownName;

  function access(user) {
    const grants = grantsOf(bindings, nameOf(user), user.spec?.groups);
    const views = grants.map((grant) => grantView(nameOf(user), grant, isOwn(user)));
    return grants.length ? h("ul", { class: "people-grants" }, views) : muted("No access");
  }

  function buttons(user) {
    const newToken = {
      "aria-label": `New token for ${nameOf(user)}`,
      onclick: () => confirmNewToken(user, isOwn(user)),
    };
    const revoke = { "aria-label": `Revoke ${nameOf(user)}`, onclick: () => confirmRevoke(user, bindings) };
    // Nobody revokes themselves here, since that could leave the cluster without anybody who can sign in.
    return h(
      "div",
      { class: "people-buttons" },
      mayMakeTokens() && button("New token", newToken),
      !isOwn(user) && button("Revoke", revoke),
    );
  }

  return [
    {
      title: "Name",
      class: "wide list-name people-name",
      sort: nameOf,
      cell: (user) => [h("span", { class: "strong" }, text(nameOf(user))), isOwn(user) && muted(" (you)")],
    },
    { title: "Access", class: "wide people-access", cell: access },
    AGE,
    mayRevoke() && { title: "Actions", cell: buttons },
  ];
}

export default function People(_, signal) {
  let people = null;
  async function load(stop) {
    const [found, ownName] = await Promise.all([readPeople(stop), readOwnName(stop)]);
    return { ...found, ownName };
  }
  const follow = perArguments(signal, (stop) => query(load, stop, { every: POLL_MS }));

  function content() {
    if (cluster.isPast) {
      return card(
        {},
        emptyState({ icon: "people", title: "People are shown only as they are now", action: backToNow() }),
      );
    }
    if (maySeePeople() === undefined) return loadingState();
    if (!maySeePeople()) return card({}, forbiddenState("people"));
    const { value, error } = follow(ownWrites);
    people = value ?? people;
    if (!people) return error ? card({}, errorState(error)) : loadingState();
    const empty = emptyState({
      icon: "people",
      title: "There are no users yet",
      detail: "Give a colleague access to a stack, or make yourself an administrator, to sign in without a terminal.",
    });
    return [
      error && notice("warning", "This may be out of date: ", text(error.message)),
      card({ flush: true }, h(Table, { label: "People", rows: people.users, columns: columns(people), empty })),
    ];
  }

  return () =>
    h(
      "div",
      { class: "stack" },
      pageHeader("People", "Users who sign in with a token or a certificate of their own.", giveAccessButton()),
      content(),
    );
}
