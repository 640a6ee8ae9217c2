const { dataset } = document.documentElement;

export function restoreTheme() {
  // Where cookies are blocked, touching the storage throws.
  if (navigator.cookieEnabled) dataset.theme = localStorage.getItem("theme") ?? "";
}

/** Switches between the system's theme and the other one. */
export function toggleTheme() {
  const other = matchMedia("(prefers-color-scheme: dark)").matches ? "light" : "dark";
  dataset.theme = dataset.theme === other ? "" : other;
  localStorage.setItem("theme", dataset.theme);
}
