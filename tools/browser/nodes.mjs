// Nodes for the tests in a browser.

import assert from "node:assert/strict";
import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, rmSync } from "node:fs";
import { createRequire } from "node:module";
import { createInterface } from "node:readline";

export const [program, folder] = process.argv.slice(2);
// The browser's driver is installed there.
const require = createRequire(`${folder}/`);
const { chromium, firefox } = require("playwright-core");

const home = (name) => ["--home", `${folder}/home-${name}`];
export const engine = ["--engine", "scripted", "--model", "scripted", "--scripted-rate", "200"];

const children = [];
// The name of the node at each page's address.
const owners = new Map();
process.on("exit", () => children.forEach((child) => child.kill("SIGKILL")));

// The folder of a node's user, where Ollama and LM Studio keep their models.
export const userOf = (name) => `${folder}/user-${name}`;

export function serve(name, ...more) {
  for (const path of [home(name)[1], userOf(name)]) rmSync(path, { recursive: true, force: true });
  return start(name, "127.0.0.1:0", more);
}

// Kills a node, and starts it again with its page at the same address.
export async function restart(node) {
  node.child.kill("SIGKILL");
  await once(node.child, "exit");
  Object.assign(node, await start(node.name, new URL(node.management).host, node.more));
}

export async function start(name, page, more) {
  const ports = ["--api", "127.0.0.1:0", "--console", page, "--listen", "127.0.0.1:0"];
  const child = spawn(program, [...home(name), "serve", ...ports, ...more], {
    stdio: ["ignore", "pipe", "ignore"],
    env: { ...process.env, HOME: userOf(name) },
  });
  children.push(child);
  const node = { child, name, more };
  for await (const line of createInterface({ input: child.stdout })) {
    const [what, value] = line.split(" ");
    node[what] = value;
    if (what === "ready") return owners.set(node.management, name) && node;
  }
  throw new Error(`${name} does not start`);
}

// What a command prints, which has to succeed.
export function run(name, ...words) {
  const done = spawnSync(program, [...home(name), ...words], { encoding: "utf8" });
  assert.equal(done.status, 0, done.stderr);
  return done.stdout;
}

// Logs a browser in as `mesh-node open` does, whichever view its story begins with.
async function logIn(page, origin) {
  const link = JSON.parse(run(owners.get(origin), "console", "--open", "--json")).link.split("#")[1];
  const sent = { method: "POST", headers: { "Content-Type": "application/json" }, body: JSON.stringify({ link, stay: true }) };
  const { key } = await (await fetch(`${origin}/api/login`, sent)).json();
  const store = ([at, key]) => location.origin === at && !localStorage.getItem("login") && localStorage.setItem("login", key);
  await page.addInitScript(store, [origin, key]);
}

// Three nodes, of which the first two serve a model.
export async function three() {
  const first = await serve("a", ...engine);
  const joined = ["--join", run("a", "ticket", "new").trim()];
  return [first, await serve("b", ...engine, ...joined), await serve("c", ...joined)];
}

const launchChromium = () =>
  chromium.launch({ executablePath: process.env.CHROMIUM ?? "/usr/bin/chromium" });

// This channel drives an unmodified Firefox, by WebDriver BiDi.
export const launchFirefox = () =>
  firefox.launch({ channel: "moz-firefox", executablePath: process.env.FIREFOX ?? "/usr/bin/firefox-esr" });

// For a screenshot in Firefox the driver adds the style `body {}`, which the page's policy blocks.
const DRIVERS_STYLE = "sha256-YjaKGiklmzC6wjXA513HAMmzus8VE61XCOT+SmwNZWA=";

