// Four computers run a model that no two of them can hold. A fifth asks, and a helper is killed.
//
// together.mjs PROGRAM FOLDER: MESH_MODELS names the folder that `make real` fills.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { startHub } from "./hub.mjs";
import { inBrowser, look, press, run, serve } from "./nodes.mjs";
import { expectFailed, go, tune } from "./steps.mjs";

const model = readFileSync(`${process.env.MESH_MODELS}/smol.gguf`);
await startHub({ "org/Smol-GGUF": { files: { "Smol-Q4_1.gguf": model } } });

await inBrowser(async (open, faults) => {
  const nodes = { eve: await serve("eve") };
  const usual = ["--join", run("eve", "ticket", "new").trim(), "--threads", "1"];
  const small = ["--context", "2048", "--parallel", "1"];
  nodes.anna = await serve("anna", ...usual, ...small, "--memory", "120MiB");
  const pages = {};
  for (const name of ["ben", "carla", "dora"]) {
    nodes[name] = await serve(name, ...usual, "--memory", "100MiB");
    run(name, "config", "set", "name", name);
    pages[name] = await open(`${nodes[name].management}/#/computers/${nodes[name].node}`);
    await pages[name].getByRole("switch", { name: "Lend memory" }).click();
    await pages[name].getByRole("switch", { checked: true }).waitFor();
    await go(pages[name], "Computers");
  }
  run("anna", "config", "set", "name", "anna");

  const anna = await open(nodes.anna.management);
  anna.setDefaultTimeout(90_000);
  await go(anna, "Models");
  await press(anna, "Get by name");
  await anna.getByRole("dialog").getByLabel("Model").fill("org/Smol-GGUF");
  await press(anna.getByRole("dialog"), "Get");
  const offer = anna.getByRole("button", { name: /together with \w+, \w+, and \w+/ }).first();
  await offer.waitFor();
  // Once Anna may manage a computer that holds the model alone, that comes first.
  const eves = await open(`${nodes.eve.management}/#/computers/${nodes.anna.node}`);
  await eves.getByRole("switch", { name: /^Let .* manage/ }).click();
  await anna.locator(".download").getByText("Get it on").waitFor();
  assert.match(await anna.locator(".download .actions").innerText(), /^Get it on [^]*together/);
  await eves.close();
  await look(anna, "offer");
  await offer.click();
  await look(anna, "consent");
  await press(anna.getByRole("dialog"), "Get and run together");
  const carried = anna.getByText(/layers on \w+, \d+ (?:of its )?layers on \w+, \d+ here/);
  const [, first, second] = (await carried.innerText()).match(/on (\w+), .* layers on (\w+)/);
  await look(anna, "together");
  await pages[first].getByText(/helps anna run .*: layers 1 to/).waitFor();
  await look(pages[first], "helping");

  const eve = await open(nodes.eve.api.replace("/v1", "/chat"));
  eve.setDefaultTimeout(90_000);
  await eve.getByLabel("Model").locator("option").first().waitFor({ state: "attached" });
  await tune(eve, { temperature: 0, max_tokens: 200 });
  await eve.getByLabel("Your message", { exact: true }).fill("Write a long story about the sea.");
  await press(eve, "Send");
  await eve.getByRole("article", { name: "Answer" }).getByText(/\w+ \w+/).first().waitFor();
  await pages[second].close();
  nodes[second].child.kill("SIGKILL");
  const spare = Object.keys(pages).find((name) => ![first, second].includes(name));
  await eve.getByText(`on anna, with ${first}, ${second}, and ${spare}`).waitFor();
  assert.equal(await eve.getByRole("alert").filter({ hasText: /\w/ }).count(), 0);
  await look(eve, "answer");
  await anna.getByText(`layers on ${spare}`).waitFor();

  await press(anna, "Stop running together");
  await press(anna.getByRole("dialog"), "Stop");
  await pages[first].getByText(/helps anna/).waitFor({ state: "detached" });
  // Each page has asked the larger computers whether it may manage them.
  await Promise.all([anna, ...Object.values(pages)].map((page) => page.close()));
  expectFailed(faults, /409/);
});
console.log("together: ok");
