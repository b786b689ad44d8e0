// Updating this computer, and installing mesh-node on another one.

import { ask } from "./api.js";
import { actions, button, copyButton, dialog, make, note } from "./dom.js";
import { all } from "./inventory.js";
import { node, refreshSession, session } from "./node.js";

/** @typedef {import("./schema.js").Session} Session */

// The CUDA module is a download of up to 1 GB, and running answers get ten minutes to finish.
const UPDATE_WAIT_MS = 3_600_000;
const POLL_MS = 500;

const installers = () => /** @type {Partial<Session>} */ (session).installers;
const boot = () => /** @type {{ boot: number } | null} */ (node.status)?.boot;

/** @returns {Promise<void>} */
async function install() {
  const [before, end] = [boot(), performance.now() + UPDATE_WAIT_MS];
  const { newer } = await ask("api/update", { body: { install: true } });
  while (newer && performance.now() < end) {
    await new Promise((resolve) => setTimeout(resolve, POLL_MS));
    const hasRestarted = boot() !== before;
    // The node does not answer while it restarts.
    const answered = await refreshSession().catch(() => null);
    if (answered && session.failure) throw new Error(session.failure);
    if (answered && hasRestarted) return location.reload();
  }
  if (newer) throw new Error("The update has not finished. Check that mesh-node is running.");
}

/** @returns {Promise<void>} */
async function check() {
  /** @type {import("./schema.js").Update} */
  const { newer } = await ask("api/update", { body: {} });
  if (!newer) return void dialog("No update", [note("mesh-node is up to date.", "")]);
  const about = "mesh-node downloads it, lets running answers finish, and restarts.";
  const progress = make("p", { role: "status", class: "quiet" });
  const submit = () => {
    progress.textContent = "Updating. This can take a few minutes.";
    return install().finally(() => (progress.textContent = ""));
  };
  dialog(`Version ${newer} is available`, [note(about, ""), progress], {
    action: "Update",
    submit,
  });
}

/** @returns {Element | false} */
export const updateSection = () =>
  session.maintains &&
  make("section", {}, [
    make("h2", { text: "Updates" }),
    installers()
      ? actions(button("Check for updates", check))
      : note("This copy was built from source. To update it, build it again.", ""),
  ]);

/**
 * Marks a computer if another one runs a later version.
 * @param {string} id
 * @returns {Element | false}
 */
export function olderVersionNote(id) {
  const own = all()[id]?.version;
  /** @type {(other: { version: string }) => boolean} */
  const isLater = ({ version }) => version.localeCompare(own, "en", { numeric: true }) > 0;
  const isBehind = Boolean(own) && Object.values(all()).some(isLater);
  return isBehind && make("small", { text: `Older version (${own})` });
}

/**
 * How a computer without mesh-node uses this invitation.
 * @param {string} link
 * @returns {Element[]}
 */
export function installSteps(link) {
  const from = installers();
  if (!from) return [];
  const line = `curl -fsSL ${from.script} | sh -s -- '${link.replaceAll("'", "'\\''")}'`;
  const input = make("input", { readonly: true, value: line, "aria-label": "Install command" });
  return [
    note("To install mesh-node there and join, paste this into a terminal on Linux or a Mac:"),
    make("div", { class: "shared" }, [make("div", {}, [input, copyButton(line, "the command")])]),
    make("p", {}, [make("a", { href: from.windows, text: "Download the installer for Windows" })]),
  ];
}
