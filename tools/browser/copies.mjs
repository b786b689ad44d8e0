// A model that only one computer has gets a second copy, all from the page.
//
// copies.mjs PROGRAM FOLDER: pictures of the page stay in the folder.

import assert from "node:assert/strict";
import { TINY, startHub } from "./hub.mjs";
import { inBrowser, look, serve } from "./nodes.mjs";
import { fillIn, go, introduce, invite, join, openComputer, row } from "./steps.mjs";

await startHub({ "some/Tiny-GGUF": { files: { "Tiny-Q8_0.gguf": TINY } } });

await inBrowser(async (open) => {
  const [tower, mac] = [await serve("tower"), await serve("mac")];
  const [anna, ben] = [await open(tower.management), await open(mac.management)];
  await introduce(anna, "Anna", "tower");
  await introduce(ben, "Ben", "mac");
  await go(anna, "Models");
  await fillIn(anna, "Get by name", { Model: "some/Tiny-GGUF" }, "Get");
  await join(ben, await invite(anna, { Name: "Ben" }));

  // Only an owner can set a target, and it says why it cannot be met.
  await go(ben, "Models");
  await row(ben, /Tiny.*Only on tower.*Copy here/).waitFor();
  assert.equal(await ben.getByRole("button", { name: /^Keep copies/ }).count(), 0);
  await go(anna, "Models");
  await row(anna, /Tiny.*Only on tower/).waitFor();
  await fillIn(anna, "Keep copies of Tiny-Q8_0", { Copies: "2" }, "Keep");
  await row(anna, /Tiny.*no further computer has a disk budget/).waitFor();
  await look(anna, "only-one-copy");

  await openComputer(ben, "mac");
  await fillIn(ben, "Change disk space for copies", { "Space, in GB": "1.5" }, "Save");
  await ben.getByText("Up to 1.5 GB").waitFor();
  await look(ben, "disk-budget");
  await row(anna, /Tiny.*On (tower and mac|mac and tower).*Survives/).waitFor({ timeout: 90_000 });
  assert.equal(await row(anna, /Tiny/).count(), 1);
  await look(anna, "two-copies");
  console.log("a model got a second copy");
});
