// The view Inside in a real browser: three nodes, of which one is killed.
//
// inside.mjs PROGRAM FOLDER: pictures of the page stay in the folder.

import assert from "node:assert/strict";
import { inBrowser, look, press, run, three } from "./nodes.mjs";

// How soon the page must show that a node is gone.
const GONE_MS = 3_000;

await inBrowser(async (open, faults) => {
  const nodes = await three();
  const [a, , c] = nodes;
  // One of the two others shows whom it is connected to.
  run("b", "admin", "grant", c.node);
  const page = await open(c.management, { isNew: true });
  await page.getByText("mesh-node open").waitFor();
  assert.equal(await page.getByRole("navigation").count(), 0);
  assert.ok(!(await page.content()).includes(c.node.slice(0, 10)));
  assert.match(faults.splice(0).join(), /401/);
  // The page is open already.
  await page.goto(JSON.parse(run("c", "console", "--open", "--json")).link);
  await page.getByRole("link", { name: "Inside" }).click();
  const { names } = await (await fetch(`${c.management}/api/status`)).json();
  const name = ({ node }) => names[node] ?? node.slice(0, 10);
  const peers = page.getByRole("table", { name: "Peers" }).locator("tbody tr");
  const active = peers.filter({ hasText: "active" });
  await active.nth(1).waitFor();
  await page.locator("#mesh path").waitFor({ state: "attached" });

  const body = JSON.stringify({
    model: "scripted",
    messages: [{ role: "user", content: "<b>Hello</b>" }],
    max_tokens: 40,
  });
  const headers = { "Content-Type": "application/json" };
  const options = { method: "POST", headers, body };
  const answer = await fetch(`${c.api}/chat/completions`, options);
  assert.equal(answer.status, 200, await answer.text());
  const request = page.locator("#requests summary").filter({ hasText: "finished" });
  await request.waitFor();
  assert.match(await request.innerText(), /scripted/);
  // With the keyboard alone.
  await request.focus();
  await page.keyboard.press("Enter");
  await page.getByText("routed").first().waitFor();
  const hop = page.locator("#requests .hop");
  const by = await hop.locator(".id").innerText();
  assert.ok(nodes.slice(0, 2).map(name).includes(by), by);
  await page.waitForTimeout(1_500);
  assert.ok(await page.getByText("routed").first().isVisible(), "what is open stays open");
  assert.ok(await page.getByText("node/gateway").isVisible(), "the tree has branches");
  await look(page, "inside");

  await page.getByRole("link", { name: "Computers" }).click();
  await page.getByRole("row").getByText(/\d tokens\/s/).waitFor();
  await page.getByRole("link", { name: "Inside" }).click();

  const router = page.locator("#actors tbody tr").filter({ hasText: "router" }).first();
  await router.getByRole("button", { name: "Restart" }).click();
  await press(page.getByRole("dialog"), "Restart");
  await router.getByText("killed").last().waitFor();

  a.child.kill("SIGKILL");
  const killed = Date.now();
  const gone = `#peers tbody tr:has([title="${a.node}"]):has-text("active")`;
  await page.locator(gone).waitFor({ state: "detached" });
  const took = Date.now() - killed;
  assert.ok(took < GONE_MS, `a dead peer is shown as active for ${took} ms`);
  console.log(`a dead node left the page's peers after ${took} ms`);
});
