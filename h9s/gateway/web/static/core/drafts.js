// What the user has typed and not yet submitted. It outlasts a visit to other pages, but not the session.
// It is never stored, because it may hold Secrets.

import { perSession } from "./session.js";

export const drafts = perSession(() => new Map());

/** The draft of that name, which `create` makes if there is none. Change it in place. */
export function draft(name, create) {
  if (!drafts().has(name)) drafts().set(name, create());
  return drafts().get(name);
}

// An editor's draft has its `text`, and in `before` the text that the cluster has.
addEventListener("beforeunload", (event) => {
  if ([...drafts().values()].some(({ text, before }) => text?.trim() && text !== before)) event.preventDefault();
});
