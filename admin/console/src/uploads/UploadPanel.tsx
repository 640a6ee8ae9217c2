import { ChevronDown, ChevronUp, X } from "lucide-react";
import { useEffect, useState } from "react";
import { hasStatus } from "../api/error";
import { bytes, count, number, sum } from "../lib/format";
import { onNavigation } from "../lib/route";
import { Button, IconButton } from "../ui/Button";
import { Failure } from "../ui/states";
import { Bar } from "../ui/status";
import { cancelUploads, clearUploads, forgetIfAllDone, start, useUploads } from "./queue";
import type { Upload } from "./Upload";
import { editUploadOptions } from "./UploadOptions";

const ROWS_MAX = 30;

export function UploadPanel() {
  const uploads = useUploads();
  const [isExpanded, setExpanded] = useState(true);
  const isActive = uploads.some((upload) => upload.isActive);
  useEffect(() => onNavigation(forgetIfAllDone), []);
  if (uploads.length === 0) return null;

  const unfinished = uploads.filter(({ state }) => state !== "done");
  const failed = uploads.filter(({ state }) => state === "failed");
  const denied = failed.find(({ error }) => hasStatus(error, 400, 403));
  const existing = uploads.filter(({ state }) => state === "exists");
  const sent = sum(uploads.map((upload) => upload.sentBytes));
  const total = sum(uploads.map((upload) => upload.file.size));
  return (
    <section className="card uploads stack tight" aria-label="Uploads">
      <div className="row nowrap">
        <strong className="grow" role="status">
          {number(uploads.length - unfinished.length)} of {count(uploads.length, "file")} uploaded
        </strong>
        {unfinished.length > 0 && (
          <IconButton
            icon={isExpanded ? ChevronDown : ChevronUp}
            label={isExpanded ? "Hide files" : "Show files"}
            onPress={() => setExpanded(!isExpanded)}
          />
        )}
        {isActive ? (
          <Button onPress={cancelUploads}>Cancel all</Button>
        ) : (
          <IconButton icon={X} label="Close uploads" onPress={clearUploads} />
        )}
      </div>
      <Bar label="Bytes sent" value={sent} total={total} tone={failed.length > 0 ? "bad" : "accent"} />
      <small>
        {bytes(sent)} of {bytes(total)}
      </small>
      {isExpanded && (
        <ul>
          {unfinished.slice(0, ROWS_MAX).map((upload) => (
            <UploadRow key={upload.id} upload={upload} />
          ))}
        </ul>
      )}
      {denied && <Button onPress={() => editUploadOptions(denied.object.bucket)}>Change upload options</Button>}
      {failed.length > 1 && <Button onPress={() => start(failed)}>Retry {count(failed.length, "file")}</Button>}
      {existing.length > 1 && (
        <Button variant="danger" onPress={() => start(existing)}>
          Replace {count(existing.length, "object")}
        </Button>
      )}
    </section>
  );
}

function UploadRow({ upload }: { upload: Upload }) {
  const { state, object, error } = upload;
  const status = {
    waiting: "Waiting",
    sending: `${bytes(upload.sentBytes)} of ${bytes(upload.file.size)}`,
    committing: "Finishing",
    done: "Uploaded",
    exists: upload.mayHaveArrived
      ? "The earlier attempt may have arrived: this name now exists. Replacing discards the stored content."
      : "This name is taken. Replacing discards the stored content.",
    failed: "Failed",
    cancelled: "Cancelled",
  }[state];
  return (
    <li className="stack tight">
      <div className="row nowrap">
        <div className="grow">
          <bdi>{object.key}</bdi>
          <br />
          <small>{status}</small>
        </div>
        {!upload.isActive && (
          <Button onPress={() => start([upload])}>{state === "exists" ? "Replace" : "Retry"}</Button>
        )}
        {state !== "cancelled" && (
          <IconButton
            icon={X}
            label={`Cancel ${object.key}`}
            isDisabled={state === "committing"}
            onPress={() => upload.cancel()}
          />
        )}
      </div>
      {error && <Failure error={error} />}
    </li>
  );
}
