// Fills caches from the gateway's stream of changes, and resumes it when it breaks.

import { ApiError, linesOf, send } from "../core/api.js";
import { sleep } from "../core/async.js";
import { redraw } from "../core/dom.js";
import { Cache } from "./cache.js";
import { OWN_API, RESOURCES } from "./resources.js";

const PATH = `${OWN_API}/changes`;
const KINDS = new Map([...RESOURCES.values()].map((resource) => [resource.name, resource.kind]));
const resources = [...KINDS.keys()].join(",");
// The gateway sends a line at least every 2 s.
const SILENCE_MS = 6000;
// A stream that has not begun after this time may be waiting for a leader to check the user.
const DIAGNOSIS_DELAY_MS = 1500;
const REDRAW_MS = 50;
const WORK_MS = 8;
const PROBLEMS = {
  NoLeader: "The control plane has no leader, so nothing can change. Pods keep running.",
  NoApiserver: "The gateway reaches no apiserver. Pods keep running.",
  OldGateway: "This gateway is older than the page, and does not say how well objects are. Reload the page.",
};
const RETRY_MS = [0, 100, 250, 500, 1000, 2000];

/** The messages of one stream. Throws ApiError if it reports an error, breaks or falls silent. */
async function* messages(query, signal) {
  const ended = new AbortController();
  let timer = setTimeout(() => ended.abort(), SILENCE_MS);
  let pausedAt = performance.now();
  try {
    const response = await send(PATH, {
      query: { resources, diagnoses: true, ...query },
      signal: AbortSignal.any([signal, ended.signal]),
    });
    for await (const line of linesOf(response)) {
      clearTimeout(timer);
      const message = JSON.parse(line);
      if (message.type === "ERROR") throw new ApiError(message.status.code, message.status.message, message.status);
      yield message;
      if (performance.now() - pausedAt > WORK_MS) {
        await nextTask();
        pausedAt = performance.now();
      }
      timer = setTimeout(() => ended.abort(), SILENCE_MS);
    }
  } catch (error) {
    throw error instanceof ApiError ? error : new ApiError(0, "The gateway does not answer.");
  } finally {
    clearTimeout(timer);
    ended.abort();
  }
}

const problemError = (reason) => new ApiError(503, PROBLEMS[reason] ?? reason, { reason });

/** Why the gateway is not ready; null if it is, or does not say. Anybody may ask, so this needs no leader. */
async function askReadiness() {
  const fault = await fetch("/readyz", { signal: AbortSignal.timeout(SILENCE_MS), cache: "no-store" })
    .then((response) => response.headers.get("H9s-Fault"))
    .catch(() => null);
  return fault === "NoLeader" || fault === "NoApiserver" ? problemError(fault) : null;
}

// Lets the browser draw a frame. Unlike a timer, a message is not delayed in a hidden tab.
function nextTask() {
  return new Promise((resolve) => {
    const { port1, port2 } = new MessageChannel();
    port1.onmessage = () => resolve(port1.close());
    port2.postMessage(null);
  });
}

function apply(cache, message) {
  if (message.type === "LIST") for (const object of message.items) cache.put(object);
  for (const { type, object } of message.events ?? []) {
    if (type === "DELETED") cache.delete(object);
    else cache.put(object);
  }
  for (const diagnosis of message.diagnoses ?? []) cache.diagnose(diagnosis);
  if (message.type === "SYNCED") {
    cache.time = Date.parse(message.time);
    cache.forbidden = new Set(message.forbidden?.map((name) => KINDS.get(name)));
  }
  cache.revision = message.revision ?? cache.revision;
}

/** The cluster as it was at a revision. Throws ApiError. */
export async function loadRevision(revision, signal) {
  const cache = new Cache();
  for await (const message of messages({ at: revision }, signal)) {
    apply(cache, message);
    if (message.type === "SYNCED") return cache;
  }
  throw new ApiError(0, "The gateway does not answer.");
}

/** Follows the cluster until `signal` aborts. */
export class Informer {
  /**
   * Null until the first lists are complete. While the stream is broken, it keeps the last state.
   * @type {Cache | null}
   */
  cache = null;
  /**
   * Why no changes can come; null while they do.
   * @type {ApiError | null}
   */
  error = null;
  #failures = 0;
  #canResume = false;
  #drawnAt = 0;
  #isDrawPending = false;

  async run(signal) {
    while (!signal.aborted) {
      try {
        await this.#follow(signal);
      } catch (error) {
        if (!(error instanceof ApiError)) console.error(error);
        if (error.code === 410) this.#canResume = false;
        // One failure is only the change to another gateway.
        if (this.#failures > 0) this.error = error;
        redraw();
      }
      await sleep(RETRY_MS[Math.min(this.#failures++, RETRY_MS.length - 1)], signal);
    }
  }

  async #follow(signal) {
    const cache = this.#canResume ? this.cache : new Cache();
    let [isSynced, isDiagnosed] = [false, false];
    for await (const message of this.#messages(this.#canResume ? { after: cache.revision } : {}, signal)) {
      apply(cache, message);
      isSynced ||= message.type === "SYNCED";
      if (message.type === "DIAGNOSES") {
        isDiagnosed = true;
        if (isSynced) this.#redrawSoon();
        continue;
      }
      if (!isSynced) continue;
      if (message.type !== "SYNCED") this.#failures = 0;
      const problem = message.problem ?? (!isDiagnosed && "OldGateway");
      this.cache = cache;
      this.error = problem ? problemError(problem) : null;
      this.#canResume = true;
      this.#redrawSoon();
    }
  }

  // Like `messages`. If the first one is late, `error` says why as soon as that is known.
  async *#messages(query, signal) {
    let [isHeard, diagnosis] = [false, null];
    const timer = setTimeout(async () => {
      if (isHeard) return;
      diagnosis = askReadiness();
      const problem = await diagnosis;
      if (problem && !isHeard) this.error = problem;
      redraw();
    }, DIAGNOSIS_DELAY_MS);
    try {
      for await (const message of messages(query, signal)) {
        isHeard = true;
        yield message;
      }
    } catch (error) {
      throw (!isHeard && [0, 503, 504].includes(error.code) && (await diagnosis)) || error;
    } finally {
      clearTimeout(timer);
    }
  }

  // The first change shows at once, a burst of them once in `REDRAW_MS`.
  #redrawSoon() {
    if (this.#isDrawPending) return;
    this.#isDrawPending = true;
    setTimeout(
      () => {
        this.#isDrawPending = false;
        this.#drawnAt = performance.now();
        redraw();
      },
      this.#drawnAt + REDRAW_MS - performance.now(),
    );
  }
}
