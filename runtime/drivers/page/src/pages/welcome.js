// The first start: the user's name, then a model or a network, then the chat.

import * as catalog from "./catalog.js";
import { button, field, make, note, sentence } from "./dom.js";
import * as inventory from "./inventory.js";
import { join } from "./invitations.js";
import { restore } from "./maintenance.js";
import { ownModels } from "./models.js";
import { session, task } from "./node.js";
import * as together from "./together.js";

const { members, status } = inventory;
const DONE = "welcomed";

const me = () => members().filter((it) => it.node === status().node);
const hasName = () => me().some((it) => it.person);
const canChat = () =>
  status().models.some(
    ({ mode }) => !["embedding", "rerank", "transcription"].includes(mode ?? ""),
  );
const hasCompany = () => members().some((it) => it.node !== status().node);

/** @returns {boolean} Whether the page begins here. */
export function isNeeded() {
  if (localStorage.getItem(DONE) === status().node) return false;
  return !hasName() || !(canChat() || hasCompany());
}

/** @returns {void} */
function finish() {
  localStorage.setItem(DONE, status().node);
  if (location.hash === "#/welcome") location.replace("#/chat");
}

/** @returns {Promise<unknown>} */
export async function load() {
  if (hasName() && (canChat() || hasCompany())) return finish();
  return Promise.all([catalog.load(), inventory.load(), together.load(false)]);
}

/** @returns {Element} */
function nameForm() {
  const computer = me()[0]?.computer ?? "";
  const fault = make("p", { role: "alert", class: "fault" });
  const form = make("form", { class: "narrow", "data-key": "name" }, [
    field("Your name", "person", { required: true, autocomplete: "given-name" }),
    field("Name of this computer", "computer", { required: true, value: computer }),
    note("Only the people in your network see these names."),
    fault,
    make("button", { text: "Continue", class: "main" }),
  ]);
  form.addEventListener("submit", async (/** @type {Event} */ event) => {
    event.preventDefault();
    const values = Object.fromEntries(new FormData(form));
    // Names cannot have apostrophes, and many computers are called “Anna’s MacBook”.
    for (const key in values) values[key] = String(values[key]).replace(/['’]/g, "");
    try {
      if (values.computer !== computer) await task("name_computer", { name: values.computer });
      await task("name_person", { name: values.person });
    } catch (error) {
      fault.textContent = sentence(/** @type {Error} */ (error).message);
    }
  });
  return form;
}

/** @type {Element | null} It is made once, so that what was typed and its error stay. */
let form = null;

/** @returns {unknown[]} */
export function show() {
  const skip = make("p", { class: "actions" }, [
    button("Skip for now", finish, { class: "small" }),
    session.maintains && button("Restore a backup", restore, { class: "small" }),
  ]);
  if (!me().length) return [make("h1", { text: "Welcome to mesh-node" })];
  if (!hasName()) {
    const about = "Run AI models on your own computers, and share them with people you trust.";
    form ??= nameForm();
    return [make("h1", { text: "Welcome to mesh-node" }), note(about, ""), form, skip];
  }
  const { advised } = catalog.here();
  const all = advised ?? catalog.suggestions().slice(0, 1);
  const fitting = all.filter((it) => it.best || it === all[0]).toReversed();
  const found = ownModels();
  return [
    make("h1", { text: `Hello, ${me().find((it) => it.person)?.person}` }),
    note("To chat, you need a model: on this computer, or on one in your network.", ""),
    catalog.downloadList(catalog.ownDownloads(), catalog.here()),
    make(
      "section",
      {},
      found ? [make("h2", { text: "Use a model that is already here" }), found] : [],
    ),
    make("h2", { text: "Download a model" }),
    make("div", {}, [
      catalog.gpuWarning(),
      !advised && note("Testing this computer’s speed, to recommend a model…"),
    ]),
    catalog.suggestionCards(fitting, catalog.here()),
    make("p", {}, [make("a", { href: "#/models", text: "Search for another model" })]),
    make("h2", { text: "Or join a network" }),
    note(
      "Does someone you know run mesh-node? Ask them for an invitation, and use their models.",
      "",
    ),
    button("Join a network", join),
    skip,
  ];
}
