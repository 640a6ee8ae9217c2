import { once } from "node:events";
import { existsSync, readFileSync } from "node:fs";
import { createServer, request } from "node:http";
import type { AddressInfo } from "node:net";
import { extname, join } from "node:path";

const PREFIX = "/tools/storage";

/** A reverse proxy that serves `target` under a path, with another Host and without WebSockets. */
export async function startProxy(target: string) {
  const server = createServer((incoming, outgoing) => {
    if (!incoming.url?.startsWith(`${PREFIX}/`)) return void outgoing.writeHead(404).end();
    const local = localFile(incoming.url.slice(PREFIX.length));
    if (local) return void outgoing.writeHead(200, { "content-type": local.type }).end(local.body);
    const headers = { ...incoming.headers, host: new URL(target).host };
    const upstream = request(
      target,
      { path: incoming.url.slice(PREFIX.length), method: incoming.method, headers, agent: false },
      (reply) => reply.pipe(outgoing.writeHead(reply.statusCode ?? 502, reply.headers)),
    );
    upstream.on("error", () => outgoing.destroy());
    outgoing.on("close", () => upstream.destroy());
    incoming.pipe(upstream);
  });
  await once(server.listen(0, "127.0.0.1").unref(), "listening");
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}${PREFIX}`;
}

const TYPES: Record<string, string> = {
  ".html": "text/html",
  ".js": "text/javascript",
  ".css": "text/css",
  ".svg": "image/svg+xml",
};

/** With CONSOLE_DIST, the console comes from that folder, so that a change needs no new server. */
function localFile(url: string) {
  const folder = process.env.CONSOLE_DIST;
  const [, name] = /^\/console\/(.*)/.exec(new URL(url, "http://proxy").pathname) ?? [];
  if (!folder || name === undefined) return undefined;
  const path = join(folder, name || "index.html");
  return existsSync(path) && { type: TYPES[extname(path)] ?? "application/octet-stream", body: readFileSync(path) };
}
