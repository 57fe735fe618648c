// Who is told when something is unhealthy. The gateway tests and saves a recipient, and never returns its credentials.

import { may } from "../cluster/permissions.js";
import { RESOURCES } from "../cluster/resources.js";
import { cluster } from "../cluster/state.js";
import {
  backToNow,
  button,
  card,
  emptyState,
  errorState,
  forbiddenState,
  loadingState,
  notice,
  pageHeader,
  status,
  text,
} from "../components/basics.js";
import { confirmAction } from "../components/overlays.js";
import { Table } from "../components/table.js";
import { request } from "../core/api.js";
import { perArguments, query } from "../core/async.js";
import { h } from "../core/dom.js";
import { act, askRecipient } from "../notifications/form.js";

const SETTING = { namespace: "kube-system", name: "h9s-notify" };
const POLL_MS = 3000;

function stateOf({ failure, senders }) {
  if (failure) return [status({ level: "error", label: "Messages are waiting" }), h("p", null, text(failure))];
  if (senders.length) return status({ level: "ok", label: "On" });
  const detail =
    "Until a server uses the setting, no message is sent. If that takes more than a few seconds, the servers " +
    "are down or have an older version: check them on the page Nodes.";
  return [status({ level: "busy", label: "Starting" }), h("p", { class: "muted" }, detail)];
}

function askTest({ metadata, label }) {
  confirmAction({
    title: `Test ${label}`,
    label: "Send a test message",
    showsProgress: true,
    body: () => h("p", null, "A server sends a short message to this recipient. That can take some seconds."),
    async action(signal) {
      await act({ action: "Test", recipient: metadata.name }, signal);
      return `A test message was sent: ${label}`;
    },
  });
}

function askRemoval({ metadata, label }, onchange) {
  confirmAction({
    title: `Remove ${label} (${metadata.name})`,
    label: "Remove",
    danger: true,
    body: () => h("p", null, "It gets no more messages. To add it again, you need its credentials."),
    async action(signal) {
      await act({ action: "Remove", recipient: metadata.name }, signal);
      onchange();
      return `Removed ${label}`;
    },
  });
}

export default function Notifications(_, signal) {
  let changes = 0;
  const onchange = () => (changes += 1);
  const load = (stop) => request("/apis/h9s.io/v1/recipients", { signal: stop });
  const recipientsAfter = perArguments(signal, (lifetime) => query(load, lifetime, { every: POLL_MS }));
  const mayChange = () => !cluster.isPast && may("update", RESOURCES.get("Secret"), SETTING);

  const buttons = (recipient) =>
    h(
      "div",
      { class: "row" },
      button("Test", { onclick: () => askTest(recipient) }),
      mayChange() && button("Remove", { icon: "trash", onclick: () => askRemoval(recipient, onchange) }),
    );
  const columns = [
    { title: "Recipient", cell: (each) => text(each.webhook ? `Webhook at ${each.label}` : each.label) },
    { title: "Id", cell: (each) => h("code", null, each.metadata.name) },
    { title: "State", cell: stateOf },
    { title: "Actions", cell: buttons },
  ];

  function content() {
    if (cluster.isPast) {
      const title = "Only the current recipients are shown";
      return card({}, emptyState({ icon: "history", title, action: backToNow() }));
    }
    const { value, error } = recipientsAfter(changes);
    if (error?.code === 403) return card({}, forbiddenState("notifications"));
    if (!value) return error ? card({}, errorState(error)) : loadingState();
    const detail = "Messages can go to e-mail, Telegram, Discord, ntfy and many other services.";
    const empty = emptyState({ icon: "notifications", title: "Nobody is notified", detail });
    const rowKey = (each) => each.metadata.name;
    return [
      error && notice("warning", "This may be out of date: ", text(error.message)),
      card({ flush: true }, h(Table, { label: "Recipients", rows: value.items, columns, empty, rowKey })),
    ];
  }

  return () =>
    h(
      "div",
      { class: "stack" },
      pageHeader(
        "Notifications",
        "The servers send a message when a workload, volume, backup, node or certificate has a problem, and when it ends.",
        mayChange() &&
          button("Add a recipient", { kind: "primary", icon: "plus", onclick: () => askRecipient(onchange) }),
      ),
      content(),
    );
}
