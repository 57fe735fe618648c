// Dialogs and toasts: what stands above the page.

import { cluster } from "../cluster/state.js";
import { h, redraw } from "../core/dom.js";
import { capitalized } from "../core/format.js";
import { perSession } from "../core/session.js";
import { button, notice, text } from "./basics.js";
import { icon } from "./icons.js";

const TOAST_MS = 5000;
const NOTICE_DELAY_MS = 1000;
const MOST_TOASTS = 3;
// A dialog that is open when a session ends must not wait for the next user.
const layers = perSession(() => ({ dialog: null, toasts: new Set() }));
let serial = 0;

/**
 * Show a component in a modal dialog. It gets `props` and `close`. Escape closes it, unless it `ignoresEscape`, and
 * the focus returns.
 * @param {string} label
 * @param {Component} component
 */
export function openDialog(label, component, props = {}, { ignoresEscape = false } = {}) {
  layers().dialog = { key: ++serial, label, component, props, ignoresEscape };
  redraw();
}

function closeDialog() {
  document.querySelector("dialog")?.close();
}

/**
 * Ask before an action. `body()` returns the dialog's content at each redraw; its inputs are part of a form.
 * `action(signal)` may be async, and `signal` aborts when the dialog closes. If it throws, the dialog stays and shows
 * why, with `failure(error)` if that is given. A string that it returns is a toast. `isReady()` may hold the button
 * back. With `showsProgress`, the body itself says what a slow action waits for.
 * @param {{title: string, label: string, danger?: boolean, body(): Child, action(signal: AbortSignal): unknown,
 *   isReady?(): boolean, failure?(error: Error): Child, showsProgress?: boolean, cancelLabel?(): string}} options
 */
export function confirmAction(options) {
  openDialog(options.title, Confirmation, options);
}

const errorNotice = (error) => notice("error", text(capitalized(error.message)));

// In a long form, the error appears below the part that is visible.
const showEnd = (element) => element.closest("form").lastElementChild.scrollIntoView({ block: "nearest" });

function Confirmation({ title, body, label, danger, action, close, ...options }, signal) {
  const { isReady = () => true, failure = errorNotice, showsProgress = false, cancelLabel = () => "Cancel" } = options;
  let [isBusy, error, sentAt] = [false, null, 0];

  async function onsubmit(event) {
    event.preventDefault();
    if (isBusy || !isReady()) return;
    [isBusy, error, sentAt] = [true, null, performance.now()];
    try {
      const result = await action(signal);
      if (typeof result === "string") toast(result);
      if (!signal.aborted) close();
    } catch (thrown) {
      error = thrown;
      if (signal.aborted) toast(capitalized(thrown.message), "error");
    }
    isBusy = false;
  }

  return () =>
    h(
      "form",
      { class: "stack dialog-body", onsubmit },
      h("h2", null, text(title)),
      h("div", { class: "stack" }, body()),
      isBusy && !showsProgress && performance.now() - sentAt > NOTICE_DELAY_MS && waitingNotice(),
      error && h("div", { key: "failure", class: "stack", ref: showEnd }, failure(error)),
      h(
        "div",
        { class: "row end" },
        button(cancelLabel(), { onclick: close }),
        button(label, { type: "submit", kind: danger ? "danger" : "primary", "aria-disabled": isBusy || !isReady() }),
      ),
    );
}

function waitingNotice() {
  const reason = cluster.error && capitalized(cluster.error.message).replace(/\.?$/, ". ");
  return notice("warning", "Waiting for the cluster. ", reason, "If you cancel, the change may still be made.");
}

/**
 * Report the outcome of an action.
 * @param {string} message
 * @param {"ok" | "warning" | "error"} level
 */
export function toast(message, level = "ok") {
  const entry = { key: ++serial, message, level };
  const { toasts } = layers();
  toasts.add(entry);
  redraw();
  setTimeout(
    () => {
      toasts.delete(entry);
      redraw();
    },
    level === "ok" ? TOAST_MS : 2 * TOAST_MS,
  );
}

export function overlays() {
  const { dialog: shown, toasts } = layers();
  const onclose = () => {
    if (layers().dialog === shown) layers().dialog = null;
  };
  const onkeydown = (event) => {
    if (event.key === "Escape" && shown.ignoresEscape) event.preventDefault();
  };
  return [
    shown &&
      h(
        "dialog",
        { key: shown.key, "aria-label": shown.label, ref: (element) => element.showModal(), onclose, onkeydown },
        h(shown.component, { ...shown.props, close: closeDialog }),
      ),
    h(
      "div",
      { class: "toasts", role: "status" },
      [...toasts]
        .slice(-MOST_TOASTS)
        .map(({ key, message, level }) => h("p", { key, class: ["toast", level] }, icon(level), text(message))),
    ),
  ];
}

addEventListener("hashchange", closeDialog);
