// Light or dark: as the system has it, unless the user has chosen the other one.

const KEY = "h9s.theme";
const systemIsDark = matchMedia("(prefers-color-scheme: dark)");
const systemTheme = () => (systemIsDark.matches ? "dark" : "light");

export const currentTheme = () => localStorage.getItem(KEY) ?? systemTheme();

export function applyTheme() {
  document.documentElement.style.colorScheme = localStorage.getItem(KEY) ?? "";
}

export function toggleTheme() {
  const next = currentTheme() === "dark" ? "light" : "dark";
  if (next === systemTheme()) localStorage.removeItem(KEY);
  else localStorage.setItem(KEY, next);
  applyTheme();
}

// Another tab has changed it.
addEventListener("storage", applyTheme);
