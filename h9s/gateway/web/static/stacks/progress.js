// An update of a stack while it runs in a dialog, and why it was refused.

import { notice, status, text, withCode } from "../components/basics.js";
import { confirmAction } from "../components/overlays.js";
import { h, redraw } from "../core/dom.js";
import { capitalizedMessage } from "../core/format.js";
import { lastLinesView } from "../logs/last-lines.js";
import { asSentence } from "./preview.js";

/** An update that is over sooner shows no progress. */
const QUIET_MS = 700;
const MOST_STEPS = 12;
const CANCELLED = "The update was cancelled. If it was just about to finish, the history has its revision.";
/** What has gone wrong, for each step at which an update can be refused. */
export const FAILED_STEPS = {
  Check: "The new pods could not start",
  Images: "The nodes could not get an image",
  Rehearsal: "The rehearsal has not passed",
  Checkpoint: "The checkpoint could not be taken",
  Restore: "The data could not be restored",
};

/** What the gateway has said about one update. */
export class Progress {
  /** The texts so far. The last one says what happens now. */
  steps = [];
  /** Whether the update has been committed, so that it no longer depends on the page. */
  isCommitted = false;
  #isLastReplaced = false;

  /** @param {AbortSignal} signal It cancels the update. */
  constructor(signal) {
    this.signal = signal;
  }

  /** Add a text. The next one replaces it if `isPassing`. */
  add(step, isPassing = false) {
    if (this.#isLastReplaced) this.steps.pop();
    this.steps.push(step);
    this.#isLastReplaced = isPassing;
    redraw();
  }
}

/** A step that begins with the name of a service keeps its spelling. */
const stepText = (step) => (/^\S+: /.test(step) ? withCode(step) : asSentence(step));

function progressView({ steps, isCommitted }) {
  const shown = steps.length ? steps.slice(-MOST_STEPS) : ["Preparing the update."];
  const step = (each, index) =>
    h("li", null, status({ level: index === shown.length - 1 ? "busy" : "idle", label: stepText(each) }));
  return h(
    "section",
    { class: "stack stacks-progress", "aria-label": "Progress" },
    h("ul", { "aria-live": "polite" }, shown.map(step)),
    h(
      "p",
      { class: "muted small" },
      isCommitted
        ? "The cluster finishes this by itself, also if you close this dialog."
        : "The stack runs on as it is meanwhile. Closing this dialog or the page cancels the update.",
    ),
  );
}

/** The service and the cause of a refusal. */
export const refusalCause = ({ service, cause }) =>
  h("p", null, service ? ["Service ", h("strong", null, text(service)), ": ", withCode(cause)] : asSentence(cause));

function failureView(error) {
  const refusal = error.status?.details?.refusal;
  const content = refusal
    ? [
        h(
          "p",
          { class: "strong" },
          `${FAILED_STEPS[refusal.step] ?? "The update was refused"}, so nothing was changed.`,
        ),
        refusalCause(refusal),
        lastLinesView(refusal.lastLines),
      ]
    : text(capitalizedMessage(error.message));
  // It is below a plan, which can be long.
  const ref = (element) => requestAnimationFrame(() => element.scrollIntoView({ block: "center" }));
  return h("div", { key: "failure", ref }, notice("error", content));
}

/**
 * Like `confirmAction`, for an action that can take minutes. `action` gets a Progress, which the dialog shows in place
 * of its body. Closing the dialog cancels the update, unless that has been committed.
 * @param {{title: string, label: string, danger?: boolean, body(): Child, action(progress: Progress): Promise<unknown>,
 *   isReady?(): boolean}} options
 */
export function confirmUpdate(options) {
  /** @type {Progress | null} */
  let shown = null;

  async function action(signal) {
    const progress = new Progress(signal);
    const timer = setTimeout(() => {
      shown = progress;
      redraw();
    }, QUIET_MS);
    try {
      return await options.action(progress);
    } catch (error) {
      if (!signal.aborted) throw error;
      if (!progress.isCommitted) throw new Error(CANCELLED, { cause: error });
    } finally {
      clearTimeout(timer);
      shown = null;
    }
  }

  // The body is only hidden, so that it keeps its dry run.
  const body = () => [
    h("div", { class: ["stack", shown && "stacks-hidden"] }, options.body()),
    shown && progressView(shown),
  ];
  const cancelLabel = () => (shown?.isCommitted ? "Close" : "Cancel");
  confirmAction({ ...options, body, action, cancelLabel, showsProgress: true, failure: failureView });
}
