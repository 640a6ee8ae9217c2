import { once } from "node:events";
import { createServer, request } from "node:http";
import type { AddressInfo } from "node:net";

const PREFIX = "/tools/storage";

/** A reverse proxy that serves `target` under a path, with another Host and without WebSockets. */
export async function startProxy(target: string) {
  const server = createServer((incoming, outgoing) => {
    if (!incoming.url?.startsWith(`${PREFIX}/`)) return void outgoing.writeHead(404).end();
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
