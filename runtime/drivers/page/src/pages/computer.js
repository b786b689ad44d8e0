// The page of one computer: what it is, what uses its memory, its models, and who may manage it.

import { benchButton } from "./bench.js";
import * as catalog from "./catalog.js";
import {
  actions,
  button,
  dialog,
  field,
  head,
  make,
  note,
  sentence,
  size,
  table,
  toggle,
} from "./dom.js";
import * as helpers from "./helpers.js";
import * as inventory from "./inventory.js";
import { removeButton } from "./invitations.js";
import * as lending from "./lending.js";
import { backupSection } from "./maintenance.js";
import { confirmDeletion, modelName, modelState, ownModels } from "./models.js";
import { question, rules, session, slow, task } from "./node.js";
import * as together from "./together.js";
import { updateSection } from "./updates.js";

/** @typedef {import("./inventory.js").Details} Details */
/** @typedef {{ name: string, bytes: number, from: string | null, state: string, text: string }} ManagedModel */
/**
 * @typedef {object} Managed Another computer's answer to a manager, or why there is none.
 * @property {string} id
 * @property {{ paused: boolean, models: ManagedModel[], downloads: catalog.Download[], advised?: catalog.Suggestion[] }} [shown]
 * @property {Error & { reason?: string }} [error]
 */

const { status, titleOf } = inventory;
/** @type {Record<string, string>} */
const SYSTEMS = { linux: "Linux", macos: "macOS", windows: "Windows" };
/** @type {Record<string, string>} */
const ROLES = { owner: "Owner", "co-owner": "Co-owner", controller: "Member, can invite" };
const COLOURS = 8;

const managers = slow(5_000, async () => (await question("managers")).managers);
const managed = slow(1_000, async (/** @type {string} */ id) => {
  const asked = question("manage", { computer: id, action: "show" });
  return asked.then(
    (shown) => ({ id, shown }),
    (error) => ({ id, error }),
  );
});
let isAsking = false;

/**
 * @param {string} id
 * @returns {Promise<unknown>}
 */
export function load(id) {
  // The page does not wait for a computer that has stopped answering.
  if (id !== status().node && inventory.all()[id] && !isAsking) {
    isAsking = true;
    void managed.load(id).finally(() => (isAsking = false));
  }
  const own = id === status().node && lending.load();
  return Promise.all([managers.load(null), catalog.load(), helpers.load(), own]);
}

/** @returns {{ paused?: boolean, when_idle?: boolean }} */
const ownRules = () => rules.value ?? {};

/** @returns {Element} */
export function pauseButton() {
  const paused = !ownRules().paused;
  return button(paused ? "Pause" : "Resume", () => task("pause", { paused }));
}

/**
 * @param {inventory.Member} member
 * @param {Details | undefined} details
 * @returns {Element}
 */
function facts(member, details) {
  const hardware = details?.hardware ?? [];
  const [system, architecture] =
    hardware.find((it) => it.split(" ")[0] in SYSTEMS)?.split(" ") ?? [];
  const gpus = hardware.filter((it) => it.startsWith("GPU ")).map((it) => it.slice("GPU ".length));
  const all = [
    ["Status", inventory.stateBadge(member.node)],
    ["Person", member.person],
    ["Role", ROLES[member.role] ?? "Member"],
    ["System", system && `${SYSTEMS[system]} (${architecture})`],
    ["Processor", hardware.find((it) => / threads?$/.test(it))],
    ["Graphics", gpus.join("; ")],
    ["Requests at once", details?.at_once && `At most ${details.at_once}`],
    ["Version", details?.version && `mesh-node ${details.version}`],
  ].filter(([, value]) => value);
  const rows = all.map(([text, value]) =>
    make("div", {}, [make("dt", { text }), make("dd", {}, [value])]),
  );
  return make("dl", { class: "facts" }, rows);
}

/**
 * @param {Details} details
 * @param {boolean} isThis
 * @returns {Element | false}
 */
function memory({ memory_bytes: main, gpu_bytes: gpu, models }, isThis) {
  if (!main) return false;
  const loaded = models.filter((it) => it.loaded && it.memory_bytes > 0);
  const parts = loaded.map(({ name, memory_bytes: bytes }) => ({ name, bytes }));
  if (isThis) parts.push(...together.loans());
  const [total, used] = [main + (gpu ?? 0), parts.reduce((sum, it) => sum + it.bytes, 0)];
  let x = 0;
  const bars = parts.map(({ bytes }, at) => {
    const width = Math.max(0.5, (100 * bytes) / total);
    x += width;
    return make("rect", { x: x - width, width, height: 1, class: `c${at % COLOURS}` });
  });
  const key = parts.map(({ name, bytes }, at) =>
    make("li", { text: `${name}: ${size(bytes)}`, class: `key c${at % COLOURS}` }),
  );
  const all = `${size(total)}${gpu ? `, of which ${size(gpu)} is on the GPU` : ""}`;
  const box = {
    class: "bar",
    viewBox: "0 0 100 1",
    preserveAspectRatio: "none",
    "aria-hidden": true,
  };
  return make("section", {}, [
    make("h2", { text: "Memory" }),
    note(used ? `Models use ${size(used)} of ${all}.` : `Available to models: ${all}.`, ""),
    make("svg", box, bars),
    make("ul", { class: "legend" }, key),
  ]);
}

/**
 * @param {string} id
 * @returns {Element | false}
 */
function managerSwitch(id) {
  const isOn = /** @type {string[]} */ (managers.value ?? []).includes(id);
  if (session.phone && !isOn) return false;
  const flip = () => task("allow_managing", { computer: id, allowed: !isOn });
  const about = "It can get, load and delete its models, and pause it. It cannot read chats.";
  return toggle(`Let ${titleOf(id)} manage ${titleOf(status().node)}`, isOn, flip, about);
}

