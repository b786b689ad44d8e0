// A household's stories, acted out on the page alone: the first start, a model from the hub, a
// second computer, a friend with a limit, who has used the computer, a pause, and who leaves.
//
// household.mjs PROGRAM FOLDER: pictures of the page stay in the folder.

import assert from "node:assert/strict";
import { gzipSync } from "node:zlib";
import { TINY, startHub } from "./hub.mjs";
import { inBrowser, look, press, scan, serve } from "./nodes.mjs";
import * as steps from "./steps.mjs";

const { ask, buttonOf, expectFailed, fillIn, go, gone, introduce, invite, join, row, say } = steps;
const START_BYTES_MAX = 100_000;

const hub = await startHub({
  "some/Tiny-GGUF": { downloads: 12_400, files: { "Tiny-Q8_0.gguf": TINY } },
  "big/Tiny-Vision-GGUF": {
    downloads: 3_100,
    gguf: { chat_template: "{% if tools %}{{ tools }}<tool_call>{% endif %}" },
    files: { "Vision-Q4_K_M.gguf": 2e9, "Vision-Q8_0.gguf": 9e12, "mmproj-F16.gguf": 5e8 },
  },
  "some/Tiny-Embed-GGUF": { pipeline_tag: "feature-extraction", files: { "Embed-Q8_0.gguf": 4e7 } },
});

