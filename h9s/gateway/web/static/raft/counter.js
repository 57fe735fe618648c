// Counts upwards in a ConfigMap, and checks that no acknowledged write is lost.
//
// Each write names the version that the one before has made, so it fails if that one is gone. The count is
// also read back: after a failure, twice a second, and at the end.

import { RESOURCES, apiPath } from "../cluster/resources.js";
import { cluster } from "../cluster/state.js";
import { request } from "../core/api.js";
import { sleep } from "../core/async.js";
import { redraw } from "../core/dom.js";
import { session } from "../core/session.js";

const CONFIG_MAPS = RESOURCES.get("ConfigMap");
const LABEL = "h9s.io/raft-counter";
const [WRITE_MS, READ_MS, RETRY_MS] = [50, 500, 500];
export const LONGEST_RUN_MS = 5 * 60_000;
/** How long the single writes are kept. */
export const WINDOW_MS = 16_000;

/** One run. It ends after `duration`, or when `signal` aborts. Times are milliseconds since 1970. */
export class Counter {
  acknowledged = 0;
  lost = 0;
  /** The count that was last read back. */
  readBack = null;
  /** The longest time that a write has waited, with all its attempts. */
  longestPause = 0;
  /** The last ones, as `{at, duration}`. */
  writes = [];
  /** Since when the present write waits, or null. */
  waitingSince = null;
  startedAt = Date.now();
  endedAt = null;
  error = null;
  name = "";
  #stored = null;
  #stopAt;
  #isHurried = false;

  constructor(namespace, duration, signal) {
    this.namespace = namespace;
    this.#stopAt = this.startedAt + duration;
    this.#run(signal);
  }

  get isRunning() {
    return this.endedAt === null;
  }

  get isStopping() {
    return Date.now() >= this.#stopAt;
  }

  stop() {
    this.#stopAt = 0;
  }

  /** Do not end within the next `ms`, unless it is stopping or has run for very long. */
  goOnFor(ms) {
    if (this.isStopping) return;
    this.#stopAt = Math.min(Math.max(this.#stopAt, Date.now() + ms), this.startedAt + 2 * LONGEST_RUN_MS);
  }

  /** Write without a rest until `promise` settles, so that even a short pause is met. Returns its result. */
  hurryUntil(promise) {
    this.#isHurried = true;
    return promise.finally(() => (this.#isHurried = false));
  }

  get #path() {
    return apiPath(CONFIG_MAPS, this.namespace, this.name);
  }

  async #run(signal) {
    const leave = () => this.#deleteWhileLeaving();
    addEventListener("pagehide", leave);
    try {
      await this.#create();
      await this.#countUp(signal);
    } catch (error) {
      if (!signal.aborted) this.error = error;
    }
    this.waitingSince = null;
    const endedAt = Date.now();
    await this.#cleanUp();
    removeEventListener("pagehide", leave);
    this.endedAt = endedAt;
    redraw();
  }

  async #create() {
    const metadata = { generateName: "raft-counter-", labels: { [LABEL]: "true" } };
    const body = { apiVersion: "v1", kind: "ConfigMap", metadata, data: { count: "0" } };
    this.#stored = await request(apiPath(CONFIG_MAPS, this.namespace), { method: "POST", body });
    this.name = this.#stored.metadata.name;
  }

  async #countUp(signal) {
    await Promise.all([this.#keepWriting(signal), this.#keepReading(signal)]).finally(() => this.stop());
    await this.#resync(signal);
  }

  async #keepWriting(signal) {
    while (!this.isStopping && !signal.aborted) {
      const began = performance.now();
      await this.#write(signal);
      redraw();
      if (!this.#isHurried) await sleep(began + WRITE_MS - performance.now(), signal);
    }
  }

  // Beside the writes: a read that waits for a leader must not hide that writes would wait too.
  async #keepReading(signal) {
    while (!this.isStopping && !signal.aborted) {
      await this.#read(signal).catch(rethrowUnlessTransient);
      await sleep(READ_MS, signal);
    }
  }

  async #write(signal) {
    const began = performance.now();
    this.waitingSince = Date.now();
    while (!(await this.#attempt(signal))) {
      if (this.isStopping) return;
    }
    const duration = performance.now() - began;
    this.writes = this.writes.filter(({ at }) => at > this.waitingSince - WINDOW_MS);
    this.writes.push({ at: this.waitingSince, duration });
    this.acknowledged += 1;
    this.longestPause = Math.max(this.longestPause, duration);
    this.waitingSince = null;
  }

  /** Whether the next count was acknowledged. */
  async #attempt(signal) {
    const { resourceVersion } = this.#stored.metadata;
    const body = { metadata: { resourceVersion }, data: { count: String(countOf(this.#stored) + 1) } };
    try {
      this.#stored = await request(this.#path, { method: "PATCH", type: "application/merge-patch+json", body, signal });
      return true;
    } catch (error) {
      if (error.code !== 409) rethrowUnlessTransient(error);
    }
    await this.#resync(signal).catch((error) => {
      rethrowUnlessTransient(error);
      return sleep(RETRY_MS, signal);
    });
    return false;
  }

  async #read(signal) {
    const found = await request(this.#path, { signal });
    if (!Number.isSafeInteger(countOf(found))) throw new Error("somebody else has changed its ConfigMap");
    this.readBack = countOf(found);
    return found;
  }

  // A higher count is no loss: a write whose answer did not arrive may have been made.
  async #resync(signal) {
    const expected = countOf(this.#stored);
    this.#stored = await this.#read(signal);
    this.lost += Math.max(expected - countOf(this.#stored), 0);
  }

  // Also what a browser that crashed has left behind.
  async #cleanUp() {
    if (!this.name || !session.token) return;
    const isLeftOver = ({ metadata }) =>
      metadata.namespace === this.namespace &&
      metadata.labels?.[LABEL] &&
      Date.parse(this.#stored.metadata.creationTimestamp) - Date.parse(metadata.creationTimestamp) > 3 * LONGEST_RUN_MS;
    const leftOver = cluster.allNow("ConfigMap").filter(isLeftOver);
    for (const name of [this.name, ...leftOver.map((each) => each.metadata.name)]) {
      await request(apiPath(CONFIG_MAPS, this.namespace, name), { method: "DELETE" }).catch((error) => {
        if (error.code !== 404)
          this.error ??= new Error(`the ConfigMap ${name} could not be deleted: ${error.message}`);
      });
    }
  }

  // Only a request with `keepalive` outlives its page.
  #deleteWhileLeaving() {
    this.stop();
    const headers = { Authorization: `Bearer ${session.token}` };
    if (this.name) fetch(this.#path, { method: "DELETE", headers, keepalive: true });
  }
}

const countOf = (configMap) => Number(configMap.data?.count);

/** Only the loss of a gateway, of a leader or of time is worth another attempt. */
function rethrowUnlessTransient(error) {
  if (!(error.code === 0 || error.code === 429 || error.code > 500)) throw error;
}
