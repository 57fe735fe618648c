// The bearer token of whoever is signed in. All tabs share it.

import { redraw } from "./dom.js";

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

function change(token, reason) {
  Object.assign(session, { token, reason });
  redraw();
}

addEventListener("storage", () => {
  if (localStorage.getItem(KEY) !== session.token) change(localStorage.getItem(KEY), "");
});
