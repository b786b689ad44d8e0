// The settings of what this computer lends: when, how much memory, and to how many at once.

import { ask } from "./api.js";
import * as copies from "./copies.js";
import { button, dialog, field, head, make, note, size, toggle } from "./dom.js";
import { all, status } from "./inventory.js";
import { withRestart } from "./maintenance.js";
import { change, question, rules, session, slow, task } from "./node.js";

/** @typedef {import("./schema.js").ProgramSettings} Settings */

const GB = 1e9;
/** @type {["gpu_memory" | "main_memory", string][]} */
const MEMORIES = [
  ["gpu_memory", "GPU memory"],
  ["main_memory", "Main memory"],
];

const settings = slow(30_000, () => ask("api/settings", { body: {} }));

const switches = slow(2_000, () => question("switches"));

/** @returns {Promise<unknown>} */
export const load = () =>
  Promise.all([switches.load(null), copies.load(), session.maintains && settings.load(status().boot)]);

/** @returns {Partial<import("./schema.js").Limits>} */
const ownRules = () => rules.value ?? {};

/** @returns {string[]} */
const ownModels = () => status().devices.flatMap(({ files }) => files.map((it) => it.model));

/** @returns {boolean} */
const hasGpu = () => all()[status().node]?.hardware.some((it) => it.startsWith("GPU ")) ?? false;

/**
 * @param {Settings} now
 * @returns {typeof MEMORIES}
 */
const memories = (now) => MEMORIES.filter(([key]) => key === "main_memory" || now[key] || hasGpu());

/**
 * @param {Settings} now
 * @param {string} model
 * @returns {number | undefined}
 */
const contextOf = (now, model) =>
  Object.entries(now.contexts).find(([key]) => key.toLowerCase() === model.toLowerCase())?.[1];

/**
 * @param {Settings} now
 * @returns {void}
 */
function editLimits(now) {
  const models = ownModels();
  /** @type {(bytes: number | null) => string} */
  const inGb = (bytes) => (bytes ? String(Number((bytes / GB).toFixed(2))) : "");
  const amount = { type: "number", min: 0.01, step: "any", placeholder: "No limit" };
  const tokens = { type: "number", min: 16, placeholder: "As many as fit" };
  const fields = [
    ...memories(now).map(([key, text]) =>
      field(`${text}, in GB`, key, { ...amount, value: inGb(now[key]) }),
    ),
    ...models.map((name, at) =>
      field(`Context of ${name}, in tokens`, `${at}`, { ...tokens, value: contextOf(now, name) }),
    ),
    note("Saving restarts mesh-node, which takes a few seconds. Models are loaded again."),
  ];
  /** @type {(values: Record<string, string>) => Promise<void>} */
  const submit = async (values) => {
    const limits = memories(now)
      .filter(([key]) => values[key] !== inGb(now[key]))
      .map(([key]) => [key, Math.round(Number(values[key]) * GB)]);
    const contexts = models
      .map((name, at) => /** @type {const} */ ([name, Number(values[at])]))
      .filter(([name, tokens]) => tokens !== (contextOf(now, name) ?? 0));
    const body = { ...Object.fromEntries(limits), contexts: Object.fromEntries(contexts) };
    await withRestart(() => change("settings", body));
  };
  dialog("Memory and context", fields, { action: "Save", submit });
}

/** @returns {void} */
function editCap() {
  const hint = "Further requests go to another computer, or are refused. Your own never count.";
  const most = { type: "number", min: 1, placeholder: "No limit", value: ownRules().at_once, hint };
  /** @type {(values: Record<string, string>) => Promise<unknown>} */
  const submit = (values) => task("at_once", { most: values.most || "off" });
  dialog("Requests at once", [field("Members’ requests at once", "most", most)], {
    action: "Save",
    submit,
  });
}

/**
 * @param {string} title
 * @param {() => void} edit
 * @param {string[]} lines
 * @returns {Element}
 */
const row = (title, edit, lines) =>
  make("section", {}, [
    head("h2", title, button("Change", edit, { of: title.toLowerCase(), class: "small" })),
    note(lines.join(" ")),
  ]);

/**
 * @param {Settings} now
 * @returns {string[]}
 */
const limitsInWords = (now) => [
  ...memories(now).map(([key, text]) => {
    const most = Math.min(now[key] ?? Infinity, now.memory ?? Infinity);
    return `${text}: ${most < Infinity ? `at most ${size(most)}` : "no limit"}.`;
  }),
  ...ownModels().flatMap((name) => {
    const tokens = contextOf(now, name);
    return tokens ? `Context of ${name}: ${tokens.toLocaleString()} tokens.` : [];
  }),
];

/** @returns {unknown[]} */
export function limits() {
  const [now, { at_once: most }] = [/** @type {Settings | null} */ (settings.value), ownRules()];
  return [
    row("Requests at once", editCap, [most ? `At most ${most} from members.` : "No limit."]),
    now && row("Memory and context", () => editLimits(now), limitsInWords(now)),
    ...copies.budgets(),
  ];
}

/** @type {(setting: string, on: boolean) => Promise<unknown>} */
const set = (setting, on) => task("set", { setting, value: on ? "on" : "off" });

/** @returns {Element} */
export function availability() {
  const now = /** @type {Settings | null} */ (settings.value);
  const listed = /** @type {import("./schema.js").Switches | null} */ (switches.value);
  const atLogin = `mesh-node then runs in the background${now?.flags ? ", without the options that it was started with this time" : ""}.`;
  const login = () => change("settings", { login: !now?.login });
  const { wake, local_search: searches } = ownRules();
  /** @type {Record<string, unknown>} What follows a switch. */
  const below = {
    wake: wake && now?.wake_warning && note(now.wake_warning, "hint"),
    "local-search":
      searches === undefined &&
      make("p", { class: "quiet", text: "It still listens for members that look for it. " }, [
        button("Stop listening", () => set("local-search", false), { class: "small" }),
      ]),
  };
  return make("section", {}, [
    make("h2", { text: "Availability" }),
    now && toggle("Start when I log in", now.login, login, atLogin),
    ...(listed?.switches ?? []).flatMap(({ name, label, hint, on }) => [
      toggle(label, on, () => set(name, !on), hint),
      below[name],
    ]),
  ]);
}
