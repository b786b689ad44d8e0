// A household sets up three computers on the page. Then its router is replaced, the tower falls
// asleep, and the laptop gets its answer. Commands only look: they change nothing.
//
// router.mjs PROGRAM FOLDER: it needs root and nftables. Pictures of the page stay in the folder.

import assert from "node:assert/strict";
import { existsSync, readFileSync, readdirSync, writeFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { Computer, newRouter, overhear } from "./lan.mjs";
import { inBrowser, look, press } from "./nodes.mjs";
import * as steps from "./steps.mjs";

const { expectFailed, fillIn, go, introduce, join, openComputer, row, say } = steps;
const TOGETHER_MS = 10_000;
const RESUME_MS = 5_000;
const BEACON_PORT = 7339;
// An open page keeps asking while its node is down.
const AWAY = /ERR_(CONNECTION|EMPTY_RESPONSE|NETWORK_CHANGED|INCOMPLETE)|401|409|503/;

const [tower, laptop, mac] = [
  new Computer("tower", "--model", "builtin"),
  new Computer("laptop"),
  new Computer("mac"),
];
const all = [tower, laptop, mac];
newRouter(10);
const beacons = await overhear(BEACON_PORT);
await Promise.all(all.map((it) => it.start()));

const on = (computer, story) =>
  inBrowser(async (open, faults) => {
    await story(await open(JSON.parse(await computer.run("console", "--open", "--json")).link), faults);
    expectFailed(faults, AWAY);
  }, computer.launch);

async function flip(page, name, checked = true) {
  await page.getByRole("switch", { name }).click();
  await page.getByRole("switch", { name, checked }).waitFor();
}

// Waits until each computer is connected to both others, at their addresses in this subnet.
async function expectTogether(what, subnet) {
  const begin = Date.now();
  const isHere = (peer) => peer.fresh && peer.addr?.startsWith(`192.168.${subnet}.`);
  for (const it of all) {
    while (JSON.parse(await it.run("status", "--json")).peers.filter(isHere).length < 2) {
      assert.ok(Date.now() - begin < TOGETHER_MS, `${what}: ${it.name} is still alone`);
      await sleep(100);
    }
  }
  console.log(`${what}: together after ${Date.now() - begin} ms`);
}

async function replaceRouter(subnet, meanwhile = () => {}) {
  await Promise.all(all.map((it) => it.stop()));
  newRouter(subnet);
  meanwhile();
  await Promise.all(all.map((it) => it.start()));
}

async function add(page, computer) {
  await go(page, "Computers");
  await fillIn(page, "Add a computer", {}, "Invite");
  const code = await page.locator(".digits").innerText();
  if (computer === laptop) await page.getByText(/From now on this computer looks for/).waitFor();
  await on(computer, async (other) => {
    await introduce(other, "Anna", computer.name);
    await join(other, code);
    await other.getByText(/From now on this computer looks for/).waitFor();
  });
  await press(page, "Close");
}

async function lend(page) {
  await openComputer(page, "tower");
  await flip(page, "Let members wake this computer");
  await page.getByText(/Warning: the network card eth0/).waitFor();
  await fillIn(page, "Change requests at once", { "requests at once": "2" }, "Save");
  await page.getByText("At most 2 from members.").waitFor();
  const limits = { "Main memory": "1.5", "Context of builtin": "384" };
  await fillIn(page, "Change memory and context", limits, "Save");
  await page.getByText("Main memory: at most 1.5 GB.").waitFor();
  const units = `${tower.root}/.config/systemd/user`;
  await flip(page, "Start when I log in");
  assert.equal(readdirSync(units).length, 1);
  await look(page, "lending");
  await flip(page, "Start when I log in", false);
  assert.deepEqual(readdirSync(units), []);
  assert.doesNotMatch(readFileSync(`${tower.root}/systemctl.log`, "utf8"), /start|stop|--now/);
}

await on(tower, async (page) => {
  // It has a model, so its page goes on to the chat.
  await page.getByLabel("Your name").fill("Anna");
  await page.getByLabel("Name of this computer").fill("tower");
  await press(page, "Continue");
  await page.getByLabel("Your message", { exact: true }).waitFor();
  await add(page, laptop);
  await add(page, mac);
  await lend(page);
  await go(page, "People");
  await page.getByRole("button", { name: /^Revoke/ }).first().click();
  await page.getByText(/^This removes (laptop|mac) from the network/).waitFor();
  await press(page, "Cancel");
  await expectTogether("the first router", 10);
  await go(page, "Computers");
  await press(page, "Pause");
  while (!/tower +owner +paused/.test(await laptop.run("members"))) await sleep(100);
  await press(page, "Resume");
  await row(page, /tower.*Online/).waitFor();
});

await replaceRouter(20);
await expectTogether("a new router", 20);
newRouter(30);
await expectTogether("a new router under running nodes", 30);
// No eight bytes in a row recur, so nothing in a beacon identifies its sender or its network.
const pieces = beacons.flatMap((it) => it.match(/.{16}/g));
assert.ok(beacons.length > 0 && new Set(pieces).size === pieces.length);

await on(laptop, async (page) => {
  await openComputer(page, "tower");
  await page.getByText("At most 2").waitFor();
  assert.equal(JSON.parse(await laptop.run("status", "--json")).models[0].context, 384);
  await go(page, "Computers");
  await tower.sleep(RESUME_MS);
  await row(page, /tower.*Asleep.*builtin/).waitFor();
  await look(page, "asleep");
  assert.match(await laptop.run("members"), /tower +owner +asleep/);
  await sleep(20_000);
  assert.ok(tower.isAsleep, "nothing but a request wakes it");
  await go(page, "Models");
  await row(page, /builtin.*tower.*Asleep/).waitFor();
  await go(page, "Chat");
  await page.getByRole("option", { name: "builtin (asleep)" }).waitFor({ state: "attached" });
  const begin = Date.now();
  await say(page, steps.PONG);
  await page.getByText(/Waking .*tower/).waitFor();
  await page.locator("article footer").getByText(/tower/).waitFor();
  console.log(`an answer from the sleeping tower, which takes ${RESUME_MS} ms to resume: ${Date.now() - begin} ms`);
  await look(page, "woken");
});
assert.match(await tower.run("doctor"), /wake: the network card eth0/);

// A home of an earlier release has made no choice.
await replaceRouter(40, () => {
  for (const path of all.map((it) => `${it.home}/rules.json`).filter(existsSync)) {
    const rules = JSON.parse(readFileSync(path, "utf8"));
    writeFileSync(path, JSON.stringify({ ...rules, local_search: undefined }));
  }
  beacons.length = 0;
});
await on(laptop, async (page) => {
  await go(page, "Computers");
  await sleep(15_000);
  await row(page, /mac.*Offline/).waitFor();
  assert.equal(await page.getByRole("link", { name: "Get a model" }).count(), 0);
  assert.match(await laptop.run("doctor"), /Look for my computers/);
  assert.deepEqual(beacons, []);
  await look(page, "lost");
  await press(page, "Look for my computers");
  await expectTogether("one button", 40);
});
console.log("ok");
process.exit(0);
