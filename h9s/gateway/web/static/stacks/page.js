// The page of one stack: its services, links, volumes and Git commit, its files, its history and its logs.

import { isUnwell } from "../cluster/health.js";
import { referenceTo } from "../cluster/relations.js";
import { objectHref } from "../cluster/resources.js";
import { cluster } from "../cluster/state.js";
import {
  button,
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
import { NAME, STATUS, USED_BY, linkTo, muted } from "../lists/columns.js";
import { sizeOf } from "../lists/wording.js";
import { lastLines } from "../logs/last-lines.js";
import { serviceButtons, stackButtons } from "./actions.js";
import { followStacks, healthIn, stackHref } from "./api.js";
import { confirmHost, isFromGit, mayDeploy } from "./changes.js";
import { failedRestoreNotice, keptClaimsCard } from "./checkpoints.js";
import { differencesNotice, historyTab, rollbackButton, warningsCard } from "./history.js";
import { refusalNotice, rehearsalNotice } from "./refusal.js";

await useStyles(new URL("../styles/object.css", import.meta.url));
await useStyles(new URL("../styles/stacks.css", import.meta.url));

const Logs = lazy(() => import("../object/logs.js"));
const Files = lazy(() => import("./files.js"));
/** The last segment of each tab's address, and its label. */
const TABS = [
  ["", "Summary"],
  ["files", "Files"],
  ["history", "History"],
  ["logs", "Logs"],
];
const SHORT_DIGEST = 12;

/** A host or port that a stack publishes. The gateway makes only http and https URLs; no other is ever followed. */
export const publishedLink = ({ text: label, url }) =>
  /^https?:\/\//.test(url)
    ? h("a", { class: "stacks-link", href: url, target: "_blank", rel: "noreferrer" }, text(label))
    : text(label);

/** The cause below the name of a stack or service that needs attention. */
export const causeOf = (part) =>
  isUnwell(healthIn(part)) && h("p", { class: "list-cause" }, text(healthIn(part).cause));

/** An image whose registry and folders may be cut short, so that its name and its tag are readable. */
function image(written) {
  const [reference, digest] = written.split("@");
  const start = reference.lastIndexOf("/") + 1;
  const [folders, name] = [reference.slice(0, start), reference.slice(start)];
  const shortDigest = digest && !name.includes(":") && `@${digest.replace(/^\w+:/, "").slice(0, SHORT_DIGEST)}`;
  return h(
    "p",
    { class: "stacks-image", title: written },
    folders && h("span", { class: "truncate" }, text(folders)),
    h("span", null, text([name, shortDigest])),
  );
}

function servicesCard(stack) {
  const { namespace } = stack.metadata;
  const workload = (each) => objectHref(referenceTo({ kind: each.kind, name: each.workload }, namespace));
  const hasButtons = stack.status.services.some((each) => serviceButtons(stack, each).length);
  const columns = [
    {
      title: "Name",
      class: "wide list-name stacks-name",
      cell: (each) => [h("a", { href: workload(each) }, text(each.name)), causeOf(each)],
    },
    { title: "Status", class: "list-status", cell: (each) => status(healthIn(each)) },
    { title: "Replicas", cell: (each) => each.replicas },
    { title: "Image", class: "stacks-images", sort: (each) => each.images[0], cell: (each) => each.images.map(image) },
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

function linksCard(stack) {
  const { links, revision } = stack.status;
  const mayEdit = mayDeploy(stack) && !isFromGit(stack);
  const filesLink = h("a", { href: stackHref(stack.metadata, "files") }, "store the stack's files");
  const row = (each) => h("li", null, publishedLink(each), h("p", { class: "muted small" }, text(each.service)));
  return card(
    {
      title: "Published",
      aside: mayEdit && revision > 0 && button("Set a host name", { onclick: () => confirmHost(stack) }),
    },
    links.length
      ? h("ul", { class: "stacks-links", "aria-label": "Published" }, links.map(row))
      : muted("This stack publishes no hosts or ports."),
    mayEdit && revision === 0 && h("p", { class: "muted small" }, "To set a host name here, first ", filesLink, "."),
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

/** The services have the whole width, since a cause and an image are both long. */
function summary(stack) {
  const { services, git } = stack.status;
  const left = [warningsCard(stack), volumesCard(stack), keptClaimsCard(stack)];
  const right = [services.length > 0 && linksCard(stack), git && gitCard(git)];
  return [
    services.length > 0 && servicesCard(stack),
    h(
      "div",
      { class: "summary" },
      h("div", { class: "stack summary-main" }, left),
      h("div", { class: "stack summary-side" }, right),
    ),
  ];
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

  function tabContent(stack, tab) {
    if (tab === "logs") return h(Logs, { object: subject });
    if (tab === "files") return h(Files, { stack });
    return tab === "history" ? historyTab(stack) : summary(stack);
  }

  function content(stack, error) {
    const health = healthIn(stack.status);
    // A gateway of 0.4.0 knows neither files nor a history.
    const offered = TABS.filter(([path]) => stack.status.history || !["files", "history"].includes(path));
    const [tab] = offered.find(([path]) => path === route.segments[3]) ?? offered[0];
    const isLogs = tab === "logs";
    const advice = isUnwell(health) && nextStep(health, isLogs ? "" : stackHref(place, "logs"));
    // The refusal has a notice of its own, which says more.
    const isOnlyRefused = Boolean(stack.status.refusal) && health.label === "Update refused";
    const lines = !isLogs && lastLines(subject, health);
    return [
      error && notice("warning", "This may be out of date: ", text(error.message)),
      health.cause &&
        !isOnlyRefused &&
        notice(
          health.level,
          h("p", null, text(health.cause)),
          lines,
          advice,
          isUnwell(health) && rollbackButton(stack),
        ),
      failedRestoreNotice(stack),
      rehearsalNotice(stack),
      !isLogs && refusalNotice(stack, isOnlyRefused && nextStep(health)),
      !isLogs && differencesNotice(stack),
      tabs(
        "Parts of this stack",
        offered.map(([path, label]) => ({ label, href: stackHref(place, path), isCurrent: path === tab })),
      ),
      h("div", { key: tab, class: "stack" }, tabContent(stack, tab)),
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
