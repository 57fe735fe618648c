// Reads files of manifests as people save them.

import { MAX_BYTES, TOO_LARGE } from "./submission.js";

/** The text of the files, as documents of one text. Throws an Error that names the file and the cause. */
export async function readManifests(files) {
  // UTF-16 takes two bytes where the limit counts one.
  const size = files.reduce((sum, file) => sum + file.size, 0);
  const name = files.length === 1 ? files[0].name : "The text of these files";
  if (size > 2 * (MAX_BYTES + files.length)) throw new Error(`${name} ${TOO_LARGE}`);
  const texts = await Promise.all(files.map(read));
  const named = (text, index) => `# ${files[index].name.replace(/\s/g, " ")}\n${text.replace(/\n?$/, "\n")}`;
  const text = files.length === 1 ? texts[0] : texts.map(named).join("---\n");
  if (new Blob([text]).size > MAX_BYTES) throw new Error(`${name} ${TOO_LARGE}`);
  return text;
}

async function read(file) {
  const content = await file.arrayBuffer().catch(() => {
    throw new Error(`${file.name} cannot be read. If it is a folder, choose the files in it.`);
  });
  const bytes = new Uint8Array(content);
  const encoding = encodingOf(bytes);
  if (encoding === "UTF-32") throw new Error(`${file.name} is UTF-32 text. Save it as UTF-8.`);
  let text;
  try {
    text = new TextDecoder(encoding, { fatal: true }).decode(bytes);
  } catch {
    throw new Error(`${file.name} is not ${encoding} text. Save it as UTF-8.`);
  }
  if (text.includes("\0")) throw new Error(`${file.name} is not a text file.`);
  if (!text.trim()) throw new Error(`${file.name} is empty.`);
  return text.replace(/\r\n?/g, "\n");
}

/**
 * By the byte-order mark, or else by the zeros beside the first character, which is ASCII in YAML and JSON.
 * @param {Uint8Array} bytes
 */
function encodingOf([first, second, third, fourth]) {
  if ((first === 0 && second === 0) || (first && third === 0 && fourth === 0)) return "UTF-32";
  if ((first === 0xff && second === 0xfe) || second === 0) return "UTF-16LE";
  return (first === 0xfe && second === 0xff) || first === 0 ? "UTF-16BE" : "UTF-8";
}
