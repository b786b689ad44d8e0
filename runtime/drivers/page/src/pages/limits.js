// Daily limits: those of a whole network, which its owners set, and those of this computer.

import { button, choice, count, dialog, field, make, midnight, note } from "./dom.js";
import { meIn, networks, question, rules, task, titleOf } from "./node.js";

/** @typedef {import("./inventory.js").Network} Network */
/** @typedef {{ requests_per_day?: number | null, tokens_per_day?: number | null }} Limit */
/** @typedef {import("./schema.js").Used} Used */
/**
 * @typedef {object} Scope The limits of this computer, or those of a network.
 * @property {string} [network]
 * @property {string} [name]
 * @property {Limit} everybody
 * @property {Record<string, Limit>} persons
 * @property {Record<string, Used>} [used]
 * @property {Scope[]} [networks]
 */
/** @typedef {{ key: string, name: string, networks: Set<Network> }} Person */

/** @type {Scope} */
const NONE = { everybody: {}, persons: {} };

/**
 * @param {string} [network] None: this computer.
 * @returns {Scope}
 */
function scopeOf(network) {
  /** @type {Scope} */
  const own = rules.value ?? NONE;
  return network ? (own.networks?.find((it) => it.network === network) ?? NONE) : own;
}

/**
 * A person may be called "constructor".
 * @template T
 * @param {Record<string, T> | undefined} all
 * @param {string | undefined} key
 * @returns {T | undefined}
 */
const entry = (all, key) => (all && key && Object.hasOwn(all, key) ? all[key] : undefined);

/**
 * @param {Network} network
 * @returns {boolean}
 */
export const owns = (network) => Boolean(meIn(network)?.role.endsWith("owner"));

/** @type {(network: Network) => string} */
const across = (network) =>
  networks().length > 1 ? `in the network ${titleOf(network)}` : "in the whole network";

/**
 * @param {Limit} limit
 * @returns {string} Empty without a limit.
 */
function inWords({ requests_per_day: requests, tokens_per_day: tokens }) {
  const parts = [
    requests != null && count(requests, "request"),
    tokens != null && count(tokens, "token"),
  ];
  return parts.some(Boolean) ? `${parts.filter(Boolean).join(" and ")} a day` : "";
}

/**
 * The limits that apply to a person, or else to everyone without one of their own.
 * @param {Person | null} person
 * @param {boolean} isMe A computer's own limits do not apply to its user.
 * @returns {Element}
 */
export function summary(person, isMe = false) {
  // Only owners see the limits of other people.
  const visible = [...(person?.networks ?? networks())].filter((it) => !person || isMe || owns(it));
  const scopes = visible.map((it) => [it.id, across(it)]);
  if (!isMe) scopes.push(["", "on this computer"]);
  const lines = scopes.flatMap(([id, where]) => {
    const { persons, everybody } = scopeOf(id);
    const text = inWords(entry(persons, person?.key) ?? everybody);
    return text ? [make("div", { text }, [make("small", { text: where })])] : [];
  });
  const isKnown = visible.length === (person?.networks.size ?? visible.length);
  // Other computers may have limits of their own, which they do not publish.
  const none = isMe ? "None for the network" : isKnown ? "None" : "None on this computer";
  return make("div", {}, lines.length ? lines : [none]);
}

/**
 * What all computers have served a person who has a network-wide limit.
 * @param {Person} person
 * @returns {Element[]}
 */
export function totals({ key, networks: within }) {
  return [...within].flatMap((network) => {
    const used = entry(scopeOf(network.id).used, key);
    return used ? [usedInWords(used, across(network))] : [];
  });
}

/**
 * @param {Used} used
 * @param {string} where
 * @returns {Element}
 */
export function usedInWords({ requests, prompt_tokens: read, answer_tokens: written }, where) {
  const text = `${count(requests, "request")}, ${count(read + written, "token")}`;
  return make("div", { text }, [make("small", { text: where })]);
}

/** @returns {Element[]} */
export function limitFields() {
  const number = { type: "number", min: 0, max: 1e15, placeholder: "No limit" };
  const hint = `A token is about three quarters of a word. Limits reset at ${midnight()}.`;
  return [
    field("Requests a day", "requests", number),
    field("Tokens a day", "tokens", { ...number, hint }),
  ];
}

/**
 * @param {string | undefined} person
 * @param {Record<string, string>} values Without a `network` the limit is this computer's.
 * @param {boolean} isNew The person is about to be invited: the other default limit stays, and it
 *   is no mistake that no member has the name.
 * @returns {Promise<unknown>}
 */
export function setLimit(person, { network, requests, tokens }, isNew = false) {
  const [requests_per_day, tokens_per_day] = [requests, tokens].map((it) =>
    it === "" ? null : Number(it),
  );
  const limit = { person, keep_other: isNew, requests_per_day, tokens_per_day };
  const send = isNew ? question : task;
  return network ? send("network_limit", { network, limit }) : send("limit", limit);
}

/**
 * @param {Person | null} person None: the default limit.
 * @param {boolean} isMe
 * @returns {void}
 */
export function editLimit(person, isMe = false) {
  const owned = [...(person?.networks ?? networks())].filter(owns);
  const places = owned.map((it) => [it.id, `Counted together ${across(it)}`]);
  if (!isMe) places.push(["", "On this computer only"]);
  const where = choice("Where it applies", "network", places);
  const [select, fields] = [where.querySelector("select"), limitFields()];
  const reset = button("Use the default limit", async () => {
    const [network, name] = [select.value, person?.name];
    if (network) await task("network_limit", { network, limit: { person: name }, unset: true });
    else await task("unlimit", { person: name });
    box.close();
  });
  const showLimit = () => {
    const { persons, everybody } = scopeOf(select.value);
    const own = entry(persons, person?.key);
    const { requests_per_day: requests, tokens_per_day: tokens } = own ?? everybody;
    [requests, tokens].forEach((value, at) =>
      Object.assign(fields[at].querySelector("input") ?? {}, { value: value ?? "" }),
    );
    reset.hidden = !own;
  };
  select.addEventListener("change", showLimit);
  showLimit();
  const stricter = places.length > 1 && note("If both are set, the stricter limit applies.");
  /** @type {(values: Record<string, string>) => Promise<unknown>} */
  const submit = (values) => setLimit(person?.name, values);
  const title = person ? `Daily limit for ${person.name}` : "Default daily limit";
  const box = dialog(title, [where, ...fields, stricter, reset], { action: "Save", submit });
}
