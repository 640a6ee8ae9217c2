// The work that runs in this tab belongs to the identity that began it.

import { X } from "lucide-react";
import { useEffect, useLayoutEffect, useRef } from "react";
import { cache } from "../api/cache";
import { count } from "../lib/format";
import { createStore } from "../lib/store";
import { drafts } from "../policy/drafts";
import { identityOf, type Session } from "../session/session";
import { clearTasks, stopTasks, useTasks } from "../tasks/list";
import { IconButton } from "../ui/Button";
import { holdsUnsaved } from "../ui/Dialog";
import { clearOptions } from "../uploads/options";
import { cancelUploads, clearUploads, useUploads } from "../uploads/queue";

const dropped = createStore("");

export const cancelWork = () => Promise.all([cancelUploads(), stopTasks(), drafts.set({})]);

/** Such as "3 uploads and 1 task", or empty. */
export function useUnfinishedWork(): string {
  const uploads = useUploads().filter(({ isActive }) => isActive).length;
  const tasks = useTasks().filter(({ isActive }) => isActive).length;
  const edits = Object.values(drafts.useValue()).filter(Boolean).length;
  const counts = Object.entries({ upload: uploads, task: tasks, "unsaved edit": edits });
  return counts.flatMap(([noun, number]) => (number ? count(number, noun) : [])).join(" and ");
}

/** Asks before the tab closes on unfinished work, and drops all of it when someone else signs in. */
export function useWorkGuards(session: Session | null | undefined) {
  const unfinished = useUnfinishedWork();
  useEffect(() => {
    const warn = (event: Event) => (unfinished || holdsUnsaved()) && event.preventDefault();
    addEventListener("beforeunload", warn);
    return () => removeEventListener("beforeunload", warn);
  }, [unfinished]);

  const identity = identityOf(session);
  const owner = useRef(identity);
  // Work fails as soon as someone else signs in, which can be before the next render.
  const ownersWork = useRef(unfinished);
  useLayoutEffect(() => {
    if (!identity || identity === owner.current) {
      ownersWork.current = unfinished;
      return;
    }
    const isFirst = !owner.current;
    owner.current = identity;
    if (isFirst) return;
    dropped.set(ownersWork.current);
    void clearUploads();
    clearOptions();
    clearTasks();
    drafts.set({});
    // A sign-in in another tab leaves the answers to the previous identity here.
    void cache.resetQueries({ predicate: ({ queryKey }) => queryKey[0] !== "session" });
  }, [identity, unfinished]);
}

export function DroppedWork() {
  const work = dropped.useValue();
  return (
    work && (
      <div className="card row nowrap" role="status">
        <p className="grow">
          Someone else was signed in before, so the console cancelled their {work}. Parts that were sent may still take
          up space.
        </p>
        <IconButton icon={X} label="Close notice" onPress={() => dropped.set("")} />
      </div>
    )
  );
}
