// The uploads of this tab. They continue while the user moves between views, and wait while nobody is signed in.

import { cache } from "../api/cache";
import { createStore } from "../lib/store";
import { throttled } from "../lib/throttled";
import { versioning } from "../s3/settings";
import { asCurrentIdentity } from "../session/session";
import { headersOf, optionsOf } from "./options";
import { Upload } from "./Upload";

/** With two parts each, this leaves two of a browser's six connections for the views. */
const FILES_AT_ONCE = 2;

export interface PickedFile {
  path: string;
  file: File;
}

const snapshot = createStore<Upload[]>([]);
const waiting = new Set<Upload>();
let uploads: Upload[] = [];
let workers = 0;
const publish = throttled(() => snapshot.set([...uploads]));

export const useUploads = snapshot.useValue;

export async function enqueue(bucket: string, prefix: string, files: PickedFile[]) {
  const sender = asCurrentIdentity();
  // Replacing loses nothing only if versioning is known to be on.
  const mayReplace = (await versioning.get(bucket).catch(() => "")) === "Enabled";
  const added = files.map(
    ({ path, file }) => new Upload({ bucket, key: prefix + path }, file, mayReplace, sender, publish),
  );
  uploads = uploads.concat(added);
  start(added);
}

/** Starts uploads, or tries them again, with the options that are chosen now. One whose name was taken replaces the object. */
export function start(chosen: Upload[]) {
  for (const upload of chosen) {
    if (["sending", "committing", "done"].includes(upload.state)) continue;
    upload.mayReplace ||= upload.state === "exists";
    upload.options = headersOf(optionsOf(upload.object.bucket));
    upload.state = "waiting";
    waiting.add(upload);
  }
  while (workers < FILES_AT_ONCE && waiting.size > 0) void work();
  publish();
}

export const cancelUploads = () => Promise.all(uploads.map((upload) => upload.cancel()));

export async function clearUploads() {
  const cancelled = cancelUploads();
  uploads = [];
  snapshot.set([]);
  await cancelled;
}

/** Keeps whatever still needs the user. */
export function forgetIfAllDone() {
  if (uploads.every(({ state }) => state === "done")) void clearUploads();
}

async function work() {
  workers++;
  for (const upload of waiting) {
    waiting.delete(upload);
    if (upload.state === "waiting") await upload.run();
  }
  workers--;
  // A first load that is under way may have missed the upload, and invalidating alone would not restart it.
  await cache.cancelQueries({ queryKey: ["folder"] });
  await cache.invalidateQueries({ queryKey: ["folder"] });
}
