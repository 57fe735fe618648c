// Waits for a new object, so that its page does not begin with "not found".

import { sleep } from "../core/async.js";
import { cluster } from "./state.js";

const LONGEST_WAIT_MS = 2000;

/** Resolve once the stream has brought the object, or soon anyway: the user may not be allowed to see it. */
export async function untilShown({ kind, metadata }, signal) {
  const end = performance.now() + LONGEST_WAIT_MS;
  while (!cluster.get(kind, metadata.namespace, metadata.name) && performance.now() < end && !signal?.aborted) {
    await sleep(25, signal);
  }
}
