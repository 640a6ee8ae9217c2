import { createStore } from "../lib/store";

const current = createStore("");
let timer: number | undefined;
let warning = "";

/** A warning stays for its time, so that the success of its own request does not replace it. */
export function toast(message: string, isWarning = false) {
  if (isWarning) warning = message;
  else if (warning && current.get() === warning) return;
  current.set(message);
  clearTimeout(timer);
  timer = window.setTimeout(() => current.set(""), 2500 + 60 * message.length);
}

export function ToastHost() {
  const message = current.useValue();
  return (
    <div className="toast" role="status" data-react-aria-top-layer>
      {message && <p>{message}</p>}
    </div>
  );
}
