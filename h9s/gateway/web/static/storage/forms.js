// What the dialogs of volumes and backups share: messages, and writing the objects that order the work.

import { untilShown } from "../cluster/arrival.js";
import { may } from "../cluster/permissions.js";
import { RESOURCES, apiPath } from "../cluster/resources.js";
import { text } from "../components/basics.js";
import { request } from "../core/api.js";
import { h } from "../core/dom.js";
import { capitalized } from "../core/format.js";
import { FIELD_MANAGER, showingWarnings } from "../object/actions/target.js";

/** A message of the server as a sentence, with its commands as code. */
export const sentence = (message) =>
  text(
    capitalized(message)
      .split("`")
      .map((part, index) => (index % 2 ? h("code", null, part) : part)),
  );

/** The time in UTC, as howbectl puts it into default names: "20240131-235959". */
export const timeForName = () => new Date().toISOString().slice(0, 19).replace(/[-:]/g, "").replace("T", "-");

export const mayCreate = (kind, namespace) => Boolean(may("create", RESOURCES.get(kind), { namespace }));

/** Create an object of a followed kind, show the server's warnings, and return it once the page knows it. */
export async function create(kind, metadata, spec) {
  const resource = RESOURCES.get(kind);
  const created = await request(apiPath(resource, metadata.namespace), {
    method: "POST",
    query: { fieldManager: FIELD_MANAGER },
    body: { apiVersion: resource.apiVersion, kind, metadata, spec },
    read: showingWarnings,
  });
  await untilShown(created);
  return created;
}
