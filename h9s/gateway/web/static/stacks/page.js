// The page of one stack: its services, links, volumes and Git commit, and the logs of all its services.

import { isUnwell } from "../cluster/health.js";
import { referenceTo } from "../cluster/relations.js";
import { objectHref } from "../cluster/resources.js";
import { cluster } from "../cluster/state.js";
import {
  card,
  emptyState,
  errorState,
  facts,
  loadingState,
  nextStep,
  notice,
  status,
  tabs,
  text,
} from "../components/basics.js";
import { lazy } from "../components/lazy.js";
import { Table } from "../components/table.js";
import { h, useStyles } from "../core/dom.js";
import { href, route } from "../core/router.js";
import { NAME, STATUS, USED_BY, linkTo, muted, textColumn } from "../lists/columns.js";
import { sizeOf } from "../lists/wording.js";
import { serviceButtons, stackButtons } from "./actions.js";
import { followStacks, healthIn, stackHref } from "./api.js";

await useStyles(new URL("../styles/object.css", import.meta.url));
await useStyles(new URL("../styles/stacks.css", import.meta.url));

const Logs = lazy(() => import("../object/logs.js"));

/** A host or port that a stack publishes. The gateway makes only http and https URLs; no other is ever followed. */
export const publishedLink = ({ text: label, url }) =>
  /^https?:\/\//.test(url)
    ? h("a", { class: "stacks-link", href: url, target: "_blank", rel: "noreferrer" }, text(label))
    : text(label);

/** The cause below the name of a stack or service that needs attention. */
export const causeOf = (part) =>
  isUnwell(healthIn(part)) && h("p", { class: "list-cause" }, text(healthIn(part).cause));

function servicesCard(stack) {
  const { namespace } = stack.metadata;
  const workload = (each) => objectHref(referenceTo({ kind: each.kind, name: each.workload }, namespace));
  const hasButtons = stack.status.services.some((each) => serviceButtons(stack, each).length);
  const columns = [
    {
      title: "Name",
      class: "wide list-name",
      cell: (each) => [h("a", { href: workload(each) }, text(each.name)), causeOf(each)],
    },
    { title: "Status", class: "list-status", cell: (each) => status(healthIn(each)) },
    { title: "Replicas", cell: (each) => each.replicas },
    textColumn("Image", (each) => each.images.join(", "), "muted"),
    hasButtons && { title: "Actions", class: "stacks-buttons", cell: (each) => serviceButtons(stack, each) },
  ];
  const table = { label: "Services", rows: stack.status.services, rowKey: (each) => each.workload, columns };
  return card({ title: "Services", flush: true }, h(Table, table));
}

function volumesCard({ metadata, status: { volumes } }) {
  const rows = volumes
    .map(({ name }) => cluster.get("PersistentVolumeClaim", metadata.namespace, name))
    .filter(Boolean);
  const columns = [NAME, STATUS, { title: "Size", cell: sizeOf }, USED_BY];
  return rows.length > 0 && card({ title: "Volumes", flush: true }, h(Table, { label: "Volumes", rows, columns }));
}

function linksCard(links) {
  const row = (each) => h("li", null, publishedLink(each), h("p", { class: "muted small" }, text(each.service)));
  return card(
    { title: "Published" },
    links.length
      ? h("ul", { class: "stacks-links", "aria-label": "Published" }, links.map(row))
      : muted("This stack publishes no hosts or ports."),
  );
}

function gitCard({ sync, commit, url, branch, folder, state, message, diagnosis }) {
  const health = diagnosis && healthIn({ diagnosis });
  return card(
    { title: "Git", aside: health && status(health) },
    facts([
      ["Commit", commit ? h("code", null, text(commit)) : "Not deployed from Git yet"],
      ["Sync", health ? linkTo("Sync", sync) : text(sync)],
      ["Repository", url && text(url)],
      ["Branch", branch && text(branch)],
      ["Folder", folder && text(folder)],
      ["Folder state", state && [text(state), message && h("p", { class: "muted" }, text(message))]],
      ["Problem", health && isUnwell(health) && text(health.cause)],
    ]),
  );
}

function summary(stack) {
  const { services, links, git } = stack.status;
  return h(
    "div",
    { class: "summary" },
    h("div", { class: "stack summary-main" }, services.length > 0 && servicesCard(stack), volumesCard(stack)),
    h("div", { class: "stack summary-side" }, services.length > 0 && linksCard(links), git && gitCard(git)),
  );
}

export function StackPage({ namespace, name }, signal) {
  const stacks = followStacks(signal);
  const place = { namespace, name };
  // The logs start anew whenever they get another object.
  const subject = { apiVersion: "h9s.io/v1", kind: "Stack", metadata: { ...place, uid: `${namespace}/${name}` } };

  function header(stack) {
    const trail = [h("a", { href: href("/stacks") }, "Stack"), h("span", null, "in ", linkTo("Namespace", namespace))];
    const title = [h("h1", null, text(name)), stack && status(healthIn(stack.status))];
    return h(
      "header",
      { class: "page-header" },
      h("div", null, h("p", { class: "object-place" }, trail), h("div", { class: "object-title" }, title)),
      stack && stackButtons(stack),
    );
  }

  function content(stack, error) {
    const health = healthIn(stack.status);
    const isLogs = route.segments[3] === "logs";
    const advice = isUnwell(health) && nextStep(health, isLogs ? "" : stackHref(place, "logs"));
    return [
      error && notice("warning", "This may be out of date: ", text(error.message)),
      health.cause && notice(health.level, h("p", null, text(health.cause)), advice),
      tabs("Parts of this stack", [
        { label: "Summary", href: stackHref(place), isCurrent: !isLogs },
        { label: "Logs", href: stackHref(place, "logs"), isCurrent: isLogs },
      ]),
      isLogs ? h(Logs, { object: subject }) : summary(stack),
    ];
  }

  return () => {
    const { value, error, isLoading } = stacks([namespace]);
    const stack = value?.find((each) => each.metadata.name === name);
    const title = cluster.isPast ? "This stack did not exist at this revision" : "This stack does not exist";
    const missing = () => card({}, error ? errorState(error) : emptyState({ icon: "stacks", title }));
    return h(
      "div",
      { class: "stack" },
      header(stack),
      stack ? content(stack, error) : isLoading ? loadingState() : missing(),
    );
  };
}
