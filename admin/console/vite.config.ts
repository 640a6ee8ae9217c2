import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { gzipSync } from "node:zlib";
import locales from "@react-aria/optimize-locales-plugin";
import { defineConfig, type Plugin } from "vite";

/** Writes NAME.gz beside scripts and styles, so that the server needs no compressor. */
const precompress: Plugin = {
  name: "precompress",
  writeBundle({ dir }) {
    for (const name of readdirSync(`${dir}/assets`).filter((name) => /\.(js|css)$/.test(name))) {
      const path = `${dir}/assets/${name}`;
      writeFileSync(`${path}.gz`, gzipSync(readFileSync(path), { level: 9 }));
    }
  },
};

/** PDF.js loads its image decoders by name from one folder. Browsers keep assets, so that folder names the version. */
const pdfDecoders: Plugin = {
  name: "pdf-decoders",
  generateBundle() {
    const folder = "node_modules/pdfjs-dist";
    const { version } = JSON.parse(readFileSync(`${folder}/package.json`, "utf8"));
    for (const name of readdirSync(`${folder}/wasm`).filter((name) => /_nowasm_|^LICENSE.*(JBIG2|OPENJPEG)/.test(name)))
      this.emitFile({
        type: "asset",
        fileName: `assets/pdf-${version}/${name}`,
        source: readFileSync(`${folder}/wasm/${name}`),
      });
  },
};

export default defineConfig({
  // A proxy may serve the console under any path.
  base: "./",
  plugins: [{ ...locales.vite({ locales: ["en-US"] }), enforce: "pre" }, pdfDecoders, precompress],
  worker: { format: "es" },
  build: {
    assetsInlineLimit: 0,
    // "use client" in libraries means nothing without server rendering.
    rolldownOptions: { onLog: (level, log, print) => log.code !== "MODULE_LEVEL_DIRECTIVE" && print(level, log) },
    chunkSizeWarningLimit: 800,
    license: { fileName: "licenses.txt" },
  },
  server: { proxy: { "/admin/": { target: "http://127.0.0.1:9001" } } },
});
