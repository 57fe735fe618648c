// Reads the status of a restore, also where a server of 0.4.0 has written only sentences.

// Servers up to 0.4.0 write only sentences. These types only decide how the page shows a step.
const RELEASED_BEGINNINGS = [
  ["replace the data of ", "ReplaceData"],
  ["replace ", "Replace"],
  ["warning:", "Warning"],
];

function fromSentence(text) {
  const found = RELEASED_BEGINNINGS.find(([beginning]) => text.startsWith(beginning));
  return { type: found ? found[1] : "Unknown", text };
}

/** The message of a restore that would replace something, without its advice. It is "" for any other one. */
export function wouldReplace({ fault = "", cause = "", message = "" } = {}) {
  if (fault) return fault === "WouldReplace" ? cause : "";
  return /^(it would replace .*)\. Choose whether to replace what exists /s.exec(message)?.[1] ?? "";
}

/** The steps in a restore's status. An older server that takes a restore over leaves `plan` as it was. */
export function stepsOf({ plan = [], steps = [] } = {}) {
  const isTyped = plan.length === steps.length && plan.every((step, index) => step.text === steps[index]);
  return isTyped ? plan : steps.map(fromSentence);
}

/** Whether a gateway of 0.4.0 has refused the field `spec.stack` of a Submission. */
export const refusesStackField = (error) =>
  error?.status?.details?.causes?.some(({ field, message }) => field === "spec.stack" && /unknown field/.test(message));
