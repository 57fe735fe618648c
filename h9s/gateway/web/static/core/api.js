// Requests to the gateway's REST API, with the session's token.

import { session } from "./session.js";

const TIMEOUT_MS = 30_000;

/** A request failed. `code` is the HTTP status, or 0 if no gateway answered; `status` is the API's Status. */
export class ApiError extends Error {
  /**
   * @param {number} code
   * @param {string} message
   * @param {Fields} status
   */
  constructor(code, message, status = {}) {
    super(message);
    this.code = code;
    this.status = status;
  }

  /** Whether asking again would only get the same answer. */
  get isRefusal() {
    return this.code >= 400 && this.code < 500 && this.code !== 429;
  }
}

/** The field selector that asks for these values. Fields that are undefined are left out. */
export function fieldSelector(fields) {
  return Object.entries(fields)
    .filter(([, value]) => value !== undefined)
    .map(([name, value]) => `${name}=${String(value).replace(/[\\,=]/g, "\\$&")}`)
    .join(",");
}

/** `path` with the parameters that have a value. */
export function withQuery(path, query = {}) {
  const given = Object.entries(query).flatMap(([name, value]) => [value].flat().map((each) => [name, each]));
  const text = new URLSearchParams(given.filter(([, value]) => value != null && value !== "")).toString();
  return text ? `${path}?${text}` : path;
}

/**
 * Make a request and return its Response. A `body` that is no string is sent as JSON. Throws ApiError, or
 * the reason of `signal`. A token that is refused ends the session.
 * @param {string} path
 * @param {RequestOptions} options
 */
export async function send(path, { method = "GET", query, body, type = "application/json", accept, signal } = {}) {
  const { token } = session;
  const headers = { Accept: accept ?? "application/json" };
  if (token) headers.Authorization = `Bearer ${token}`;
  if (body !== undefined) headers["Content-Type"] = type;
  const content = body === undefined || typeof body === "string" ? body : JSON.stringify(body);
  let response;
  try {
    response = await fetch(withQuery(path, query), { method, headers, body: content, signal, cache: "no-store" });
  } catch (error) {
    throw signal?.aborted ? error : unanswered(method, query);
  }
  if (response.ok) return response;
  const status = await response.json().catch(() => ({}));
  const error = new ApiError(response.status, status.message ?? `The gateway answered ${response.status}.`, status);
  if (error.code === 401 && token && token === session.token) session.end(error.message);
  throw error;
}

/**
 * Like `send`, but returns the JSON of the answer, or what `read` makes of it, and gives up after 30 s.
 * @param {string} path
 * @param {RequestOptions & {read?(response: Response): Promise<any>}} options
 */
export async function request(path, options = {}) {
  const signal = AbortSignal.any([AbortSignal.timeout(TIMEOUT_MS), options.signal].filter(Boolean));
  try {
    const response = await send(path, { ...options, signal });
    return options.read ? await options.read(response) : await response.json();
  } catch (error) {
    throw error instanceof ApiError || options.signal?.aborted ? error : unanswered(options.method, options.query);
  }
}

/** The texts of a response's Warning headers. */
export const warningsOf = (headers) =>
  [...(headers.get("Warning") ?? "").matchAll(/299 - "((?:[^"\\]|\\.)*)"/g)].map(([, each]) =>
    each.replace(/\\(.)/g, "$1"),
  );

/** The error for a request that has got no answer, or only a part of one. */
export function unanswered(method = "GET", query = {}) {
  const isWrite = method !== "GET" && !query.dryRun;
  return new ApiError(0, `The gateway did not answer.${isWrite ? " The change may or may not have been made." : ""}`);
}

/**
 * The lines of a response's body, as they arrive.
 * @param {Response} response
 */
export async function* linesOf(response) {
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  let rest = "";
  for (;;) {
    const { value, done } = await reader.read();
    if (done) return;
    const lines = value.split("\n");
    lines[0] = rest + lines[0];
    rest = lines.pop();
    yield* lines;
  }
}

/** Open a WebSocket to the API. Browsers cannot set headers here, so the token goes as a protocol. */
export function openSocket(path, query, protocols) {
  const token = btoa(session.token).replaceAll("+", "-").replaceAll("/", "_").replaceAll("=", "");
  const offered = [...protocols, `base64url.bearer.authorization.k8s.io.${token}`];
  const socket = new WebSocket(`wss://${location.host}${withQuery(path, query)}`, offered);
  socket.binaryType = "arraybuffer";
  return socket;
}
