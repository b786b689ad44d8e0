// Updating this computer, and installing mesh-node on another one.

import { ask } from "./api.js";
import { actions, button, copyButton, dialog, fill, make, note } from "./dom.js";
import { all } from "./inventory.js";
import { change, node, session, slow } from "./node.js";

/** @typedef {import("./schema.js").Session} Session */
/** @typedef {import("./schema.js").UpdateStatus} UpdateStatus */

// A check is up to four requests of 30 s each.
const CHECK_WAIT_MS = 180_000;
const POLL_MS = 200;
const DISMISSED = "dismissed-version";
const UPDATED = "updated-version";
const MODES = [
  ["install", "Install automatically"],
  ["notify", "Only tell me"],
  ["off", "Don’t check"],
];
/** @type {Record<string, string>} */
const PROGRESS = {
  downloading: "is being downloaded.",
  waiting: "will be installed when the other computers with the same models are ready.",
  restarting: "will start when the running answers have finished.",
};

const installers = () => /** @type {Partial<Session>} */ (session).installers;
const updater = slow(1_000, () => ask("api/update", { body: {} }));
const state = () => /** @type {UpdateStatus | null} */ (updater.value);
const running = () => /** @type {{ version: string } | null} */ (node.status)?.version;
/** @type {string | undefined} The version that served this page's scripts. */
let loadedWith;

/** @returns {Promise<void>} */
async function check() {
  const end = performance.now() + CHECK_WAIT_MS;
  /** @type {UpdateStatus} */
  let status = await change("update", { action: "check" });
  while (status.phase === "checking" && performance.now() < end) {
    await new Promise((resolve) => setTimeout(resolve, POLL_MS));
    status = await change("update", {});
  }
  sessionStorage.removeItem(DISMISSED);
  if (status.failure) throw new Error(status.failure);
  if (status.newer || status.phase !== "idle") return;
  dialog("No update", [note("mesh-node is up to date.", "")]);
}

/** @returns {Element[]} */
const modeButtons = () =>
  MODES.map(([mode, text]) =>
    button(text, () => change("settings", { auto_update: mode }), {
      class: state()?.mode === mode && "main",
      "aria-pressed": String(state()?.mode === mode),
    }),
  );

/**
 * @param {UpdateStatus} status
 * @returns {(Element | false)[]}
 */
function notice({ mode, phase, newer, failure }) {
  const install = () => change("update", { action: "install" });
  if (newer && phase in PROGRESS) {
    const text = note(`Version ${newer} ${failure ? `is available. ${failure}` : PROGRESS[phase]}`, "");
    return [text, phase === "waiting" && button("Update now", install)];
  }
  if (phase === "checking") return [note("Checking for updates…", "")];
  if (phase !== "idle") return [];
  if (newer && sessionStorage.getItem(DISMISSED) !== newer) {
    return [
      note(`Version ${newer} is available. ${failure ?? ""}`, ""),
      actions(
        button(failure ? "Try again" : "Update", install, { class: !failure && "main" }),
        button("Dismiss", () => sessionStorage.setItem(DISMISSED, newer)),
      ),
    ];
  }
  if (mode || location.hash === "#/welcome") return [];
  const question = "Keep mesh-node up to date? This checks the release server once a day.";
  return [note(question, ""), actions(...modeButtons())];
}

/** @returns {boolean} Whether a reload would discard nothing that the user has typed or attached. */
const mayReload = () =>
  ![...document.querySelectorAll("textarea")].some((it) => it.value) &&
  !document.querySelector("dialog[open]") &&
  dispatchEvent(new Event("beforereload", { cancelable: true }));

/** @returns {Element[] | null} */
function updatedNotice() {
  const text = `mesh-node was updated to version ${running()}.`;
  if (loadedWith !== running()) return [note(`${text} This page reloads once nothing is left unsent.`, "")];
  if (sessionStorage.getItem(UPDATED) !== running() || state()?.newer) return null;
  return [note(text, ""), actions(button("Dismiss", () => sessionStorage.removeItem(UPDATED)))];
}

/**
 * Shows the first question, a newer version or its progress above every view.
 * @param {HTMLElement} bar
 * @returns {Promise<void>}
 */
export async function showNotice(bar) {
  loadedWith ??= running();
  if (loadedWith !== running() && mayReload()) {
    sessionStorage.setItem(UPDATED, String(running()));
    return location.reload();
  }
  await updater.load(null);
  const status = state();
  fill(bar, updatedNotice() ?? (status ? notice(status) : []));
  bar.hidden = !bar.firstChild;
}

/** @returns {Element | false} */
export function updateSection() {
  const failure = state()?.failure;
  const controls = () => [
    note("An update restarts mesh-node once its running answers have finished.", ""),
    make("div", { class: "actions", role: "group", "aria-label": "Updates" }, modeButtons()),
    failure && note(failure, "fault"),
    actions(button("Check for updates", check)),
  ];
  const fromSource = "This copy was built from source. To update it, build it again.";
  const content = installers() ? controls() : [note(fromSource, "")];
  return session.maintains && make("section", {}, [make("h2", { text: "Updates" }), ...content]);
}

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
