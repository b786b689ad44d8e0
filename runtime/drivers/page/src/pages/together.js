// Running a model together with other computers: the offer, the consent, and who carries what.

import { actions, askFirst, button, dialog, field, make, note, size, toggle } from "./dom.js";
import { question, slow, task } from "./node.js";

/** @typedef {import("./schema.js").Lender} Lender */
/** @typedef {import("./schema.js").Pool} Pool */
/** @typedef {import("./schema.js").Together} Together */

const state = slow(1_500, (/** @type {boolean} */ survey) => question("together", { survey }));
const lent = slow(10_000, () => question("lend_memory"));

/** @returns {Together | null} */
const together = () => state.value;
const list = new Intl.ListFormat("en");

/**
 * @param {boolean} survey Whether the other computers are asked for their memory.
 * @returns {Promise<unknown>}
 */
export const load = (survey) => Promise.all([state.load(survey), lent.load(null)]);

/**
 * @param {string} model
 * @returns {boolean}
 */
export const isAgreed = (model) => together()?.group?.model === model;

/**
 * @param {string} model
 * @param {Pool} pool
 * @param {(() => unknown) | undefined} next
 * @returns {void}
 */
function askConsent(model, pool, next) {
  const boxes = pool.computers.map(({ node, name, room }) =>
    field(`${name}, which lends ${size(room)}`, node, { type: "checkbox", checked: true }),
  );
  const earlier = together()?.group?.model;
  /** @type {(values: Record<string, string>) => Promise<void>} */
  const submit = async (values) => {
    const computers = Object.keys(values);
    if (!computers.length) throw new Error("Choose at least one computer.");
    await task("run_together", { model, computers, network: pool.network });
    await next?.();
  };
  const texts = [
    "These computers can read everything that anyone sends to this model, and its answers. " +
      "The model uses as few of them as it needs. The others stand by.",
    `Only the network ${pool.name} can use the model.`,
    earlier && earlier !== model ? `This stops ${earlier}.` : "",
  ];
  const [first, ...rest] = texts.filter(Boolean).map((text) => note(text, ""));
  const action = next ? "Get and run together" : "Run together";
  dialog(`Run ${model} together?`, [first, ...boxes, ...rest], { action, submit });
}

/**
 * The button for a model that is too large for this computer, if others have room for it.
 * @param {string} model Its name, or its repository.
 * @param {number} bytes Its size; Infinity if only the node's own plan counts.
 * @param {() => unknown} [next] Downloads it.
 * @param {boolean} [isSecond] Whether there is a better way.
 * @returns {Element | undefined}
 */
export function offer(model, bytes, next, isSecond) {
  const pool = together()?.pools.find((it) => it.holds >= bytes || it.models.includes(model));
  if (!pool || isAgreed(model)) return undefined;
  const names = list.format(pool.computers.map(({ name }) => name));
  const text = `Run it together with ${names}`;
  const start = async () => {
    // Only the model's header says whether it can be split.
    if (next) await question("can_split", { repository: model });
    askConsent(model, pool, next);
  };
  return button(text, start, { class: isSecond ? "offer" : "main offer" });
}

/**
 * What this computer runs with others, and for them.
 * @returns {Element}
 */
export function summary() {
  const { group, helping = [] } = together() ?? {};
  const lines = helping.map(({ owner, model, layers, bytes }) => {
    const text = `This computer helps ${owner} run ${model}: layers ${layers}, ${size(bytes)}.`;
    return make("p", { class: "hint", text });
  });
  if (group) {
    const { model, computers, network } = group;
    const cost = "The model is unloaded, and the other computers get their memory back.";
    const stop = () => askFirst(`Stop ${model}?`, cost, "Stop", () => task("stop_together"));
    const text = `${model} can run together with ${list.format(computers)}, in the network ${network}.`;
    const parts = [make("span", { text }), actions(button("Stop running together", stop))];
    lines.unshift(make("div", { class: "hint download" }, parts));
  }
  return make("div", {}, lines);
}

/** @returns {{ name: string, bytes: number }[]} The memory that others' models use here. */
export const loans = () =>
  (together()?.helping ?? []).map(({ owner, model, bytes }) => ({
    name: `${model}, for ${owner}`,
    bytes,
  }));

/**
 * @param {number} bytes
 * @returns {void}
 */
function changeAmount(bytes) {
  const amount = { type: "number", min: 0.01, step: "any", required: true };
  const gigabytes = field("Gigabytes", "gb", {
    ...amount,
    value: Number((bytes / 1e9).toFixed(2)),
  });
  /** @type {(values: Record<string, string>) => Promise<unknown>} */
  const submit = ({ gb }) => task("lend_memory", { size: String(Math.round(Number(gb) * 1e9)) });
  dialog("Memory to lend", [gigabytes], { action: "Save", submit });
}

/** @returns {Element | undefined} */
export function lendSwitch() {
  /** @type {{ memory: number | null } | null} */
  const known = lent.value;
  if (!known || !together()) return undefined;
  const { memory } = known;
  const flip = () => task("lend_memory", { size: memory ? "off" : "on" });
  const text = memory
    ? `Others can borrow up to ${size(memory)} that this computer is not using.`
    : "Lets other computers run part of a large model here.";
  const lending = toggle("Lend memory", Boolean(memory), flip, text);
  if (memory)
    lending.lastChild.append(
      button("Change", () => changeAmount(memory), { of: "the amount", class: "small" }),
    );
  return lending;
}
