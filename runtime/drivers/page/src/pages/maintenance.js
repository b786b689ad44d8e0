// Leaving a network, backups and restores. Only a browser on the computer itself is offered these.

import { ask, call } from "./api.js";
import { actions, askFirst, button, dialog, field, make, note, sentence } from "./dom.js";
import { status } from "./inventory.js";
import { showNewLinks } from "./invitations.js";
import { meIn, refreshSession, session, titleOf } from "./node.js";

/** @typedef {import("./inventory.js").Network} Network */

// Running answers get ten seconds to end, and a large backup takes a while to unpack.
const RESTART_WAIT_MS = 120_000;
const POLL_MS = 250;

/**
 * Runs a step after which mesh-node restarts, and waits until it is back.
 * @template T
 * @param {() => Promise<T>} step
 * @returns {Promise<T>}
 */
export async function withRestart(step) {
  const before = `${status().node} ${status().boot}`;
  const answer = await step();
  if (/** @type {{ restarts?: boolean }} */ (answer).restarts === false) return answer;
  const end = performance.now() + RESTART_WAIT_MS;
  while (`${status().node} ${status().boot}` === before) {
    if (performance.now() > end) throw new Error("mesh-node has not come back. Start it again.");
    await new Promise((resolve) => setTimeout(resolve, POLL_MS));
  }
  await refreshSession();
  if (session.failure) throw new Error(sentence(session.failure));
  return answer;
}

/**
 * @param {Network} network
 * @returns {Element | false}
 */
export function leaveButton(network) {
  const title = titleOf(network);
  const others = network.computers.filter((it) => it.node !== status().node);
  const isLastOwner =
    meIn(network)?.role.endsWith("owner") && others.every((it) => !it.role.endsWith("owner"));
  const cost = [
    "Your chats and your own models stay. Any copies of models that the network keeps here are deleted.",
    "To come back, you need a new invitation.",
    isLastOwner &&
      "The network continues without an owner: its members can invite, but cannot remove each other.",
    "mesh-node restarts, which takes a few seconds.",
  ];
  const leave = async () => {
    const { codes } = await withRestart(() => ask("api/leave", { body: { network: network.id } }));
    showNewLinks(codes);
  };
  const confirm = () =>
    askFirst(`Leave the network ${title}?`, cost.filter(Boolean).join(" "), "Leave", leave);
  return session.maintains && button("Leave", confirm, { of: title, class: "small" });
}

/** @returns {Promise<void>} */
async function backUp() {
  /** @type {{ conversations: { computer?: string }[] | null }} */
  const { conversations } = await ask("console/chat/conversations");
  const elsewhere = (conversations ?? []).filter((it) => it.computer).length;
  const response = await call("api/backup", { body: {} });
  const href = URL.createObjectURL(await response.blob());
  const day = new Date().toLocaleDateString("sv");
  make("a", { href, download: `mesh-node-${day}.backup` }).click();
  const leftOut = Number(response.headers.get("x-mesh-left-out"));
  const box = dialog("Backup saved", [
    note(
      "It is in your downloads. It contains this computer’s secret keys, so keep it as safe as a password.",
      "",
    ),
    elsewhere > 0 &&
      note(
        `It lacks ${elsewhere} of your chats, kept on linked computers. Back those computers up too, or turn copies on first.`,
        "",
      ),
    leftOut > 0 &&
      note(
        "Files that you added to mesh-node’s folder yourself, and key files outside it, are not included.",
      ),
  ]);
  box.addEventListener("close", () => setTimeout(URL.revokeObjectURL, RESTART_WAIT_MS, href));
}

/** @returns {void} */
export function restore() {
  const fields = [
    field("Backup file", "file", { type: "file", required: true }),
    note(
      "If the backup is from another computer, this one takes its place: its networks, settings and chats. What is here now is set aside in mesh-node’s folder. Do not run the other computer’s mesh-node again.",
      "",
    ),
  ];
  /** @type {(values: { file: File }) => Promise<void>} */
  const submit = async ({ file }) => {
    await withRestart(() => call("api/restore", { body: file }));
    location.hash = "#/computers";
    dialog("Backup restored", [
      note("Models are not part of a backup. Get them again under Models.", ""),
    ]);
  };
  dialog("Restore a backup", fields, { action: "Restore", submit, isGrave: true });
}

/** @returns {Element | false} */
export const backupSection = () =>
  session.maintains &&
  make("section", {}, [
    make("h2", { text: "Backup" }),
    note("A backup has this computer’s networks, settings and chats, but no models.", ""),
    actions(button("Save a backup", backUp), button("Restore a backup", restore)),
  ]);
