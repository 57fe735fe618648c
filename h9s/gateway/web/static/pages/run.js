// Runs something new: an image from a form, a Compose file, or any manifests.

import { mayRun } from "../cluster/permissions.js";
import { cluster } from "../cluster/state.js";
import { backToNow, card, emptyState, loadingState, pageHeader, segmented, text } from "../components/basics.js";
import { h } from "../core/dom.js";
import { route, setParams } from "../core/router.js";
import { Apply } from "../run/apply.js";
import { Form } from "../run/form.js";
import { newStackEditor } from "../stacks/files.js";

const MODES = [
  ["form", "Form"],
  ["compose", "Compose"],
  ["yaml", "YAML"],
];
const SUBTITLES = new Map([
  ["form", "Start an image, and keep it running."],
  ["compose", "Create a stack, as howbectl stack deploy does."],
  ["yaml", "Create or change any objects, as howbectl apply does."],
]);

export default function Run() {
  return () => {
    const mode = SUBTITLES.has(route.params.mode) ? route.params.mode : "form";
    const choose = (chosen) => setParams({ mode: chosen === "form" ? null : chosen });
    const title = mode === "compose" ? "Deploy a Compose file" : "Run";
    const header = pageHeader(title, SUBTITLES.get(mode), segmented("Input", MODES, mode, choose));
    return h("div", { class: "stack" }, header, content(mode));
  };
}

function content(mode) {
  if (cluster.isPast) return past();
  // Manifests may be of any kind, and their check names each missing permission.
  if (mode === "yaml") return h(Apply);
  if (mode === "compose") return newStackEditor();
  const { namespace } = route.params;
  const isAllowed = mayRun(namespace);
  if (isAllowed !== false) return isAllowed ? h(Form) : loadingState();
  const title = ["You may not run workloads", namespace && [" in ", text(namespace)]];
  return card({}, emptyState({ icon: "lock", title, detail: "An administrator can bind a role to you." }));
}

function past() {
  const action = backToNow();
  return card({}, emptyState({ icon: "history", title: "Nothing can be run in the past", action }));
}
