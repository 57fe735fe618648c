// Creates an SSH key in the browser, in place of ssh-keygen.
// It is an ECDSA key, because OpenSSH reads those in the format in which browsers export them.

const KEY_TYPE = "ecdsa-sha2-nistp256";

const base64 = (bytes) => btoa(String.fromCharCode(...bytes));
const ascii = (text) => new TextEncoder().encode(text);
/** SSH puts four bytes with its length before each part of a key. All parts here are shorter than 256 bytes. */
const withLength = (bytes) => [0, 0, 0, bytes.length, ...bytes];

/** Returns the private key as PEM, and the public key as the line that a Git server asks for. */
export async function createDeployKey() {
  const pair = await crypto.subtle.generateKey({ name: "ECDSA", namedCurve: "P-256" }, true, ["sign"]);
  const secret = new Uint8Array(await crypto.subtle.exportKey("pkcs8", pair.privateKey));
  const point = new Uint8Array(await crypto.subtle.exportKey("raw", pair.publicKey));
  const lines = base64(secret).match(/.{1,64}/g);
  return {
    privateKey: ["-----BEGIN PRIVATE KEY-----", ...lines, "-----END PRIVATE KEY-----"].join("\n"),
    publicKey: `${KEY_TYPE} ${base64([ascii(KEY_TYPE), ascii("nistp256"), point].flatMap(withLength))} h9s`,
  };
}
