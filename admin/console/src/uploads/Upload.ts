import { asError, hasStatus, messageOf } from "../api/error";
import { sum } from "../lib/format";
import { abortUpload, completeUpload, createUpload, partRanges } from "../s3/multipart";
import { headObject } from "../s3/object";
import { type HeaderMap, type ObjectRef, s3 } from "../s3/request";
import type { Send } from "../session/resume";

const PART_BYTES = 8 * 1024 ** 2;
const PARTS_AT_ONCE = 2;

/** One file on its way into a bucket. After a failure, `run` sends only the parts that are missing. */
export class Upload {
  private static lastId = 0;
  readonly id = ++Upload.lastId;
  /** `committing`: the server has every byte, so it is too late to cancel. `exists`: the user must allow a replacement. */
  state: "waiting" | "sending" | "committing" | "done" | "exists" | "failed" | "cancelled" = "waiting";
  error?: Error;
  /** An attempt got no response, so an object of this name may be its own. */
  mayHaveArrived = false;
  /** The user's options, as headers. */
  options: HeaderMap = {};
  private uploadId?: string;
  /** The options with which `uploadId` began. */
  private begunWith = "";
  private etags: string[] = [];
  private progress: number[] = [];
  private controller = new AbortController();
  private running?: Promise<void>;

  constructor(
    readonly object: ObjectRef,
    readonly file: Blob,
    public mayReplace: boolean,
    private readonly sender: (signal: AbortSignal) => Send,
    private readonly onChange: () => void,
  ) {}

  get sentBytes() {
    return this.state === "done" ? this.file.size : sum(this.progress);
  }

  get isActive() {
    return this.state === "waiting" || this.state === "sending" || this.state === "committing";
  }

  private get send() {
    return this.sender(this.controller.signal);
  }

  run() {
    this.running = this.attempt();
    return this.running;
  }

  private async attempt() {
    this.controller = new AbortController();
    this.error = undefined;
    this.enter("sending");
    try {
      if (!this.mayReplace && (await this.exists())) return this.enter("exists");
      await (this.file.size > PART_BYTES ? this.sendParts() : this.sendWhole());
      this.enter("done");
    } catch (error) {
      if (this.controller.signal.aborted) return this.discard();
      if (hasStatus(error, 412)) return this.enter("exists");
      // A lifecycle rule or another client has aborted the upload.
      if (hasStatus(error, 404)) this.forgetParts();
      this.mayHaveArrived ||= hasStatus(error, 0);
      this.error = asError(error);
      this.enter("failed");
    }
  }

  async cancel() {
    if (this.state === "done" || this.state === "committing") return;
    const isSending = this.state === "sending";
    this.controller.abort();
    await (isSending ? this.running : this.discard());
  }

  /** Saves sending a file in vain. `If-None-Match` is what protects the object, also from those who may not read it. */
  private async exists() {
    return (await this.send(() => headObject(this.object)).catch(() => null)) !== null;
  }

  private get condition(): HeaderMap {
    return this.mayReplace ? {} : { "if-none-match": "*" };
  }

  private get headers(): HeaderMap {
    return { "content-type": this.file.type || "application/octet-stream", ...this.options };
  }

  private async sendWhole() {
    await this.send(() =>
      s3("PUT", "PutObject", this.object, {
        body: this.file,
        headers: { ...this.headers, ...this.condition },
        signal: this.controller.signal,
        onProgress: (bytes) => {
          this.progress = [bytes];
          this.enter(bytes === this.file.size ? "committing" : "sending");
        },
      }),
    );
  }

  private async sendParts() {
    // Parts keep the options with which their upload began.
    if (this.begunWith !== JSON.stringify(this.options)) await this.abortParts();
    this.begunWith = JSON.stringify(this.options);
    const uploadId = this.uploadId ?? (await this.send(() => createUpload(this.object, this.headers)));
    this.uploadId = uploadId;
    const missing = [...partRanges(this.file.size, PART_BYTES).entries()].filter(([index]) => !this.etags[index]);
    const errors: unknown[] = [];
    const work = async () => {
      for (let part = missing.shift(); part && errors.length === 0; part = missing.shift()) {
        const [index, range] = part;
        await this.sendPart(index, this.file.slice(...range)).catch((error) => errors.push(error));
      }
    };
    await Promise.all(Array.from({ length: PARTS_AT_ONCE }, work));
    if (errors.length > 0) throw errors[0];
    this.controller.signal.throwIfAborted();
    this.enter("committing");
    await this.send(() => completeUpload(this.object, uploadId, this.etags, this.condition));
  }

  private async sendPart(index: number, body: Blob) {
    const { headers } = await this.send(() =>
      s3("PUT", "PutObject", this.object, {
        query: { uploadId: this.uploadId, partNumber: String(index + 1) },
        body,
        signal: this.controller.signal,
        onProgress: (bytes) => {
          this.progress[index] = bytes;
          this.onChange();
        },
      }),
    );
    this.etags[index] = headers.etag ?? "";
  }

  private async discard() {
    const aborted = this.abortParts();
    this.error = undefined;
    this.enter("cancelled");
    try {
      await aborted;
    } catch (error) {
      this.error = new Error(`The parts that were sent still take up space. ${messageOf(error)}`);
      this.onChange();
    }
  }

  private async abortParts() {
    const { uploadId } = this;
    this.forgetParts();
    if (uploadId) await this.send(() => abortUpload(this.object, uploadId));
  }

  private forgetParts() {
    this.uploadId = undefined;
    this.etags = [];
    this.progress = [];
  }

  private enter(state: Upload["state"]) {
    this.state = state;
    this.onChange();
  }
}
