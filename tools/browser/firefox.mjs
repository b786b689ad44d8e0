// A first start in Firefox: a model from the hub, a chat with a photo, and a second computer.
//
// firefox.mjs PROGRAM FOLDER: pictures of the page stay in the folder.

import assert from "node:assert/strict";
import { TINY, startHub } from "./hub.mjs";
import { inBrowser, launchFirefox, look, press, serve } from "./nodes.mjs";
import { ask, fillIn, go, introduce, invite, join, openComputer, row } from "./steps.mjs";

const HEIC = new URL("../../runtime/engine/media/samples/phone.heic", import.meta.url).pathname;

await startHub({ "some/Tiny-GGUF": { files: { "Tiny-Q8_0.gguf": TINY } } });

await inBrowser(async (open) => {
  const desk = await open((await serve("desk")).management);
  await introduce(desk, "Anna", "desk");
  await desk.getByRole("link", { name: "Search for another model" }).click();
  await desk.getByRole("searchbox").fill("tiny");
  await press(desk, "Search");
  await press(desk, "Get Tiny-GGUF");
  await desk.getByRole("link", { name: "Open the chat" }).click();
  assert.match(await ask(desk), /on \w+’s desk/);
  await fillIn(desk, "Rename or move Reply with exactly one word: PONG", { Title: "A test" }, "Save");
  await desk.reload();
  await desk.getByRole("button", { name: "A test", exact: true }).waitFor();
  await desk.locator("input[type=file]").first().setInputFiles(HEIC);
  const photo = desk.getByLabel("Attached").getByRole("img");
  assert.ok(await photo.evaluate((image) => image.decode().then(() => image.naturalWidth)));
  await look(desk, "firefox-chat");

  const friend = await open((await serve("friend")).management);
  await introduce(friend, "Ben", "mac");
  await join(friend, await invite(desk, { Name: "Ben" }));
  assert.match(await ask(friend), /on \w+’s desk/);
  await go(desk, "Usage");
  await row(desk, /^Ben.*Tiny/).waitFor();
  await look(desk, "firefox-usage");
  await openComputer(desk, "mac");
  await look(desk, "firefox-computer");
}, launchFirefox);
console.log("firefox: ok");
