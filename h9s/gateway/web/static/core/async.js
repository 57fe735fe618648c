// Waiting and polling that end with their component.

import { redraw } from "./dom.js";

/** Resolve after `ms`, or as soon as `signal` aborts. */
export function sleep(ms, signal) {
  return new Promise((resolve) => {
    const finish = () => {
      clearTimeout(timer);
      signal?.removeEventListener("abort", finish);
      resolve();
    };
    const timer = setTimeout(finish, signal?.aborted ? 0 : ms);
    signal?.addEventListener("abort", finish);
  });
}

/**
 * Call `load(signal)` now, and again `every` ms after each answer if that is given, until `signal` aborts.
 *
 * Returns `{value, error, isLoading}`, which follows the calls. The last value stays when a call fails.
 * A hidden tab does not poll.
 */
export function query(load, signal, { every } = {}) {
  const state = { value: undefined, error: null, isLoading: true };
  (async () => {
    do {
      if (state.isLoading || !document.hidden) {
        try {
          state.value = await load(signal);
          state.error = null;
        } catch (error) {
          state.error = error;
        }
        state.isLoading = false;
        redraw();
      }
      if (every) await sleep(every, signal);
    } while (every && !signal.aborted);
  })();
  return state;
}
