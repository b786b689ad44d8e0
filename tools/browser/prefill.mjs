// After a long wait the chat offers shared prefill, and the computer's page can turn it off again.
//
// prefill.mjs PROGRAM FOLDER: pictures of the page stay in the folder.

import assert from "node:assert/strict";
import { engine, inBrowser, look, press, run, serve } from "./nodes.mjs";
import { ask, buttonOf, expectFailed, go, introduce, openComputer, script } from "./steps.mjs";

const setting = () => /shared-prefill\s+(\w+)/.exec(run("tower", "network", "show"))[1];

await inBrowser(async (open, faults) => {
  const tower = await serve("tower", ...engine);
  await serve("laptop", ...engine, "--join", run("tower", "ticket", "new").trim());
  const page = await open(tower.management);
  page.setDefaultTimeout(90_000);
  await introduce(page, "Anna", "tower");
  await go(page, "Chat");

  await ask(page);
  assert.equal(await buttonOf(page, "Read together").count(), 0);
  await ask(page, script("word ".repeat(1_000), "<reads 4600>Done."));
  await page.getByText(/That took a while.*can see the conversation/).waitFor();
  await look(page, "read-together");
  assert.equal(setting(), "own");
  await press(page, "Read together");
  await page.getByText("Computers now read long messages together").waitFor();
  assert.equal(setting(), "on");

  await openComputer(page, "tower");
  const sharing = (checked) => page.getByRole("switch", { name: "Read together", checked });
  await sharing(true).click();
  await sharing(false).waitFor();
  assert.equal(setting(), "own");
  // The scripted engine refuses the page's question about split models.
  expectFailed(faults, /409/);
});
console.log("prefill: ok");
