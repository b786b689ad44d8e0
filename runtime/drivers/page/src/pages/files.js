// The view of the files that members send each other.

import { ask } from "./api.js";
import {
  actions,
  button,
  choice,
  copyButton,
  dialog,
  field,
  head,
  make,
  note,
  sentence,
  size,
  table,
} from "./dom.js";
import { nameOf, node, slow, task } from "./node.js";

/** @typedef {import("./schema.js").Transfer} Transfer */
/** @typedef {{ node: string, connected: boolean }} Member */

/** @type {Record<string, string>} */
const ENDS = { done: "Sent", declined: "Declined", cancelled: "Cancelled", failed: "Failed" };

/** @type {{ value: any, fault?: string, load: (about: null) => Promise<void> }} */
const state = slow(700, () => ask("api/tasks", { body: { task: "transfers" } }));

/** @returns {Transfer[]} */
const all = () => state.value?.transfers ?? [];

/** @returns {Promise<unknown>} */
export const load = () => state.load(null);

/** @returns {number} The offers that wait for this user's answer. */
export const offers = () => all().filter((it) => it.incoming && it.state === "offered").length;

/** @type {(bytes: number) => string} */
const length = (bytes) => (bytes < 1e3 ? `${bytes} bytes` : size(bytes));

/** @type {(name: string) => string} */
const spoken = (name) => name.replace("/", "’s ");

/** @returns {string[][]} The other members' computers: ids and names. */
function receivers() {
  const status = /** @type {any} */ (node.status);
  /** @type {Member[]} */
  const members = status.networks.flatMap((/** @type {any} */ it) => it.computers);
  const online = new Set(members.filter((it) => it.connected).map((it) => it.node));
  const ids = new Set(members.map((it) => it.node).filter((id) => id !== status.node));
  return [...ids]
    .map((id) => [id, spoken(nameOf(id)) + (online.has(id) ? "" : " (offline)")])
    .sort(([, a], [, b]) => a.localeCompare(b));
}

/** @returns {void} */
function send() {
  const preparing = make("p", { role: "status", class: "quiet" });
  const to = choice("To", "to", [["", "Choose a computer"], ...receivers()]);
  to.querySelector("select")?.setAttribute("required", "");
  const fields = [field("File", "file", { type: "file", required: true }), to, preparing];
  const upload = new AbortController();
  /** @type {(values: { file: File, to: string }) => Promise<void>} */
  const submit = async ({ file, to }) => {
    preparing.textContent = "Preparing the file. Keep this page open.";
    const path = `api/files/${to}/${encodeURIComponent(file.name)}`;
    // A large file takes longer than the usual wait, so only the user stops it.
    const sent = ask(`${path}?modified=${Math.max(0, file.lastModified)}`, {
      body: file,
      signal: upload.signal,
    });
    await sent.finally(() => (preparing.textContent = ""));
  };
  const box = dialog("Send a file", fields, { action: "Send", submit });
  box.addEventListener("close", () => upload.abort());
}

/**
 * @param {Transfer} transfer
 * @returns {Element}
 */
function status({ incoming, name, bytes, done, state, reason, path }) {
  const why = reason && make("small", { text: sentence(reason) });
  if (state === "accepted") {
    const bar = make("progress", { max: bytes || 1, value: done, "aria-label": name });
    return make("span", {}, [
      bar,
      make("small", { text: `${length(done)} of ${length(bytes)}` }),
      why,
    ]);
  }
  if (path)
    return make("span", { text: "Received" }, [make("small", { text: path, class: "path" })]);
  const waiting = incoming ? "Waiting for your answer" : "Waiting for an answer";
  return make("span", { text: ENDS[state] ?? waiting }, [why]);
}

/**
 * @param {Transfer} transfer
 * @returns {unknown[]}
 */
function row(transfer) {
  const { id, incoming, computer, name, bytes, state, path } = transfer;
  const isOffer = incoming && state === "offered";
  const stop = button(isOffer ? "Decline" : "Cancel", () => task("cancel", { id }), { of: name });
  return [
    id,
    name,
    length(bytes),
    `${incoming ? "From" : "To"} ${spoken(computer)}`,
    status(transfer),
    actions(
      isOffer && button("Accept", () => task("accept", { id }), { of: name, class: "main" }),
      !ENDS[state] && stop,
      path && copyButton(path, `the path of ${name}`),
    ),
  ];
}

/** @returns {unknown[]} */
export function show() {
  const canSend = receivers().length > 0;
  const none = canSend
    ? "Files go straight from one computer to another. Nothing is saved until the other side accepts."
    : "You can send files once another computer has joined your network.";
  return [
    head("h1", "Files", canSend && button("Send a file", send, { class: "main" })),
    state.fault && note(state.fault, "fault"),
    all().length
      ? table("Files", ["File", "Size", "Computer", "Status", ""], all().map(row))
      : note(none),
  ];
}
