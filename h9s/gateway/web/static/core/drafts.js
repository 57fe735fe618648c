// What the user has typed and not yet submitted. It outlasts a visit to other pages, but not the session.

import { perSession } from "./session.js";

export const drafts = perSession(() => new Map());

/** The draft of that name, which `create` makes if there is none. Change it in place. */
export function draft(name, create) {
  if (!drafts().has(name)) drafts().set(name, create());
  return drafts().get(name);
}
