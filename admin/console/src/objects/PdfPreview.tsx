// Draws a PDF's pages as pixels. A worker parses the file. Its scripts, links and forms never reach the page.

import { useQuery } from "@tanstack/react-query";
import { GlobalWorkerOptions, getDocument, type PDFDocumentProxy, version } from "pdfjs-dist/legacy/build/pdf.mjs";
import workerUrl from "pdfjs-dist/legacy/build/pdf.worker.mjs?worker&url";
import { useEffect, useRef, useState } from "react";
import { openObject } from "../s3/object";
import type { ObjectRef } from "../s3/request";
import { Loaded, Loading } from "../ui/states";
import { Pager } from "../ui/Table";

/** The longer side of a page, whatever size the file claims. */
const PAGE_PIXELS = 1600;
const IMAGE_PIXELS_MAX = 100_000_000;

GlobalWorkerOptions.workerSrc = workerUrl;

interface Props {
  object: ObjectRef;
  etag?: string;
  onError: () => void;
}

export default function PdfPreview({ object, etag, onError }: Props) {
  const content = useQuery({
    queryKey: ["pdf", object, etag],
    staleTime: "static",
    gcTime: 0,
    queryFn: async ({ signal }) => new Response(await openObject(object, signal)).arrayBuffer(),
  });
  return <Loaded query={content}>{(bytes) => <PdfFile bytes={bytes} onError={onError} />}</Loaded>;
}

function PdfFile({ bytes, onError }: { bytes: ArrayBuffer; onError: () => void }) {
  const [file, setFile] = useState<PDFDocumentProxy>();
  const [number, setNumber] = useState(1);
  useEffect(() => {
    const loading = getDocument({
      // The worker takes the buffer away.
      data: bytes.slice(0),
      maxImageSize: IMAGE_PIXELS_MAX,
      disableWorkerRendering: true,
      // The content security policy forbids WebAssembly. The build puts the same decoders here as scripts.
      useWasm: false,
      wasmUrl: new URL(`assets/pdf-${version}/`, location.href).href,
    });
    loading.promise.then(setFile, () => loading.destroyed || onError());
    return () => void loading.destroy();
  }, [bytes, onError]);
  if (!file) return <Loading />;
  return (
    <>
      <div className="row spread">
        <small role="status">
          Page {number} of {file.numPages}
        </small>
        <Pager
          onPrevious={number > 1 && (() => setNumber(number - 1))}
          onNext={number < file.numPages && (() => setNumber(number + 1))}
        />
      </div>
      <PdfPage key={number} file={file} number={number} onError={onError} />
    </>
  );
}

function PdfPage({ file, number, onError }: { file: PDFDocumentProxy; number: number; onError: () => void }) {
  const element = useRef<HTMLCanvasElement>(null);
  const [isDrawn, setDrawn] = useState(false);
  useEffect(() => {
    async function draw() {
      const page = await file.getPage(number);
      const canvas = element.current;
      if (!canvas) return;
      const { width, height } = page.getViewport({ scale: 1 });
      const viewport = page.getViewport({ scale: PAGE_PIXELS / Math.max(width, height) });
      Object.assign(canvas, { width: viewport.width, height: viewport.height });
      await page.render({ canvas, viewport }).promise;
      page.cleanup();
      setDrawn(true);
    }
    // Leaving the view ends the worker, which fails what it was drawing.
    draw().catch(() => element.current && onError());
  }, [file, number, onError]);
  return <canvas ref={element} className="preview" role="img" aria-label={`Page ${number}`} aria-busy={!isDrawn} />;
}
