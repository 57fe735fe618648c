// The object that actions are about. Its requests name the uid, so they miss a later object of the same name.

import { mayOn } from "../../cluster/permissions.js";
import { apiPath, resourceOf } from "../../cluster/resources.js";
import { toast } from "../../components/overlays.js";
import { request, warningsOf } from "../../core/api.js";
import { capitalized } from "../../core/format.js";

export const FIELD_MANAGER = "h9s-web";

/** Read the JSON of the answer to a write, and show the server's warnings. */
export function showingWarnings(response) {
  for (const warning of warningsOf(response.headers)) toast(capitalized(warning), "warning");
  return response.json();
}

export class Target {
  /**
   * `object` is kept up to date while it exists.
   * @param {ApiObject} object
   * @param {Resource} resource
   */
  constructor(object, resource) {
    this.object = object;
    this.resource = resource;
    this.name = object.metadata.name;
  }

  get title() {
    return `${this.resource.kind} ${this.name}`;
  }

  /** Whether it is of one of these built-in kinds. */
  is(...kinds) {
    return kinds.includes(resourceOf(this.resource)?.kind);
  }

  may(verb, subresource) {
    return Boolean(mayOn(verb, this.resource, this.object, subresource));
  }

  /**
   * A strategic merge patch.
   * @param {Fields} changes
   * @param {{subresource?: string, fieldManager?: string}} options
   */
  patch(changes, { subresource, fieldManager = FIELD_MANAGER } = {}) {
    const body = { ...changes, metadata: { ...changes.metadata, uid: this.object.metadata.uid } };
    const type = "application/strategic-merge-patch+json";
    return this.#request({ method: "PATCH", query: { fieldManager }, type, body }, subresource);
  }

  jsonPatch(operations) {
    const body = [{ op: "test", path: "/metadata/uid", value: this.object.metadata.uid }, ...operations];
    const query = { fieldManager: FIELD_MANAGER };
    return this.#request({ method: "PATCH", query, type: "application/json-patch+json", body });
  }

  /** With its dependents, as howbectl does it. */
  delete() {
    const body = { propagationPolicy: "Background", preconditions: { uid: this.object.metadata.uid } };
    return this.#request({ method: "DELETE", body });
  }

  /** Whether another object has its name by now. If that cannot be read, the answer is no. */
  #isReplaced() {
    const { namespace, uid } = this.object.metadata;
    return request(apiPath(this.resource, namespace, this.name)).then(
      (current) => current.metadata.uid !== uid,
      () => false,
    );
  }

  async #request(options, subresource) {
    try {
      const path = apiPath(this.resource, this.object.metadata.namespace, this.name, subresource);
      return await request(path, { ...options, read: showingWarnings });
    } catch (error) {
      if (![409, 422].includes(error.code) || !(await this.#isReplaced())) throw error;
      throw new Error(`${this.title} has been replaced by another of that name, so nothing was done.`, {
        cause: error,
      });
    }
  }
}
