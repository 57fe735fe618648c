// Loads a component's module when it is first shown.

import { send } from "../core/api.js";
import { query } from "../core/async.js";
import { h, redraw } from "../core/dom.js";
import { drafts } from "../core/drafts.js";
import { button, emptyState, loadingState, text } from "./basics.js";

const RELOADED_KEY = "h9s.reloadedAt";
// A module that fails again within this time would reload the page forever.
const RELOAD_PAUSE_MS = 30_000;
const PROBE_MS = 1000;

/**
 * The component's `preload()` loads it ahead of time, and resolves to whether that has worked.
 * @param {() => Promise<{default: Component}>} load
 */
export function lazy(load) {
  let [component, error] = [null, null];

  async function preload() {
    error = null;
    try {
      component = (await load()).default;
    } catch (failure) {
      console.warn("A module could not be loaded:", failure);
      error = failure;
    }
    redraw();
    return Boolean(component);
  }

  function Lazy() {
    if (!component) preload();
    return (props) => (component ? h(component, props) : error ? h(LoadFailure, { error }) : loadingState());
  }
  return Object.assign(Lazy, { preload });
}

// A browser may remember that a module failed until the page loads again. So it does that, once a gateway answers.
function LoadFailure({ error }, signal) {
  const hasJustReloaded = Date.now() - Number(sessionStorage.getItem(RELOADED_KEY)) < RELOAD_PAUSE_MS;
  let isReloading = false;

  async function reloadIfServed() {
    await send(import.meta.url, { method: "HEAD", signal });
    if (isReloading || signal.aborted || drafts().size) return;
    isReloading = true;
    sessionStorage.setItem(RELOADED_KEY, String(Date.now()));
    location.reload();
  }

  function advice() {
    if (drafts().size) return "Reloading discards what you have typed and not applied.";
    return hasJustReloaded ? text(error.message) : "The page reloads as soon as a gateway answers.";
  }

  if (!hasJustReloaded) query(reloadIfServed, signal, { every: PROBE_MS });
  return () =>
    emptyState({
      icon: "warning",
      title: "This part of the page could not be loaded",
      detail: advice(),
      action: button("Reload", { onclick: () => location.reload() }),
    });
}
