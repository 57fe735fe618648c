// Hands a file to the user.

// The browser reads the blob after the click has returned.
const KEEP_MS = 60_000;

export function saveFile(blob, name) {
  const href = URL.createObjectURL(blob);
  Object.assign(document.createElement("a"), { href, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(href), KEEP_MS);
}