await inBrowser(async (open, faults) => {
  const nodes = [await serve("desk"), await serve("laptop"), await serve("friend")];
  // It is one o'clock in the night for Anna.
  const offset = ((new Date().getUTCHours() - 1 + 12) % 24) - 12;
  const timezoneId = `Etc/GMT${offset < 0 ? "" : "+"}${offset}`;

  // The first start.
  const desk = await open(nodes[0].management, { timezoneId });
  await desk.getByLabel("Your name").waitFor();
  const loaded = await desk.evaluate(() => performance.getEntries().map(({ name }) => name));
  let bytes = 0;
  for (const url of loaded.filter((it) => it.startsWith("http") && !it.includes("/api/"))) {
    bytes += gzipSync(await (await fetch(url)).text()).length;
  }
  assert.ok(bytes > 0 && bytes < START_BYTES_MAX, `${bytes} bytes`);
  await look(desk, "welcome");
  await introduce(desk, "Anna", "desk");
  await desk.getByText("Recommended").waitFor();
  await desk.getByText(/Expect .* a second/).first().waitFor();
  await look(desk, "first-model");

  // A model. The hub is asked only when Anna searches.
  await desk.getByRole("link", { name: "Search for another model" }).click();
  await desk.getByRole("searchbox").fill("tiny");
  assert.deepEqual(hub.searches, []);
  await press(desk, "Search");
  const card = (hasText) => desk.getByRole("listitem").filter({ hasText });
  await card(/Tiny-Vision.*Pictures.*Tools.*Fits on desk.*2\.5 GB/).waitFor();
  await card(/Tiny-Embed.*40 MB.*Vectors/).waitFor();
  await look(desk, "search");
  await desk.getByLabel("Size of big/Tiny-Vision-GGUF").selectOption("Q8_0");
  await card(/Tiny-Vision.*Too large for any one computer/).waitFor();
  const release = hub.hold();
  await press(desk, "Get Tiny-GGUF");
  await desk.getByRole("progressbar").waitFor();
  await look(desk, "download");
  release();
  await desk.getByRole("link", { name: "Open the chat" }).click();
  assert.match(await ask(desk), /on \w+’s desk/);
  // The chat is the first view from now on.
  await desk.goto(nodes[0].management);
  await desk.getByLabel("Your message", { exact: true }).waitFor();

  // A second computer.
  const laptop = await open(nodes[1].management);
  await introduce(laptop, "Anna", "laptop");
  await go(desk, "Computers");
  await fillIn(desk, "Add a computer", {}, "Invite");
  const link = await desk.getByLabel("Link", { exact: true }).inputValue();
  assert.equal(await scan(desk), link.toUpperCase());
  await look(desk, "invitation");
  await join(laptop, await scan(desk));
  await desk.getByText("laptop has joined").waitFor();
  await desk.keyboard.press("Escape");
  await row(desk, /laptop.*Anna.*Online/).waitFor();
  assert.match(await ask(laptop), /on \w+’s desk/);
  await go(desk, "Models");
  await row(desk, /Tiny.*Loaded.*Only on desk.*Keep copies/).waitFor();
  await look(desk, "models");
  await row(desk, /Tiny.*Loaded/).getByRole("button", { name: /^Test speed/ }).click();
  await desk.getByText(/^(Fast|Slow).* words a second/).waitFor();
  await desk.getByText("Technical report").click();
  assert.match(await desk.getByLabel("Report", { exact: true }).innerText(), /reads \d+, writes/);
  await look(desk, "speed");
  await press(desk.getByRole("dialog"), "Close");

  // A friend, with a limit. He can remove nobody, so that is not offered to him.
  const invitation = await invite(desk, { Name: "Ben", "Requests a day": "1" });
  await row(desk, /Ben.*Invited.*1 request a day.*in the whole network/).waitFor();
  const friend = await open(nodes[2].management);
  await introduce(friend, "Ben", "mac");
  await join(friend, invitation);
  await ask(friend);
  await say(friend, "Once more");
  await friend.getByText(/1 request a day.*resets at \d/).waitFor();
  expectFailed(faults, /429/);
  await look(friend, "limit");
  await go(friend, "People");
  await row(friend, /Ben \(you\).*1 request a day.*1 request, \d+ tokens/).waitFor();
  assert.equal(await friend.getByRole("button", { name: /^Remove/ }).count(), 0);
  await go(friend, "Computers");
  await row(friend, /desk.*Online/).waitFor();
  assert.equal(await friend.getByRole("button", { name: /^Remove/ }).count(), 0);
  await fillIn(desk, "Limit Chat guests", { "Requests a day": "7" }, "Save");
  await row(desk, /Chat guests.*7 requests a day/).waitFor();
  await row(desk, /Ben.*1 request, \d+ tokens.*in the whole network/).waitFor();
  await look(desk, "people");

  // Who was it?
  await go(desk, "Usage");
  await press(desk, "Last night");
  await row(desk, /^Ben.*Tiny/).waitFor();
  const colours = await desk.locator(".key").evaluateAll((all) => all.map((it) => it.className));
  assert.ok(colours.length > 1 && new Set(colours).size === colours.length, `${colours}`);
  await look(desk, "usage");

  // A paused computer looks paused, and nobody is told to get a model.
  await go(desk, "Computers");
  await press(desk, "Pause");
  await row(friend, /desk.*Paused/).waitFor();
  await friend.getByText("desk has a model, but is paused.").waitFor();
  assert.equal(await friend.getByRole("link", { name: "Get a model" }).count(), 0);
  await press(desk, "Resume");
  await row(friend, /desk.*Online.*Tiny/).waitFor();

  // One falls asleep.
  await laptop.close();
  nodes[1].child.kill("SIGKILL");
  await row(desk, /laptop.*Offline since/).waitFor();
  await look(desk, "computers");

  // One is removed, reads that, and leaves.
  await go(desk, "People");
  await fillIn(desk, "Remove Ben", {}, "Remove");
  await gone(row(desk, "Ben"));
  const removed = friend.getByText("You were removed from");
  await removed.waitFor();
  await look(friend, "removed");
  await friend.getByRole("button", { name: /^Leave/ }).click();
  await press(friend.getByRole("dialog"), "Leave");
  await gone(friend.getByRole("dialog"));
  await gone(removed);
  await buttonOf(friend, "Add a computer").waitFor();
  expectFailed(faults, /ERR_CONNECTION|ERR_SOCKET_NOT_CONNECTED|ERR_EMPTY_RESPONSE|50[03]|401/);

  await fillIn(desk, "Revoke the invitation for Anna", {}, "Revoke");
  await gone(row(desk, "laptop"));
  console.log(`a household was set up on a page that starts with ${bytes} bytes, compressed`);
});
