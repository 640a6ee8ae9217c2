import { createStore } from "../lib/store";

const current = createStore("");
let timer: number | undefined;

export function toast(message: string) {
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
