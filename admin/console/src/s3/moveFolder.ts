// Moves a folder with about one request for each object. It makes the checks of `moveObject`, but for a batch at a time: one
// listing shows that the originals are unchanged, another that the copies exist, and each deletion has its ETag as a condition.

import { ApiError, hasStatus } from "../api/error";
import type { Task } from "../tasks/Task";
import { CHANGED, COPY_GONE, type Copy, copyStored, deletionRefusal, hasCopy, moveObject } from "./copy";
import { type Described, describeObjects } from "./list";
import { deleteObjects, headObject } from "./object";
import type { ObjectRef } from "./request";

/** A batch is stored twice until its originals are deleted. */
const BATCH_OBJECTS_MAX = 100;
const BATCH_BYTES_MAX = 256 * 1024 ** 2;
/** Fewer objects do not repay the listings. */
const BATCH_OBJECTS_MIN = 3;
/** How far to look for one original, past keys that were written since. */
const NEIGHBOURS_MAX = 10;

interface Original extends Described {
  /** The key that was listed before it. */
  after?: string;
  move: Copy;
}

interface Copied extends Original {
  copyEtag: string;
  copiedMs: number;
}

/** The keys of `folder` are prefixes. */
export async function moveFolder(folder: Copy, task: Task) {
  const { source, destination } = folder;
  const mayListCopies = Boolean(await task.send(() => listIfAllowed(destination, undefined, 1)));
  let after: string | undefined;
  for (let hasMore = true; hasMore;) {
    task.signal.throwIfAborted();
    const page = await task.send(() => listOriginals(source, after, BATCH_OBJECTS_MAX));
    const originals = page.objects.map((object, index) => ({
      ...object,
      after: page.objects[index - 1]?.key ?? after,
      move: {
        ...folder,
        source: { ...source, key: object.key },
        destination: { ...destination, key: newKey(folder, object.key) },
      },
    }));
    const singles: Original[] = [];
    for (const batch of splitBySize(originals)) {
      const isWorthwhile = mayListCopies && batch.length >= BATCH_OBJECTS_MIN;
      singles.push(...(isWorthwhile ? await moveBatch(folder, batch, task) : batch));
    }
    await task.forEach([singles], ({ move }) => moveObject(move, task));
    after = originals.at(-1)?.key;
    hasMore = page.hasMore;
  }
}

const newKey = ({ source, destination }: Copy, key: string) => destination.key + key.slice(source.key.length);

const listOriginals = ({ bucket, key }: ObjectRef, after: string | undefined, count: number) =>
  describeObjects(bucket, { prefix: key, "start-after": after, "max-keys": String(count), metadata: "true" });

const listIfAllowed = ({ bucket, key }: ObjectRef, after: string | undefined, count: number) =>
  describeObjects(bucket, { prefix: key, "start-after": after, "max-keys": String(count) }).catch((error) =>
    hasStatus(error, 400, 403) ? undefined : Promise.reject(error),
  );

function* splitBySize(originals: Original[]) {
  let [batch, bytes]: [Original[], number] = [[], 0];
  for (const original of originals) {
    if (bytes + original.size > BATCH_BYTES_MAX) {
      yield batch;
      [batch, bytes] = [[], 0];
    }
    batch.push(original);
    bytes += original.size;
  }
  yield batch;
}

/** Returns the objects that have to move one by one. */
async function moveBatch(folder: Copy, batch: Original[], task: Task) {
  const singles: Original[] = [];
  const copied: Copied[] = [];
  try {
    await task.attempt(batch, async (original) => {
      if (!original.headers) return singles.push(original);
      try {
        const { copyEtag } = await copyStored(original.move, original.headers, task);
        copied.push({ ...original, copyEtag, copiedMs: Date.now() });
      } catch (error) {
        // There may be room once the batch's originals are gone.
        if (!(error instanceof ApiError && error.code === "QuotaExceeded")) throw error;
        singles.push(original);
      }
    });
  } finally {
    // A move that is stopped leaves no object in both places.
    if (copied.length > 0) await finishBatch(folder, batch, copied, task);
  }
  return singles;
}

async function finishBatch(folder: Copy, batch: Original[], copied: Copied[], task: Task) {
  const after = batch[0]?.after;
  async function finish(objects: Copied[], deleteOrRefuse: () => Promise<Verdicts>) {
    // Hours can pass before a new session, so the checks are repeated with the deletion.
    const verdicts = await task.send(deleteOrRefuse).catch((error): Verdicts => {
      const refusal = deletionRefusal(error);
      return new Map(objects.map(({ key }) => [key, refusal]));
    });
    for (const [key, refusal] of verdicts) {
      if (refusal) task.fail(key, new Error(refusal));
      else task.advance({ objects: 1 });
    }
    return objects.filter(({ key }) => !verdicts.has(key));
  }

  const unseen = await finish(copied, async () => {
    const originals = await listOriginals(folder.source, after, batch.length);
    const copies = await listIfAllowed(folder.destination, after && newKey(folder, after), 1000);
    const fingerprints = new Map(originals.objects.map(({ key, fingerprint }) => [key, fingerprint]));
    const etags = new Map(copies?.objects.map(({ key, etag }) => [key, etag]));
    const isConfirmed = ({ key, fingerprint, move, copyEtag }: Copied) =>
      fingerprints.get(key) === fingerprint && etags.get(move.destination.key) === copyEtag;
    return deleteOriginals(folder, copied.filter(isConfirmed));
  });

  // These have changed, or other objects have pushed them out of a listing.
  for (const object of unseen)
    await finish([object], async () => {
      const { objects } = await listOriginals(folder.source, object.after, NEIGHBOURS_MAX);
      const current = objects.find(({ key }) => key === object.key);
      if (!current && !(await headObject(object.move.source))) return new Map([[object.key, undefined]]);
      if (current?.fingerprint !== object.fingerprint) return new Map([[object.key, CHANGED]]);
      if (!(await hasCopy(object.move.destination, object))) return new Map([[object.key, COPY_GONE]]);
      return deleteOriginals(folder, [object]);
    });
}

/** By key: why the original stays, or `undefined` if it is gone. */
type Verdicts = Map<string, string | undefined>;

async function deleteOriginals({ source }: Copy, objects: Copied[]): Promise<Verdicts> {
  const deletions = objects.map(({ key, etag }) => ({ key, ifMatch: etag }));
  const outcomes = deletions.length > 0 ? await deleteObjects(source.bucket, deletions) : [];
  return new Map(outcomes.map(({ object, error }) => [object.key, error && deletionRefusal(error)]));
}