/**
 * @param {inventory.Member} me
 * @returns {void}
 */
function rename(me) {
  const own = status().networks.find((it) => it.owner === me.node)?.computers[0] ?? me;
  const hint = "In a network that you joined, you keep the name in your invitation.";
  const fields = [
    field("Name of this computer", "computer", { required: true, value: me.computer }),
    field("Your name", "person", { value: own.person, hint }),
  ];
  /** @type {(values: Record<string, string>) => Promise<void>} */
  const submit = async ({ computer, person }) => {
    if (computer !== me.computer) await task("name_computer", { name: computer });
    if (person && person !== own.person) await task("name_person", { name: person });
  };
  dialog("Names", fields, { action: "Save", submit });
}

/** @returns {unknown[]} */
function ownSections() {
  const on = !ownRules().when_idle;
  const idle = "Others can use this computer only while you are not using it.";
  /** @type {string[]} */
  const allowed = managers.value ?? [];
  const others = inventory.members().filter((it) => it.node !== status().node && it.connected);
  // A large network has a switch on each computer's page.
  const offered = new Set([...allowed, ...others.slice(0, 8).map((it) => it.node)]);
  return [
    make("section", {}, [
      head("h2", "Models", make("a", { href: "#/models", text: "Get more" })),
      make("div", {}, [catalog.gpuWarning()]),
      ownModels() || note("No models yet."),
    ]),
    make("section", {}, [
      make("h2", { text: "Sharing" }),
      toggle("Share only when idle", !on, () => task("when_idle", { on }), idle),
      together.lendSwitch(),
      ...[...offered].toSorted().map(managerSwitch),
    ]),
    ...lending.limits(),
    lending.availability(),
    helpers.section(),
    backupSection(),
    updateSection(),
  ];
}

/**
 * @param {string} id
 * @param {unknown} action
 * @returns {Promise<unknown>}
 */
const manage = (id, action) => task("manage", { computer: id, action });

/**
 * @param {string} id
 * @param {ManagedModel} model
 * @returns {unknown[]}
 */
function managedRow(id, { name, bytes, from, state, text }) {
  const known = inventory.all()[id]?.models.find((it) => it.name === name);
  const [label, action] = ["failed", "unloaded"].includes(state)
    ? ["Load", "load"]
    : ["Unload", "unload"];
  const deleting = () =>
    confirmDeletion(name, bytes, titleOf(id), () => manage(id, { delete: name }));
  return [
    name,
    modelName(name, { bytes: bytes || known?.bytes, from, abilities: known?.abilities }),
    modelState(state, text),
    actions(
      button(label, () => manage(id, { [action]: name }), { of: name }),
      from === "mesh-node" && button("Delete", deleting, { of: name }),
    ),
  ];
}

/**
 * @param {string} id
 * @param {Details} details
 * @param {Managed | undefined} answer
 * @returns {unknown[]}
 */
function otherSections(id, details, answer) {
  const { shown, error } = answer ?? {};
  const rows =
    shown?.models.map((it) => managedRow(id, it)) ??
    details.models.map((it) => [
      it.name,
      modelName(it.name, it),
      modelState(it.loaded ? "loaded" : "unloaded"),
      "",
    ]);
  /** @type {catalog.Target} */
  const target = {
    id,
    get: (model) => manage(id, { get: model }),
    dismiss: (model) => manage(id, { dismiss: model }),
    advised: shown?.advised,
  };
  const copyable = (inventory.all()[status().node]?.models ?? []).filter(
    ({ name }) => shown && name !== "builtin" && shown.models.every((it) => it.name !== name),
  );
  const copies = copyable.map(({ name }) => button(`Copy ${name} there`, () => target.get(name)));
  const allow = `To manage ${titleOf(id)} from here, open its own page, choose Settings, and turn on “Let ${titleOf(status().node)} manage ${titleOf(id)}”.`;
  return [
    make("section", {}, [
      make("h2", { text: "Models" }),
      catalog.downloadList(shown?.downloads ?? [], target),
      rows.length ? table("Models", ["Model", "Status", ""], rows) : note("No models yet."),
      make("p", {}, [actions(...copies)]),
      error && note(error.reason === "not_manager" ? allow : sentence(error.message)),
    ]),
    shown && catalog.catalog(target),
  ];
}

/**
 * @param {string} id
 * @returns {unknown[]}
 */
export function show(id) {
  const back = make("a", { href: "#/computers", class: "back", text: "All computers" });
  const within = status().networks.filter((it) => it.computers.some(({ node }) => node === id));
  // This computer's own network may have nobody else in it.
  const network = within.find((it) => it.members > 1) ?? within[0];
  const member = network?.computers.find(({ node }) => node === id);
  if (!member) return [back, make("h1", { text: "This computer is not in your network" })];
  const [details, isThis] = [inventory.all()[id], id === status().node];
  const last = /** @type {Managed | null} */ (managed.value);
  const answer = details && last?.id === id ? last : undefined;
  const paused = answer?.shown?.paused;
  const buttons = isThis
    ? [button("Rename", () => rename(member)), benchButton(), pauseButton()]
    : [
        answer?.shown && button(paused ? "Resume" : "Pause", () => manage(id, { pause: !paused })),
        removeButton(member, within),
      ];
  const offline = note(inventory.whyAbsent(id));
  return [
    back,
    head("h1", titleOf(id), ...buttons),
    facts(member, details),
    make("div", {}, [!isThis && managerSwitch(id), details ? memory(details, isThis) : offline]),
    ...(isThis ? ownSections() : details ? otherSections(id, details, answer) : []),
  ];
}
