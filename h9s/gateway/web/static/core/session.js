// The bearer token of whoever is signed in. All tabs share it.

import { draw } from "./dom.js";

const KEY = "h9s.token";

export const session = {
  token: localStorage.getItem(KEY),
  /** Why the last session ended, if the user did not end it. */
  reason: "",

  begin(token) {
    localStorage.setItem(KEY, token);
    change(token, "");
  },

  end(reason = "") {
    localStorage.removeItem(KEY);
    change(null, reason);
  },
};

const values = new Map();

/**
 * Returns a function that gives what `create` has made for the current session. The next user gets a new one.
 * @template Value
 * @param {() => Value} create
 * @returns {() => Value}
 */
export function perSession(create) {
  return () => {
    if (!values.has(create)) values.set(create, create());
    return values.get(create);
  };
}

function change(token, reason) {
  if (token !== session.token) values.clear();
  Object.assign(session, { token, reason });
  // The streams and terminals of a hidden tab end with the session too.
  draw();
}

addEventListener("storage", () => {
  if (localStorage.getItem(KEY) !== session.token) change(localStorage.getItem(KEY), "");
});
