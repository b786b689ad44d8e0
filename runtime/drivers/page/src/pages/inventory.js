// What each computer has and how it is doing, in the words that all views use.

import { button, make, moment } from "./dom.js";
import { node, read, rules, slow, task, wasRemovedFrom } from "./node.js";

/** @typedef {import("./schema.js").Abilities} Abilities */
/** @typedef {import("./schema.js").ComputerModel} Model */
/** @typedef {import("./schema.js").ComputerDetails} Details */
/** @typedef {import("./schema.js").Member} Member */
/** @typedef {import("./schema.js").Network} Network */
/** @typedef {import("./schema.js").Status} Status */

const details = slow(1_000, async () => (await read("computers")).computers);
const seen = slow(5_000, async () => (await read("seen")).seen);
const list = new Intl.ListFormat("en");
// A community can have hundreds of computers.
const NAMED_MAX = 4;

/** @returns {Status} */
export const status = () => /** @type {any} */ (node.status);

/** @returns {Member[]} */
export const members = () => status().networks.flatMap(({ computers }) => computers);

/** @returns {Promise<unknown>} */
export function load() {
  const offline = members().filter((it) => !it.connected).length;
  const states = status().peers.map((it) => `${it.node}${it.accepting}${it.models}`);
  return Promise.all([rules.load(null), details.load(states.join()), seen.load(offline)]);
}

/** @returns {Record<string, Details>} */
export const all = () => details.value ?? {};

/**
 * The models that this computer serves through an upstream server.
 * @param {string[]} files The names of those that it has a file of.
 * @returns {Model[]}
 */
export const withoutFile = (files) => (all()[status().node]?.models ?? []).filter((it) => !files.includes(it.name));

/**
 * A computer's own name. It has its person's too if that tells it from another one.
 * @param {string} id
 * @returns {string}
 */
export function titleOf(id) {
  const member = members().find((it) => it.node === id);
  if (!member?.computer) return member?.person ? `${member.person}’s computer` : "Another computer";
  const twins = members().filter((it) => it.node !== id && it.computer === member.computer);
  if (!twins.length) return member.computer;
  const isClear = member.person && twins.every((it) => it.person !== member.person);
  return isClear ? `${member.person}’s ${member.computer}` : member.name;
}

/**
 * @param {string[]} ids
 * @returns {string}
 */
export function namesOf(ids) {
  const names = ids.slice(0, NAMED_MAX).map(titleOf);
  return list.format(ids.length > NAMED_MAX ? [...names, `${ids.length - NAMED_MAX} more`] : names);
}

/** @type {Record<string, string>} */
const ABSENT = {
  asleep: "A request for one of its models wakes it.",
  waking: "It is being woken.",
  out_of_reach: "No computer on its last known local network is online to wake it.",
  did_not_wake: "It did not wake. Turn it on, and check that Wake-on-LAN is set up there.",
  woken_too_often: "It was woken too often, and is left asleep for up to an hour.",
  older: "Update mesh-node on that computer. It then connects again by itself.",
  newer: "It has a newer mesh-node. Update this computer under Settings.",
};

/** @type {(id: string) => string} */
const sleepOf = (id) => status().sleepers.find((it) => it.node === id)?.state ?? "";

/** @type {(id: string) => string} `older` or `newer`, if that is why it cannot connect. */
const versionOf = (id) =>
  status()
    .networks.flatMap((it) => it.unreached)
    .find((it) => it.node === id)?.version ?? "";

/** @type {(id: string) => string} */
export const whyAbsent = (id) =>
  ABSENT[versionOf(id) || sleepOf(id)] ?? "Its details appear here when it is online.";

/** @returns {string[]} The other members that are offline. A community's relay finds its own. */
function lost() {
  const own = status().networks.filter((it) => !it.label && !it.refused);
  const away = own.flatMap((it) => it.computers).filter((it) => !it.connected);
  return [...new Set(away.map((it) => it.node))].filter((id) => id !== status().node);
}

/** @returns {Element | false} The offer to search for lost members, while that is off. */
export function searchButton() {
  const own = /** @type {{ local_search?: boolean } | null} */ (rules.value);
  const search = () => task("local_search", { on: true });
  const isOffered = own !== null && !own.local_search && lost().length > 0;
  return isOffered && button("Look for my computers", search, { class: "main" });
}

/**
 * @param {string} id
 * @returns {[string, string]} Its state in words, and the class of a colour.
 */
