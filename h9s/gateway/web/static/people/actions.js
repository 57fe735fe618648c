// The dialogs for a person who exists: a new token, less access, and revoking.

import { notice, text } from "../components/basics.js";
import { confirmAction } from "../components/overlays.js";
import { h } from "../core/dom.js";
import { createToken, createUser, deleteUser, mayUnbind, readPeople, unbind } from "./api.js";
import { describeGrant, grantsOf } from "./grants.js";
import { bullets, checkField, lifetimeChoice, showToken } from "./parts.js";

/**
 * Make another token. Tokens are not stored, so the earlier ones can end only together: the User is deleted and
 * created again. `isOwn` says that this is whoever is signed in, who would be signed out between these steps.
 */
export function confirmNewToken(user, isOwn) {
  const { name } = user.metadata;
  const lifetime = lifetimeChoice();
  const values = { revokeEarlier: !isOwn };

  async function action() {
    // This also proves the right to act as the user and their groups, before anything is deleted.
    let token = await createToken(name, lifetime.seconds());
    if (values.revokeEarlier) {
      await createAgain(user);
      token = await createToken(name, lifetime.seconds()).catch((error) => {
        throw new Error(`The earlier tokens are revoked, but no new one was made. Try again. Cause: ${error.message}`);
      });
    }
    showToken(name, token, "/stacks");
  }

  const ownNote = "Your earlier tokens stay valid. If one is lost, let another administrator make the new one.";
  confirmAction({
    title: `New token for ${name}`,
    label: "Make a token",
    body: () => [
      lifetime.field(),
      isOwn ? h("p", null, ownNote) : checkField("Revoke all earlier tokens and certificates", values, "revokeEarlier"),
      values.revokeEarlier &&
        h("p", { class: "muted" }, text(`${name} is signed out everywhere, and keeps all access.`)),
    ],
    action,
  });
}

async function createAgain({ metadata: { name } }) {
  // The groups may have changed since the dialog opened.
  const user = (await readPeople()).users.find((each) => each.metadata.name === name);
  if (!user) throw new Error(`The user ${name} has been revoked meanwhile.`);
  await deleteUser(user);
  try {
    await createUser(user);
  } catch (error) {
    const groups = user.spec?.groups?.length ? ` Their groups were ${user.spec.groups.join(", ")}.` : "";
    throw new Error(`The user ${name} is revoked, but could not be created again.${groups} Cause: ${error.message}`);
  }
}

export function confirmUnbind(name, grant) {
  confirmAction({
    title: `Take this access from ${name}?`,
    label: "Remove access",
    danger: true,
    body: () => [
      bullets([describeGrant(grant)]),
      h("p", null, "Their token and their other access stay. A confined namespace stays confined."),
    ],
    async action() {
      await unbind(name, grant.binding);
      return `${name} has lost this access`;
    },
  });
}

/** Delete the User, and take its name out of the bindings, which would apply to the next user of that name. */
export function confirmRevoke(user, bindings) {
  const { name } = user.metadata;
  const grants = grantsOf(bindings, name);
  const staying = () => grants.filter(({ binding }) => !mayUnbind(binding));

  async function action() {
    const removed = grants.filter(({ binding }) => mayUnbind(binding));
    await deleteUser(user);
    try {
      for (const { binding } of removed) await unbind(name, binding);
    } catch (error) {
      throw new Error(`The user ${name} is revoked, but role bindings still name them: ${error.message}`);
    }
    return `${name} is revoked`;
  }

  confirmAction({
    title: `Revoke ${name}?`,
    label: "Revoke",
    danger: true,
    body: () => [
      h("p", null, text(`${name} is signed out at once, and all their tokens and certificates stop working.`)),
      grants.length > 0 && h("div", null, h("p", null, "They lose:"), bullets(grants.map(describeGrant))),
      staying().length > 0 &&
        notice(
          "warning",
          "You may not change all of these role bindings. Some stay, and apply to a new user of this name.",
        ),
      h("p", { class: "muted" }, "What they have deployed keeps running. Change the passwords that they could read."),
    ],
    action,
  });
}
