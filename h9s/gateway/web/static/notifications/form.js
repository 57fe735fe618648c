// The form for a new recipient of notifications.

import { notice } from "../components/basics.js";
import { selectField, textField } from "../components/fields.js";
import { confirmAction } from "../components/overlays.js";
import { send } from "../core/api.js";
import { h } from "../core/dom.js";

const ENCRYPTIONS = [
  ["starttls", "STARTTLS (port 587)"],
  ["ssl", "TLS (port 465)"],
  ["insecure", "None (port 25)"],
];

/** For each service of the API: its title, and a function that draws the fields which edit `values`. */
const SERVICES = new Map([
  ["email", { title: "E-mail", fields: emailFields }],
  ["telegram", { title: "Telegram", fields: telegramFields }],
  ["discord", { title: "Discord", fields: discordFields }],
  ["ntfy", { title: "ntfy", fields: ntfyFields }],
  ["webhook", { title: "Slack, Mattermost or a webhook", fields: webhookFields }],
  ["apprise", { title: "Another service", fields: appriseFields }],
]);

function emailFields(values) {
  return [
    textField("Send to", values, "to", { placeholder: "team@example.org" }),
    textField("Send from", values, "from", { placeholder: "h9s@example.org" }),
    textField("Mail server", values, "server", {
      placeholder: "smtp.example.org",
      hint: "Add the port if it is not the usual one, as in smtp.example.org:2525.",
    }),
    selectField("Encryption", values, "encryption", ENCRYPTIONS),
    textField("User", values, "user", { hint: "Leave this and the password empty if the server needs no login." }),
    textField("Password", values, "password", { secret: true }),
    values.encryption === "insecure" &&
      values.password &&
      notice("warning", "Without encryption, others on the network can read the password."),
  ];
}

function telegramFields(values) {
  return [
    textField("Bot token", values, "token", { secret: true, hint: "@BotFather gives you one for a new bot." }),
    textField("Chat", values, "chat", {
      hint: "The chat's number, or a channel such as @alerts. Write to the bot first, or add it to the chat.",
    }),
  ];
}

function discordFields(values) {
  const hint = "In the channel's settings, open Integrations, create a webhook, and copy its URL.";
  return textField("Webhook URL", values, "url", { secret: true, hint });
}

function ntfyFields(values) {
  return [
    textField("Topic URL", values, "url", {
      placeholder: "https://ntfy.sh/TOPIC",
      hint: "On a public server, anybody who knows the topic can read it. Choose a name that is hard to guess.",
    }),
    textField("Access token", values, "token", { secret: true, hint: "Only for a protected topic." }),
  ];
}

function webhookFields(values) {
  return textField("Webhook URL", values, "url", { secret: true, hint: "It gets JSON. A cluster has one webhook." });
}

function appriseFields(values) {
  const hint = "A URL as the library Apprise documents it, such as gotifys://HOST/TOKEN or pover://USER@TOKEN.";
  return textField("Apprise URL", values, "url", { secret: true, hint });
}

/** Make a RecipientAction, and return its status. The gateway limits how long a test message may take. */
export async function act(spec, signal) {
  const body = { apiVersion: "h9s.io/v1", kind: "RecipientAction", spec };
  const response = await send("/apis/h9s.io/v1/recipientactions", { method: "POST", body, signal });
  return (await response.json()).status;
}

/** Open the form. `onchange` is called once the recipient is saved. */
export function askRecipient(onchange) {
  const choice = { service: "email" };
  // Each service has its own values, so a token that was typed for one is never sent to another.
  /** @type {Map<string, Fields>} */
  const entered = new Map([...SERVICES.keys()].map((service) => [service, {}]));
  entered.get("email").encryption = "starttls";
  let isSending = false;

  const body = () => [
    selectField(
      "Service",
      choice,
      "service",
      [...SERVICES].map(([service, { title }]) => [service, title]),
    ),
    h("div", { key: choice.service, class: "stack" }, SERVICES.get(choice.service).fields(entered.get(choice.service))),
    isSending
      ? notice("info", "Sending a test message…")
      : h(
          "p",
          { class: "muted" },
          "h9s sends a test message first, and saves only if that works. Credentials are not shown again.",
        ),
  ];

  async function action(signal) {
    isSending = true;
    try {
      const { label } = await act({ action: "Add", ...choice, fields: entered.get(choice.service) }, signal);
      onchange();
      return `Saved, and a test message was sent: ${label}`;
    } finally {
      isSending = false;
    }
  }

  confirmAction({ title: "Add a recipient", label: "Test and save", showsProgress: true, body, action });
}
