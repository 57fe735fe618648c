// A list of revisions, newest first, that grows at both ends: as the cluster changes, and on demand into the past.

import { cluster } from "../cluster/state.js";
import { sleep } from "../core/async.js";
import { redraw } from "../core/dom.js";
import { listPage } from "./api.js";

const CHECK_MS = 100;
const PAUSE_MS = 400;
const RETRY_MS = 2000;
// A list that has grown beyond this by itself starts again.
const MAX_NEW = 2000;

// The Raft page writes its counter twenty times a second: that is routine, like a Lease.
const isCounter = ({ kind, name }) => kind === "ConfigMap" && /^raft-counter-[a-z0-9]{5}$/.test(name);

export class Feed {
  /** Null until the first page is there. It is replaced, never changed. */
  items = null;
  error = null;
  /** How many pages have been read. */
  pages = 0;
  #token = "";
  #wantsOlder = false;
  #seen = 0;
  #added = 0;

  /** Follows the revisions that `fields` select, until `signal` aborts. */
  constructor(namespace, fields, signal, limit = 100) {
    const hidesCounter = fields.all === false && !fields.kind;
    const read = async (from, token) => {
      const page = await listPage("revisions", namespace, { ...fields, from }, { limit, continue: token, signal });
      return hidesCounter ? { ...page, items: page.items.filter((item) => !item.changes.every(isCounter)) } : page;
    };
    this.#run(read, signal);
  }

  get hasOlder() {
    return Boolean(this.#token);
  }

  get isLoadingOlder() {
    return this.#wantsOlder;
  }

  loadOlder() {
    this.#wantsOlder = this.hasOlder;
  }

  async #run(read, signal) {
    while (!signal.aborted) {
      let pause = CHECK_MS;
      try {
        if (!this.items) await this.#readFirst(read);
        else if (this.#wantsOlder) await this.#readOlder(read);
        else if (cluster.latestRevision > this.#seen && !document.hidden && !cluster.error) {
          await this.#readNewer(read);
          pause = PAUSE_MS;
        }
      } catch (error) {
        this.error = error;
        redraw();

        if (error.isRefusal && error.code !== 410) return;
        if (error.code === 410) this.items = null;
        pause = RETRY_MS;
      }
      await sleep(pause, signal);
    }
  }

  async #readFirst(read) {
    const seen = cluster.latestRevision;
    const page = await read("oldest");
    [this.#token, this.#added, this.#wantsOlder, this.pages] = [page.metadata.continue, 0, false, 1];
    this.#show(page.items, seen);
  }

  async #readOlder(read) {
    const page = await read("oldest", this.#token);
    [this.#token, this.#wantsOlder] = [page.metadata.continue, false];
    this.pages += 1;
    this.#show([...this.items, ...page.items], this.#seen);
  }

  async #readNewer(read) {
    const seen = cluster.latestRevision;
    const page = await read(this.#seen);
    this.#added += page.items.length;
    // With a further page, there would be a gap.
    if (page.metadata.continue || this.#added > MAX_NEW) return this.#readFirst(read);
    this.#show(page.items.length ? [...page.items, ...this.items] : this.items, seen);
  }

  #show(items, seen) {
    [this.items, this.error] = [items, null];
    this.#seen = Math.max(seen, items[0]?.revision ?? 1);
    redraw();
  }
}
