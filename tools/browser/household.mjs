// A household's stories, acted out on the page alone: a second computer, a model, a friend with a
// limit, who has used the computer, a phone, and who leaves.
//
// household.mjs PROGRAM FOLDER: pictures of the page stay in the folder.

import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import { gzipSync } from "node:zlib";
import { inBrowser, look, press, scan, serve } from "./nodes.mjs";

const START_BYTES_MAX = 100_000;

// A hub with one model. It sends the second half when the test has seen the progress.
const file = new URL("../../runtime/drivers/llama/model/builtin.gguf", import.meta.url);
const model = readFileSync(file);
const seen = new EventTarget();
const hub = createServer(async ({ url }, response) => {
  const lfs = { oid: createHash("sha256").update(model).digest("hex") };
  const files = [{ type: "file", path: "Tiny-Q8_0.gguf", size: model.length, lfs }];
  if (url.startsWith("/api/")) return response.end(JSON.stringify(files));
  const half = Math.floor(model.length / 2);
  response.writeHead(200, { "content-length": model.length }).write(model.subarray(0, half));
  if (!seen.isDone) await once(seen, "progress");
  response.end(model.subarray(half));
}).unref();
await once(hub.listen(0, "127.0.0.1"), "listening");
process.env.HF_ENDPOINT = `http://127.0.0.1:${hub.address().port}`;

const go = (page, name) => page.getByRole("navigation").getByRole("link", { name }).click();
const row = (page, hasText) => page.getByRole("row").filter({ hasText });

// Opens a dialog, fills it in and sends it.
async function fillIn(page, opener, values, action) {
  await press(page, opener);
  const dialog = page.getByRole("dialog");
  const title = await dialog.getAttribute("aria-label");
  for (const [label, value] of Object.entries(values)) await dialog.getByLabel(label).fill(value);
  await press(dialog, action);
  await page.getByRole("dialog", { name: title, exact: true }).waitFor({ state: "detached" });
}

const name = (page, computer, person) =>
  fillIn(page, "Settings", { "Name of this computer": computer, "Your name": person }, "Save");

async function say(page, text) {
  await go(page, "Chat");
  await page.getByLabel("Model").locator("option").first().waitFor({ state: "attached" });
  await page.getByLabel("Your message").fill(text);
  await press(page, "Send");
}

await inBrowser(async (open, faults) => {
  const nodes = [await serve("desk"), await serve("laptop"), await serve("friend")];
  // It is one o'clock in the night for Anna.
  const offset = ((new Date().getUTCHours() - 1 + 12) % 24) - 12;
  const timezoneId = `Etc/GMT${offset < 0 ? "" : "+"}${offset}`;
  const desk = await open(nodes[0].management, { timezoneId });
  await desk.getByRole("link", { name: "Get a model" }).waitFor();
  const loaded = await desk.evaluate(() => performance.getEntries().map(({ name }) => name));
  let bytes = 0;
  for (const url of loaded.filter((it) => it.startsWith("http") && !it.includes("/api/"))) {
    bytes += gzipSync(await (await fetch(url)).text()).length;
  }
  assert.ok(bytes > 0 && bytes < START_BYTES_MAX, `${bytes} bytes`);
  await name(desk, "desk", "Anna");
  await row(desk, /desk.*Anna/).waitFor();

  // A second computer.
  const laptop = await open(nodes[1].management);
  await name(laptop, "laptop", "Anna");
  await fillIn(desk, "Add a computer", {}, "Invite");
  const link = await desk.getByLabel("Link", { exact: true }).inputValue();
  assert.equal(await scan(desk), link.toUpperCase());
  await look(desk, "invitation");
  await fillIn(laptop, "Join a network", { "Code or link": await scan(desk) }, "Join");
  await desk.getByText("has joined").waitFor();
  await desk.keyboard.press("Escape");
  await row(desk, /laptop.*Anna.*Awake/).waitFor();

  // A model.
  await desk.getByRole("link", { name: "Get a model" }).click();
  await desk.getByText("The best for this computer").waitFor();
  await fillIn(desk, "Get a model by name", { Model: "some/Tiny-GGUF:Q8_0" }, "Get");
  await desk.getByRole("progressbar").waitFor();
  await look(desk, "download");
  seen.isDone = seen.dispatchEvent(new Event("progress"));
  await row(desk, /Tiny.*Fits the memory/).waitFor();
  await row(desk, "Tiny").getByRole("button", { name: /^Load/ }).click();
  await row(desk, /Tiny.*Loaded/).waitFor();
  await look(desk, "models");
  await say(laptop, "Reply with exactly one word: PONG");
  await laptop.locator("footer").filter({ hasText: "desk" }).waitFor();

  // A friend, with a limit.
  await go(desk, "People");
  await fillIn(desk, "Invite a person", { Name: "Ben", "Requests a day": "1" }, "Invite");
  const invitation = await desk.getByLabel("Link", { exact: true }).inputValue();
  await press(desk, "Close");
  await row(desk, /Ben.*Invited.*1 request a day/).waitFor();
  const friend = await open(nodes[2].management);
  await fillIn(friend, "Join a network", { "Code or link": invitation }, "Join");
  await say(friend, "Reply with exactly one word: PONG");
  await friend.locator("footer").waitFor();
  await say(friend, "Once more");
  await friend.getByText("resets at midnight").waitFor();
  assert.match(faults.splice(0).join(), /^[^,]*429[^,]*$/);
  await look(friend, "limit");
  await fillIn(desk, "Limit Chat guests", { "Requests a day": "7" }, "Save");
  await row(desk, /Chat guests.*7 requests a day/).waitFor();
  await look(desk, "people");

  // Who was it?
  await go(desk, "Usage");
  await press(desk, "Last night");
  await row(desk, /^Ben.*Tiny/).waitFor();
  await look(desk, "usage");

  // The phone. Its port is on every interface, and the test stays on loopback.
  await go(desk, "Computers");
  await fillIn(desk, "Use on your phone", {}, "Show the code");
  const address = Object.assign(new URL(await scan(desk)), { hostname: "127.0.0.1" });
  await press(desk, "Close");
  const phone = await open(address.href, { isMobile: true, hasTouch: true });
  await go(laptop, "Computers");
  await press(phone, "Pause");
  await laptop.getByText("No computer that is awake has a model").waitFor();
  await press(phone, "Resume");
  await row(laptop, /desk.*Tiny/).waitFor();
  // It has the chats of the desk.
  await say(phone, "Reply with exactly one word: PONG");
  await phone.getByRole("button", { name: /^Delete Reply/ }).waitFor();
  await go(desk, "Chat");
  await desk.getByRole("button", { name: /^Delete Reply/ }).waitFor();
  await go(desk, "Computers");
  await phone.close();

  // One falls asleep, and one is removed.
  await laptop.close();
  nodes[1].child.kill("SIGKILL");
  await row(desk, /laptop.*Away since/).waitFor();
  await look(desk, "computers");
  await go(desk, "People");
  await fillIn(desk, "Remove Ben", {}, "Remove");
  await row(desk, "Ben").first().waitFor({ state: "detached" });
  await fillIn(desk, "Revoke the invitation for Anna", {}, "Revoke");
  await row(desk, "laptop").waitFor({ state: "detached" });
  console.log(`a household was set up on a page that starts with ${bytes} bytes, compressed`);
});
