// Downloads of a volume's files. The browser collects a download, and saves it only once it is complete.

import { OWN_API } from "../cluster/resources.js";
import { button, meter, notice, text, withCode } from "../components/basics.js";
import { toast } from "../components/overlays.js";
import { ApiError, send, warningsOf } from "../core/api.js";
import { h, redraw } from "../core/dom.js";
import { saveFile } from "../core/download.js";
import { bytes } from "../core/format.js";
import { session } from "../core/session.js";
import { sentence } from "./forms.js";

// A link cannot carry the session's token, so the page has to hold the whole download.
const MAX_BYTES = 2 ** 30;
const PROGRESS_MS = 250;
const BROKE_OFF =
  "The download broke off, so nothing was saved. The connection was lost, or a file became shorter or could not be " +
  "read. Try again.";

/** The address of a path of the claim. `path` is percent-encoded already, because it need not be UTF-8. */
export function filesAddress({ metadata: { namespace, name } }, path, query) {
  // The path may come from the page's address, so it must not be able to add parameters.
  const safe = path.replace(/[^\w%/.~-]/gu, encodeURIComponent);
  return `${OWN_API}/namespaces/${namespace}/volumefiles/${name}?path=${safe}&${new URLSearchParams(query)}`;
}

/** The downloads from one claim. They end when `signal` aborts. */
export class Downloads {
  #all = new Map();
  #claim;
  #signal;

  constructor(claim, signal) {
    [this.#claim, this.#signal] = [claim, signal];
    const askBeforeLeaving = (event) => this.#running().length > 0 && event.preventDefault();
    addEventListener("beforeunload", askBeforeLeaving, { signal });
    signal.addEventListener("abort", () => {
      if (session.token && this.#running().length) toast("The download was cancelled, because you left Files", "error");
    });
  }

  #running() {
    return [...this.#all.values()].filter((each) => each.isRunning);
  }

  /** Download an entry of a listing: a file as it is, and a folder as an archive. */
  async start({ name, path, type, size }) {
    if (this.#all.get(path)?.isRunning) return;
    const isFolder = type === "Folder";
    const download = {
      name: isFolder ? `${name}.tar.gz` : name,
      size,
      received: 0,
      isRunning: true,
      stop: new AbortController(),
    };
    this.#all.set(path, download);
    const signal = AbortSignal.any([this.#signal, download.stop.signal]);
    try {
      if (size > MAX_BYTES) throw new ApiError(413, "");
      const address = filesAddress(this.#claim, path, { download: true, maxBytes: MAX_BYTES });
      const response = await send(address, { signal });
      const content = await collect(response, download);
      if (isFolder) await requireWholeArchive(content);
      signal.throwIfAborted();
      saveFile(content, download.name);
      download.warnings = warningsOf(response.headers);
    } catch (error) {
      download.failure = this.#explanation(error);
    }
    download.isRunning = false;
    if (signal.aborted || download.warnings?.length === 0) this.#all.delete(path);
    redraw();
  }

  #explanation(error) {
    if (!(error instanceof ApiError)) return BROKE_OFF;
    if (error.code !== 413) return sentence(error.message);
    const { name, namespace } = this.#claim.metadata;
    return withCode(
      `The page downloads at most ${bytes(MAX_BYTES)} at once. Choose a smaller file or folder, or copy the whole ` +
        `volume with \`howbectl volume pull -n ${namespace} ${name} FOLDER\`.`,
    );
  }

  /** A line for each download that runs, has failed, or has a warning. */
  view() {
    return [...this.#all].map(([path, download]) => {
      const dismiss = button("Dismiss", { kind: "quiet", onclick: () => this.#all.delete(path) });
      const line = (level, action, ...content) =>
        h(
          "div",
          { key: path, class: "files-download" },
          notice(level, h("p", { class: "strong" }, text(download.name)), content),
          action,
        );
      if (download.failure) return line("error", dismiss, h("p", null, download.failure));
      if (!download.isRunning)
        return line("warning", dismiss, h("p", null, "Saved, but ", text(download.warnings.join("; ")), "."));
      return line("info", button("Cancel", { onclick: () => download.stop.abort() }), progress(download));
    });
  }
}

function progress({ received, size }) {
  const amount = size ? `${bytes(received)} of ${bytes(size)}` : bytes(received);
  // A screen reader would otherwise announce every new figure.
  return h(
    "div",
    { "aria-live": "off" },
    h("p", null, received ? `Downloading: ${amount}.` : "Preparing the download.", " Stay on this tab until it ends."),
    size > 0 && meter(received / size, "Downloaded"),
  );
}

/** The whole body. Its type makes a browser save it and never show it. */
function collect(response, download) {
  let drawnAt = -Infinity;
  const counter = new TransformStream({
    transform(piece, next) {
      download.received += piece.length;
      next.enqueue(piece);
      // Drawing at every frame would slow the download.
      if (performance.now() - drawnAt < PROGRESS_MS) return;
      drawnAt = performance.now();
      redraw();
    },
  });
  const headers = { "Content-Type": "application/octet-stream" };
  return new Response(response.body.pipeThrough(counter), { headers }).blob();
}

/** An archive has no announced length, and a proxy may end a broken answer as if it were whole. gzip can tell. */
const requireWholeArchive = (archive) =>
  archive.stream().pipeThrough(new DecompressionStream("gzip")).pipeTo(new WritableStream());
