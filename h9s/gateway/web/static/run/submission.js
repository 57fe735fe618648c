// Has the gateway check a text of manifests as it is typed, and write its objects: Submissions of h9s.io/v1.

import { OWN_API } from "../cluster/resources.js";
import { request } from "../core/api.js";
import { sleep } from "../core/async.js";
import { redraw } from "../core/dom.js";

export const MAX_BYTES = 1024 * 1024;
export const TOO_LARGE = "is larger than 1 MiB. Use howbectl apply for it.";
const PAUSE_MS = 300;
const RETRY_MS = 3000;

/**
 * @param {Fields} spec
 * @param {{dryRun?: boolean, signal?: AbortSignal}} options
 */
async function post(spec, { dryRun, signal } = {}) {
  if (new Blob([spec.text, spec.original ?? ""]).size > MAX_BYTES * (spec.original ? 2 : 1)) {
    return { objects: [], problems: [{ severity: "Error", message: `The text ${TOO_LARGE}` }] };
  }
  const body = { apiVersion: "h9s.io/v1", kind: "Submission", spec: { ...spec, text: spec.text.toWellFormed() } };
  const query = { dryRun: dryRun ? "All" : null };
  return (await request(`${OWN_API}/submissions`, { method: "POST", query, body, signal })).status;
}

const having = (result, severity) => result?.problems.filter((each) => each.severity === severity) ?? [];
const isSame = (a, b) => a === b || Boolean(a && b && Object.keys(a).every((name) => a[name] === b[name]));

/** What a person agrees to by submitting: what happens to each object, and whose values are overwritten. */
function consequences(result) {
  const conflicts = having(result, "Conflict");
  const contested = conflicts.length ? result.objects.map((each) => each.fields) : [];
  return JSON.stringify([result.objects.map((each) => each.verb), conflicts, contested]);
}

export class Submission {
  /** The last check's `{objects, problems}`, or null. While `isChecking`, it is that of an earlier text. */
  result = null;
  /** Why the last check or write failed, or null. */
  error = null;
  isChecking = false;
  isWriting = false;
  #spec = null;
  #check = new AbortController();

  constructor(signal) {
    signal.addEventListener("abort", () => this.#check.abort());
  }

  get hasErrors() {
    return having(this.result, "Error").length > 0;
  }

  get hasConflicts() {
    return having(this.result, "Conflict").length > 0;
  }

  /** Whether submitting is worth a try. */
  get isReady() {
    return Boolean(this.#spec) && !this.isWriting && (this.isChecking || !this.hasErrors);
  }

  /** Check `spec` once it has stopped changing; null for nothing. Call it at each redraw. */
  follow(spec) {
    if (isSame(spec, this.#spec)) return;
    this.#check.abort();
    this.#check = new AbortController();
    [this.#spec, this.isChecking, this.error] = [spec, Boolean(spec), null];
    if (spec) this.#checkSoon(spec, this.#check.signal);
    else this.result = null;
  }

  async #checkSoon(spec, signal) {
    await sleep(PAUSE_MS, signal);
    while (!signal.aborted) {
      const outcome = await post(spec, { dryRun: true, signal }).then(
        (result) => ({ result, error: null }),
        (error) => ({ result: null, error }),
      );
      if (signal.aborted) return;
      Object.assign(this, outcome, { isChecking: false });
      redraw();
      if (!outcome.error || outcome.error.isRefusal) return;
      await sleep(RETRY_MS, signal);
    }
  }

  /**
   * Write the objects. `force` overrules the conflicts that `result` has. Returns what was done, or null: then
   * `result` or `error` says why. It checks once more first, so nothing happens that the user has not been shown.
   */
  async submit({ force = false } = {}) {
    if (!this.isReady) return null;
    const [spec, shown] = [this.#spec, this.isChecking ? null : this.result];
    this.#check.abort();
    [this.isWriting, this.isChecking, this.error] = [true, false, null];
    try {
      const fresh = await post(spec, { dryRun: true });
      if (spec !== this.#spec) return null;
      this.result = fresh;
      if (this.hasErrors || (this.hasConflicts && !shown)) return null;
      if (shown && consequences(shown) !== consequences(fresh)) {
        this.error = new Error("The cluster has changed since the check, so nothing was written. Look again.");
        return null;
      }
      if (this.hasConflicts && !force) {
        this.error = new Error("Nothing was written. Only the button overwrites the values of others.");
        return null;
      }
      return await post({ ...spec, force: this.hasConflicts });
    } catch (error) {
      [this.error, this.result] = [error, shown];
      return null;
    } finally {
      this.isWriting = false;
    }
  }
}
