// What people do on the page, in all stories.

import assert from "node:assert/strict";
import { press } from "./nodes.mjs";

export const PONG = "Reply with exactly one word: PONG";

export const go = (page, name) => page.getByRole("navigation").getByRole("link", { name }).click();
export const row = (page, hasText) => page.getByRole("row").filter({ hasText });
export const buttonOf = (within, name) => within.getByRole("button", { name, exact: true });
export const gone = (locator) => locator.first().waitFor({ state: "detached" });

// Opens a dialog, fills it in and sends it.
export async function fillIn(page, opener, values, action) {
  await press(page, opener);
  const dialog = page.getByRole("dialog");
  const title = await dialog.getAttribute("aria-label");
  for (const [label, value] of Object.entries(values)) await dialog.getByLabel(label).fill(value);
  await press(dialog, action);
  await gone(page.getByRole("dialog", { name: title, exact: true }));
}

// Answers the first question of the first start.
export async function introduce(page, person, computer) {
  await page.getByLabel("Your name").fill(person);
  await page.getByLabel("Name of this computer").fill(computer);
  await press(page, "Continue");
  // A computer that has a model or company goes on to the chat, and may skip the greeting.
  const greeting = page.getByRole("heading", { name: `Hello, ${person}` });
  await greeting.or(page.getByPlaceholder("Your message")).first().waitFor();
}

// The link of a new invitation.
export async function invite(page, values) {
  await go(page, "People");
  await fillIn(page, "Invite a person", values, "Invite");
  const link = await page.getByLabel("Link", { exact: true }).inputValue();
  await press(page, "Close");
  return link;
}

export const join = (page, link) => fillIn(page, "Join a network", { Invitation: link }, "Join");

export async function openComputer(page, name) {
  await go(page, "Computers");
  await page.getByRole("link", { name, exact: true }).click();
  await page.getByRole("heading", { level: 1, name }).waitFor();
}

export async function say(page, text) {
  await page.getByLabel("Model").locator("option").first().waitFor({ state: "attached" });
  await page.getByLabel("Your message", { exact: true }).fill(text);
  await press(page, "Send");
}

// Asks in the chat, and returns the line that names who has answered.
export async function ask(page, text = PONG) {
  const footers = page.locator("article footer");
  const before = await footers.count();
  await say(page, text);
  await footers.nth(before).waitFor();
  await buttonOf(page, "Send").waitFor();
  return footers.last().innerText();
}

// Browsers log each request that fails. Takes the ones that a step is meant to cause.
export function expectFailed(faults, pattern) {
  const own = faults.splice(0);
  assert.deepEqual(
    own.filter((it) => !pattern.test(it)),
    [],
  );
}

// The address of a phone or a guest is in the local network, and the tests stay on loopback.
export const onLoopback = (link) => Object.assign(new URL(link), { hostname: "127.0.0.1" }).href;

// Adds fields to each turn that a page begins, such as a seed.
export const tune = (page, { temperature, ...more }) =>
  page.route("**/chat/turns", (route) => {
    const body = route.request().postDataJSON();
    const settings = { ...body.settings, temperature };
    return route.continue({ postData: { ...body, ...more, settings } });
  });

// A question to which the scripted model gives these answers in turn.
export const script = (question, ...answers) =>
  `${question}\n<answers>\n${answers.join("\n---\n")}\n</answers>`;

// Turns these tools on in the open chat.
export async function turnOn(page, folder, ...labels) {
  await page.getByRole("button", { name: /^Tools/ }).click();
  const dialog = page.getByRole("dialog");
  for (const label of labels) await dialog.getByRole("checkbox", { name: label }).check();
  await dialog.getByRole("combobox").fill(folder);
  await press(dialog, "Save");
}
