// Loads a component's module when it is first shown.

import { h, redraw } from "../core/dom.js";
import { button, errorState, loadingState } from "./basics.js";

/** `load` returns the promise of a module, whose default export is the component. */
export function lazy(load) {
  let [component, error] = [null, null];
  const preload = () =>
    load()
      .then(
        (module) => (component = module.default),
        (failure) => (error = failure),
      )
      .finally(redraw);

  function Lazy() {
    if (!component) preload();
    return (props) => {
      if (component) return h(component, props);
      // A browser remembers that a module failed, until the page loads again.
      return error ? errorState(error, button("Reload", { onclick: () => location.reload() })) : loadingState();
    };
  }
  return Object.assign(Lazy, { preload });
}
