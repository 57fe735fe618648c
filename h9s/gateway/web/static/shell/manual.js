// The only script of the manual's pages, which the gateway renders. It gives them the web page's theme.

import { applyTheme } from "./theme.js";

applyTheme();
