// Pictures, speech and documents in the chat page of a computer that has no model.
//
// media.mjs PROGRAM FOLDER: MESH_MODELS names the folder that `make real` fills.

import assert from "node:assert/strict";
import { copyFileSync, mkdirSync, readFileSync } from "node:fs";
import { folder, inBrowser, look, press, run, serve } from "./nodes.mjs";
import { tune } from "./steps.mjs";

const path = (name) => new URL(`../../${name}`, import.meta.url).pathname;
const model = (name) => ["--model", `${process.env.MESH_MODELS}/media/${name}`];

await inBrowser(async (open, faults) => {
  const client = await serve("c");
  const joined = ["--join", run("c", "ticket", "new").trim(), ...model("quick/smolvlm.gguf")];
  const providers = [await serve("a", ...joined), await serve("b", ...joined)];
  for (const name of "ab") run(name, "config", "set", "name", `computer-${name}`);
  await serve("d", ...joined.slice(0, 2), ...model("ggml-tiny.bin"));
  const page = await open(client.api.replace("/v1", "/chat"));
  page.setDefaultTimeout(90_000);
  await page.getByLabel("Model").locator("option").first().waitFor({ state: "attached" });
  const box = page.getByLabel("Your message", { exact: true });
  await tune(page, { temperature: 0, max_tokens: 120 });
  const give = (how, name, type) =>
    box.evaluate(
      (box, [how, bytes, name, type]) => {
        const files = new DataTransfer();
        files.items.add(new File([new Uint8Array(bytes)], name, { type }));
        const all = { bubbles: true, cancelable: true, clipboardData: files, dataTransfer: files };
        box.dispatchEvent(how === "paste" ? new ClipboardEvent(how, all) : new DragEvent(how, all));
      },
      [how, [...readFileSync(path(name))], name.split("/").at(-1), type],
    );

  // A pasted picture is described by another computer, which is killed in the middle.
  await give("paste", "tests/samples/stop.png", "image/png");
  await page.getByLabel("Attached").getByRole("img").waitFor();
  await box.fill("Describe the sign in detail.");
  await press(page, "Send");
  await page.locator("[aria-busy] .prose p").filter({ hasText: /.{10}/ }).waitFor();
  const { names } = await (await fetch(`${client.management}/api/status`)).json();
  const status = await page.getByRole("status").innerText();
  providers.find(({ node }) => status === `${names[node]} is answering…`).child.kill(9);
  const answer = page.getByLabel("Answer").filter({ hasText: ", then " });
  assert.match(await answer.innerText(), /stop/i);

  // The chat has its picture after a reload.
  await page.getByLabel("Chats").getByRole("button", { name: /^Describe/ }).waitFor();
  await page.reload();
  const isDecoded = (image) => image.decode().then(() => image.naturalWidth);
  assert.equal(await page.getByLabel("You", { exact: true }).getByRole("img").evaluate(isDecoded), 512);

  // A dropped document becomes text, and the page says what it lacks.
  await give("drop", "runtime/engine/media/samples/letter.pdf", "application/pdf");
  await page.getByText("Could not read all of letter.pdf.").waitFor();
  assert.match(await page.getByLabel("Attached").textContent(), /under the blue pot/);
  await look(page, "media");
  await press(page, "Remove letter.pdf");

  // A document that is too long for a real model is searched.
  await press(page, "New chat");
  await give("drop", "docs/internals/protocol.md", "text/markdown");
  await page.getByLabel("Attached").getByText("protocol.md").first().waitFor();
  await box.fill("How large may a preset be?");
  await press(page, "Send");
  await page.locator("article footer").waitFor();
  assert.match(await page.locator(".passages").textContent(), /A preset has at most 32 KiB/);
  await press(page, "New chat");

  // The page's list still has a computer that tells speakers apart. The words come without them.
  await page.route("**/v1/models", async (route) => {
    const json = await (await route.fetch()).json();
    for (const { id, mesh } of json.data) mesh.diarize = id.startsWith("whisper");
    return route.fulfill({ json });
  });
  await page.reload();
  await page.getByLabel("Model").locator("option").first().waitFor({ state: "attached" });
  await give("drop", "tests/samples/minute.opus", "audio/ogg");
  await page.getByText(/^Transcribing, [1-9]/).waitFor();
  await page.getByText(/^Transcribing/).waitFor({ state: "hidden" });
  assert.match(await box.inputValue(), /morning.*listening/is);
  assert.match(faults.splice(0).join(), /^[^,]*status of 400[^,]*$/);
  await page.unroute("**/v1/models");
  await box.fill("");

  // A recorded talk comes with its speakers, once a computer can tell them apart.
  const wheel = "Resemblyzer-0.1.4-py3-none-any.whl";
  mkdirSync(`${folder}/home-d/models`, { recursive: true });
  copyFileSync(`${process.env.MESH_MODELS}/speakers/${wheel}`, `${folder}/home-d/models/${wheel}`);
  run("d", "pull", "speakers");
  const listed = async () => (await fetch(`${client.api}/models`)).text();
  while (!(await listed()).includes("diarize")) await page.waitForTimeout(100);
  await page.reload();
  await page.getByLabel("Model").locator("option").first().waitFor({ state: "attached" });
  await give("drop", "tests/samples/talk.opus", "audio/ogg");
  await page.getByText(/^Transcribing, [1-9]/).waitFor();
  await page.getByText(/^Transcribing/).waitFor({ state: "hidden" });
  assert.match(await box.inputValue(), /^Speaker A: .+\nSpeaker B: .+\nSpeaker C: /);
  await look(page, "speakers");
  await box.fill("");

  // What the microphone hears is the next message. Here it hears a recording.
  await page.evaluate(
    (bytes) => {
      navigator.mediaDevices.getUserMedia = async () => {
        const sound = new AudioContext();
        const buffer = await sound.decodeAudioData(new Uint8Array(bytes).buffer);
        const speaker = new AudioBufferSourceNode(sound, { buffer });
        const { stream } = speaker.connect(sound.createMediaStreamDestination());
        speaker.start(0, 0, 5);
        speaker.onended = () => (window.hasSpoken = true);
        return stream;
      };
    },
    [...readFileSync(path("tests/samples/minute.opus"))],
  );
  await press(page, "Speak");
  while (!(await page.evaluate(() => window.hasSpoken))) await page.waitForTimeout(100);
  await press(page, "Done");
  while (!/morning/i.test(await box.inputValue())) {
    assert.doesNotMatch(await page.getByRole("status").innerText(), /not attached|No speech/);
    await page.waitForTimeout(100);
  }
});
console.log("media: ok");
