// An object never becomes a document here. Media elements run no script, even for SVG. A PDF is drawn as pixels, and all
// else is shown as text.

import { useQuery } from "@tanstack/react-query";
import { EyeOff } from "lucide-react";
import { lazy, Suspense, useCallback, useState } from "react";
import { bytes } from "../lib/format";
import { type HeaderMap, type ObjectRef, s3, s3Url } from "../s3/request";
import { Empty, Loaded, Loading } from "../ui/states";

const TEXT_BYTES_MAX = 128 * 1024;
const FILE_BYTES_MAX = 32 * 1024 ** 2;

const PdfPreview = lazy(() => import("./PdfPreview"));

const NO_PREVIEW = (
  <Empty icon={EyeOff} title="No preview">
    Download this object to open it.
  </Empty>
);

export function Preview({ object, headers }: { object: ObjectRef; headers: HeaderMap }) {
  const [hasFailed, setFailed] = useState(false);
  const onError = useCallback(() => setFailed(true), []);
  const size = Number(headers["content-length"]);
  const type = headers["content-type"] ?? "";
  if (size === 0) return <p className="muted">This object is empty.</p>;
  if (hasFailed) return NO_PREVIEW;

  // Browsers reuse an image with the same address, so the address changes with the content.
  const src = s3Url(object, { "response-cache-control": `no-store, etag=${headers.etag}` });
  const media = { className: "preview", src, onError };
  if (type.startsWith("image/") || /\.(png|jpe?g|gif|webp|avif)$/i.test(object.key))
    return size > FILE_BYTES_MAX ? NO_PREVIEW : <img {...media} alt={object.key} />;
  if (type.startsWith("video/")) return <video {...media} controls preload="metadata" />;
  if (type.startsWith("audio/")) return <audio {...media} controls preload="metadata" />;
  // A browser cannot decompress a range, and a small body may decompress to any size.
  if (headers["content-encoding"]) return NO_PREVIEW;
  if (type.startsWith("application/pdf") || /\.pdf$/i.test(object.key))
    return size > FILE_BYTES_MAX ? (
      NO_PREVIEW
    ) : (
      <Suspense fallback={<Loading />}>
        <PdfPreview object={object} etag={headers.etag} onError={onError} />
      </Suspense>
    );
  return <TextPreview object={object} size={size} etag={headers.etag} />;
}

function TextPreview({ object, size, etag }: { object: ObjectRef; size: number; etag?: string }) {
  const content = useQuery({
    queryKey: ["preview", object, etag],
    queryFn: ({ signal }) =>
      s3("GET", "GetObject", object, { headers: { range: `bytes=0-${TEXT_BYTES_MAX - 1}` }, signal }),
  });
  return (
    <Loaded query={content}>
      {({ body }) =>
        body.includes("\0") ? (
          NO_PREVIEW
        ) : (
          <>
            <textarea className="preview" aria-label="Content" readOnly value={body} />
            {size > TEXT_BYTES_MAX && (
              <small>
                The first {bytes(TEXT_BYTES_MAX)} of {bytes(size)}.
              </small>
            )}
          </>
        )
      }
    </Loaded>
  );
}
