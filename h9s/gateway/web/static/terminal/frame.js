// Runs xterm.js in a sandboxed frame, where it reaches neither the session's token nor the network.
//
// From the page: {type: "open", isForScreenReader}, {type: "output", data}, {type: "focus"}.
// To the page: {type: "loaded"}, {type: "failed"}, {type: "input", data}, {type: "size", columns, rows}.

"use strict";

// A program can write faster than the emulator reads, and a WebSocket cannot be slowed down.
const MAX_PENDING_BYTES = 2 ** 21;
const OPTIONS = {
  fontFamily: 'ui-monospace, "SF Mono", "JetBrains Mono", Menlo, Consolas, "DejaVu Sans Mono", monospace',
  fontSize: 13,
  lineHeight: 1.2,
  scrollback: 5000,
  minimumContrastRatio: 4.5,
  theme: { background: "#121317", foreground: "#e9eaee", cursor: "#9ba1ff", selectionBackground: "#585ddc80" },
};

const tell = (message) => parent.postMessage(message, location.origin);
const hooks = {};
let terminal = null;
let [pendingBytes, isSkipping] = [0, false];

// The package wraps xterm.js in a component of Vue, which needs no more of Vue than this.
globalThis.Vue = {
  ref: () => ({ value: document.getElementById("screen") }),
  watch() {},
  onMounted: (call) => (hooks.mount = call),
  onBeforeUnmount: (call) => (hooks.unmount = call),
};

function emit(name, value) {
  if (name === "input") tell({ type: "input", data: new TextEncoder().encode(value) });
  if (name === "binary") tell({ type: "input", data: Uint8Array.from(value, (each) => each.charCodeAt(0)) });
  if (name === "resize") tell({ type: "size", columns: value.cols, rows: value.rows });
}

// The browser gets Shift+Tab, which leaves the terminal, and Ctrl+C while there is something to copy.
function isForProgram({ key, shiftKey, ctrlKey }) {
  if (key === "Tab") return !shiftKey;
  return !(ctrlKey && key.toLowerCase() === "c" && terminal.hasSelection());
}

function openTerminal(screenReaderMode) {
  hooks.unmount?.();
  pendingBytes = 0;
  const props = { options: { ...OPTIONS, screenReaderMode }, listen: ["input", "binary", "resize"] };
  globalThis.trame_xterm.install({ component: (_, { setup }) => (terminal = setup(props, { emit, expose() {} })) });
  hooks.mount();
  // The input is the only stop for the Tab key.
  document.querySelector(".xterm").setAttribute("tabindex", "-1");
  terminal.attachCustomKeyEventHandler(isForProgram);
  terminal.fit();
}

function write(data) {
  if (pendingBytes > MAX_PENDING_BYTES) {
    if (!isSkipping) terminal.write("\x18\x1b[0m\r\n[Output is left out: it comes too fast.]\r\n");
    isSkipping = true;
    return;
  }
  isSkipping = false;
  pendingBytes += data.length;
  terminal.write(data, () => (pendingBytes -= data.length));
}

addEventListener("message", ({ source, data: message }) => {
  if (source !== parent) return;
  if (message.type === "open") openTerminal(message.isForScreenReader);
  if (message.type === "output") write(message.data);
  if (message.type === "focus") terminal.focus();
});
addEventListener("load", () => tell({ type: globalThis.trame_xterm ? "loaded" : "failed" }));
