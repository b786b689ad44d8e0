// How many computers have each model, the targets that keep it so, and this computer's disk budgets.

import { button, choice, dialog, field, head, make, note, sentence, size } from "./dom.js";
import { all, namesOf, status } from "./inventory.js";
import { meIn, networks, question, slow, task, titleOf } from "./node.js";

/** @typedef {import("./schema.js").Availability} Availability */
/** @typedef {import("./schema.js").ModelAvailability} Model */
/** @typedef {import("./schema.js").Network} Network */

const GB = 1e9;
const availability = slow(2_000, () => question("availability"));

/** @returns {Promise<unknown>} */
export const load = () => availability.load(null);

/** @returns {Availability} */
const known = () => availability.value ?? { models: [], budgets: [] };

/** @returns {Network[]} */
const shared = () => networks().filter((/** @type {Network} */ it) => it.members > 1 && !it.refused);

/** @returns {Network[]} */
const owned = () => shared().filter((it) => ["owner", "co-owner"].includes(meIn(it)?.role));

/**
 * A copy of `llama3.2:3b` is named like its file, `llama3.2-3b`.
 * @type {(name: string) => string}
 */
export const asFile = (name) => name.replace(/[/\\:*?"<>|]/g, "-");

/**
 * Two different files can have one name. This computer's comes first.
 * @param {string} name
 * @returns {Model | undefined}
 */
function find(name) {
  const named = known().models.filter((it) => asFile(it.name) === asFile(name));
  return named.find((it) => it.computers.includes(status().node)) ?? named[0];
}

/** @returns {string[]} The models that a network keeps, even if no computer with one is online. */
export const kept = () => known().models.flatMap((it) => (it.target ? it.name : []));

/** @type {(name: string) => boolean} */
export const canCopy = (name) => find(name)?.can_copy ?? false;

/**
 * @param {Model} model
 * @returns {void}
 */
function editTarget(model) {
  const hint =
    "A computer takes a copy only if its user has given the network disk space, on that " +
    "computer's page under Computers. 0 stops keeping copies.";
  const count = { type: "number", min: 0, max: 255, required: true, hint };
  const choices = owned().map((it) => [it.id, titleOf(it)]);
  const fields = [
    field("Copies", "copies", { ...count, value: model.target ?? 2 }),
    choices.length > 1 ? choice("Network", "network", choices) : "",
  ];
  /** @type {(values: Record<string, string>) => Promise<unknown>} */
  const submit = ({ copies, network = choices[0][0] }) =>
    task("keep", { model: model.digest, copies: Number(copies), network });
  dialog(`Keep copies of ${model.name}`, fields, { action: "Keep", submit });
}

/**
 * @param {string} name
 * @returns {Element | false} The button that sets its target, for an owner.
 */
export function keepButton(name) {
  const model = find(name);
  if (!model?.can_copy || owned().length === 0) return false;
  const kind = model.survives_loss || model.target ? "" : "main";
  return button("Keep copies", () => editTarget(model), { of: `of ${name}`, class: kind });
}

/**
 * @param {string} name
 * @returns {Element} Where it is, and whether it survives the loss of one computer.
 */
export function where(name) {
  const model = find(name);
  const has = (/** @type {string} */ id) => all()[id].models.some((it) => it.name === name);
  const ids = model?.computers.length ? model.computers : Object.keys(all()).filter(has);
  const text = ids.length ? `${ids.length > 1 ? "On" : "Only on"} ${namesOf(ids)}` : "Offline";
  const isAsleep = status().models.some((it) => it.id === name && it.asleep);
  const lines = [
    availability.value && !model?.computers.length && ids.length > 0 && "Not shared right now",
    isAsleep && "Asleep: a request wakes it",
    model?.survives_loss && "Survives the loss of one computer",
    model?.progress && sentence(model.progress),
  ];
  const details = lines.map((line) => line && make("small", { text: line }));
  return make("span", { text }, details);
}

/**
 * @param {Network} network
 * @returns {Element}
 */
function budgetRow(network) {
  const { bytes = 0, used = 0 } = known().budgets.find((it) => it.network === network.id) ?? {};
  const title = shared().length > 1 ? `Disk space for ${titleOf(network)}` : "Disk space for copies";
  const hint = "The network's owners choose which models it holds. Your own are never removed.";
  const value = bytes ? Number((bytes / GB).toFixed(2)) : "";
  const amount = { type: "number", min: 0.01, step: "any", placeholder: "None", value, hint };
  /** @type {(values: Record<string, string>) => Promise<unknown>} */
  const submit = ({ gb }) => {
    const asked = gb ? String(Math.round(Number(gb) * GB)) : "off";
    return task("set", { network: network.id, setting: "disk-budget", value: asked });
  };
  const edit = () => dialog(title, [field("Space, in GB", "gb", amount)], { action: "Save", submit });
  const given = bytes ? `Up to ${size(bytes)} for copies of the network's models.` : "None.";
  return make("section", {}, [
    head("h2", title, button("Change", edit, { of: title.toLowerCase(), class: "small" })),
    note(used ? `${given} ${size(used)} is in use.` : given),
  ]);
}

/** @returns {Element[]} */
export const budgets = () => shared().map(budgetRow);
