// A log's bytes as lines, and the lines of several logs in the order of their times. Pure.

/** How many lines are kept, how many characters in all, and how many bytes of one line. */
export const [MAX_LINES, MAX_CHARACTERS, MAX_LINE_BYTES] = [10_000, 4_000_000, 4096];

const STAMP = /^(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d)(?:\.(\d{1,9}))?Z ?/;
// Sequences that move the cursor or set colours, those that carry a text such as a title, and all shorter ones.
const ESCAPES = /(?:\x1b\[|\x9b)[0-?]*[ -/]*[@-~]?|\x1b[\]PX^_][^\x07\x1b]*(?:\x07|\x1b\\)?|\x1b[ -/]*[0-~]?/g;
const CONTROLS = /[\x00-\x08\x0b-\x1f\x7f-\x9f]/g;
const DECODER = new TextDecoder();

/** Without escape sequences and control characters. Of a line that overwrites itself, the last version. */
export function plain(raw) {
  const versions = raw.replace(ESCAPES, "").split("\r");
  return (versions.findLast(Boolean) ?? "").replace(CONTROLS, "");
}

class Line {
  #text;

  /** `time`: with nine digits after the second, so that times compare as texts. `omitted`: bytes that are cut off. */
  constructor(source, time, raw, omitted) {
    this.source = source;
    this.time = time;
    this.raw = raw;
    this.omitted = omitted;
  }

  // Most lines of a chatty pod are dropped before anybody looks at them.
  get text() {
    return (this.#text ??= plain(this.raw));
  }
}

/** Splits the bytes of a log with time stamps, however they are cut into messages. */
export class LineSplitter {
  #held = new Uint8Array(MAX_LINE_BYTES);
  #length = 0;
  #time = "";

  /** Each line gets `source`. */
  constructor(source) {
    this.source = source;
  }

  /** The lines that these bytes complete. */
  split(bytes) {
    const lines = [];
    let start = 0;
    for (let end; (end = bytes.indexOf(10, start)) >= 0; start = end + 1) {
      this.#hold(bytes.subarray(start, end));
      lines.push(this.#take());
    }
    this.#hold(bytes.subarray(start));
    return lines;
  }

  /** The last line, if it has no line end. */
  rest() {
    return this.#length ? [this.#take()] : [];
  }

  #hold(bytes) {
    if (this.#length < MAX_LINE_BYTES) this.#held.set(bytes.subarray(0, MAX_LINE_BYTES - this.#length), this.#length);
    this.#length += bytes.length;
  }

  #take() {
    const omitted = Math.max(this.#length - MAX_LINE_BYTES, 0);
    const whole = DECODER.decode(this.#held.subarray(0, this.#length));
    const stamp = STAMP.exec(whole);
    if (stamp) this.#time = `${stamp[1]}.${(stamp[2] ?? "").padEnd(9, "0")}Z`;
    this.#length = 0;
    const raw = whole.slice(stamp?.[0].length);
    // The cut may have split a character.
    return new Line(this.source, this.#time, omitted ? raw.replace(/\ufffd$/, "") : raw, omitted);
  }
}

/** Remembers how far a log was read, to skip what a new connection sends again. */
export class Position {
  time = "";
  // How many lines had exactly that time, and how many of them are still to come again; null if none are.
  #count = 0;
  #repeats = null;

  /** The next lines begin at `time` or before it. */
  rewind() {
    this.#repeats = this.#count;
  }

  /** Whether the next line is new. */
  accepts({ time }) {
    if (this.#repeats !== null && (time < this.time || (time === this.time && this.#repeats-- > 0))) return false;
    this.#repeats = null;
    if (time > this.time) [this.time, this.#count] = [time, 0];
    if (time === this.time) this.#count++;
    return true;
  }
}

const byTime = (one, other) => (one.time < other.time ? -1 : one.time > other.time ? 1 : 0);

/** A new array with the newest lines of both, within the limits. Lines of the same time keep their order. */
export function merged(lines, added) {
  const all = lines.concat(added).sort(byTime);
  let [first, characters] = [all.length, 0];
  while (first > 0 && all.length - first < MAX_LINES && characters < MAX_CHARACTERS)
    characters += all[--first].raw.length;
  return all.slice(first);
}

/** Finds `query` in any case; null for an empty one. In `split`, the matches get the odd indexes. */
export const patternOf = (query) =>
  query ? new RegExp(`(${query.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&")})`, "i") : null;
