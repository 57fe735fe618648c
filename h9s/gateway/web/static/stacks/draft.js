// A stack as the user is editing it, and the Submission that deploys it.

import { drafts } from "../core/drafts.js";
import { bytes } from "../core/format.js";
import { readManifests } from "../run/files.js";

const MAIN_FILE = "compose.yaml";
export const ENV_FILE = ".env";
/** In the order in which Compose prefers them. */
const MAIN_NAMES = [MAIN_FILE, "compose.yml", "docker-compose.yml", "docker-compose.yaml"];
const MOST_FILES = 1000;
const MOST_FILE_BYTES = 1024 * 1024;
/** With base64, this fills the 3 MiB of a request. */
const MOST_BYTES = 2 * 1024 * 1024;

const words = (text) =>
  text
    .split(",")
    .map((each) => each.trim())
    .filter(Boolean);
export const isMainFile = (file) => MAIN_NAMES.includes(file.name);

/** The draft of the stack that the page Run is about to create. */
export const NEW_STACK = "new stack";

export function newStackDraft() {
  if (!drafts().has(NEW_STACK)) drafts().set(NEW_STACK, new StackDraft());
  return drafts().get(NEW_STACK);
}

export class StackDraft {
  /** What the user has typed into fields. An empty name or namespace leaves the choice to the gateway. */
  fields = {
    name: "",
    namespace: "",
    profiles: "",
    composeFiles: "",
    prune: false,
    unmountVolumes: false,
    startEmpty: false,
  };
  options = { dockerSocket: "", routing: "", sharedNetworks: "", harmlessMiddlewares: "", copiedFiles: "" };
  /** The values that the user has typed, by name. Null takes a value away. */
  variables = new Map();
  /** The stack's last revision, which the deploy expects; null for a stack that must be new. */
  revision = null;
  /** Each has `path`, `size`, and `text` or `data` unless it is too large. The first is the main Compose file. */
  files = [];
  /** It grows with each change of the files. */
  version = 0;
  /** The stored files that the user has not changed are not sent. */
  #stored = new Set();
  #storedPaths = [];
  #first;

  /** `stack` is the one to change, if any, and `content` its stored files and variables. */
  constructor(stack = null, content = null) {
    this.isEdit = Boolean(content);
    this.storedVariables = content?.variables ?? [];
    this.files = content ? [...content.files] : [{ path: MAIN_FILE, text: "", size: 0 }];
    if (stack) {
      Object.assign(this.fields, { name: stack.metadata.name, namespace: stack.metadata.namespace });
      Object.assign(this.options, stack.status.options);
      this.revision = content?.revision ?? stack.status.revision;
    }
    if (content) {
      this.fields.profiles = content.profiles.join(", ");
      [this.#stored, this.#storedPaths] = [new Set(content.files), content.files.map((each) => each.path)];
    }
    this.#first = { state: this.state, profiles: this.fields.profiles, options: { ...this.options } };
  }

  /** A text that changes whenever the user changes anything. */
  get state() {
    return JSON.stringify([this.fields, this.options, [...this.variables], this.revision, this.version]);
  }

  get isChanged() {
    return this.state !== this.#first.state;
  }

  /** The page asks before it is closed if a draft has a `text`. */
  get text() {
    return this.isChanged && this.hasFiles ? this.state : "";
  }

  get hasFiles() {
    return this.files[0].text?.trim() !== "";
  }

  isStored(file) {
    return this.#stored.has(file);
  }

  /** Replace the file at `index`, or with null remove it. Files are never changed in place. */
  replace(index, file) {
    this.files = file ? this.files.with(index, file) : this.files.toSpliced(index, 1);
    this.version += 1;
  }

  /** A textarea has only "\n", so a file that ends its lines with "\r\n" gets those back. */
  setText(index, typed) {
    const { path, text: before } = this.files[index];
    const text = before?.includes("\r\n") ? typed.replaceAll("\n", "\r\n") : typed;
    this.replace(index, { path, text, size: new Blob([text]).size });
  }

  /** Add files that the user has chosen or dropped, or none of them. Throws an Error that says why. */
  async add(chosen) {
    const paths = pathsOf(chosen);
    const wanted = chosen.filter((file) => !paths.get(file).split("/").includes(".git"));
    const kept = this.#sent().filter((file) => ![...paths.values()].includes(file.path));
    requireRoom(wanted, kept);
    const mainPath = this.#mainPathAmong([...paths.values()]);
    const read = (file) => (paths.get(file) === mainPath ? this.#asMainFile(file) : readFile(file, paths.get(file)));
    for (const file of await Promise.all(wanted.map(read))) {
      const index = this.files.findIndex((each) => each.path === file.path);
      this.files = index < 0 ? [...this.files, file] : this.files.with(index, file);
      if (file.path === ENV_FILE) this.#forgetValuesIn(file);
    }
    this.version += 1;
  }

  /** Which of the chosen files replaces the main one: that of the same path, or else a Compose file that is new. */
  #mainPathAmong(paths) {
    const [main, ...others] = this.files.map((each) => each.path);
    return [main, ...MAIN_NAMES].find((path) => paths.includes(path) && !others.includes(path));
  }

  async #asMainFile(file) {
    return { path: this.files[0].path, text: await readManifests([file]), size: file.size };
  }

