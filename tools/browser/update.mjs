// A published release shows its installers in an invitation, and updates itself from the page.
//
// update.mjs PROGRAM FOLDER: pictures of the page stay in the folder.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { once } from "node:events";
import * as fs from "node:fs";
import { createServer } from "node:http";
import { promisify } from "node:util";

const [built, folder] = process.argv.slice(2);
const top = `${folder}/releases`;
const root = `${top}/installed`;
for (const it of [top, `${folder}/home-desk`]) fs.rmSync(it, { recursive: true, force: true });
fs.mkdirSync(root, { recursive: true });

let latest;
let held;
let requests = 0;
const server = createServer(async (request, response) => {
  requests += 1;
  await held;
  const file = `${top}/${latest}/${request.url.split("/").at(-1)}`;
  fs.createReadStream(file).pipe(response);
});
await once(server.listen(0, "127.0.0.1").unref(), "listening");
const env = { ...process.env, RELEASE_URL: `http://127.0.0.1:${server.address().port}` };
const exec = async (name, ...words) => (await promisify(execFile)(name, words, { env })).stdout;
await exec("minisign", "-G", "-W", "-p", `${top}/public`, "-s", `${top}/secret`);
env.RELEASE_KEY = env.RELEASE_NEXT_KEY = fs.readFileSync(`${top}/public`, "utf8").split("\n")[1];

async function release(version, program) {
  const name = `mesh-node-${version}-linux-x86_64`;
  for (const it of [name, version]) fs.mkdirSync(`${top}/${it}`);
  fs.copyFileSync(program, `${top}/${name}/mesh-node`);
  const about = await exec("python3", "-B", "tools/release/inputs.py", version, "linux", "x86_64");
  fs.writeFileSync(`${top}/${name}/release.json`, about);
  await exec("tar", "-C", top, "-I", "gzip -1", "-cf", `${top}/${version}/${name}.tar.gz`, name);
  await exec("python3", "-B", "tools/release/sign.py", `${top}/${version}`, version, `${top}/secret`);
  latest = version;
  return `${top}/${name}`;
}

fs.renameSync(await release("0.6.0", built), `${root}/0.6.0`);
fs.symlinkSync("0.6.0", `${root}/current`);
process.argv[2] = `${root}/current/mesh-node`;
const { engine, inBrowser, look, press, run, serve, start } = await import("./nodes.mjs");
const { expectFailed, fillIn, go, introduce, openComputer, row } = await import("./steps.mjs");

// The page needs the same port after the update.
const spare = createServer();
await once(spare.listen(0, "127.0.0.1"), "listening");
const address = `127.0.0.1:${spare.address().port}`;
spare.close();

await inBrowser(async (open, faults) => {
  const page = await open((await start("desk", address, engine)).management);
  page.setDefaultTimeout(90_000);
  await introduce(page, "Anna", "desk");
  await serve("laptop", ...engine, "--join", run("desk", "ticket", "new").trim());
  await go(page, "Computers");
  await fillIn(page, "Add a computer", {}, "Invite");
  const link = await page.getByLabel("Link", { exact: true }).inputValue();
  assert.equal(
    await page.getByLabel("Install command").inputValue(),
    `curl -fsSL ${env.RELEASE_URL}/latest/download/install.sh | sh -s -- '${link}'`,
  );
  const windows = await page.getByRole("link", { name: "Windows" }).getAttribute("href");
  assert.match(windows, /v0\.6\.0\/mesh-node-0\.6\.0-windows-x86_64-setup\.exe$/);
  await look(page, "install-line");
  await press(page, "Close");

  const notice = page.getByRole("complementary", { name: "Update" });
  await notice.getByText("Keep mesh-node up to date?").waitFor();
  await look(page, "update-question");
  assert.equal(requests, 0, "nothing is sent before the answer");
  await notice.getByRole("button", { name: "Only tell me" }).click();
  await notice.waitFor({ state: "hidden" });
  assert.match(run("desk", "config", "show"), /auto_update = "notify"/);

  await openComputer(page, "desk");
  await page.getByRole("button", { name: "Only tell me", pressed: true }).waitFor();
  held = notice.getByText("Checking for updates").waitFor();
  await press(page, "Check for updates");
  await page.getByText("mesh-node is up to date").waitFor();
  await press(page, "Close");

  await release("0.6.1", "/bin/false");
  await press(page, "Check for updates");
  await press(page, "Update");
  await notice.getByText("it stopped without giving a reason").waitFor();
  await look(page, "update-failed");
  await press(page, "Dismiss");
  await notice.waitFor({ state: "hidden" });

  await release("0.6.2", built);
  await press(page, "Check for updates");
  await notice.getByText("Version 0.6.2 is available").waitFor();
  // The message waits while another view is shown.
  await go(page, "Chat");
  await page.getByLabel("Your message").fill("Not sent yet");
  await go(page, "Computers");
  await press(page, "Update");
  await notice.getByText("reloads once nothing is left unsent").waitFor();
  await go(page, "Chat");
  assert.equal(await page.getByLabel("Your message").inputValue(), "Not sent yet");
  await Promise.all([page.waitForEvent("load"), page.getByLabel("Your message").fill("")]);
  await notice.getByText("mesh-node was updated to version 0.6.2.").waitFor();
  await press(page, "Dismiss");
  await openComputer(page, "desk");
  assert.equal(fs.readlinkSync(`${root}/current`), "0.6.2");
  await press(page, "Check for updates");
  await page.getByText("mesh-node is up to date").waitFor();
  await press(page, "Close");
  assert.ok(await notice.isHidden(), "the question is asked once");
  await go(page, "Computers");
  await row(page, "Older version (0.6.0)").waitFor();
  assert.doesNotMatch(await row(page, "This computer").first().innerText(), /Older/);
  await look(page, "older-version");
  expectFailed(faults, /ERR_CONNECTION|ERR_SOCKET_NOT_CONNECTED|ERR_EMPTY_RESPONSE|409|50[03]|401/);
});
fs.rmSync(top, { recursive: true });
console.log("update: ok");
