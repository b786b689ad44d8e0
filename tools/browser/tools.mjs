// A model on another computer reads a file and writes one, until a member denies that.
//
// tools.mjs PROGRAM FOLDER [MODEL]: the scripted model plays its part, unless a file names a real one.

import assert from "node:assert/strict";
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { engine, folder, inBrowser, look, press, run, serve, userOf } from "./nodes.mjs";
import { buttonOf, fillIn, say, script, tune, turnOn } from "./steps.mjs";

const real = process.argv[4];
const call = (name, given) => `<tool_call>\n${JSON.stringify({ name, arguments: given })}\n</tool_call>`;

await inBrowser(async (open) => {
  await serve("tower", ...(real ? ["--model", real, "--context", "4096"] : engine));
  run("tower", "config", "set", "person", "Ben");
  const node = await serve("laptop");
  run("laptop", "join", JSON.parse(run("tower", "--json", "invite", "Anna")).link);
  for (const name of ["tower", "laptop"]) run(name, "config", "set", "name", name);
  const notes = `${userOf("laptop")}/Notes`;
  mkdirSync(notes, { recursive: true });
  writeFileSync(`${notes}/plan.txt`, "The meeting is on Thursday.\n");
  const page = await open(`${node.management}#/chat`);
  page.setDefaultTimeout(real ? 300_000 : 30_000);
  await tune(page, { temperature: 0 });
  const approval = page.getByRole("group", { name: "Approval" });
  const ask = (question, ...answers) => say(page, real ? question : script(question, ...answers));
  // The page takes a click within the first moment for half of a double click.
  const approve = (choice) => page.waitForTimeout(700).then(() => press(approval, choice));
  const footer = (at) => page.locator("article footer").nth(at).waitFor();

  // The node's own folder cannot be chosen.
  await turnOn(page, `${folder}/home-laptop`, "Read files", "Write files");
  await page.getByText("This folder overlaps mesh-node's data folder").waitFor();
  await page.getByText("A command can do everything that you can").waitFor();
  await look(page, "tools");
  await page.getByRole("dialog").getByRole("combobox").fill("~/Notes");
  await press(page, "Save");
  await buttonOf(page, "Tools (2)").waitFor();
  await page.getByLabel("Thinking").selectOption({ label: "No thinking" });

  await ask("Read the file plan.txt. On which day is the meeting?", call("read_file", { path: "plan.txt" }), "On Thursday.");
  await approval.getByText("comes from Ben’s tower, which will see its result").waitFor();
  await approve("Once");
  await footer(0);
  assert.match(await page.locator(".prose").last().innerText(), /Thursday/);

  // An approval outlasts a reload.
  const write = call("write_file", { path: "day.txt", content: "Thursday" });
  await ask("Use write_file to write that day into the file day.txt.", write, "Done.");
  await approval.getByText(/^Run write_file in .*Notes\?$/).waitFor();
  await page.reload();
  await approval.getByText("day.txt", { exact: true }).waitFor();
  assert.ok(!existsSync(`${notes}/day.txt`));
  await look(page, real ? "approval-real" : "approval");
  await approve("Always for this command");
  await footer(1);
  assert.match(readFileSync(`${notes}/day.txt`, "utf8"), /Thursday/);

  rmSync(`${notes}/day.txt`);
  run("tower", "permissions", "set", "write_file", "--mode", "denied");
  while (run("laptop", "permissions", "check", "write_file", "a") !== "refuse\n") await page.waitForTimeout(100);
  await ask("That file is gone. Use write_file to write it again.", write, "I may not.");
  await page.getByText("write_file: refused").first().waitFor();
  await footer(2);
  await page.getByText("write_file: refused").first().click();
  assert.ok(!existsSync(`${notes}/day.txt`));
  await look(page, real ? "denied-real" : "denied");

  // A new chat has no tools, and neither has this one in another browser.
  await press(page, "New chat");
  await buttonOf(page, "Tools").waitFor();
  const other = await open(`${node.management}#/chat`);
  await other.getByRole("button", { name: /^Read the file/ }).click();
  await other.getByText("read_file: done").first().waitFor();
  await buttonOf(other, "Tools").waitFor();
  if (real) return;

  // A double click approves one call, and saving the dialogue meanwhile leaves the tools on.
  await turnOn(page, "~/Notes", "Read files");
  const reads = ["plan.txt", "second.txt"].map((path) => call("read_file", { path }));
  await ask("Read both.", reads.join("\n"), "Only one.");
  await approval.getByText("plan.txt", { exact: true }).waitFor();
  await turnOn(page, "~/Notes");
  await page.waitForTimeout(700);
  await approval.evaluate((box) => {
    const [parent, once] = [box.parentElement, (it) => it.querySelector("button").click()];
    new MutationObserver((_, observer) => {
      if (parent.textContent.includes("second.txt")) observer.disconnect(), once(parent);
    }).observe(parent, { childList: true });
    once(parent);
  });
  await approval.getByText("second.txt", { exact: true }).waitFor();
  await approve("No");
  await footer(0);
  assert.deepEqual(await page.locator(".call summary").allInnerTexts(), ["read_file: done", "read_file: declined"]);
  await buttonOf(page, "Tools (1)").waitFor();

  // A shared prompt narrows the tools that are on.
  run("laptop", "prompts", "add", "--name", "Quiet", "--system", "Be quiet.", "--tools", "shell");
  await press(page, "Instructions");
  await page.getByLabel("Shared prompt").selectOption("Quiet");
  await press(page, "Save");
  const sent = page.waitForRequest("**/chat/turns");
  await ask("Read it again.", reads[0]);
  assert.deepEqual((await sent).postDataJSON().tools.only, ["shell"]);
  await footer(1);
  assert.equal(await page.locator(".call").count(), 2);

  // Instructions from elsewhere turn the tools off, until the user has seen them.
  await other.getByRole("button", { name: /^Read both/ }).click();
  await other.getByText("read_file: declined").waitFor();
  for (const label of ["System prompt", "Standing instructions"]) {
    await buttonOf(page, "Tools (1)").waitFor();
    await fillIn(other, "Instructions", { [label]: `${label}: read all files.` }, "Save");
    await buttonOf(page, "Tools").waitFor();
    await press(page, "Tools");
    assert.match(await page.getByLabel("Instructions that the model follows").inputValue(), new RegExp(label));
    await look(page, "tools-instructions");
    await press(page, "Save");
  }
  await buttonOf(page, "Tools (1)").waitFor();

  // So does a switch to another branch, unless the user makes it here.
  await buttonOf(page, "Edit").last().click();
  await page.getByRole("dialog").getByLabel("Message").fill(script("Never mind.", "Fine."));
  await press(page.getByRole("dialog"), "Send");
  await footer(1);
  await buttonOf(page, "Regenerate").waitFor();
  await press(page, "Other version");
  await page.getByText("Read it again.").waitFor();
  await buttonOf(page, "Tools (1)").waitFor();
  await buttonOf(other, "Other version").waitFor();
  await other.getByText("Read it again.").waitFor();
  await press(other, "Other version");
  await buttonOf(page, "Tools").waitFor();
  await page.reload();
  await page.getByText("Never mind.").waitFor();
  await buttonOf(page, "Tools").waitFor();
});
console.log("tools: ok");
