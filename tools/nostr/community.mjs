// A community from the outside: a client of Nostr reads who belongs to it and what members serve,
// and changes its members. One of them is removed while a model answers it.
//
// community.mjs PROGRAMS FOLDER: the folder with mesh-node and mesh-relay, and one for their homes.

import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { children, folder, home, require, run, serve, start, until } from "./programs.mjs";

const { Relay, useWebSocketImplementation } = require("nostr-tools/relay");
const { finalizeEvent, generateSecretKey, getPublicKey, nip19, utils } = require("nostr-tools");
const WebSocket = require("ws");

const members = (...arguments_) => run("mesh-relay", "members", ...arguments_, ...home("relay"));

try {
  const options = ["serve", "--listen", "127.0.0.1:0", "--community", "friends", ...home("relay")];
  const isReady = (lines) => lines.length === 3;
  const [, address, owner] = await start("relay", "mesh-relay", options, isReady);
  const engine = ["--engine", "scripted", "--model", "scripted", "--scripted-rate", "20"];
  await serve("a", engine);
  const api = await serve("b");
  for (const name of ["a", "b"]) {
    members("add", run("mesh-node", ...home(name), "identity", "nostr"));
    const joined = run("mesh-node", ...home(name), "network", "add", address, "--json");
    const { network } = JSON.parse(joined);
    const open = ["network", "--network", network, "set", "accepting", "available"];
    run("mesh-node", ...home(name), ...open);
  }
  const secret = (name) =>
    utils.hexToBytes(readFileSync(`${folder}/${name}/identity/nostr.key`, "utf8").trim());
  const [a, b] = ["a", "b"].map(secret);
  members("add", getPublicKey(a), "--role", "admin");

  // The relay's certificate is its own; browsers take those of public authorities alone.
  const ca = readFileSync(`${folder}/relay/certificate.pem`);
  useWebSocketImplementation(
    class extends WebSocket {
      constructor(url) {
        super(url, { ca, checkServerIdentity: () => undefined });
      }
    },
  );
  const connect = async (to) => {
    const relay = await Relay.connect(to.split("#")[0]);
    while (!relay.challenge) await sleep(50);
    await relay.auth(async (event) => finalizeEvent(event, a));
    return relay;
  };
  let relay = await connect(address);
  const read = (kind) =>
    new Promise((resolve) => {
      const events = [];
      const oneose = () => resolve(events);
      relay.subscribe([{ kinds: [kind] }], { onevent: (event) => events.push(event), oneose });
    });
  const keys = async () => {
    const [list] = await read(13534);
    return list.tags.filter(([name]) => name === "member").map(([, key]) => key);
  };
  const expected = [nip19.decode(owner).data, ...[a, b].map(getPublicKey)];
  assert.deepEqual((await keys()).sort(), expected.sort());
  console.log("ok  reads the list of members");
  const deadline = Date.now() + 20_000;
  let offers = [];
  while (!offers.length && Date.now() < deadline) {
    await sleep(500);
    offers = (await read(31990)).filter((event) => event.content);
  }
  assert.equal(JSON.parse(offers[0].content).models[0].id, "scripted");
  console.log("ok  reads what members serve");

  // A node says itself where it is, and answers to its member's key.
  const told = new Promise((resolve) => {
    relay.subscribe([{ kinds: [24622], "#p": [getPublicKey(a)] }], { onevent: resolve });
  });
  const now = () => Math.floor(Date.now() / 1000);
  const readAddress = (text) => JSON.parse(Buffer.from(text, "base64url").toString());
  const at = (node) => {
    const address = JSON.stringify({ id: node, addrs: [] });
    return Buffer.from(address).toString("base64url");
  };
  const [here, there] = ["01", "03"].map((byte) => at(byte.repeat(32)));
  const own = { self_endpoint_addr: here, peer_endpoint_addr: there, attempt_id: "1" };
  const call = { kind: 24621, created_at: now(), tags: [["p", getPublicKey(b)]] };
  await until(async () => {
    const event = finalizeEvent({ ...call, content: JSON.stringify(own) }, a);
    return relay.publish(event).then(() => true, () => false);
  });
  const found = readAddress(JSON.parse((await told).content).peer_endpoint_addr);
  assert.ok(found.addrs.some((it) => it.Ip?.startsWith("127.0.0.1:")), JSON.stringify(found));
  console.log("ok  learns where a member's node is");

  const friend = getPublicKey(generateSecretKey());
  const request = { kind: 9030, created_at: Math.floor(Date.now() / 1000), content: "" };
  await relay.publish(finalizeEvent({ ...request, tags: [["p", friend]] }, a));
  assert.ok(members("list").includes(nip19.npubEncode(friend)));
  assert.ok((await keys()).includes(friend));
  console.log("ok  adds a member");

  const body = { model: "scripted", stream: true, messages: [{ role: "user", content: "Hello" }] };
  const headers = { "content-type": "application/json" };
  const answer = await fetch(`${api}/chat/completions`, {
    method: "POST",
    headers,
    body: JSON.stringify({ ...body, max_tokens: 1000 }),
  });
  let text = "";
  let removed;
  for await (const piece of answer.body) {
    text += Buffer.from(piece).toString();
    if (!removed && text.length > 500) {
      members("remove", getPublicKey(b));
      removed = Date.now();
    }
  }
  const took = Date.now() - removed;
  assert.match(text, /no longer a member of friends/);
  assert.ok(took < 1000, `${took} ms`);
  console.log(`ok  a removed member's answer ends within a second, and says why (${took} ms)`);

  const changes = async () => (await read(8001)).map((event) => event.id);
  await until(async () => (await changes()).length === 1);
  const before = await changes();
  children[0].kill("SIGTERM");
  await once(children[0], "exit");
  const [, again] = await start("relay", "mesh-relay", options, (lines) => lines.length === 2, false);
  relay = await connect(again);
  assert.deepEqual(await changes(), before);
  const leave = { ...request, created_at: Math.floor(Date.now() / 1000), kind: 28936 };
  await relay.publish(finalizeEvent({ ...leave, tags: [["-"]] }, a));
  await until(() => !members("list").includes(nip19.npubEncode(getPublicKey(a))));
  console.log("ok  a restarted relay has its events, and a member leaves");

  // As a relay finds it that was switched off while it removed a member.
  const file = `${folder}/relay/members.json`;
  const listed = () => JSON.parse(readFileSync(file, "utf8"));
  const interrupted = listed().map((it) => ({ ...it, leaves: it.key === friend }));
  writeFileSync(file, JSON.stringify(interrupted));
  await until(() => !listed().some(({ key }) => key === friend));
  console.log("ok  an interrupted removal ends");
} finally {
  for (const child of children) child.kill("SIGKILL");
}
process.exit(0);
