// A photo and a recording that no model takes wait while the page gets one.
//
// offers.mjs PROGRAM FOLDER: MESH_MODELS names the folder that `make real` fills.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { startHub } from "./hub.mjs";
import { inBrowser, look, press, serve } from "./nodes.mjs";
import { ask, tune } from "./steps.mjs";

const sample = (name) => new URL(`../../tests/samples/${name}`, import.meta.url).pathname;
const model = (name) => readFileSync(`${process.env.MESH_MODELS}/media/${name}`);

// Small models stand in for those that the page suggests, whatever this computer's memory is.
const files = {
  "Seeing-Q8_0.gguf": model("quick/smolvlm.gguf"),
  "mmproj-Q8_0.gguf": model("quick/mmproj-smolvlm-Q8_0.gguf"),
};
const suggested = ["3.5-2B", "3.5-4B", "3.5-9B", "3.6-35B-A3B"];
const hub = await startHub({
  ...Object.fromEntries(suggested.map((it) => [`unsloth/Qwen${it}-GGUF`, { files }])),
  "ggerganov/whisper.cpp": { files: { "ggml-small.bin": model("ggml-tiny.bin") } },
});

await inBrowser(async (open, faults) => {
  const page = await open((await serve("desk", "--model", "builtin")).management);
  page.setDefaultTimeout(120_000);
  await press(page, "Skip for now");
  const attach = async (name) => {
    const [chooser] = await Promise.all([page.waitForEvent("filechooser"), press(page, "Attach")]);
    await chooser.setFiles(sample(name));
  };
  await tune(page, { temperature: 0, max_tokens: 30 });

  await attach("stop.png");
  const release = hub.hold();
  await page.getByRole("button", { name: /^Get Qwen/ }).click();
  await page.getByText(/Your picture will wait here. Getting Qwen.* of /).waitFor();
  await look(page, "getting");
  release();
  await page.getByText("can read your picture").waitFor();
  await ask(page, "What does the sign say?");
  assert.match(await page.getByLabel("Answer").innerText(), /stop/i);

  await attach("minute.opus");
  await page.getByText("Your recording will wait here").waitFor();
  // The recording outlasts a first try that fails.
  const busy = { status: 503, json: { error: { message: "The model is loading." } } };
  await page.route("**/audio/transcriptions", (route) => route.fulfill(busy), { times: 1 });
  await page.getByRole("button", { name: /^Get Whisper/ }).click();
  await page.getByText("minute.opus could not be transcribed").waitFor();
  assert.match(faults.splice(0).join(), /^[^,]*503[^,]*$/);
  await press(page, "Try again");
  await page.waitForFunction(() => /morning/i.test(document.querySelector("textarea").value));
});
console.log("offers: ok");
