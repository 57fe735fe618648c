// The tab Files of a claim: browse its folders, and download a file or a folder.

import { objectHref } from "../cluster/resources.js";
import { cluster } from "../cluster/state.js";
import {
  backToNow,
  button,
  card,
  emptyState,
  errorState,
  filterInput,
  iconButton,
  loadingState,
  notice,
  text,
} from "../components/basics.js";
import { icon } from "../components/icons.js";
import { Table } from "../components/table.js";
import { request } from "../core/api.js";
import { perArguments, query } from "../core/async.js";
import { h, useStyles, withVisibleOverrides } from "../core/dom.js";
import { bytes, dateTime, integer } from "../core/format.js";
import { route } from "../core/router.js";
import { Downloads, filesAddress } from "./downloads.js";
import { mayReadFiles } from "./file-rights.js";

await useStyles(new URL("../styles/storage.css", import.meta.url));

const ICONS = { Folder: "folder", File: "file", Link: "arrow", Special: "idle" };
const INCONSISTENT =
  "A file that is being written while you download it, such as a database's, may be inconsistent. " +
  "To be safe, stop the stack first.";

export default function Files() {
  return ({ object: claim }) => {
    const empty = (icon, title, detail, action) => card({}, emptyState({ icon, title, detail, action }));
    if (cluster.isPast) return empty("history", "Files have no history", "They can be read only now.", backToNow());
    const isAllowed = mayReadFiles(claim);
    if (isAllowed === undefined) return card({}, loadingState());
    if (!isAllowed)
      return empty("lock", "You may not read these files", "It needs the permission to run pods, as in the role edit.");
    if ((claim.status?.phase ?? "Pending") === "Pending")
      return empty("storage", "This claim has no volume yet", "Its files appear here once it is bound to one.");
    return h(Browser, { claim });
  };
}

function Browser({ claim }, signal) {
  const downloads = new Downloads(claim, signal);
  // What the gateway was asked to search for, and in which folder. Typing only filters what is listed.
  let searched = { path: "", search: "" };
  let attempt = 0;
  const listingOf = perArguments(signal, (signal, path, search) =>
    query(() => request(filesAddress(claim, path, { search }), { signal }), signal),
  );
  const matching = perArguments(signal, () => ({ entries: null, rows: [] }));

  /** The entries that the filter matches. The table sorts anew only if this is another array. */
  function rowsOf(entries, filter) {
    const known = matching(filter);
    if (known.entries !== entries)
      Object.assign(known, { entries, rows: entries.filter(({ name }) => contains(name, filter)) });
    return known.rows;
  }

  function content({ value, error, isLoading }, path, filter, search) {
    if (isLoading) return loadingState("Reading the folder");
    if (error) return errorState(error, button("Try again", { onclick: () => attempt++ }));
    const isPartial = value.entries.length < value.total;
    const searchAll = () => (searched = { path, search: filter });
    const title = filter ? "No listed name contains this text" : "This folder is empty";
    return [
      isPartial && partialNotice(value, search, filter !== search && searchAll),
      h(Table, {
        key: path,
        label: "Files",
        rows: rowsOf(value.entries, filter),
        rowKey: (entry) => entry.path,
        columns: columns(claim, downloads),
        empty: emptyState({ icon: "folder", title }),
      }),
    ];
  }

  return () => {
    const { path = "", q: filter = "" } = route.params;
    // The result of a search has all that the filter matches only while the filter contains the searched text.
    if (searched.path !== path || !contains(filter, searched.search)) searched = { path, search: "" };
    const listing = listingOf(path, searched.search, attempt);
    const steps = stepsTo(claim, path);
    const folder = { ...steps.at(-1), type: "Folder" };
    const tools = h(
      "div",
      { class: "row" },
      filterInput("Filter by name"),
      iconButton("restart", "Read the folder again", { onclick: () => attempt++ }),
      button("Download folder", { icon: "download", disabled: !listing.value, onclick: () => downloads.start(folder) }),
    );
    return h(
      "div",
      { class: "stack files" },
      notice("info", INCONSISTENT),
      h("div", { class: "row between" }, breadcrumbs(claim, steps), tools),
      card({ flush: true }, content(listing, path, filter, searched.search)),
      h("div", { class: "files-downloads" }, downloads.view()),
    );
  };
}

const contains = (name, part) => name.toLowerCase().includes(part.toLowerCase());
const folderHref = (claim, path) => objectHref(claim, "files", { path });

/** The volume and each folder down to the percent-encoded `path`, as `{name, path}`. */
function stepsTo(claim, path) {
  const names = path.split("/").filter(Boolean);
  // Unlike decodeURIComponent, this accepts bytes that are not UTF-8.
  const decoded = (name) => new URLSearchParams(`name=${name}`).get("name");
  const step = (name, index) => ({ name: decoded(name), path: names.slice(0, index + 1).join("/") });
  return [{ name: claim.metadata.name, path: "" }, ...names.map(step)];
}

function breadcrumbs(claim, steps) {
  const step = ({ name, path }, index) => [
    index > 0 && h("span", { class: "muted", "aria-hidden": true }, "/"),
    index === steps.length - 1
      ? h("span", { class: "strong", "aria-current": "location" }, text(name))
      : h("a", { href: folderHref(claim, path) }, text(name)),
  ];
  return h("nav", { class: "row files-path", "aria-label": "Folder" }, steps.map(step));
}

function partialNotice({ entries, total }, search, searchAll) {
  const what = search ? "matches" : "entries";
  return notice(
    "warning",
    h(
      "div",
      { class: "row between" },
      `Only the first ${integer(entries.length)} of ${integer(total)} ${what} are listed. ` +
        "To find another, type a part of its name into the filter.",
      searchAll && button("Search the whole folder", { onclick: searchAll }),
    ),
  );
}

function nameOf(claim, { name, path, type, target }) {
  const label = type === "Folder" ? h("a", { href: folderHref(claim, path) }, text(name)) : text(name);
  const remark = { Link: ["Link to ", text(target)], Special: "Socket, pipe or device" }[type];
  return h(
    "span",
    { class: "files-name" },
    icon(ICONS[type]),
    h("span", null, label, remark && h("span", { class: "muted files-remark" }, remark)),
  );
}

/** @returns {Column[]} */
function columns(claim, downloads) {
  const downloadButton = (entry) =>
    ["File", "Folder"].includes(entry.type) &&
    iconButton("download", `Download ${withVisibleOverrides(entry.name)}`, { onclick: () => downloads.start(entry) });
  return [
    { title: "Name", class: "wide", sort: ({ name }) => name.toLowerCase(), cell: (entry) => nameOf(claim, entry) },
    {
      title: "Size",
      class: "number",
      sort: ({ size }) => size ?? -1,
      cell: ({ size }) => (size === undefined ? "–" : bytes(size)),
    },
    { title: "Modified", class: "muted", sort: ({ modified }) => modified, cell: ({ modified }) => dateTime(modified) },
    { title: "Download", class: "files-action", cell: downloadButton },
  ];
}
