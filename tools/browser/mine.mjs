// Anna adds her own tower, which serves another program's model, and sets an MCP server up.
//
// mine.mjs PROGRAM FOLDER: pictures of the page stay in the folder.

import assert from "node:assert/strict";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { folder, inBrowser, look, press, restart, run, serve } from "./nodes.mjs";
import { ask, buttonOf, expectFailed, go, row, say } from "./steps.mjs";

const SERVER = `
require("readline").createInterface(process.stdin).on("line", (line) => {
  const { id, method } = JSON.parse(line);
  const tools = ["read", "delete"].map((name) => ({ name, inputSchema: { type: "object" } }));
  const about = { protocolVersion: "2025-06-18", capabilities: { tools: {} }, serverInfo: { name: "wiki", version: "1" } };
  if (id !== undefined) console.log(JSON.stringify({ jsonrpc: "2.0", id, result: method === "initialize" ? about : { tools } }));
});`;

const upstream = createServer(({ url }, response) => {
  const chunk = { choices: [{ delta: { content: "Hi." }, finish_reason: "stop" }] };
  if (url === "/v1/models") response.end(JSON.stringify({ data: [{ id: "theirs" }] }));
  else if (url === "/v1/chat/completions") response.end(`data: ${JSON.stringify(chunk)}\n\ndata: [DONE]\n\n`);
  else response.writeHead(404).end();
});
await once(upstream.unref().listen(0, "127.0.0.1"), "listening");

await inBrowser(async (open, faults) => {
  const nodes = [await serve("laptop"), await serve("tower", "--upstream", `http://127.0.0.1:${upstream.address().port}`)];
  for (const name of ["laptop", "tower"]) {
    run(name, "config", "set", "person", "Anna");
    run(name, "config", "set", "name", name);
  }
  const [laptop, tower] = [await open(`${nodes[0].management}#/computers`), await open(`${nodes[1].management}#/models`)];
  await row(tower, /theirs.*Served by another program/).waitFor();
  await go(tower, "Settings");
  await tower.getByRole("heading", { name: "Sharing" }).waitFor();
  await look(tower, "settings");

  // Both computers ask before they share the chats.
  await press(laptop, "Add a computer");
  await laptop.getByLabel(/^This computer is mine.*share all of your chats/).check();
  await press(laptop, "Invite");
  const [link, code] = [await laptop.getByLabel("Link", { exact: true }).inputValue(), await laptop.locator(".link-code code").innerText()];
  await look(laptop, "own-invitation");
  await go(tower, "Computers");
  await press(tower, "Join a network");
  await tower.getByLabel(/^Invitation/).fill(link);
  await tower.getByLabel(/^Both computers are mine.*share all of your chats/).check();
  await tower.getByLabel("Chat code", { exact: true }).fill(code);
  await look(tower, "own-join");
  await press(tower.getByRole("dialog"), "Join");
  await laptop.getByText("tower has joined. Your chats are shared.").waitFor();
  await laptop.keyboard.press("Escape");
  await buttonOf(laptop, "Unlink Anna’s tower").waitFor();
  await go(laptop, "Chat");
  await laptop.getByLabel("Where it runs").selectOption({ label: "Only mine" });
  assert.match(await ask(laptop, "Hello"), /on Anna’s tower/);

  // Single tools are listed once their server has run.
  writeFileSync(`${folder}/mcp.json`, JSON.stringify({ mcpServers: { wiki: { command: "node", args: ["-e", SERVER] } } }));
  run("laptop", "config", "import-mcp", `${folder}/mcp.json`);
  await restart(nodes[0]);
  await laptop.reload();
  await laptop.getByLabel("Model").locator("option:checked", { hasText: /^theirs$/ }).waitFor({ state: "attached" });
  await press(laptop, "Tools");
  await laptop.getByLabel(/^wiki/).check();
  await press(laptop, "Save");
  await ask(laptop, "Again");
  await press(laptop, "Tools (1)");
  await laptop.getByText("2 of 2 tools of wiki").click();
  await laptop.getByLabel("delete", { exact: true }).uncheck();
  await look(laptop, "single-tools");
  await press(laptop, "Save");
  const sent = laptop.waitForRequest("**/chat/turns");
  await ask(laptop, "Once more");
  assert.deepEqual((await sent).postDataJSON().tools.off, ["wiki/delete"]);

  // Without the link, the refusal says what is missing, right below the question.
  run("laptop", "conversations", "unlink", "tower");
  await press(laptop, "New chat");
  await say(laptop, "Anyone?");
  const refusal = await laptop.getByText("counts as yours once it is linked").boundingBox();
  const question = await laptop.getByRole("article", { name: "You" }).boundingBox();
  assert.ok(refusal.y - question.y < 150, `${refusal.y} and ${question.y}`);
  await look(laptop, "not-linked");
  await press(laptop, "Link my other computer");
  await laptop.locator(".link-code").waitFor();
  expectFailed(faults, /ERR_CONNECTION|ERR_SOCKET_NOT_CONNECTED|ERR_EMPTY_RESPONSE|401|503/);
});
console.log("mine: ok");
