// Waiting and polling that end with their component.

import { redraw } from "./dom.js";

/**
 * Resolve after `ms`, or as soon as `signal` aborts.
 * @param {number} ms
 * @param {AbortSignal} [signal]
 * @returns {Promise<void>}
 */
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
 * @template Value
 * @param {(signal: AbortSignal) => Promise<Value>} load
 * @param {AbortSignal} signal
 * @param {{every?: number}} options
 * @returns {Query<Value>}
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

/**
 * Returns a function that gives `make(signal, ...args)`, made anew, and the last one aborted, when `args` change.
 * @template Value
 * @param {AbortSignal} signal
 * @param {(signal: AbortSignal, ...args: any[]) => Value} make
 * @returns {(...args: any[]) => Value}
 */
export function perArguments(signal, make) {
  let key, value, lifetime;
  return (...args) => {
    if (key !== JSON.stringify(args)) {
      lifetime?.abort();
      [key, lifetime] = [JSON.stringify(args), new AbortController()];
      value = make(AbortSignal.any([signal, lifetime.signal]), ...args);
    }
    return value;
  };
}
