// Streams objects into a zip archive, one at a time and without compression.

import { bytes } from "../lib/format";
import type { Entry } from "../s3/list";
import { openObject } from "../s3/object";
import type { Task } from "../tasks/Task";
import { saveAs } from "./download";
import { zipNamer } from "./zipNames";

export const BUFFERED_BYTES_MAX = 1024 ** 3;

declare global {
  /** Only some browsers have it, and only with HTTPS or on this machine. */
  var showSaveFilePicker: ((options: { suggestedName: string }) => Promise<FileSystemFileHandle>) | undefined;
}

export const canStreamToDisk = () => Boolean(globalThis.showSaveFilePicker);

/** Where the archive goes, or `null` if the user chose no file. Nothing is saved unless the stream closes. */
export async function chooseFile(name: string): Promise<WritableStream | null> {
  if (!globalThis.showSaveFilePicker) return bufferedDownload(name);
  try {
    return await (await globalThis.showSaveFilePicker({ suggestedName: name })).createWritable();
  } catch (error) {
    if (error instanceof DOMException && error.name === "AbortError") return null;
    throw error;
  }
}

function bufferedDownload(name: string) {
  const pieces: Blob[] = [];
  let size = 0;
  return new WritableStream<Uint8Array<ArrayBuffer>>({
    write(chunk) {
      size += chunk.length;
      if (size > BUFFERED_BYTES_MAX)
        throw new Error(`This browser cannot save a file of more than ${bytes(BUFFERED_BYTES_MAX)}.`);
      pieces.push(new Blob([chunk]));
    },
    close() {
      const url = URL.createObjectURL(new Blob(pieces.splice(0), { type: "application/octet-stream" }));
      saveAs(url, name);
      // The browser does not say when it has read the address.
      setTimeout(() => URL.revokeObjectURL(url), 60_000);
    },
  });
}

/** Leaves out objects that cannot be opened. One that breaks off ends the task, so no entry is ever short. */
export async function writeZip(
  task: Task,
  file: WritableStream,
  { bucket, prefix, batches }: { bucket: string; prefix: string; batches: AsyncIterable<Entry[]> },
) {
  const nameOf = zipNamer();
  async function* files() {
    for await (const batch of batches)
      for (const { key, size, modified } of batch) {
        const entry = { name: nameOf(key.slice(prefix.length)), lastModified: new Date(modified) };
        if (entry.name.endsWith("/") && size === 0) {
          yield entry;
        } else {
          const body = await task
            .send(() => openObject({ bucket, key }, task.signal))
            .catch((error) => task.fail(key, error));
          if (!body) continue;
          // A key can end in a slash and still have content.
          const name = entry.name.endsWith("/") ? nameOf(`${key.slice(prefix.length)}_`) : entry.name;
          yield { ...entry, name, input: counted(task, key, body) };
        }
        task.advance({ objects: 1 });
      }
  }
  const { makeZip } = await import("client-zip");
  await makeZip(files()).pipeTo(file, { signal: task.signal });
}

async function* counted(task: Task, key: string, body: ReadableStream<Uint8Array>) {
  const reader = body.getReader();
  try {
    for (let chunk = await reader.read(); !chunk.done; chunk = await reader.read()) {
      task.advance({ bytes: chunk.value.length });
      yield chunk.value;
    }
  } catch (cause) {
    task.signal.throwIfAborted();
    throw new Error(`The download of “${key}” broke off.`, { cause });
  }
}
