// Chats follow their user to a second computer, and a file goes to a friend.
//
// follow.mjs PROGRAM FOLDER: pictures of the page stay in the folder.

import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync, readdirSync, rmSync } from "node:fs";
import { engine, folder, inBrowser, look, press, run, serve, start } from "./nodes.mjs";
import { ask, buttonOf, expectFailed, fillIn, go, gone, row, say } from "./steps.mjs";

const OFFLINE = /ERR_CONNECTION|ERR_SOCKET_NOT_CONNECTED|ERR_EMPTY_RESPONSE|50[03]|40[19]/;

await inBrowser(async (open, faults) => {
  const first = await serve("desk", ...engine);
  run("desk", "config", "set", "person", "Anna");
  const join = async (name, person) => {
    const node = await serve(name, ...engine);
    run(name, "join", JSON.parse(run("desk", "--json", "invite", person)).link);
    return node;
  };
  const nodes = [first, await join("laptop", "Anna"), await join("mac", "Ben")];
  for (const { name } of nodes) run(name, "config", "set", "name", name);
  const [desk, laptop, mac] = await Promise.all(nodes.map((it) => open(`${it.management}#/chat`)));
  const chats = (page) => page.getByRole("complementary", { name: "Chats" });
  const chat = (page, hasText) => chats(page).getByRole("listitem").filter({ hasText });

  await ask(desk, "How long do eggs boil?");
  await Promise.all([desk, laptop].map((it) => go(it, "Computers")));
  await press(desk, "Show a code");
  const code = await desk.getByRole("dialog").locator("code").innerText();
  await look(desk, "link-code");
  await press(desk, "Close");
  await fillIn(laptop, "Enter a code", { Code: code }, "Link");
  await laptop.getByRole("switch", { name: "Keep copies on all of them", checked: true }).click();
  await laptop.getByRole("button", { name: "Unlink Anna’s desk" }).scrollIntoViewIfNeeded();
  await look(laptop, "linked");

  // It opens from the other computer, and moves by its dialog.
  await go(laptop, "Chat");
  await chat(laptop, "On desk").waitFor();
  run("laptop", "network", "set", "auto-gossip", "off");
  await chat(laptop, "On desk (offline)").getByRole("button").first().click();
  await laptop.getByRole("dialog", { name: "This chat is on another computer" }).waitFor();
  await look(laptop, "chat-unavailable");
  await press(laptop, "Close");
  run("laptop", "network", "set", "auto-gossip", "on");
  await gone(chat(laptop, "(offline)"));
  await chat(laptop, "On desk").getByRole("button").first().click();
  await laptop.getByRole("log").getByText("How long do eggs boil?").waitFor();
  await look(laptop, "chat-elsewhere");
  await press(laptop, "Rename or move How long do eggs boil?");
  await laptop.getByLabel("Folder").fill("Cooking");
  await laptop.getByLabel("Keep it on").selectOption({ label: "This computer" });
  await look(laptop, "chat-move");
  await press(laptop, "Save");
  await go(desk, "Chat");
  await chats(desk)
    .getByRole("group")
    .filter({ hasText: "Cooking" })
    .getByText("On laptop")
    .waitFor();

  // With copies, both continue it while the other is off, and both versions stay.
  await go(laptop, "Computers");
  await laptop.getByRole("switch", { name: "Keep copies on all of them" }).click();
  await gone(chat(desk, "On laptop"));
  await go(laptop, "Chat");
  const stop = async (node) => (node.child.kill("SIGKILL"), await once(node.child, "exit"));
  const resume = async (node) =>
    Object.assign(node, await start(node.name, new URL(node.management).host, node.more));
  run("laptop", "network", "set", "auto-gossip", "off");
  await stop(first);
  await ask(laptop, "And soft ones?");
  await resume(first);
  await desk.reload();
  await desk.getByRole("log").getByText("How long do eggs boil?").waitFor();
  await ask(desk, "And duck eggs?");
  run("laptop", "network", "set", "auto-gossip", "on");
  const bothShow = (text) =>
    Promise.all([desk, laptop].map((it) => it.getByRole("log").getByText(text).waitFor()));
  await bothShow("And duck eggs?");
  await bothShow("Other version");
  await press(laptop, "Other version");
  await bothShow("And soft ones?");
  assert.equal(await chat(laptop, "eggs").count(), 1);
  await look(laptop, "branches");
  await chats(mac).getByText("Your chats will appear here.").waitFor();

  // A tab saves its whole chat again if its file is lost.
  await ask(mac, "First question");
  await chat(mac, "First question").waitFor();
  const saved = `${folder}/home-mac/conversations`;
  const loseFile = (route) => (rmSync(`${saved}/${readdirSync(saved)[0]}`), route.continue());
  await mac.route("**/chat/turns", loseFile, { times: 1 });
  const resent = mac.waitForResponse((it) => it.url().endsWith("/messages") && it.ok());
  await ask(mac, "Second question");
  assert.equal((await (await resent).json()).ids.length, 2);

  // Long lists and chats are shown in parts, and a chat of 5,000 turns can be continued.
  await mac.evaluate(async () => {
    const { call } = await import(
      performance.getEntriesByType("resource").find((it) => it.name.includes("/api.js")).name
    );
    for (let id = 1; id <= 200; id++) {
      const messages = Array.from({ length: id < 200 ? 2 : 10_000 }, (_, at) => ({
        role: at % 2 ? "assistant" : "user",
        content: `Chat ${id}. ${"word ".repeat(100)}`,
      }));
      const path = `console/chat/conversations/${String(id).padStart(16, "0")}/messages`;
      await call(path, { body: { messages } });
    }
  });
  await chat(mac, "Chat 200.").getByRole("button").first().click();
  await press(mac, "Show earlier messages");
  assert.equal(await mac.getByRole("article").count(), 400);
  assert.equal(await chat(mac, "First question").count(), 0);
  await press(mac, "Show older chats");
  await chat(mac, "First question").waitFor();
  await say(mac, "And now?");
  await mac.getByText(/does not see the first [\d,]+ messages/).waitFor();
  expectFailed(faults, OFFLINE);

  // A chat that is deleted just before a question keeps only the new messages.
  const id = await laptop.evaluate(() => sessionStorage.getItem("conversation"));
  await laptop.route("**/chat/turns",
    (route) => (run("laptop", "conversations", "delete", id), route.continue()),
    { times: 1 },
  );
  await say(laptop, "And pancakes?");
  await laptop.getByText("This chat was deleted elsewhere.").waitFor();
  await chat(desk, "And pancakes?").waitFor();
  assert.equal(await laptop.getByRole("article", { name: "You" }).count(), 1);

  // Ben sees the offer from any view.
  await go(desk, "Files");
  const buffer = Buffer.alloc(3_000_000, "holiday");
  const send = async (name) => {
    await press(desk, "Send a file");
    await desk
      .getByLabel("File", { exact: true })
      .setInputFiles({ name, mimeType: "application/zip", buffer });
    await desk.getByRole("dialog").getByRole("combobox").selectOption({ label: "Ben’s mac" });
    await press(desk.getByRole("dialog"), "Send");
  };
  // Cancel stops an upload. The route holds it back, as a large file would.
  await desk.route("**/wrong.zip*", () => {});
  await send("wrong.zip");
  await desk.getByText("Preparing the file").waitFor();
  await Promise.all([
    desk.waitForEvent("requestfailed", (it) => it.url().includes("wrong.zip")),
    press(desk.getByRole("dialog"), "Cancel"),
  ]);
  await send("<b>ü.zip");
  await mac.locator("nav a[data-count='1']").click();
  await row(mac, /_b_ü\.zip.*3 MB.*From Anna’s desk/).waitFor();
  await look(mac, "file-offer");
  await buttonOf(mac, "Accept _b_ü.zip").click();
  await Promise.all([row(mac, "Received").waitFor(), row(desk, "Sent").waitFor()]);
  assert.ok(readFileSync(`${folder}/home-mac/received/_b_ü.zip`).equals(buffer));
  await look(mac, "file-received");
  expectFailed(faults, OFFLINE);
});
