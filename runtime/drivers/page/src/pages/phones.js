// The phones of this computer's user, and the chat link for guests.

import { ask } from "./api.js";
import {
  actions,
  askFirst,
  button,
  choice,
  dialog,
  make,
  moment,
  note,
  shared,
  table,
} from "./dom.js";
import { isUnencrypted } from "./login.js";
import { withRestart } from "./maintenance.js";
import { change, read, session, slow, task } from "./node.js";

/** @typedef {import("./schema.js").PhoneRow} Phone */

const UNENCRYPTED =
  "It works only on this local network. The connection is not encrypted, so others on the same Wi-Fi could read it.";
const TIMES = [
  ["60", "For an hour"],
  ["480", "For eight hours"],
  ["1440", "For a day"],
];

const state = slow(1_000, () => read("phones"));

/** @returns {{ phones: Phone[], guests_until_ms: number | null, public_url?: string }} */
const known = () => state.value ?? { phones: [], guests_until_ms: null };

/** @returns {Element} Where a new link works. */
function reach() {
  const url = session.phone && !isUnencrypted() ? location.origin : known().public_url;
  if (!url) return note(UNENCRYPTED);
  const warning = isUnencrypted(url) ? " The connection is not encrypted." : "";
  return note(`It works wherever ${url} can be reached.${warning}`);
}

/** @returns {Promise<unknown>} */
export const load = async () => session.phone || state.load(null);

/**
 * @param {string[]} links
 * @param {string[]} qr
 * @returns {unknown[]}
 */
const linkParts = ([first, ...others], qr) => [
  shared(first, qr),
  others.length > 0 && note(`If that does not work, try: ${others.join(", ")}`),
];

/** @returns {void} */
function offerTailscale() {
  const submit = async () => {
    await withRestart(() => change("settings", { tailscale: true }));
    await add();
  };
  const about =
    "Devices in your Tailscale network can then reach this computer’s chat from anywhere, encrypted. They still have to log in. Your phone and your guests will need Tailscale too.";
  const costs =
    "mesh-node restarts. This computer’s Tailscale name becomes public, as part of its certificate.";
  dialog("Use Tailscale?", [note(about, ""), note(costs)], { action: "Use Tailscale", submit });
}

/** @returns {Promise<void>} */
export async function add() {
  state.value = await read("phones");
  const mayOffer = session.maintains && !known().public_url;
  const hasTailscale = mayOffer && (await ask("api/settings", { body: {} })).tailscale;
  /** @type {(values: Record<string, string>) => Promise<void>} */
  const submit = async ({ minutes }) => {
    const { links, qr } = await ask("api/phone", { body: { minutes: Number(minutes) || null } });
    const how = note("Scan this with your phone’s camera. It works once, for five minutes.", "");
    dialog("Scan with your phone", [how, ...linkParts(links, qr)]);
  };
  const about =
    "Your phone gets your chats, and stays logged in until you remove it or do not use it for 30 days.";
  const fields = [
    note(about, ""),
    reach(),
    choice("Let it also manage this computer", "minutes", [["", "No, only chat"], ...TIMES]),
    hasTailscale &&
      button("Use it anywhere, with Tailscale", () => {
        box.close();
        offerTailscale();
      }),
  ];
  const box = dialog("Use on your phone", fields, { action: "Show the code", submit });
}

/**
 * @param {Phone} phone
 * @returns {unknown[]}
 */
function row({ id, name: given, used_ms: used, manages_until_ms: until }) {
  const name = given || "Phone";
  /** @type {(minutes: number) => Promise<unknown>} */
  const manage = (minutes) => change("phones", { manage: { id, minutes } });
  /** @type {(values: Record<string, string>) => Promise<unknown>} */
  const submit = ({ minutes }) => manage(Number(minutes));
  const allow = () =>
    dialog(`Let ${name} manage this computer`, [choice("How long?", "minutes", TIMES)], {
      action: "Allow",
      submit,
    });
  const remove = () =>
    askFirst(
      `Remove ${name}?`,
      "It is logged out. Your chats stay on this computer.",
      "Remove",
      () => change("phones", { remove: { id } }),
    );
  return [
    id,
    name,
    until ? `Chat, and manage until ${moment(until)}` : "Chat only",
    moment(used),
    actions(
      until
        ? button("Chat only", () => manage(0), { of: name })
        : button("Let it manage", allow, { of: name }),
      button("Remove", remove, { of: name }),
    ),
  ];
}

/** @returns {Element | false} */
export function section() {
  const { phones } = known();
  if (!phones.length) return false;
  return make("section", { "data-key": "phones" }, [
    make("h2", { text: "Your phones" }),
    table("Your phones", ["Phone", "Access", "Last used", ""], phones.map(row)),
    phones.some((it) => !it.public) &&
      note("A phone’s connection on the local network is not encrypted."),
  ]);
}

/** @returns {string} */
export function guestLinkState() {
  const until = known().guests_until_ms;
  return until ? `Anyone with the chat link, until ${moment(until)}` : "Anyone with a chat link";
}

/** @returns {void} */
export function shareChat() {
  const submit = async () => {
    const { links, qr } = await task("chat_link", { open: true });
    dialog("Chat link for guests", linkParts(links, qr));
  };
  const end = () => task("chat_link", { open: false }).then(() => box.close());
  const ending = () => askFirst("End the chat link?", "Guests can no longer chat.", "End", end);
  const until = known().guests_until_ms;
  const fields = [
    note("Guests can chat in a browser for 12 hours, and do nothing else.", ""),
    reach(),
    until && note(`The current link works until ${moment(until)}. A new link replaces it.`),
    until && button("End the current link", ending),
  ];
  const box = dialog("Share the chat", fields, { action: "Create a link", submit });
}
