// The Git repositories that the cluster follows, with their states. The API calls them Syncs.

import { healthOf } from "../cluster/health.js";
import { cluster } from "../cluster/state.js";
import { card, notice, objectLink, status, text } from "../components/basics.js";
import { h } from "../core/dom.js";
import { capitalizedMessage, count, duration, listed } from "../core/format.js";
import { stackHref } from "../stacks/api.js";
import { actionButtons, isPaused, redeployButton, resumePruningButton } from "./actions.js";
import { inFormWords } from "./fields.js";
import { folderItem, shortCommit, warningNotice } from "./folders.js";

const UNFINISHED = { level: "warning", label: "Unfinished test" };

/** A test removes its sync, unless the gateway or howbectl has died meanwhile. */
export function unfinishedNotice() {
  const names = cluster.all("Sync").flatMap(({ metadata, spec }) => (spec.planOnly ? [metadata.name] : []));
  if (!names.length) return null;
  return notice(
    "warning",
    "The test of a Git repository has not finished: ",
    text(listed(names)),
    ". If nobody is testing it, remove it below, because it holds credentials and may have a service account.",
  );
}

export function repositoriesCard() {
  const syncs = cluster.all("Sync");
  const list = h("ul", { class: "git-repositories" }, syncs.map(repository));
  return syncs.length > 0 && card({ title: "Git repositories", flush: true }, list);
}

function repository(sync) {
  const { metadata, spec } = sync;
  return h(
    "li",
    { key: metadata.uid, "aria-label": `Repository ${metadata.name}` },
    h(
      "div",
      { class: "row between" },
      h("div", { class: "row" }, h("h3", null, objectLink(sync)), status(spec.planOnly ? UNFINISHED : healthOf(sync))),
      h("div", { class: "row" }, actionButtons(sync)),
    ),
    h("p", { class: "muted" }, source(sync)),
    !spec.planOnly && [remarks(sync), folders(sync)],
  );
}

function source({ spec, status }) {
  const parts = [
    text(spec.url),
    spec.branch && ["branch ", text(spec.branch)],
    spec.path && ["folder ", text(spec.path)],
    status?.commit && ["commit ", shortCommit(status.commit)],
    `every ${duration(spec.intervalSeconds)}`,
    spec.prune && "prunes",
  ];
  return parts.filter(Boolean).map((part, index) => [index > 0 && " · ", part]);
}

function remarks(sync) {
  const { error, pruningStopped, missingPrograms = {}, warnings = [] } = sync.status ?? {};
  if (isPaused(sync)) {
    const until = sync.spec.paused ? "you resume it" : "the restored cluster has its volumes back";
    return h("p", null, `Its stacks keep running, but no commit is deployed until ${until}.`);
  }
  return [
    error &&
      notice("error", h("p", null, inFormWords(capitalizedMessage(error))), h("p", null, "Its stacks keep running.")),
    sync.spec.prune &&
      pruningStopped &&
      notice(
        "warning",
        h(
          "div",
          { class: "row between" },
          text(`Nothing is pruned, because ${pruningStopped}.`),
          resumePruningButton(sync),
        ),
      ),
    Object.entries(missingPrograms).map(([server, programs]) => warningNotice(`server ${server} needs ${programs}`)),
    warnings.map(warningNotice),
  ];
}

function folders(sync) {
  const all = sync.status?.folders ?? [];
  if (!all.length) return null;
  const failed = all.filter((each) => each.state === "Failed");
  const item = (folder) => {
    const name = folder.stack && h("a", { class: "link", href: stackHref(folder.stack) }, text(folder.path));
    return folderItem(folder, { name, action: redeployButton(sync, folder) });
  };
  return h(
    "details",
    { key: "folders", open: failed.length > 0 },
    h("summary", null, count(all.length, "folder"), failed.length > 0 && `, ${failed.length} failed`),
    h("ul", { class: "git-folders" }, all.map(item)),
  );
}
