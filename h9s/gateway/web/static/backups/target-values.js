// Turns what is typed into the forms of a backup target into its URL, settings and credentials. Pure.
// The functions throw an Error that names the field which is wrong.

/** What the forms call each value. The keys of settings and credentials are those of the API. */
export const LABELS = {
  name: "Name",
  url: "Location",
  endpoint: "Endpoint",
  bucket: "Bucket",
  server: "Server",
  user: "User",
  folder: "Folder",
  address: "Address",
  password: "Backup password",
  AWS_ACCESS_KEY_ID: "Access key ID",
  AWS_SECRET_ACCESS_KEY: "Secret access key",
  AWS_DEFAULT_REGION: "Region",
  RESTIC_REST_USERNAME: "User on the server",
  RESTIC_REST_PASSWORD: "Password on the server",
  "ssh-key": "Private key",
  "known-hosts": "Host key of the server",
  "ca.crt": "CA certificate",
  time: "Time",
  schedule: "Cron schedule",
  timeZone: "Time zone",
  keepDaily: "Daily backups",
  keepWeekly: "Weekly backups",
  keepMonthly: "Monthly backups",
  trialDays: "Days between trial restores",
  uploadLimit: "Upload limit",
  freezeSeconds: "Longest pause of pods",
  timeoutSeconds: "Timeout",
};
/** The credentials of each kind of target, besides the password of its backups. */
export const CREDENTIALS = {
  s3: ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_DEFAULT_REGION", "ca.crt"],
  sftp: ["ssh-key", "known-hosts"],
  rest: ["RESTIC_REST_USERNAME", "RESTIC_REST_PASSWORD", "ca.crt"],
  folder: [],
};
export const RETENTION = ["keepDaily", "keepWeekly", "keepMonthly"];
const NUMBERS = [...RETENTION, "trialDays", "freezeSeconds", "timeoutSeconds"];
const DAILY = /^(\d\d?) (\d\d?) \* \* \*$/;
/** The start of a public key that has no host name before it, as in the file ssh_host_ed25519_key.pub. */
const BARE_HOST_KEY = /^[ \t]*(?=(ssh|ecdsa)-\S+ AAAA)/gm;

const wrong = (key, problem) => new Error(`${LABELS[key]}: ${problem}`);

export const kindOf = (url) => (url.startsWith("/") ? "folder" : url.split(":")[0]);

export function required(values, key) {
  const value = (values[key] ?? "").trim();
  if (!value) throw wrong(key, "this field is required.");
  return value;
}

function webAddress(values, key) {
  const address = required(values, key).replace(/^(s3|rest):(?!\d)/, "");
  if (address.includes("@")) throw wrong(key, "it must not contain a user or a password. Those have their own fields.");
  if (!address.includes("://")) return `https://${address}`;
  if (!/^https?:/.test(address)) throw wrong(key, "it must begin with https:// or http://.");
  return address;
}

function sftpUrl(values) {
  const [server, user, folder] = ["server", "user", "folder"].map((key) => required(values, key));
  if (!/^(\w[\w.-]*|\[[\da-f:]+\])(:\d+)?$/i.test(server)) {
    throw wrong("server", "it must be a host name or an address, with an optional port, such as nas.example.org:2222.");
  }
  if (!/^\w[\w.@-]*$/.test(user)) throw wrong("user", "it may have only letters, digits and the characters . _ - @");
  // Only restic's second form has room for a port.
  return server.includes(":") ? `sftp://${user}@${server}/${folder}` : `sftp:${user}@${server}:${folder}`;
}

/** The location as restic and howbectl write it. */
export function urlOf(values) {
  if (values.kind === "s3") {
    const endpoint = webAddress(values, "endpoint").replace(/\/+$/, "");
    return `s3:${endpoint}/${required(values, "bucket").replace(/^(s3:)?\/+/, "")}`;
  }
  if (values.kind === "rest") return `rest:${webAddress(values, "address")}`;
  if (values.kind === "sftp") return sftpUrl(values);
  const folder = required(values, "folder");
  if (!folder.startsWith("/")) throw wrong("folder", "it must be an absolute path, such as /mnt/nas/backups.");
  return folder;
}

/** The credentials that are filled in. Those that were typed for another kind of target are left out. */
export function credentialsOf(values) {
  const keys = ["password", ...CREDENTIALS[values.kind]].filter((key) => values[key]?.trim());
  const credentials = Object.fromEntries(keys.map((key) => [key, values[key]]));
  // The file is used for this target alone, so a key without a host name may stand for any host.
  if (credentials["known-hosts"]) credentials["known-hosts"] = credentials["known-hosts"].replace(BARE_HOST_KEY, "* ");
  return credentials;
}

/** The values with which a form shows the settings in a target's spec. */
export function valuesOf(spec) {
  const { schedule, timeZone = "", uploadLimit = "", appendOnly = false } = spec;
  const daily = DAILY.exec(schedule);
  const values = { rhythm: "cron", time: "03:00", schedule, timeZone, uploadLimit, appendOnly };
  if (daily)
    Object.assign(values, { rhythm: "daily", time: `${daily[2].padStart(2, "0")}:${daily[1].padStart(2, "0")}` });
  if (schedule === "never") Object.assign(values, { rhythm: "never", schedule: "" });
  for (const key of NUMBERS) values[key] = String(spec[key]);
  return values;
}

function scheduleOf(values) {
  if (values.rhythm === "never") return "never";
  if (values.rhythm === "cron") return required(values, "schedule");
  const [hour, minute] = required(values, "time").split(":").map(Number);
  return `${minute} ${hour} * * *`;
}

export function settingsOf(values) {
  const settings = {
    schedule: scheduleOf(values),
    timeZone: values.timeZone.trim(),
    uploadLimit: values.uploadLimit.trim(),
    appendOnly: values.appendOnly,
  };
  for (const key of NUMBERS) {
    // An empty field must not count as 0, which would delete backups.
    const digits = required(values, key);
    if (!/^\d{1,9}$/.test(digits)) throw wrong(key, "it must be a whole number that is not negative.");
    settings[key] = Number(digits);
  }
  return settings;
}
