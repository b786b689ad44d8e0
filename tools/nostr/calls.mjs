// Two nodes whose addresses have both changed while they were off, and a relay of Nostr from npm
// through which they call each other.
//
// calls.mjs PROGRAMS FOLDER: see programs.mjs.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer } from "node:https";
import { children, folder, home, require, run, serve, until } from "./programs.mjs";

const { EventRepository } = require("@nostr-relay/common");
const { NostrRelay } = require("@nostr-relay/core");
const { WebSocketServer } = require("ws");

// Nodes trust the certificates that their system trusts.
const [key, cert] = ["key", "cert"].map((name) => `${folder}/calls.${name}.pem`);
const name = ["-subj", "/CN=localhost", "-addext", "subjectAltName=DNS:localhost"];
const kind = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes", "-days", "2"];
const constraints = ["-addext", "basicConstraints=critical,CA:FALSE"];
const request = ["req", "-x509", ...kind, ...name, ...constraints, "-keyout", key, "-out", cert];
execFileSync("openssl", request, { stdio: "ignore" });
process.env.SSL_CERT_FILE = cert;

// Calls are not stored.
class Nothing extends EventRepository {
  isSearchSupported = () => false;
  upsert = () => assert.fail("a call is no ephemeral event");
  find = () => [];
  destroy = async () => {};
}

// What clients have said to the relay.
const said = [];

async function startRelay() {
  const server = createServer({ key: readFileSync(key), cert: readFileSync(cert) });
  const relay = new NostrRelay(new Nothing(), { hostname: "localhost" });
  const sockets = new WebSocketServer({ server });
  sockets.on("connection", (socket) => {
    relay.handleConnection(socket);
    socket.on("message", async (data) => {
      const message = JSON.parse(data.toString());
      said.push(message);
      // Like many relays, it serves those who have logged in.
      if (message[0] !== "AUTH" && !relay.isAuthorized(socket)) {
        const why = "auth-required: log in first";
        const [kind, of] = message;
        const refusal = kind === "REQ" ? ["CLOSED", of, why] : ["OK", of.id, false, why];
        return socket.send(JSON.stringify(refusal));
      }
      await relay.handleMessage(socket, message);
    });
    socket.on("close", () => relay.handleDisconnect(socket));
  });
  server.listen(0, "127.0.0.1");
  await once(server, "listening");
  // It keeps its port while it is away: a node that starts meanwhile could be given a free one.
  let isAway = false;
  server.on("connection", (socket) => isAway && socket.destroy());
  const stop = () => {
    isAway = true;
    for (const socket of sockets.clients) socket.terminate();
  };
  return { port: server.address().port, stop, resume: () => (isAway = false) };
}

const model = ["--engine", "scripted", "--model", "scripted"];
const messages = [{ role: "user", content: "Hello" }];
const body = JSON.stringify({ model: "scripted", messages, max_tokens: 1 });

// Whether a node has the model of the other one.
async function isAnswered(api) {
  const headers = { "content-type": "application/json" };
  const answer = await fetch(`${api}/chat/completions`, { method: "POST", headers, body });
  await answer.text();
  return answer.status === 200;
}

// A member publishes its Nostr key only once it has learned the relay from the owner, and the owner
// ignores calls from a key that it has not seen. A later change in the same record shows that the
// key has arrived.
async function waitUntilCallable() {
  const logins = () => said.filter(([kind]) => kind === "AUTH").map(([, event]) => event.pubkey);
  await until(() => new Set(logins()).size === 2);
  run("mesh-node", ...home("friend"), "network", "set", "accepting", "limited");
  const peers = () => JSON.parse(run("mesh-node", ...home("owner"), "status", "--json")).peers;
  await until(() => peers()[0]?.accepting === "limited");
}

async function stopNodes() {
  for (const node of children.splice(0)) {
    node.kill("SIGTERM");
    await once(node, "exit");
  }
}

try {
  const relay = await startRelay();
  const calls = ["--relay", `wss://localhost:${relay.port}`];
  await serve("owner", [...model, ...calls]);
  const ticket = run("mesh-node", ...home("owner"), "ticket", "new");
  const api = await serve("friend", ["--join", ticket]);
  await until(() => isAnswered(api));
  await waitUntilCallable();

  // Each start takes another port.
  const startAgain = async () => {
    await serve("owner", [...model, ...calls], false);
    return serve("friend", [], false);
  };
  await stopNodes();
  said.length = 0;
  const moved = await startAgain();
  const begun = Date.now();
  await until(() => isAnswered(moved));
  const events = said.filter(([kind]) => kind === "EVENT").map(([, event]) => event);
  assert.ok(events.length > 0, "they found each other without the relay");
  assert.ok(events.every(({ kind, content }) => kind === 24623 && !content.includes("127.0.0.1")));
  console.log(`ok  two nodes that have both moved find each other (${Date.now() - begun} ms)`);

  await stopNodes();
  relay.stop();
  const apart = await startAgain();
  assert.equal(await isAnswered(apart), false);
  relay.resume();
  await until(() => isAnswered(apart));
  console.log("ok  and so they do once a relay is back that was away");
} finally {
  for (const child of children) child.kill("SIGKILL");
}
process.exit(0);
