// Who may read the files of a volume. The gateway reads them through a pod that it creates for the user.

import { may } from "../cluster/permissions.js";
import { RESOURCES } from "../cluster/resources.js";

const NEEDS = [["create"], ["get"], ["delete"], ["create", "exec"]];

/** Undefined until the answer is there. */
export function mayReadFiles({ metadata: { namespace } }) {
  const answers = NEEDS.map(([verb, subresource]) => may(verb, RESOURCES.get("Pod"), { namespace, subresource }));
  return answers.includes(undefined) ? undefined : !answers.includes(false);
}
