// The URL's fragment says what the page shows: `#/pods?namespace=shop&q=web`.

import { withQuery } from "./api.js";
import { redraw } from "./dom.js";

// These parameters stay when a link leads to another page.
const KEPT = ["namespace", "at"];

/**
 * `segments`: the decoded parts of the path. `params`: the parameters, by name.
 * @type {{path: string, segments: string[], params: Record<string, string>}}
 */
export const route = { path: "/", segments: [], params: {} };

function decode(segment) {
  try {
    return decodeURIComponent(segment);
  } catch {
    return segment;
  }
}

function read() {
  const [, path, query] = /^#?([^?]*)\??(.*)$/s.exec(location.hash);
  route.path = path || "/";
  route.segments = path.split("/").filter(Boolean).map(decode);
  route.params = Object.fromEntries(new URLSearchParams(query));
  redraw();
}

/** The address of a page, with the current namespace and revision. A parameter that is null is left out. */
export function href(path, params = {}) {
  return `#${withQuery(path, { ...Object.fromEntries(KEPT.map((name) => [name, route.params[name]])), ...params })}`;
}

/** Go to an address that `href` made. `replace`: without a new entry in the browser's history. */
export function navigate(address, { replace = false } = {}) {
  history[replace ? "replaceState" : "pushState"](null, "", address);
  read();
}

/** Change parameters of the current page. */
export function setParams(params) {
  navigate(href(route.path, { ...route.params, ...params }), { replace: true });
}

addEventListener("hashchange", read);
read();
