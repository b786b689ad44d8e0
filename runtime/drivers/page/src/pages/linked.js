// The computers that share this user's chats.

import {
  actions,
  askFirst,
  button,
  copyButton,
  dialog,
  field,
  head,
  make,
  note,
  sentence,
  table,
  toggle,
} from "./dom.js";
import { networks, question, session, slow, task } from "./node.js";

/** @typedef {import("./schema.js").LinkedComputer} Computer */
/** @typedef {import("./schema.js").Linked} Linked */

/** @type {Record<string, string>} */
const STATES = {
  online: "Online",
  offline: "Offline",
  isolated: "Paused: auto-gossip is off",
  suspended: "Suspended until you confirm who has access",
  unlinked: "Has lost the link, and gets no chats. Link it again.",
};
const WITH_COPIES = "You can continue any chat while the others are off.";

const state = slow(1_000, () => question("linked"));

/** @returns {Promise<unknown>} */
export const load = () => state.load(null);

/** @returns {Promise<void>} */
export async function showCode() {
  const { code } = await task("link", {});
  dialog("Link your other computer", [
    note("On your other computer, choose “Enter a code” under Computers, and enter this:", ""),
    make("p", { class: "link-code" }, [make("code", { text: code }), copyButton(code, "the code")]),
    note(
      "It works once, for ten minutes. Do not give it to anyone else: that computer gets all of your chats.",
    ),
  ]);
}

/** @returns {void} */
function enterCode() {
  const hint = "Choose “Show a code” on your other computer.";
  const attributes = { required: true, autocomplete: "off", spellcheck: "false", hint };
  const isFirst = !(/** @type {Linked | null} */ (state.value)?.computers.length);
  const copying = { type: "checkbox", checked: true, hint: WITH_COPIES };
  const fields = [
    field("Code", "code", attributes),
    ...(isFirst ? [field("Keep copies on both computers", "copies", copying)] : []),
    note("Never enter a code from someone else. Their computer would get all of your chats."),
  ];
  /** @type {(values: Record<string, string>) => Promise<unknown>} */
  const submit = async ({ code, copies }) => {
    const { computers } = await task("link", { code });
    // Computers that were already linked keep their setting.
    return copies && computers.length === 1 && task("copies", { on: true });
  };
  dialog("Link your other computer", fields, { action: "Link", submit });
}

/** @returns {Element | false} The choice in “Add a computer”. */
export const ownField = () =>
  !session.phone &&
  field("This computer is mine", "mine", {
    type: "checkbox",
    hint: "The two computers will share all of your chats, and “Only mine” can use both.",
  });

/** @returns {Promise<Element[]>} What an invitation adds for the user's own computer. */
export async function ownSteps() {
  const { code } = await task("link", {});
  return [
    note("There, tick “Both computers are mine”, and enter this chat code too. It works once, for ten minutes. Whoever has it gets all of your chats.", ""),
    make("p", { class: "link-code" }, [make("code", { text: code }), copyButton(code, "the chat code")]),
  ];
}

export const LINK_LATER = "To share your chats later, choose “Show a code” and “Enter a code” under Computers.";

/**
 * @param {{ node: string }[]} joined
 * @param {Linked | null} linked
 * @returns {string} What the inviting computer adds to the news that they have joined.
 */
export const outcome = (joined, linked = state.value) =>
  linked?.computers.some(({ id }) => joined.some((it) => it.node === id)) ? " Your chats are shared." : " Your chats are not shared yet.";

/** @returns {Element[]} The choice in “Join a network”. */
export function joinFields() {
  if (session.phone) return [];
  const hint = "They will share all of your chats, each with its own copy, and “Only mine” can use both. Never enter a chat code from someone else.";
  const mine = field("Both computers are mine", "mine", { type: "checkbox", hint });
  const code = field("Chat code", "chats", { autocomplete: "off", spellcheck: "false" });
  code.hidden = true;
  mine.onchange = (/** @type {any} */ { target: { checked } }) => {
    [code.hidden, code.querySelector("input").required] = [!checked, checked];
  };
  return [mine, code];
}

/**
 * Links this computer to the one that has just admitted it. The network stays joined if that fails.
 * @param {string} code
 * @returns {Promise<void>}
 */
export async function linkJoined(code) {
  try {
    const { computers } = await task("link", { code });
    if (computers.length === 1) await task("copies", { on: true });
  } catch (error) {
    const why = `${sentence(/** @type {Error} */ (error).message)} ${LINK_LATER}`;
    dialog("Joined, but the chats are not shared yet", [note(why, "")]);
  }
}

/**
 * @param {Computer} computer
 * @returns {unknown[]}
 */
function row({ id, name, state }) {
  const title = name.replace("/", "’s ");
  const cost = "It keeps the chats that are on it, and they leave your list. It gets no new ones.";
  const unlink = () =>
    askFirst(`Unlink ${title}?`, cost, "Unlink", () => task("unlink", { computer: id }));
  return [id, title, STATES[state], actions(button("Unlink", unlink, { of: title }))];
}

/** @returns {Element | false} */
export function section() {
  const linked = /** @type {Linked | null} */ (state.value);
  const isAlone = networks().every((/** @type {{ members: number }} */ it) => it.members < 2);
  if (!linked || (isAlone && !linked.computers.length)) return false;
  const { computers, copies, missing, fault } = linked;
  const buttons = session.phone
    ? []
    : [button("Show a code", showCode), button("Enter a code", enterCode)];
  const about = copies
    ? WITH_COPIES
    : "Without copies, a chat opens only while the computer that has it is online.";
  const rest = missing ? ` Still to copy: ${missing}. ${fault ?? ""}` : "";
  return make("section", { "data-key": "linked" }, [
    head("h2", "Computers with your chats", ...buttons),
    ...(computers.length
      ? [
          table("Computers with your chats", ["Computer", "Status", ""], computers.map(row)),
          toggle(
            "Keep copies on all of them",
            copies,
            () => task("copies", { on: !copies }),
            about + rest,
          ),
        ]
      : [
          note(
            "Link your own computers to have the same chats on each. Other members get no copy, but a computer that answers a chat sees it.",
          ),
        ]),
  ]);
}