// No error on the page names a command or a flag, or shows an id.
function watchErrors() {
  const seen = new Set();
  setInterval(() => {
    for (const { textContent: text } of document.querySelectorAll(".fault, dialog p")) {
      const isJargon = /`|\s--[a-z]|mesh-node (serve|run|join|pull|ticket|invite|config)|\b[a-z2-7]{52}/.test(text);
      if (isJargon && !seen.has(text)) reportJargon(text);
      seen.add(text);
    }
  }, 50);
}

// Runs a test whose pages have no faults, and ask no host but their own. It gets a function that
// opens a page in a browser of its own, and the faults so far.
export async function inBrowser(test, launch = launchChromium) {
  mkdirSync(folder, { recursive: true });
  const browser = await launch();
  const [faults, pages] = [[], []];
  const open = async (address, options = {}) => {
    const { beside, isNew, ...own } = options;
    const viewport = { width: 1100, height: 720 };
    // A page `beside` another one is a second tab of its browser.
    const context = beside?.context() ?? (await browser.newContext({ viewport, ...own }));
    const page = await context.newPage();
    pages.push(page);
    page.on("pageerror", ({ message }) => message.includes(DRIVERS_STYLE) || faults.push(message));
    page.on("console", (line) => line.type() === "error" && faults.push(line.text()));
    const isOwn = (url) => new URL(url).host === new URL(address).host;
    await page.route((url) => !isOwn(url), (route) => {
      faults.push(route.request().url());
      return route.abort();
    });
    await page.exposeFunction("reportJargon", (text) => faults.push(`jargon: ${text}`));
    await page.addInitScript(watchErrors);
    page.setDefaultTimeout(30_000);
    const { origin } = new URL(address);
    if (owners.has(origin) && !beside && !isNew) await logIn(page, origin);
    await page.goto(address);
    return page;
  };
  try {
    await test(open, faults);
    assert.deepEqual(faults, []);
  } catch (error) {
    for (const [at, page] of pages.entries()) {
      await page.screenshot({ path: `${folder}/failed-${at}.png` }).catch(() => {});
    }
    console.error(faults);
    throw error;
  } finally {
    await browser.close();
    for (const child of children) child.kill("SIGKILL");
  }
}

export const press = (within, name) => within.getByRole("button", { name, exact: true }).click();

// Keeps pictures of a page, wide and light, and dark on a phone. In both it must pass the checks
// for keyboards and screen readers, and fit the screen.
export async function look(page, name) {
  await page.evaluate(require("axe-core").source);
  const size = page.viewportSize();
  const phone = { width: 375, height: 720 };
  const looks = [["dark", phone], ["light", size]];
  if (process.env.ALL_LOOKS) looks.unshift(["light", phone], ["dark", size]);
  for (const [colorScheme, viewport] of looks) {
    await page.emulateMedia({ colorScheme });
    await page.setViewportSize(viewport);
    await page.screenshot({ path: `${folder}/${name}-${colorScheme}-${viewport.width}.png` });
    const { violations } = await page.evaluate(() => axe.run({ preload: false }));
    assert.deepEqual(violations.map(({ id, nodes }) => `${name}: ${id}: ${nodes[0].html}`), []);
    const isWide = (main) => main.scrollWidth > main.clientWidth;
    assert.ok(!(await page.locator("main").evaluate(isWide)), `${name} is wider than the screen`);
    for (const tabs of await page.locator("header nav").all()) {
      assert.ok(!(await tabs.evaluate(isWide)), `${name} hides a tab`);
    }
  }
}

// What a camera reads in the QR code on a page.
export async function scan(page) {
  const picture = await page.getByRole("img", { name: "QR code" }).screenshot();
  const { data, width, height } = await page.evaluate(async (base64) => {
    const image = Object.assign(new Image(), { src: `data:image/png;base64,${base64}` });
    await image.decode();
    const { width, height } = image;
    const canvas = new OffscreenCanvas(width, height).getContext("2d");
    canvas.drawImage(image, 0, 0);
    return { data: [...canvas.getImageData(0, 0, width, height).data], width, height };
  }, picture.toString("base64"));
  return require("jsqr")(Uint8ClampedArray.from(data), width, height)?.data;
}
