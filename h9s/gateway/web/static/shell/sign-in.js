// Leads to the cluster's provider, redeems a sign-in link, or takes a bearer token.

import { button, loadingState, notice, withCode } from "../components/basics.js";
import { request, send } from "../core/api.js";
import { h, redraw } from "../core/dom.js";
import { capitalized } from "../core/format.js";
import { navigate } from "../core/router.js";
import { session } from "../core/session.js";
import { goToProvider, isBackFromProvider, providerName, redeemAtProvider } from "./provider.js";

/** End the session on all gateways, then here. Throws ApiError, and stays signed in, if that fails. */
export async function signOut() {
  await send("/ui/session", { method: "DELETE" });
  session.end();
}

export function SignIn({ code }) {
  let [token, error, provider] = ["", "", ""];
  const isBack = isBackFromProvider();
  document.title = "Sign in · h9s";

  async function redeem() {
    try {
      const body = { code: isBack ? await redeemAtProvider() : code };
      session.begin((await request("/ui/session", { method: "POST", body })).token);
    } catch (failure) {
      error = failure.message;
      if (!session.token) findProvider();
    }
    // Whoever opens a used link again, and is still signed in, only wants the page.
    if (session.token && !isBack) navigate("#/", { replace: true });
    redraw();
  }

  async function findProvider() {
    try {
      provider = await providerName();
    } catch (failure) {
      error ||= session.reason || failure.message;
    }
    redraw();
  }

  function leave() {
    goToProvider().catch((failure) => {
      error = failure.message;
      redraw();
    });
  }

  function onsubmit(event) {
    event.preventDefault();
    // A token is long, so an e-mail may have broken it into lines.
    const pasted = token.replace(/^\s*Bearer\s+/i, "").replace(/\s/g, "");
    if (pasted.includes("#/sign-in/")) return navigate(pasted.slice(pasted.indexOf("#")), { replace: true });
    if (!/^[\x21-\x7e]+$/.test(pasted))
      return void (error = "This is not a valid token. Make sure that you copy all of it.");
    if (code) navigate("#/", { replace: true });
    session.begin(pasted);
  }

  if (code || isBack) redeem();
  else findProvider();
  return () => {
    const problem = error || session.reason;
    const input = { type: "password", required: true, autocomplete: "current-password", value: token };
    return h(
      "main",
      { class: "sign-in" },
      h(
        "div",
        { class: "stack" },
        h("img", { src: "icon.svg", alt: "", width: 40, height: 40 }),
        h("h1", null, "Sign in to h9s"),
        (code || isBack) && !error
          ? loadingState("Signing in")
          : h(
              "form",
              { class: "stack", onsubmit },
              problem && notice("warning", withCode(capitalized(problem))),
              provider && button(`Continue with ${provider}`, { kind: "primary", onclick: leave }),
              h("p", { class: "muted" }, "This command prints a link that signs you in once, with your own rights:"),
              h("pre", { class: "code" }, "howbectl web"),
              h(
                "label",
                { class: "field" },
                "Or paste a token",
                h("input", { ...input, oninput: (event) => (token = event.target.value) }),
              ),
              h("p", { class: "muted small" }, "An administrator can give you a token on the page People."),
              button("Sign in", { type: "submit", kind: provider ? undefined : "primary" }),
            ),
      ),
    );
  };
}
