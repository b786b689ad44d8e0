// The manual's picture of the page: a real model answers on another computer.
//
// picture.mjs PROGRAM FOLDER FILE: MESH_MODELS names the folder that `make real` fills.

import { copyFileSync } from "node:fs";
import { folder, inBrowser, press, run, serve } from "./nodes.mjs";
import { gone, say, tune } from "./steps.mjs";

await inBrowser(async (open) => {
  const model = `${folder}/SmolLM2-135M.gguf`;
  copyFileSync(`${process.env.MESH_MODELS}/smol.gguf`, model);
  await serve("tower", "--model", model, "--threads", "1");
  run("tower", "config", "set", "person", "Anna");
  run("tower", "config", "set", "name", "gaming PC");
  const mac = await serve("mac");
  run("mac", "config", "set", "person", "Ben");
  run("mac", "config", "set", "name", "Mac");
  run("mac", "join", JSON.parse(run("tower", "--json", "invite", "Ben")).link);
  const page = await open(`${mac.management}#/chat`, { viewport: { width: 1100, height: 560 } });
  for (const question of ["What is the capital of France?", "List three things to do on a sunny day, one sentence each."]) {
    await press(page, "New chat");
    await tune(page, { temperature: 0, max_tokens: 100 });
    await say(page, question);
    await page.locator("article footer").getByText("Anna’s gaming PC").waitFor({ timeout: 120_000 });
  }
  await gone(page.getByText("Running…"));
  await page.screenshot({ path: process.argv[4] });
});
