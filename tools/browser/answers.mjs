// The node owns an answer, and a chat remembers its choices. Maths, thoughts and long documents.
//
// answers.mjs PROGRAM FOLDER: pictures of the page stay in the folder.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { engine, inBrowser, look, press, restart, run, serve } from "./nodes.mjs";
import { ask, buttonOf, expectFailed, fillIn, gone, say, script } from "./steps.mjs";

const RICH = String.raw`<think>
${"Let me see. ".repeat(200)}
</think>
It costs $5 and $10, or $5-$10. The roots of $ax^2+bx+c$ are, for \(a_1 \ne 0\):
$$
x = \frac{-b \pm \sqrt{b^2-4ac}}{2a}
$$

\[ \int_0^1 f'(t)\,dt = \begin{pmatrix} 1 & 0 \\ 0 & 1 \end{pmatrix} \]

Not maths: $HOME/$USER, a price ($) or cost ($), \[1\], $\href{https://example.org}{a}$ and $\frac{<img src=x>$.

| Step | Notes |
|---|---|
| One | boil<br>stir |

~~~python
def root(x):  # <b>the</b> root
    return "a" if x < 2 else None
~~~`;

await inBrowser(async (open, faults) => {
  const node = await serve("desk", ...engine);
  run("desk", "config", "set", "person", "Anna");
  run("desk", "config", "set", "name", "desk");
  let page = await open(`${node.management}#/chat`);
  const chat = (title) => page.getByRole("listitem").filter({ hasText: title });
  const answer = () => page.getByRole("article", { name: "Answer" }).last();
  const growing = () => page.locator("[aria-busy] .prose p").filter({ hasText: /.{20}/ });
  const loaded = () => page.evaluate(() => performance.getEntriesByType("resource").map((it) => it.name).join());

  // The answer goes on in another chat, and without any tab.
  await say(page, script("A story", `${"Once upon a time. ".repeat(300)}The end.`));
  await growing().waitFor();
  await press(page, "New chat");
  await chat("Running…").waitFor();
  await press(page, "A story");
  await growing().waitFor();
  await page.close();
  page = await open(`${node.management}#/chat`);
  await gone(chat("Running…"));
  await press(page, "A story");
  await answer().locator("footer").waitFor();
  assert.match(await answer().locator(".prose").innerText(), /^(Once upon a time. ){300}The end.$/);
  assert.doesNotMatch(await loaded(), /temml|highlight/, "the page starts without its libraries");

  // After a crash its part is there, marked.
  await press(page, "New chat");
  await say(page, script("A saga", "And then. ".repeat(5_000), "That is all."));
  await growing().filter({ hasText: /.{2000}/ }).waitFor();
  await restart(node);
  await page.reload();
  await page.locator(".ending").getByText("This answer was interrupted.").waitFor();
  await look(page, "interrupted");
  await press(page, "Continue");
  await answer().getByText(/^And then.*That is all.$/).waitFor();
  await answer().getByText(/^[12] of 2$/).waitFor();
  expectFailed(faults, /ERR_CONNECTION|ERR_SOCKET_NOT_CONNECTED|ERR_INCOMPLETE|ERR_EMPTY|40[13]|503/);

  // Thoughts have a timer. Maths is typeset, prices are not, and code has colours.
  await press(page, "New chat");
  const box = page.getByLabel("Your message", { exact: true });
  await box.fill(script("Solve it", RICH));
  await press(page, "Send");
  await page.getByText("Thinking, 1 s").waitFor();
  await page.getByText("Thinking, 2 s").waitFor();
  await answer().locator("footer").waitFor();
  await answer().locator("math").nth(3).waitFor();
  await answer().locator(".hljs-keyword").first().waitFor();
  assert.equal(await answer().locator("math").count(), 4);
  assert.match(await answer().innerText(), /Thought for \d s\s+It costs \$5 and \$10, or \$5-\$10\./);
  assert.equal(await answer().getByRole("cell").last().innerText(), "boil\nstir");
  assert.equal(await answer().locator("a, img, b, [href]").count(), 0);
  assert.match(await answer().locator("pre").innerText(), /# <b>the<\/b> root\n.*"a" if x < 2/);
  await page.getByText(/^[\d,]+ of 131,072 tokens$/).waitFor();
  await look(page, "maths");

  // A chat keeps its choices, and a new one has the standing instructions.
  const choices = { "Standing instructions": "Be brief.", Temperature: "0.2" };
  await fillIn(page, "Instructions", choices, "Save");
  await page.getByLabel("Thinking").selectOption({ label: "No thinking" });
  await page.getByLabel("Model").selectOption("auto");
  await page.getByLabel("Where it runs").selectOption({ label: "Only mine" });
  assert.match(await ask(page, script("More", "Yes.")), /scripted, on Anna’s desk/);
  page = await open(`${node.management}#/chat`);
  await press(page, "Solve it");
  await page.getByLabel("Thinking").locator("option:checked", { hasText: "No thinking" }).waitFor({ state: "attached" });
  const sent = page.waitForRequest("**/chat/turns");
  await ask(page, script("Again", "No."));
  const { settings, standing } = (await sent).postDataJSON();
  assert.deepEqual(settings, { model: "auto", temperature: 0.2, thinking: false, only: "mine" });
  assert.equal(standing, "Be brief.");

  await press(page, "Export");
  const exported = async (format) => {
    const [file] = await Promise.all([page.waitForEvent("download"), press(page, format)]);
    return [file.suggestedFilename(), readFileSync(await file.path(), "utf8")];
  };
  assert.match((await exported("Markdown")).join(), /^Solve it.md,## You\n[^]*desk\n\nNo.\n+$/);
  assert.equal(JSON.parse((await exported("JSON"))[1]).messages.length, 6);
  await press(page, "Close");

  // Arithmetic stays, Arabic runs from the right, and an input method's Enter sends nothing.
  await press(page, "New chat");
  await box.fill("注意");
  await box.dispatchEvent("keydown", { key: "Enter", keyCode: 229 });
  assert.equal(await box.inputValue(), "注意");
  const mixed = ["**注意：**2*3*4，3~5天，100~200元", "$$ 20% \\times 85 = 17 $$", "Python هي لغة برمجة سهلة.", "- الأول\n- الثاني", "|a|b|\n|-|-|\n|$P(A|B)$|7|"];
  await ask(page, script("ما هي بايثون وكيف أبدأ بتعلمها من البداية وما هي أفضل الكتب لذلك؟", mixed.join("\n\n")));
  assert.equal(await answer().locator(".prose p").first().innerText(), "注意：2*3*4，3~5天，100~200元");
  assert.match(await answer().locator("math").first().textContent(), /^20%×85=17$/);
  assert.equal(await answer().getByRole("cell").last().innerText(), "7");
  assert.equal(await answer().locator(":is(p, ul):dir(rtl)").count(), 2);
  await look(page, "scripts");

  // The end of a lease that is longer than the context is found.
  await press(page, "New chat");
  const clause = (_, at) => `Clause ${at}. ${"The tenant keeps the flat in order. ".repeat(9)}`;
  const lease = [...Array.from({ length: 3_000 }, clause), "Parrots need consent."].join("\n\n");
  const [chooser] = await Promise.all([page.waitForEvent("filechooser"), press(page, "Attach")]);
  await chooser.setFiles({ name: "lease.txt", mimeType: "text/plain", buffer: Buffer.from(lease) });
  await buttonOf(page, "Remove lease.txt").waitFor();
  await ask(page, script("May I have a parrot?", "Only with consent."));
  await page.getByText(/^The model read 1 % of lease.txt: \d+ passages$/).click();
  await answer().getByText("Parrots need consent.").scrollIntoViewIfNeeded();
  await look(page, "passages");

  // A model that goes away stays chosen.
  const other = await serve("other", "--model", "builtin");
  run("desk", "join", JSON.parse(run("other", "--json", "invite", "Anna")).link);
  await page.getByLabel("Model").selectOption("builtin");
  other.child.kill("SIGKILL");
  await page.getByLabel("Model").locator("option:checked", { hasText: "builtin (offline)" }).waitFor({ state: "attached" });
});
console.log("answers: ok");
