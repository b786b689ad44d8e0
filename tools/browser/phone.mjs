// Chats on a phone, in two tabs and for a guest, across a crash of the computer.
//
// phone.mjs PROGRAM FOLDER: pictures of the page stay in the folder.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { folder, inBrowser, look, press, restart, scan, serve } from "./nodes.mjs";
import * as steps from "./steps.mjs";

const { ask, buttonOf, expectFailed, fillIn, go, gone, onLoopback, row, say } = steps;
const HEIC = new URL("../../runtime/engine/media/samples/phone.heic", import.meta.url).pathname;
const PHONE = {
  isMobile: true,
  hasTouch: true,
  viewport: { width: 390, height: 780 },
  userAgent: "Mozilla/5.0 (iPhone; CPU iPhone OS 18_0 like Mac OS X) Mobile/15E148",
};
const DOWN = /ERR_CONNECTION|ERR_SOCKET_NOT_CONNECTED|ERR_EMPTY_RESPONSE|401|403/;
const DAY_MS = 86_400_000;

const chats = (page) => page.getByLabel("Chats", { exact: true });
const isOpen = (link) =>
  fetch(link).then(
    ({ ok }) => ok,
    () => false,
  );

await inBrowser(async (open, faults) => {
  const node = await serve("desk", "--model", "builtin");
  const desk = await open(node.management);
  await desk.getByLabel("Your name").fill("Anna");
  await desk.getByLabel("Name of this computer").fill("desk");
  await press(desk, "Continue");
  await ask(desk, "What is the capital of France?");

  // A second tab follows the chat, and continues it.
  const tab = await open(node.management, { beside: desk });
  await press(chats(tab), "What is the capital of France?");
  await tab.locator("article footer").waitFor();
  await ask(desk, "And of Spain?");
  await tab.locator("article footer").nth(1).waitFor();
  await ask(tab, "And of Italy?");
  await desk.getByText("And of Italy?").waitFor();
  assert.equal(await chats(desk).getByRole("listitem").count(), 1);
  await fillIn(desk, "Rename or move What is the capital of France?", { Title: "Capitals" }, "Save");
  await buttonOf(chats(tab), "Capitals").waitFor();
  await chats(tab).getByRole("heading", { name: "Today" }).waitFor();
  await tab.clock.setFixedTime(Date.now() + 3 * DAY_MS);
  await tab.reload();
  await chats(tab).getByRole("heading", { name: "Previous 7 days" }).waitFor();
  await tab.close();

  // A photo of an iPhone shows, and stays with the chat in which it was not sent.
  const [chooser] = await Promise.all([desk.waitForEvent("filechooser"), press(desk, "Attach")]);
  await chooser.setFiles(HEIC);
  const photo = desk.getByLabel("Attached").getByRole("img");
  assert.ok(await photo.evaluate((image) => image.decode().then(() => image.naturalWidth)));
  await desk.getByText("Your picture will wait here").waitFor();
  await look(desk, "photo");
  await press(desk, "New chat");
  await gone(photo);
  await press(chats(desk), "Capitals");
  await press(desk, "Remove the picture");

  // A question that has not reached the computer is there to be sent again.
  await press(desk, "New chat");
  await desk.route("**/chat/turns", (it) => it.abort(), { times: 1 });
  await say(desk, "Count to three");
  await desk.getByText("Cannot reach mesh-node").first().waitFor();
  await press(desk, "Send");
  await buttonOf(chats(desk), "Count to three").waitFor();
  expectFailed(faults, /ERR_FAILED/);

  // The phone has Anna's chats, and nothing else.
  await go(desk, "Computers");
  await press(desk, "Use on your phone");
  await desk.getByText("not encrypted").waitFor();
  await press(desk, "Show the code");
  const address = onLoopback(await scan(desk));
  await press(desk, "Close");
  const phone = await open(address, PHONE);
  await press(phone, "Chats");
  await press(chats(phone), "Capitals");
  await phone.getByText("And of Italy?").waitFor();
  await phone.getByText("Not encrypted").waitFor();
  assert.equal(await phone.getByRole("navigation").count(), 0);
  const token = await phone.evaluate(() => localStorage.getItem("login"));
  const headers = { Authorization: `Bearer ${token}` };
  assert.equal((await fetch(new URL("/api/status", address), { headers })).status, 403);
  assert.ok(!readFileSync(`${folder}/home-desk/visitors.json`, "utf8").includes(token));
  await look(phone, "phone");
  const { height } = await phone.getByRole("log").boundingBox();
  assert.ok(height > 0.75 * PHONE.viewport.height, `the messages have ${height} pixels`);
  await press(phone, "Options");
  await phone.getByLabel("Where it runs").waitFor();
  await look(phone, "options");

  // It may manage for a while, but never leave, back up or restore.
  await row(desk, /iPhone.*Chat only/).waitFor();
  await fillIn(desk, "Let it manage iPhone", {}, "Allow");
  await go(phone, "Computers");
  await press(phone, "Settings");
  await phone.getByRole("heading", { name: "Sharing" }).waitFor();
  assert.equal(await buttonOf(phone, "Save a backup").count(), 0);
  await look(desk, "phones");
  await press(desk, "Chat only iPhone");

  // A guest.
  await go(desk, "People");
  await fillIn(desk, "Share the chat", {}, "Create a link");
  const guestLink = onLoopback(await desk.getByLabel("Link", { exact: true }).inputValue());
  await press(desk, "Close");
  const guest = await open(guestLink, PHONE);
  await ask(guest);

  // Both go on after a crash.
  await restart(node);
  await phone.getByLabel("Your message", { exact: true }).waitFor();
  await phone.reload();
  await phone.getByText("And of Italy?").waitFor();
  await press(phone, "New chat");
  await ask(phone, "And of Greece?");
  assert.equal(await phone.getByRole("navigation").count(), 0);
  const bookmark = await open(guestLink.split("#")[0], { beside: guest });
  await ask(bookmark);
  await bookmark.close();
  await go(desk, "Chat");
  await buttonOf(chats(desk), "And of Greece?").waitFor();

  // Each port closes with its last visitor.
  await go(desk, "Computers");
  await fillIn(desk, "Remove iPhone", {}, "Remove");
  await phone.getByText("scan a new code").waitFor();
  assert.equal(await isOpen(address), false);
  await go(desk, "People");
  await press(desk, "Share the chat");
  await press(desk, "End the current link");
  await press(desk, "End");
  await guest.getByText("this link may have expired").waitFor();
  assert.equal(await isOpen(guestLink), false);
  await Promise.all([phone.close(), guest.close()]);
  expectFailed(faults, DOWN);
});
console.log("phone: ok");
