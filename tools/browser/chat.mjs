// The chat page in a real browser: three nodes, of which the one that answers is killed.
//
// chat.mjs PROGRAM FOLDER: pictures of the page stay in the folder.

import assert from "node:assert/strict";
import { inBrowser, look, press, run, three } from "./nodes.mjs";
import { script, tune } from "./steps.mjs";

const MARKDOWN = `## Steps

1. **Boil** the *water* &amp; wait
2. Add \`salt\`, see [this](https://example.org) and [that](javascript:alert(1))

| Thing | Amount |
|---|--:|
| Pasta | 500 g |

\`\`\`python
print("<b>hi</b>")
\`\`\`

<img src="https://example.org/a.png" onerror="alert(1)">

![picture](https://example.org/b.png)
`;

await inBrowser(async (open) => {
  const nodes = await three();
  for (const name of "ab") run(name, "config", "set", "name", `computer-${name}`);
  run("c", "prompts", "add", "--name", "Pirate", "--system", "Talk like a pirate.");
  const permissions = ["clipboard-read", "clipboard-write"];
  const page = await open(nodes[2].api.replace("/v1", "/chat"), { permissions });
  await page.getByLabel("Model").locator("option").first().waitFor({ state: "attached" });
  const [box, state] = [page.getByLabel("Your message", { exact: true }), page.getByRole("status")];
  const [dialog, answer] = [page.getByRole("dialog"), page.getByLabel("Answer").last()];
  const send = (text) => box.fill(text).then(() => page.keyboard.press("Enter"));
  const growing = page.locator("[aria-busy] .prose p").filter({ hasText: /.{20}/ });
  await tune(page, { seed: 1 });

  // A question that is stopped before the first word stays, and so does what was written since.
  await send(script("Slowly", "<reads 100000>Late"));
  await box.fill("again");
  await page.getByText(/^Reading/).waitFor();
  await press(page, "Stop");
  await page.getByText("Stopped.").waitFor();
  await page.getByRole("button", { name: "Try again" }).waitFor();
  assert.equal(await box.inputValue(), "again");
  await press(page, "Delete Slowly");
  await press(dialog, "Delete");
  await page.getByText("What can I help with?").waitFor();
  // The page takes no text until then.
  await dialog.waitFor({ state: "hidden" });

  await send("<b>Hello</b>");
  await growing.waitFor();
  const by = (await state.innerText()).replace(" is answering…", "");
  const { names } = await (await fetch(`${nodes[2].management}/api/status`)).json();
  const server = nodes.find(({ node }) => names[node] === by);
  assert.ok(server && server !== nodes[2], `${by} answers`);
  server.child.kill("SIGKILL");
  await page.getByText(`took over from ${by}`).waitFor();
  await answer.locator("footer").waitFor();
  assert.ok((await answer.locator("footer").innerText()).includes(`on ${by}, then `));
  assert.equal(await page.locator(".own .raw").innerText(), "<b>Hello</b>", "text stays text");
  assert.equal(await state.innerText(), "");

  // The node keeps the chat, and the same question has the same answer without a loss.
  const said = await answer.locator(".prose").innerText();
  await page.getByRole("button", { name: "Delete <b>Hello</b>" }).waitFor();
  await page.reload();
  assert.equal(await answer.locator(".prose").innerText(), said);
  await press(page, "Regenerate");
  await growing.waitFor();
  await answer.locator("footer").filter({ hasNotText: "then" }).waitFor();
  assert.equal(await answer.locator(".prose").innerText(), said);

  // An edited question, with a shared prompt, is answered in Markdown.
  await press(page, "Instructions");
  await dialog.getByLabel("Shared prompt").selectOption("Pirate");
  await press(dialog, "Save");
  await press(page, "Edit");
  await dialog.getByRole("textbox").fill(script("How to cook?", MARKDOWN));
  const sent = page.waitForRequest("**/chat/turns");
  await press(dialog, "Send");
  await answer.getByRole("cell", { name: "500 g" }).waitFor();
  await answer.locator("footer").waitFor();
  assert.equal((await sent).postDataJSON().system, "Talk like a pirate.");
  assert.equal(await answer.locator("li").first().innerText(), "Boil the water & wait");
  assert.deepEqual(await answer.getByRole("link").allInnerTexts(), ["this", "picture"]);
  assert.equal(await answer.locator("img, b").count(), 0);
  await press(answer, "Copy the code");
  assert.equal(await page.evaluate(() => navigator.clipboard.readText()), 'print("<b>hi</b>")');
  await look(page, "chat");

  // A failure is a sentence, and has a next step.
  const left = nodes.find((it) => it !== server && it !== nodes[2]);
  run(left.name, "pause");
  await send(script("And then?", "Then you eat."));
  await page.locator(".fault[role=status]").waitFor();
  run(left.name, "resume");
  await page.getByLabel("Model").locator("option", { hasText: /^scripted$/ }).waitFor({ state: "attached" });
  await press(page, "Try again");
  await answer.getByText("Then you eat.").waitFor();
  await answer.locator("footer").waitFor();

  // A chat that somebody leaves while it is answered is kept, and found by its words.
  await press(page, "New chat");
  await send("Who is there?");
  await growing.waitFor();
  await press(page, "New chat");
  const chats = page.getByLabel("Chats", { exact: true }).getByRole("listitem");
  await chats.nth(1).waitFor();
  assert.equal(await chats.count(), 2, "an edit makes no second chat");
  await page.getByLabel("Search chats").fill("PASTA");
  await chats.nth(1).waitFor({ state: "detached" });
  await press(chats, "How to cook?");
  await answer.getByText("Then you eat.").waitFor();
  await press(chats, "Delete How to cook?");
  await press(dialog, "Delete");
  await page.getByText("No chats found.").waitFor();
  assert.equal(await page.locator("article").count(), 0);

  // A long prompt shows how far it has been read.
  await send(`${"word ".repeat(500)}<answers>\n<reads 1000>Done.\n</answers>`);
  await page.getByText(/^Reading, \d+ %, about \d+ s left$/).waitFor();
  await answer.locator("footer").waitFor();
  assert.equal(await state.innerText(), "");

  // A text that grows looks like the whole one, and no text holds the page up.
  const { whole, grown, lengths } = await page.evaluate(async (text) => {
    const { Growing, markdown } = await import("./chat/markdown.js");
    const growing = new Growing();
    for (const letter of text) growing.add(letter);
    const parts = (element) => [...element.querySelectorAll(":not(div)")].map((it) => it.outerHTML);
    const odd = ["> ", "- ", "*a ", "[", "`a", "**"].map((it) => `${it.repeat(20_000)}x`);
    const lengths = odd.map((it) => markdown(it).textContent.length);
    return { whole: parts(markdown(text)), grown: parts(growing.element), lengths };
  }, MARKDOWN.repeat(3));
  assert.deepEqual(grown, whole);
  assert.ok(lengths.every((length) => length > 19_000), `${lengths}`);
  console.log("an answer in the browser outlasted its server");
});
