// A relay of Nostr from npm, for tools/natlab/stun.py. It prints its address when it is ready.
//
// relay.mjs FOLDER IP CERTIFICATE: the packages are in the folder, and it writes the certificate.

import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { createServer } from "node:https";
import { createRequire } from "node:module";

const [folder, ip, cert] = process.argv.slice(2);
const require = createRequire(`${folder}/`);
const { EventRepository } = require("@nostr-relay/common");
const { NostrRelay } = require("@nostr-relay/core");
const { WebSocketServer } = require("ws");

const key = `${cert}.key`;
const name = ["-subj", `/CN=${ip}`, "-addext", `subjectAltName=IP:${ip}`];
const kind = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes", "-days", "2"];
const constraints = ["-addext", "basicConstraints=critical,CA:FALSE"];
const request = ["req", "-x509", ...kind, ...name, ...constraints, "-keyout", key, "-out", cert];
execFileSync("openssl", request, { stdio: "ignore" });

class Nothing extends EventRepository {
  isSearchSupported = () => false;
  upsert = () => ({ isDuplicate: false });
  find = () => [];
  destroy = async () => {};
}

const server = createServer({ key: readFileSync(key), cert: readFileSync(cert) });
const relay = new NostrRelay(new Nothing());
new WebSocketServer({ server }).on("connection", (socket) => {
  relay.handleConnection(socket);
  socket.on("message", (data) => relay.handleMessage(socket, JSON.parse(data.toString())));
  socket.on("close", () => relay.handleDisconnect(socket));
});
server.listen(443, ip, () => console.log(`wss://${ip}`));
