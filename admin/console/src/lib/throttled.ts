/** Calls `action` soon, and once for any number of calls until then. Progress changes too often to draw each step. */
export function throttled(action: () => void) {
  let isDue = false;
  return () => {
    if (isDue) return;
    isDue = true;
    setTimeout(() => {
      isDue = false;
      action();
    }, 150);
  };
}