  /** Typed values go on top of `.env`, so they must make way for a newer one. The gateway does the parsing. */
  #forgetValuesIn({ text = "" }) {
    for (const [, name] of text.matchAll(/^\s*(?:export\s+)?(\w+)\s*[=:]/gm)) this.variables.delete(name);
  }

  #sent() {
    return this.files.filter((file) => !this.isStored(file));
  }

  /** The spec of the Submission. It always says which revision it expects, or that the stack must be new. */
  spec() {
    const { name, namespace, profiles, composeFiles, prune, unmountVolumes, startEmpty } = this.fields;
    const sent = this.#sent().map(({ path, text, data }) => ({ path, text: text?.toWellFormed(), data }));
    const gone = this.#storedPaths.filter((path) => !this.files.some((each) => each.path === path));
    const options = Object.entries(this.options).filter(([key, value]) => value !== this.#first.options[key]);
    const stack = {
      name: name.trim(),
      ...(this.revision === null ? { ifNew: true } : { ifRevision: this.revision }),
      edit: this.isEdit,
      files: [...sent, ...gone.map((path) => ({ path, remove: true }))],
      composeFiles: words(composeFiles),
      variables: Object.fromEntries([...this.variables].map(([key, value]) => [key, value?.toWellFormed() ?? null])),
      profiles: profiles === this.#first.profiles ? undefined : words(profiles),
      options: Object.fromEntries(options.map(([key, value]) => [key, value.trim()])),
      prune,
      unmountVolumes,
      // A gateway of the previous release refuses this field.
      startEmpty: startEmpty || undefined,
    };
    return { text: "", namespace: namespace.trim(), stack };
  }
}

/** The path of each file. A chosen folder that has a Compose file is the stack's own; any other goes into it. */
function pathsOf(files) {
  const inFolder = (file) => file.webkitRelativePath.replace(/^[^/]*\//, "");
  const isProject = files.some((file) => MAIN_NAMES.includes(inFolder(file)));
  return new Map(files.map((file) => [file, (isProject ? inFolder(file) : file.webkitRelativePath) || file.name]));
}

function requireRoom(added, kept) {
  const advice = "Deploy this stack with howbectl stack deploy.";
  const large = added.find((file) => file.size > MOST_FILE_BYTES);
  if (large) throw new Error(`${large.name} is larger than ${bytes(MOST_FILE_BYTES)}. ${advice}`);
  const all = [...added, ...kept];
  if (all.length > MOST_FILES || all.reduce((sum, file) => sum + file.size, 0) > MOST_BYTES) {
    throw new Error(`A deploy from this page takes up to ${MOST_FILES} files and ${bytes(MOST_BYTES)}. ${advice}`);
  }
}

/** A file keeps its bytes: it is a text only if it is UTF-8. */
async function readFile(file, path) {
  const buffer = await file.arrayBuffer().catch(() => {
    throw new Error(`${file.name} cannot be read. If it is a folder, use Add a folder.`);
  });
  const content = new Uint8Array(buffer);
  const text = content.includes(0) ? null : asUtf8(content);
  if (text !== null) return { path, text, size: file.size };
  return { path, data: btoa(Array.from(content, (byte) => String.fromCharCode(byte)).join("")), size: file.size };
}

function asUtf8(content) {
  try {
    return new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(content);
  } catch {
    return null;
  }
}
