// Lets long work outlive a session. It waits for the identity that began it, and never continues as another.

import { hasStatus } from "../api/error";

/** Sends one request, and again if the server turned it away without acting on it. */
export type Send = <T>(request: () => Promise<T>) => Promise<T>;

export interface Sessions {
  /** Who is signed in, if anyone is. */
  identity(): string | undefined;
  subscribe(listener: () => void): () => void;
  /** Asks the server, and updates `identity`. */
  hasEnded(): Promise<boolean>;
}

const SLOW_DOWN_PAUSES_MS = [250, 1000, 2000, 4000];

/** `signal` only ends the waiting, so that cancelled work can still clean up. */
export function resumable(sessions: Sessions, owner: string | undefined, signal: AbortSignal): Send {
  return async (request) => {
    const pauses = [...SLOW_DOWN_PAUSES_MS];
    for (;;) {
      while (sessions.identity() === undefined) await nextChange(sessions, signal);
      if (sessions.identity() !== owner) throw new Error("Someone else has signed in.");
      // A slow request can learn that its session ended when the next one has already begun.
      let hasLapsed = false;
      const unsubscribe = sessions.subscribe(() => {
        hasLapsed ||= sessions.identity() !== owner;
      });
      try {
        return await request();
      } catch (error) {
        // A browser reports no response if the server refuses a large body without reading it.
        if (hasStatus(error, 401, 0)) {
          if (!hasLapsed) await sessions.hasEnded();
          if (hasLapsed) continue;
        }
        // A response to HEAD has no code.
        const pause = hasStatus(error, 503) && ["SlowDown", ""].includes(error.code) && pauses.shift();
        if (!pause || signal.aborted) throw error;
        await new Promise((resolve) => setTimeout(resolve, pause));
      } finally {
        unsubscribe();
      }
    }
  };
}

async function nextChange(sessions: Sessions, signal: AbortSignal) {
  signal.throwIfAborted();
  await new Promise<void>((resolve) => {
    const wake = () => {
      unsubscribe();
      signal.removeEventListener("abort", wake);
      resolve();
    };
    const unsubscribe = sessions.subscribe(wake);
    signal.addEventListener("abort", wake);
  });
}
