// The fields of the forms for a backup target.

import { notice } from "../components/basics.js";
import { selectField, textField } from "../components/fields.js";
import { h, useStyles } from "../core/dom.js";
import { CREDENTIALS, LABELS, RETENTION } from "./target-values.js";

await useStyles(new URL("../styles/backups.css", import.meta.url));

const KINDS = [
  ["s3", "S3 or compatible storage"],
  ["sftp", "SFTP server"],
  ["rest", "REST server of restic"],
  ["folder", "Folder on all machines"],
];
const RHYTHMS = [
  ["daily", "Every day"],
  ["cron", "By a cron schedule"],
  ["never", "Only on request"],
];
/** The options of each credential's `textField`. */
const CREDENTIAL_FIELDS = {
  AWS_ACCESS_KEY_ID: {},
  AWS_SECRET_ACCESS_KEY: { secret: true },
  AWS_DEFAULT_REGION: { hint: "This is optional. Most providers do not need it." },
  RESTIC_REST_USERNAME: { hint: "This is needed only if the server asks for a login." },
  RESTIC_REST_PASSWORD: { secret: true },
  "ssh-key": {
    rows: 3,
    hint: "It must not have a passphrase. Without a key, each machine uses that of its user root.",
  },
  "known-hosts": {
    rows: 3,
    placeholder: "ssh-ed25519 AAAA…",
    hint: "Your provider publishes it, or it is in /etc/ssh/ssh_host_ed25519_key.pub on the server. Without it, each machine uses root's known hosts.",
  },
  "ca.crt": { rows: 3, hint: "This is needed only if no public authority has signed the server's certificate." },
};

export const plainField = (values, key, options) => textField(LABELS[key], values, key, options);

function checkbox(values, key, label) {
  const onchange = (event) => (values[key] = event.target.checked);
  const box = h("input", { type: "checkbox", checked: Boolean(values[key]), onchange });
  return h("label", { key, class: "backup-choice" }, box, h("span", null, label));
}

export const fieldGroup = (title, ...fields) =>
  h("fieldset", { key: title, class: "stack backup-fields" }, h("legend", null, title), fields);

const sideBySide = (key, ...fields) => h("div", { key, class: "backup-columns" }, fields);

export function locationFields(values) {
  const fields = {
    s3: () => [
      plainField(values, "endpoint", { placeholder: "https://s3.eu-central-1.amazonaws.com" }),
      plainField(values, "bucket", { hint: "To use a folder in the bucket, write BUCKET/FOLDER." }),
    ],
    sftp: () => [
      plainField(values, "server", { hint: "For a port other than 22, write HOST:PORT." }),
      plainField(values, "user"),
      plainField(values, "folder", { placeholder: "/srv/backups" }),
    ],
    rest: () => [plainField(values, "address", { placeholder: "https://backups.example.org:8000/h9s" })],
    folder: () => [
      plainField(values, "folder", {
        placeholder: "/mnt/nas/backups",
        hint: "It must be mounted at this path on all machines, such as a share of a NAS. Its last part is created if it is missing.",
      }),
    ],
  };
  return [selectField("Kind of storage", values, "kind", KINDS), fields[values.kind]()];
}

export const credentialFields = (values) =>
  CREDENTIALS[values.kind].map((key) => plainField(values, key, CREDENTIAL_FIELDS[key]));

export const passwordField = (values, hint) => plainField(values, "password", { secret: true, hint });

export const newPasswordFields = (values) => [
  notice(
    "warning",
    h("p", { class: "strong" }, "Store this password outside the cluster, such as in a password manager."),
    "It is never shown again, and nobody can reset it. If you lose the cluster and the password, the backups are lost too.",
  ),
  passwordField(values, "It encrypts the backups. If this location already has backups, enter their password."),
  textField("Repeat the password", values, "repeated", { secret: true }),
  checkbox(values, "isStored", "I have stored the password outside this cluster"),
];

function scheduleFields(values) {
  const when =
    values.rhythm === "daily"
      ? plainField(values, "time", { type: "time" })
      : plainField(values, "schedule", { placeholder: "0 */6 * * *", hint: "Minute, hour, day, month and weekday" });
  const zone = plainField(values, "timeZone", { placeholder: "UTC", hint: "Such as Europe/Berlin" });
  return fieldGroup(
    "Schedule",
    selectField("Back up", values, "rhythm", RHYTHMS),
    values.rhythm !== "never" && sideBySide("when", when, zone),
  );
}

function retentionFields(values) {
  if (values.appendOnly) return fieldGroup("Backups to keep", h("p", null, "An append-only target keeps all backups."));
  return fieldGroup(
    "Backups to keep",
    sideBySide("kept", ...RETENTION.map((key) => plainField(values, key))),
    h(
      "p",
      { class: "muted small" },
      "Other scheduled backups are deleted. Manual ones and the last complete one stay.",
    ),
  );
}

function rareFields(values) {
  const fields = [
    plainField(values, "trialDays", { hint: "0 turns them off." }),
    plainField(values, "uploadLimit", { placeholder: "No limit", hint: "Bytes per second and machine, such as 5Mi" }),
    plainField(values, "freezeSeconds", { hint: "In seconds" }),
    plainField(values, "timeoutSeconds", { hint: "For how many seconds to wait if the target hangs or is locked" }),
    checkbox(values, "appendOnly", "The storage is append-only, so the cluster cannot delete backups"),
  ];
  return h(
    "details",
    { key: "rare" },
    h("summary", null, "More settings"),
    h("div", { class: "stack backup-more" }, fields),
  );
}

export const settingsFields = (values) => [scheduleFields(values), retentionFields(values), rareFields(values)];
