// Runs something new: an image from a form, or any manifests.

import { mayRun } from "../cluster/permissions.js";
import { cluster } from "../cluster/state.js";
import { backToNow, card, emptyState, loadingState, pageHeader, segmented, text } from "../components/basics.js";
import { h } from "../core/dom.js";
import { route, setParams } from "../core/router.js";
import { Apply } from "../run/apply.js";
import { Form } from "../run/form.js";

const MODES = [
  ["form", "Form"],
  ["yaml", "YAML"],
];

export default function Run() {
  return () => {
    const isYaml = route.params.mode === "yaml";
    const choose = (mode) => setParams({ mode: mode === "yaml" ? mode : null });
    const subtitle = isYaml
      ? "Create or change any objects, or deploy a Compose file, as howbectl apply does."
      : "Start an image, and keep it running.";
    const header = pageHeader("Run", subtitle, segmented("Input", MODES, isYaml ? "yaml" : "form", choose));
    return h("div", { class: "stack" }, header, content(isYaml));
  };
}

function content(isYaml) {
  if (cluster.isPast) return past();
  // Manifests may be of any kind, and their check names each missing permission.
  if (isYaml) return h(Apply);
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
