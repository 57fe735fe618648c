// Starts the page: the sign-in form without a session, else the cluster.

import { h, mount } from "./core/dom.js";
import { route } from "./core/router.js";
import { session } from "./core/session.js";
import { Shell } from "./shell/shell.js";
import { SignIn } from "./shell/sign-in.js";
import { applyTheme } from "./shell/theme.js";

applyTheme();
mount(document.getElementById("app"), () => {
  const code = route.segments[0] === "sign-in" ? route.segments[1] : undefined;
  return code || !session.token ? h(SignIn, { key: code, code }) : h(Shell, { key: session.token });
});
