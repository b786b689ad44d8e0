// A network, managed from any page: another computer's models, a limit that two computers count
// together, models that are on the disk already, a backup, and an owner who leaves.
//
// manage.mjs PROGRAM FOLDER: pictures of the page stay in the folder.

import assert from "node:assert/strict";
import { mkdirSync, writeFileSync } from "node:fs";
import { dirname } from "node:path";
import { TINY, sha256, startHub } from "./hub.mjs";
import { folder, inBrowser, look, press, run, serve, userOf } from "./nodes.mjs";
import * as steps from "./steps.mjs";

const { ask, buttonOf, expectFailed, fillIn, go, gone, introduce, invite, join, row, say } = steps;
const RESTARTING = /ERR_CONNECTION|ERR_SOCKET_NOT_CONNECTED|ERR_EMPTY_RESPONSE|50[03]|401/;

function put(path, content) {
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, content);
  return path;
}

// Files with the same content would be one model.
const padded = (bytes) => Buffer.concat([TINY, Buffer.alloc(bytes)]);

function installOthers(user) {
  const digest = `sha256:${sha256(TINY)}`;
  const layers = [{ mediaType: "application/vnd.ollama.image.model", digest, size: TINY.length }];
  const manifest = "manifests/registry.ollama.ai/library/little/latest";
  put(`${user}/.ollama/models/${manifest}`, JSON.stringify({ schemaVersion: 2, layers }));
  put(`${user}/.ollama/models/blobs/${digest.replace(":", "-")}`, TINY);
  put(`${user}/.lmstudio/models/some/Studio-GGUF/Studio-Q8_0.gguf`, padded(32));
}

await startHub({ "some/Tiny-GGUF": { files: { "Tiny-Q8_0.gguf": padded(96) } } });

