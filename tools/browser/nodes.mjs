// Nodes for the tests in a browser.

import assert from "node:assert/strict";
import { spawn, spawnSync } from "node:child_process";
import { mkdirSync, rmSync } from "node:fs";
import { createRequire } from "node:module";
import { createInterface } from "node:readline";

export const [program, folder] = process.argv.slice(2);
// The browser's driver is installed there.
const require = createRequire(`${folder}/`);
const { chromium } = require("playwright-core");

const home = (name) => ["--home", `${folder}/home-${name}`];
export const engine = ["--engine", "scripted", "--model", "scripted", "--scripted-rate", "200"];

const children = [];

export async function serve(name, ...more) {
  rmSync(`${folder}/home-${name}`, { recursive: true, force: true });
  const ports = ["--api", "127.0.0.1:0", "--console", "127.0.0.1:0", "--listen", "127.0.0.1:0"];
  const child = spawn(program, [...home(name), "serve", ...ports, ...more], {
    stdio: ["ignore", "pipe", "ignore"],
  });
  children.push(child);
  const node = { child };
  for await (const line of createInterface({ input: child.stdout })) {
    const [what, value] = line.split(" ");
    node[what] = value;
    if (what === "ready") return node;
  }
  throw new Error(`${name} does not start`);
}

// What a command prints, which has to succeed.
export function run(name, ...words) {
  const done = spawnSync(program, [...home(name), ...words], { encoding: "utf8" });
  assert.equal(done.status, 0, done.stderr);
  return done.stdout;
}

// Three nodes, of which the first two serve a model.
export async function three() {
  const first = await serve("a", ...engine);
  const joined = ["--join", run("a", "ticket", "new").trim()];
  return [first, await serve("b", ...engine, ...joined), await serve("c", ...joined)];
}

// Runs a test whose pages have no faults, and ask no host but their own. It gets a function that
// opens a page in a browser of its own, and the faults so far.
export async function inBrowser(test) {
  mkdirSync(folder, { recursive: true });
  const executablePath = process.env.CHROMIUM ?? "/usr/bin/chromium";
  const browser = await chromium.launch({ executablePath });
  const [faults, pages] = [[], []];
  const open = async (address, options = {}) => {
    const page = await browser.newPage({ viewport: { width: 1100, height: 720 }, ...options });
    pages.push(page);
    page.on("pageerror", (error) => faults.push(error.message));
    page.on("console", (line) => line.type() === "error" && faults.push(line.text()));
    page.on("response", async (answer) => {
      if (answer.status() === 409) console.error(answer.request().postData(), await answer.text());
    });
    const isOwn = (url) => new URL(url).host === new URL(address).host;
    await page.route((url) => !isOwn(url), (route) => {
      faults.push(route.request().url());
      return route.abort();
    });
    page.setDefaultTimeout(30_000);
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
  for (const [colorScheme, viewport] of [["dark", { width: 375, height: 720 }], ["light", size]]) {
    await page.emulateMedia({ colorScheme });
    await page.setViewportSize(viewport);
    await page.screenshot({ path: `${folder}/${name}-${colorScheme}.png` });
    const { violations } = await page.evaluate(() => axe.run({ preload: false }));
    assert.deepEqual(violations.map(({ id, nodes }) => `${name}: ${id}: ${nodes[0].html}`), []);
    const isWide = (main) => main.scrollWidth > main.clientWidth;
    assert.ok(!(await page.locator("main").evaluate(isWide)), `${name} is wider than the screen`);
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