export function stateOf(id) {
  if (id === status().node) {
    /** @type {{ paused?: boolean, when_idle?: boolean, idle_unknown?: boolean }} */
    const own = rules.value ?? {};
    if (own.paused) return ["Paused", "slow"];
    if (own.idle_unknown) return ["Not shared: cannot tell when it is idle", "slow"];
    return [own.when_idle ? "Online, shared when idle" : "Online", "good"];
  }
  const peers = status().peers.filter((it) => it.node === id && it.phase === "active" && it.fresh);
  if (!peers.length) {
    if (versionOf(id) === "older") return ["Needs an update", "quiet"];
    if (versionOf(id) === "newer") return ["Newer: update this computer", "quiet"];
    if (sleepOf(id) === "asleep") return ["Asleep", "quiet"];
    if (sleepOf(id) === "waking") return ["Waking…", "quiet"];
    /** @type {Record<string, number>} */
    const times = seen.value ?? {};
    return [times[id] ? `Offline since ${moment(times[id])}` : "Offline", "quiet"];
  }
  const hold = all()[id]?.hold;
  if (hold === "paused") return ["Paused", "slow"];
  if (hold === "in_use") return ["In use, shared when idle", "slow"];
  if (peers.some((it) => it.accepting !== "busy")) return ["Online", "good"];
  return [peers.some((it) => it.models.length) ? "Busy" : "Not shared", "slow"];
}

/**
 * @param {string} id
 * @returns {Element}
 */
export function stateBadge(id) {
  const [text, kind] = stateOf(id);
  return make("span", { text, class: `dot ${kind}` });
}

/**
 * Why nobody can answer a chat, and whether getting a model is the remedy.
 * @returns {{ text: string, needsModel: boolean, isRemoved?: boolean }}
 */
export function whyNoModel() {
  const refusing = status().networks.find(wasRemovedFrom);
  if (refusing) {
    const text = `You were removed from the network ${refusing.name}.`;
    return { text, needsModel: false, isRemoved: true };
  }
  const [file] = status().devices.flatMap(({ files }) => files);
  if (file?.state === "loading") return { text: `${file.model} is loading…`, needsModel: false };
  const held = Object.entries(all()).find(
    ([id, it]) => id !== status().node && it.models.length > 0 && stateOf(id)[1] === "slow",
  );
  if (held) {
    const state = held[1].hold === "paused" ? "is paused" : "is not shared right now";
    return { text: `${titleOf(held[0])} has a model, but ${state}.`, needsModel: false };
  }
  const sleeper = status().sleepers.find((it) => it.models.length > 0);
  if (sleeper && !file) {
    const text = `${titleOf(sleeper.node)} has a model, but is offline. ${whyAbsent(sleeper.node)}`;
    return { text, needsModel: false };
  }
  const apart = lost().find(versionOf);
  if (apart && !file) {
    return { text: `${titleOf(apart)} cannot connect. ${whyAbsent(apart)}`, needsModel: false };
  }
  if (lost().length > 0 && !file) {
    const text = `${namesOf(lost())} ${lost().length > 1 ? "are" : "is"} offline, and no other computer has a model.`;
    return { text, needsModel: !searchButton() };
  }
  const isAlone = members().every((it) => it.node === status().node);
  if (file) return { text: `${file.model} is not loaded.`, needsModel: true };
  const text = isAlone ? "This computer has no model yet." : "No computer with a model is online.";
  return { text, needsModel: true };
}

/**
 * @param {number} bytes The size of a model's files.
 * @returns {string[]} The connected computers with room for it, this one first.
 */
export function fitting(bytes) {
  const ids = Object.keys(all()).filter((id) => (all()[id].holds_bytes ?? 0) >= bytes);
  return ids.toSorted((a, b) => Number(b === status().node) - Number(a === status().node));
}

/**
 * @param {number} bytes
 * @returns {Element}
 */
export function fitsOn(bytes) {
  const ids = fitting(bytes);
  const text = ids.length ? `Fits on ${namesOf(ids)}` : "Too large for any one computer";
  return make("span", { text, class: ids.length ? "" : "quiet" });
}

/** @type {[keyof Abilities, string, string][]} */
const ABILITIES = [
  ["pictures", "Pictures", "Answers questions about pictures"],
  ["tools", "Tools", "Can use the tools of apps and coding agents"],
  ["speech", "Speech", "Turns speech into text"],
  ["vectors", "Vectors", "Turns text into vectors, for searching documents"],
];

/**
 * @param {Partial<Abilities>} [abilities]
 * @returns {Element}
 */
export function badges(abilities = {}) {
  const able = ABILITIES.filter(([key]) => abilities[key]);
  const badge = able.map(([, text, title]) => make("span", { text, title, class: "badge" }));
  return make("span", { class: "badges" }, badge);
}
