// A long action on many objects. It goes on past objects that fail, and remembers why they did.

import { ApiError, asError, hasStatus } from "../api/error";
import type { Send } from "../session/resume";

/** With uploads, this stays within a browser's six connections. */
const OBJECTS_AT_ONCE = 3;
const FAILURES_KEPT_MAX = 1000;

/** What requests need to be cancelled, and to outlive a session. */
export interface Context {
  signal: AbortSignal;
  send: Send;
}

export interface Amount {
  objects: number;
  bytes: number;
}

export interface Plan {
  /** Such as "Moving" and "Moved". */
  verbs: [doing: string, done: string];
  /** Such as a folder's name. */
  subject: string;
  /** Unknown if there was too much to count. */
  total?: Amount;
  /** What to add if it ends early. */
  ifUnfinished?: string;
  run(task: Task): Promise<void>;
}

export class Task implements Context {
  private static lastId = 0;
  readonly id = ++Task.lastId;
  /** `incomplete`: some objects failed, or `error` ended it early. */
  state: "running" | "stopping" | "done" | "stopped" | "incomplete" = "running";
  readonly done: Amount = { objects: 0, bytes: 0 };
  failed = 0;
  readonly failures: { key: string; error: Error }[] = [];
  error?: Error;
  readonly send: Send;
  readonly finished: Promise<void>;
  private readonly controller = new AbortController();
  readonly signal = this.controller.signal;

  constructor(
    readonly plan: Plan,
    sender: (signal: AbortSignal) => Send,
    private readonly onChange: () => void,
  ) {
    this.send = sender(this.signal);
    this.finished = this.run();
  }

  get isActive() {
    return this.state === "running" || this.state === "stopping";
  }

  stop() {
    if (this.state === "running") {
      this.state = "stopping";
      this.controller.abort();
      this.onChange();
    }
    return this.finished;
  }

  advance({ objects = 0, bytes = 0 }: Partial<Amount>) {
    this.done.objects += objects;
    this.done.bytes += bytes;
    this.onChange();
  }

  /** Records why one object failed. It throws if the others would fail too. */
  fail(key: string, cause: unknown) {
    if (this.signal.aborted && cause === this.signal.reason) throw cause;
    const error = asError(cause);
    this.failed++;
    if (this.failures.length < FAILURES_KEPT_MAX) this.failures.push({ key, error });
    this.onChange();
    if (hasStatus(error, 0) || (error instanceof ApiError && error.code === "NoSuchBucket")) throw error;
  }

  /** Acts on each object, and counts it as done or failed. */
  async forEach<T extends { key: string }>(batches: AsyncIterable<T[]> | T[][], act: (item: T) => Promise<unknown>) {
    for await (const batch of batches)
      await this.attempt(batch, async (item) => {
        await act(item);
        this.advance({ objects: 1 });
      });
  }

  /** Acts on a few objects at a time, and records the failures. When it stops, it waits for those that have begun. */
  async attempt<T extends { key: string }>(batch: T[], act: (item: T) => Promise<unknown>) {
    const waiting = [...batch];
    const errors: unknown[] = [];
    const work = async () => {
      for (let item = waiting.shift(); item && errors.length === 0; item = waiting.shift()) {
        this.signal.throwIfAborted();
        try {
          await act(item);
        } catch (error) {
          this.fail(item.key, error);
        }
      }
    };
    await Promise.all(Array.from({ length: OBJECTS_AT_ONCE }, () => work().catch((error) => errors.push(error))));
    if (errors.length > 0) throw errors[0];
  }

  private async run() {
    try {
      await this.plan.run(this);
      this.state = this.failed > 0 ? "incomplete" : "done";
    } catch (error) {
      this.state = this.signal.aborted ? "stopped" : "incomplete";
      if (error !== this.signal.reason) this.error = asError(error);
    }
    this.onChange();
  }
}