await inBrowser(async (open, faults) => {
  const nodes = [await serve("desk"), await serve("tower"), await serve("mac")];
  installOthers(userOf("desk"));
  const [desk, tower, mac] = await Promise.all(nodes.map((it) => open(it.management)));

  // Anna has the models of other programs, and a file.
  await introduce(desk, "Anna", "desk");
  await row(desk, /Studio.*LM Studio/).waitFor();
  await look(desk, "found");
  await row(desk, /little.*Ollama/)
    .getByRole("button", { name: /^Use/ })
    .click();
  assert.match(await ask(desk), /little.*on \w+’s desk/);
  await go(desk, "Models");
  await row(desk, /Studio.*LM Studio/)
    .getByRole("button", { name: /^Use/ })
    .click();
  await row(desk, /Studio.*Loaded/).waitFor();
  await press(desk, "Add a file");
  await desk.getByLabel("Path").fill(`${userOf("desk")}/nothing.gguf`);
  await press(desk.getByRole("dialog"), "Add");
  await desk.getByRole("alert").filter({ hasText: "nothing.gguf" }).waitFor();
  expectFailed(faults, /4\d\d/);
  await press(desk, "Cancel");
  const file = put(`${userOf("desk")}/My models/own.gguf`, padded(64));
  await fillIn(desk, "Add a file", { Path: `"${file}"` }, "Add");
  await row(desk, /own.*Loaded/).waitFor();

  // Carla lets Anna's computer manage hers.
  await introduce(tower, "Carla", "tower");
  await join(tower, await invite(desk, { Name: "Carla" }));
  await steps.openComputer(desk, "tower");
  await desk.getByText("To manage tower from here").waitFor();
  assert.equal(await buttonOf(desk, "Pause").count(), 0);
  assert.match(await desk.locator(".facts").innerText(), /Carla[^]*Linux[^]*mesh-node \d/);
  await steps.openComputer(tower, "tower");
  const standby = (checked) => tower.getByRole("switch", { name: "Keep a standby", checked });
  await standby(false).click();
  await standby(true).waitFor();
  const allowing = tower.getByRole("switch", { name: "Let desk manage tower" });
  await allowing.click();
  await desk.getByRole("searchbox").fill("tiny");
  await press(desk, "Search");
  await press(desk, "Get Tiny-GGUF");
  await row(desk, "Tiny").getByRole("button", { name: /^Load/ }).click();
  await row(tower, /Tiny.*Loaded/).waitFor();
  await desk.getByText(/Models use .* of/).waitFor();
  await look(desk, "managed");
  await look(tower, "computer");
  await press(desk, "Pause");
  await buttonOf(tower, "Resume").waitFor();
  await press(desk, "Resume");
  await buttonOf(tower, "Pause").waitFor();

  // Ben's two requests a day are counted together by both computers.
  await introduce(mac, "Ben", "mac");
  await join(mac, await invite(desk, { Name: "Ben", "Requests a day": "2" }));
  await mac.getByLabel("Model").selectOption("own");
  assert.match(await ask(mac), /on \w+’s desk/);
  await press(mac, "New chat");
  await mac.getByLabel("Model").selectOption("Tiny-Q8_0");
  assert.match(await ask(mac), /on \w+’s tower/);
  await row(desk, /Ben.*2 requests a day.*2 requests, \d+ tokens.*in the whole network/).waitFor();
  await mac.getByLabel("Model").selectOption("own");
  await say(mac, "Once more");
  await mac.getByText("2 requests a day").waitFor();
  expectFailed(faults, /429|409/);

  // The model is deleted from afar, and the switch ends the right to do so.
  await steps.openComputer(desk, "tower");
  await fillIn(desk, "Delete Tiny-Q8_0", {}, "Delete");
  await tower.getByText("No models yet.").waitFor();
  await allowing.click();
  await desk.getByText("To manage tower from here").waitFor();

  // A new computer takes the place of Ben's.
  await steps.openComputer(mac, "mac");
  const backUp = async (name) => {
    const [saved] = await Promise.all([mac.waitForEvent("download"), press(mac, "Save a backup")]);
    await saved.saveAs(`${folder}/${name}.backup`);
    await press(mac, "Close");
  };
  for (const name of ["old", "kept"]) run("mac", "keys", "new", "--name", name);
  await backUp("mac");
  put(`${folder}/home-mac/config.toml`, 'listen = ["192.0.2.9:4000"]');
  await backUp("unfit");
  await mac.close();
  nodes[2].child.kill("SIGKILL");
  await go(desk, "Computers");
  await row(desk, /mac.*Offline/).waitFor();
  const fresh = await open((await serve("fresh")).management);
  await press(fresh, "Restore a backup");
  const dialog = fresh.getByRole("dialog");
  const restore = async (path) => {
    await dialog.getByLabel("Backup file").setInputFiles(path);
    await press(dialog, "Restore");
  };
  await restore(file);
  await dialog.getByText("not a backup").waitFor();
  await restore(`${folder}/unfit.backup`);
  await dialog.getByText("does not have the address 192.0.2.9").waitFor();
  await restore(`${folder}/mac.backup`);
  await press(fresh.getByRole("dialog", { name: "Backup restored" }), "Close");
  await fresh.getByText("Check who has access again").waitFor();
  await look(fresh, "restored");
  await fillIn(fresh, "Revoke The key old (models)", {}, "Revoke");
  await gone(row(fresh, "The key old"));
  await press(fresh, "Keep the rest");
  await fresh.getByText("Who has access to this computer").click();
  await row(fresh, "The key kept").waitFor();
  await row(desk, /mac.*Ben.*Online/).waitFor();
  await go(fresh, "Chat");
  await fresh.getByLabel("Chats").getByRole("listitem").nth(1).waitFor();

  // The owner leaves, and is gone from the lists.
  await go(tower, "Computers");
  await row(tower, /desk.*Anna/).waitFor();
  await desk.getByRole("button", { name: /^Leave/ }).click();
  await press(desk.getByRole("dialog"), "Leave");
  await gone(row(desk, "tower"));
  await gone(row(tower, "desk"));
  await row(tower, /mac.*Ben.*Online/).waitFor();
  await go(tower, "People");
  await row(tower, "Ben").waitFor();
  assert.equal(await row(tower, "Anna").count(), 0);
  expectFailed(faults, new RegExp(`${RESTARTING.source}|40[09]`));
});
console.log("manage: ok");
