// A hub of models on loopback, for the nodes that are started after it.

import { createHash } from "node:crypto";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer } from "node:http";

export const TINY = readFileSync(
  new URL("../../runtime/engine/models/model/builtin.gguf", import.meta.url),
);
export const sha256 = (bytes) => createHash("sha256").update(bytes).digest("hex");

// Repositories are `{ files, ...fields of the search }`. A file is its bytes, or else only a size.
// `hub.hold()` stops downloads in their middle until the function that it returns is called.
export async function startHub(repositories) {
  const hub = { searches: [], held: null };
  hub.hold = () => {
    let release;
    hub.held = new Promise((resolve) => (release = resolve));
    return release;
  };
  const listed = ([path, file]) => {
    const isReal = Buffer.isBuffer(file);
    const lfs = { oid: sha256(isReal ? file : path) };
    return { type: "file", path, size: isReal ? file.length : file, lfs };
  };
  const server = createServer(async ({ url }, response) => {
    const { pathname, searchParams } = new URL(url, "http://hub");
    if (pathname === "/api/models") {
      const words = searchParams.get("search");
      hub.searches.push(words);
      const found = Object.entries(repositories)
        .filter(([id]) => id.toLowerCase().includes(words.toLowerCase()))
        .map(([id, about]) => ({ ...about, id, files: undefined }));
      return response.end(JSON.stringify(found));
    }
    const id = Object.keys(repositories).find((it) => `${pathname}/`.includes(`/${it}/`));
    if (!id) return response.writeHead(404).end();
    const { files } = repositories[id];
    if (pathname.startsWith("/api/")) {
      return response.end(JSON.stringify(Object.entries(files).map(listed)));
    }
    const file = files[pathname.split("/").at(-1)];
    if (!Buffer.isBuffer(file)) return response.writeHead(404).end();
    const half = Math.floor(file.length / 2);
    response.writeHead(200, { "content-length": file.length }).write(file.subarray(0, half));
    await hub.held;
    response.end(file.subarray(half));
  }).unref();
  await once(server.listen(0, "127.0.0.1"), "listening");
  process.env.HF_ENDPOINT = `http://127.0.0.1:${server.address().port}`;
  return hub;
}
