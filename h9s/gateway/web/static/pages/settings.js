// The cluster's settings, as far as the user may read them. The gateway describes them, and leaves credentials out.

import { cluster } from "../cluster/state.js";
import {
  backToNow,
  card,
  emptyState,
  errorState,
  loadingState,
  notice,
  pageHeader,
  text,
} from "../components/basics.js";
import { Table } from "../components/table.js";
import { request } from "../core/api.js";
import { query } from "../core/async.js";
import { h, useStyles } from "../core/dom.js";

await useStyles(new URL("../styles/settings.css", import.meta.url));

const COLUMNS = [
  { title: "Setting", class: "wide", cell: (each) => text(each.name) },
  { title: "Value", class: "wide", cell: valueOf },
  { title: "Meaning", class: "wide optional muted", cell: (each) => each.description },
];

function valueOf(setting) {
  const remark = setting.fixed ? "fixed" : setting.default && "default";
  const value = ["", "[]", "{}"].includes(setting.value) ? "–" : h("code", null, text(setting.value));
  return [value, remark && h("span", { class: "muted" }, ` (${remark})`)];
}

function groupCard({ metadata: { name }, description, source, problem, settings }) {
  const empty = problem ? notice("warning", "Not shown: ", text(problem)) : h("p", null, "Nothing is set.");
  const columns = settings.some((each) => each.description) ? COLUMNS : COLUMNS.slice(0, 2);
  return card(
    { title: name, flush: true },
    h("p", { class: "muted" }, `${description} Source: ${source}.`),
    h(Table, { label: name, rows: settings, columns, rowKey: (each) => each.name, empty }),
  );
}

export default function Settings(_, signal) {
  const groups = query((stop) => request("/apis/h9s.io/v1/settinggroups", { signal: stop }), signal, { every: 30_000 });

  function content() {
    const { value, error } = groups;
    if (cluster.isPast)
      return card(
        {},
        emptyState({ icon: "history", title: "Only the current settings are shown", action: backToNow() }),
      );
    if (!value) return error ? card({}, errorState(error)) : loadingState();
    return [error && notice("warning", "This may be out of date: ", text(error.message)), value.items.map(groupCard)];
  }

  return () =>
    h(
      "div",
      { class: "stack settings" },
      pageHeader("Settings", ["To change them, run ", h("code", null, "howbectl cluster settings edit"), "."]),
      content(),
    );
}
