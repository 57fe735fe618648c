// The part of a form that takes the credentials of a repository. Its URL decides which ones are asked for.

import { button, notice, text } from "../components/basics.js";
import { toast } from "../components/overlays.js";
import { h } from "../core/dom.js";
import { createDeployKey } from "./deploy-key.js";
import { failureNotice } from "./fields.js";

const HTTPS_KEYS = ["token", "username", "ca.crt", "age-key"];
const SSH_KEYS = ["ssh-key", "known-hosts", "age-key"];

const isSsh = (url) => /^(ssh:|[^/\s]+@)/.test(url.trim());

export class Credentials {
  /** @type {{privateKey: string, publicKey: string} | null} */
  #created = null;
  /** What the server at `url` has shown. */
  #scan = { url: "", isBusy: false, hostKeys: [], error: null };
  #form;
  #scanHostKeys;

  /**
   * @param {import("./fields.js").Form} form
   * @param {() => Promise<Fields>} scanHostKeys returns the status of the action ScanHostKeys
   */
  constructor(form, scanHostKeys) {
    this.#form = form;
    this.#scanHostKeys = scanHostKeys;
  }

  /** The keys for this URL that are not empty. What was typed for the other kind of URL is not sent. */
  keys(url) {
    const names = isSsh(url) ? SSH_KEYS : HTTPS_KEYS;
    const keys = Object.fromEntries(names.map((name) => [name, this.#form.value(`keys.${name}`)]));
    if (isSsh(url) && this.#created) keys["ssh-key"] = this.#created.privateKey;
    return Object.fromEntries(Object.entries(keys).filter(([, value]) => value.trim()));
  }

  view(url) {
    const form = this.#form;
    const ageKey = form.field("keys.age-key", {
      rows: 2,
      placeholder: "AGE-SECRET-KEY-…",
      hint: "Decrypts the files of the repository that are encrypted with sops.",
    });
    if (isSsh(url)) return [this.#privateKey(), this.#hostKey(url), more("Encrypted files", ageKey)];
    const certificate = form.field("keys.ca.crt", {
      rows: 3,
      placeholder: "-----BEGIN CERTIFICATE-----",
      hint: "Only if the certificate of the Git server comes from a private authority.",
    });
    return [
      h(
        "div",
        { key: "login", class: "git-pair" },
        form.field("keys.token", {
          type: "password",
          // With "off", browsers fill in the password that they have saved for this site.
          autocomplete: "new-password",
          hint: "It needs only read access. A public repository needs none.",
        }),
        form.field("keys.username", { hint: "Only if the token has its own user name." }),
      ),
      more("Private CA and encrypted files", certificate, ageKey),
    ];
  }

  #privateKey() {
    const create = async () => (this.#created = await createDeployKey());
    if (!this.#created) {
      return h(
        "div",
        { key: "pasted", class: "git-group" },
        this.#form.field("keys.ssh-key", { rows: 3, hint: "Paste an SSH key without a passphrase, or create one." }),
        h("div", null, button("Create a key", { icon: "plus", onclick: create })),
      );
    }
    const { publicKey } = this.#created;
    const copy = () =>
      navigator.clipboard.writeText(publicKey).then(
        () => toast("Copied the public key"),
        () => toast("The browser does not allow copying. Select the key, and copy it yourself.", "error"),
      );
    return h(
      "div",
      { key: "created", class: "git-group" },
      h("p", { class: "strong" }, "Public key"),
      h("pre", { class: "code git-public-key" }, publicKey),
      h(
        "p",
        { class: "muted small" },
        "Add it to the repository as a read-only deploy key, and then test. The private key is lost if you leave this form without saving.",
      ),
      h(
        "div",
        { class: "row" },
        button("Copy", { icon: "copy", onclick: copy, ref: (made) => made.focus() }),
        button("Use my own key", { kind: "quiet", onclick: () => (this.#created = null) }),
      ),
    );
  }

  #hostKey(url) {
    const scan = this.#scan.url === url ? this.#scan : null;
    const label = scan?.isBusy ? "Asking the server…" : "Show the server's keys";
    return h(
      "div",
      { key: "host", class: "git-group" },
      this.#form.field("keys.known-hosts", {
        rows: 2,
        placeholder: "git.example.org ssh-ed25519 AAAA…",
        hint: "It proves that the server is the right one. Paste the key that your provider publishes, or compare a fingerprint.",
      }),
      h(
        "div",
        null,
        button(label, {
          icon: "search",
          "aria-disabled": Boolean(scan?.isBusy),
          onclick: () => scan?.isBusy || this.#ask(url),
        }),
      ),
      scan?.error && failureNotice("The keys could not be fetched.", scan.error),
      scan?.hostKeys.length > 0 && this.#choice(scan.hostKeys),
    );
  }

  async #ask(url) {
    const scan = { url, isBusy: true, hostKeys: [], error: null };
    this.#scan = scan;
    try {
      scan.hostKeys = (await this.#scanHostKeys()).hostKeys;
    } catch (error) {
      if (!this.#form.blame(error)) scan.error = error;
    }
    scan.isBusy = false;
  }

  /** Each key is trusted by itself, because one right fingerprint says nothing about the other keys. */
  #choice(hostKeys) {
    const entry = ({ type, fingerprint, line }) => {
      const trust = () => {
        this.#form.set("keys.known-hosts", line);
        this.#scan.hostKeys = [];
        document.getElementById("git-keys-known-hosts").focus();
      };
      return h(
        "li",
        { key: line, class: "row between" },
        h("span", null, h("code", null, text(fingerprint)), " (", text(type), ")"),
        button("It matches", { "aria-label": `It matches: ${type}`, onclick: trust }),
      );
    };
    return notice(
      "warning",
      h(
        "p",
        null,
        "Somebody else could answer in the server's place. Trust a key only if its fingerprint matches the one that your provider or the server's owner gives you.",
      ),
      h("ul", { class: "git-host-keys" }, hostKeys.map(entry)),
    );
  }
}

/** Fields that most users do not need. */
export const more = (summary, ...fields) =>
  h("details", { key: summary, class: "git-more" }, h("summary", null, summary), h("div", { class: "stack" }, fields));
