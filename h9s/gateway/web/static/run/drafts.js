// What the user has typed and not yet submitted. It outlasts a visit to other pages, but not the session.

import { session } from "../core/session.js";

let kept = { token: null, drafts: new Map() };

export function drafts() {
  if (kept.token !== session.token) kept = { token: session.token, drafts: new Map() };
  return kept.drafts;
}

/** The draft of that name, which `create` makes if there is none. Change it in place. */
export function draft(name, create) {
  if (!drafts().has(name)) drafts().set(name, create());
  return drafts().get(name);
}
