// A shell in a container, over the WebSocket of pods/exec.

import { objectPath } from "../cluster/resources.js";
import { openSocket } from "../core/api.js";
import { sleep } from "../core/async.js";
import { redraw } from "../core/dom.js";

// The first byte of a message names its channel.
const [INPUT, OUTPUT, STATUS, SIZE] = [0, 1, 3, 4];
const COMMAND = ["sh", "-c", "export TERM=xterm-256color; command -v bash >/dev/null && exec bash; exec sh"];
// What a runtime reports for a program that it cannot start.
const CANNOT_START = [126, 127];
// Ctrl+C and Ctrl+D.
const [INTERRUPT, END_OF_INPUT] = [Uint8Array.of(3), Uint8Array.of(4)];
const [KEY_MS, START_MS] = [500, 10_000];

export class ExecSession {
  /** connecting, open, exited, missing (the container has no shell) or broken. */
  state = "connecting";
  /** Once it has exited. */
  exitCode = null;
  /** Why it broke, if the gateway has said it. */
  reason = "";
  #socket;
  #size;
  // Resolves with the first output.
  #started;
  #hasInput = false;
  #isWanted = true;

  /** `size`: `{columns, rows}`. `onoutput` gets bytes. */
  constructor(pod, container, size, onoutput) {
    const query = { container, command: COMMAND, stdin: true, stdout: true, tty: true };
    /** @type {PromiseWithResolvers<void>} */
    const { promise, resolve: start } = Promise.withResolvers();
    this.#started = Promise.race([promise, sleep(START_MS)]);
    this.#size = size;
    this.#socket = openSocket(objectPath(pod, "exec"), query, ["v5.channel.k8s.io"]);
    this.#socket.onopen = () => {
      if (!this.#isWanted) return this.close();
      this.state = "open";
      this.resize(this.#size);
      redraw();
    };
    this.#socket.onmessage = ({ data }) => {
      const [channel, content] = [new Uint8Array(data)[0], new Uint8Array(data, 1)];
      if (channel === OUTPUT && content.length) start();
      if (channel === OUTPUT && this.#isWanted) onoutput(content);
      if (channel === STATUS && content.length) this.#finish(JSON.parse(new TextDecoder().decode(content)));
    };
    this.#socket.onclose = ({ reason }) => {
      if (this.isActive) Object.assign(this, { state: "broken", reason });
      redraw();
    };
  }

  get isActive() {
    return this.state === "connecting" || this.state === "open";
  }

  type(bytes) {
    this.#hasInput = true;
    this.#send(INPUT, bytes);
  }

  resize(size) {
    this.#size = size;
    this.#send(SIZE, new TextEncoder().encode(JSON.stringify({ Width: size.columns, Height: size.rows })));
  }

  /** End the shell as a user would, since Docker leaves it running when the connection closes. */
  async close() {
    this.#isWanted = false;
    // A socket that has not opened yet cannot be closed without an error. It comes here again when it opens.
    if (this.#socket.readyState !== WebSocket.OPEN) return;
    await this.#started;
    this.#send(INPUT, INTERRUPT);
    await sleep(KEY_MS);
    this.endInput();
    await sleep(KEY_MS);
    this.#socket.close();
  }

  /** For a page that closes and cannot wait: it ends a shell that waits at an empty prompt. */
  endInput() {
    this.#send(INPUT, END_OF_INPUT);
  }

  #send(channel, bytes) {
    if (this.#socket.readyState !== WebSocket.OPEN) return;
    const message = new Uint8Array(bytes.length + 1);
    message[0] = channel;
    message.set(bytes, 1);
    this.#socket.send(message);
  }

  #finish({ status, reason, message, details }) {
    if (status === "Success" || reason === "NonZeroExitCode") {
      this.exitCode = Number(details?.causes[0].message ?? 0);
      this.state = CANNOT_START.includes(this.exitCode) && !this.#hasInput ? "missing" : "exited";
    } else {
      this.state = /executable file not found|no such file/i.test(message) ? "missing" : "broken";
      this.reason = message;
    }
    redraw();
  }
}
