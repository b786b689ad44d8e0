// Which tools a chat has. Only this browser keeps that, so no other computer, phone or backup can
// turn one on.

import { ask } from "./api.js";
import { button, count, dialog, field, make, note } from "./dom.js";

/** @typedef {import("./schema.js").ToolServer} Server */
/** @typedef {import("./schema.js").OfferedTools} Offered */
/**
 * @typedef {object} Grant
 * @property {string[]} names Built-in tools, and servers with the digest of their settings.
 * @property {string} folder
 * @property {string[] | null} only The selection of a shared prompt.
 * @property {string[]} [off] Single tools of the servers that are off, each as `SERVER/TOOL`.
 * @property {number} messages It ends if the chat has more: something else has continued it.
 * @property {Message["id"][]} [unseen] The first messages of the other branches. It ends if the chat
 *   switches to one of those elsewhere: a phone may have written it.
 * @property {string} [instructions] Those that the user has seen. With any others the tools are off,
 *   because a phone or another computer can change them.
 */
/** @typedef {import("./chat-tree.js").Message} Message */
/** @typedef {{ id: string, system: string, stored: Message[], others: Message[], isRunning?: boolean }} Chat */

const BUILT_IN = {
  read_file: ["Read files", "The computer that answers sees what is read."],
  write_file: ["Write files", "It can replace any file in the folder."],
  shell: [
    "Run commands",
    "A command can do everything that you can on this computer, also outside the folder.",
  ],
};
// Browsers keep about 5 MB for a page.
const GRANTS_MAX = 200;
const INSTRUCTIONS_CHARS_MAX = 1_000_000;

/** @type {() => [string, Grant][]} */
const saved = () => JSON.parse(localStorage.getItem("tools") ?? "[]");

/** @type {() => Record<string, string[]>} */
const listed = () => JSON.parse(localStorage.getItem("listed") ?? "{}");

/**
 * A server lists its tools only while it runs, so the dialog shows those of its last answer.
 * @param {Record<string, string[]> | undefined} lists
 */
export function rememberTools(lists) {
  if (lists) localStorage.setItem("listed", JSON.stringify({ ...listed(), ...lists }));
}

/** @type {(server: Server) => string} */
const keyOf = ({ name, digest }) => `${name}#${digest}`;

/** @type {(chat: Chat, standing?: string) => string} */
export const instructionsOf = (chat, standing = "") => `${standing}\n\n${chat.system}`.trim();

/** @type {(chat: Chat) => number} */
const sizeOf = (chat) => chat.stored.length + chat.others.length;

/**
 * @param {Chat} chat
 * @returns {Grant}
 */
export function grantOf(chat) {
  const grant = saved().find(([id]) => id === chat.id)?.[1];
  const none = { names: [], folder: grant?.folder ?? "", only: grant?.only ?? null, off: grant?.off, messages: 0 };
  const unseen = new Set(grant?.unseen);
  return grant && sizeOf(chat) <= grant.messages && !chat.stored.some((it) => unseen.has(it.id)) ? grant : none;
}

/**
 * @param {Chat} chat
 * @param {Partial<Grant>} change
 * @param {number} coming The messages that this browser is about to add.
 */
export function setGrant(chat, change, coming = chat.isRunning ? 1 : 0) {
  const others = new Set(chat.others.map((it) => it.id));
  const unseen = chat.others.filter((it) => !others.has(it.parent ?? "")).map((it) => it.id);
  const grant = { ...grantOf(chat), ...change, unseen, messages: sizeOf(chat) + coming };
  const rest = saved().filter(([id]) => id !== chat.id);
  const own = grant.names.length || grant.only ? [[chat.id, grant]] : [];
  let room = INSTRUCTIONS_CHARS_MAX;
  const recent = rest.filter(([, it]) => (room -= it.instructions?.length ?? 0) >= 0);
  localStorage.setItem("tools", JSON.stringify([...own, ...recent].slice(0, GRANTS_MAX)));
}

/**
 * The tools as a turn takes them. A server whose settings have changed is off.
 * @param {Chat} chat
 * @param {{ tools?: Offered, standing?: string }} options
 * @returns {{ names: string[], folder: string, only: string[] | null, off: string[] } | undefined}
 */
export function toolsOf(chat, { tools: offered, standing }) {
  const { names: keys, folder, only, off = [], instructions = "" } = grantOf(chat);
  if (instructions !== instructionsOf(chat, standing)) return undefined;
  const known = [...Object.keys(BUILT_IN), ...(offered?.servers.map(keyOf) ?? [])];
  const names = keys.filter((it) => known.includes(it)).map((it) => it.split("#")[0]);
  return offered && names.length ? { names, folder, only, off } : undefined;
}

/**
 * What the dialog's ticks mean. A single tool that is not listed at the moment stays off.
 * @param {string[]} ticked
 * @param {string[]} shown The single tools that have a box.
 * @param {string[]} off Those that were off before.
 * @returns {{ names: string[], off: string[] }}
 */
export const selection = (ticked, shown, off) => ({
  names: ticked.filter((it) => !shown.includes(it)),
  off: [...off.filter((it) => !shown.includes(it)), ...shown.filter((it) => !ticked.includes(it))],
});

/**
 * @param {Chat} chat
 * @param {Offered} offered
 * @param {string} instructions
 * @param {string} base
 * @param {() => void} done
 */
export function chooseTools(chat, { servers, folders, approved }, instructions, base, done) {
  const [{ names, folder, only, off = [] }, lists] = [grantOf(chat), listed()];
  /** @type {(server: Server) => string[]} */
  const toolsAt = ({ name }) => (Object.hasOwn(lists, name) ? lists[name] : []).map((it) => `${name}/${it}`);
  /** @type {(server: Server) => (Element | false)[]} */
  const server = (it) => {
    const all = toolsAt(it);
    const later = all.length ? "" : " After its first answer, you can untick single tools here.";
    const on = all.filter((key) => !off.includes(key)).length;
    const boxes = all.map((key) => field(key.slice(it.name.length + 1), key, { type: "checkbox", checked: !off.includes(key) }));
    const summary = make("summary", { text: `${on} of ${count(all.length, "tool")} of ${it.name}` });
    return [box(keyOf(it), it.name, `An MCP server from config.toml.${later}`), all.length > 0 && make("details", { class: "single" }, [summary, ...boxes])];
  };
  /** @type {(key: string, label: string, hint: string) => Element} */
  const box = (key, label, hint) =>
    field(label, key, { type: "checkbox", checked: names.includes(key), hint });
  const value = folder || localStorage.getItem("folder") || "";
  const hint = "Enter the full path. The file tools cannot leave this folder, but commands can.";
  /** @type {(pressed: HTMLElement) => Promise<void>} */
  const forget = async (pressed) => {
    await ask(`${base}chat/approved`, { method: "DELETE" });
    pressed.remove();
  };
  const fields = [
    note("Tools run on this computer. You approve each call, unless your permissions allow it."),
    ...Object.entries(BUILT_IN).map(([key, [label, about]]) => box(key, label, about)),
    field("Folder", "#folder", { value, list: "tool-folders", hint, autocomplete: "off" }),
    make("datalist", { id: "tool-folders" }, [...folders.map((it) => new Option(it))]),
    ...servers.flatMap(server),
    instructions !== "" &&
      field("Instructions that the model follows", "", {
        ...{ rows: 4, value: instructions, readonly: true },
        hint: "If these are changed elsewhere, the tools turn off.",
      }),
    only && note(`The shared prompt limits this chat to: ${only.join(", ")}.`),
    approved > 0 && button(`Forget “Always” for ${count(approved, "call")}`, forget),
  ];
  /** @type {(values: Record<string, string>) => Promise<void>} */
  const submit = async ({ "#folder": text, ...chosen }) => {
    const change = { ...selection(Object.keys(chosen), servers.flatMap(toolsAt), off), folder: text, instructions };
    if (change.names.some((it) => it in BUILT_IN)) {
      const { folder, why } = await ask(`${base}chat/folder`, { body: { text } });
      if (why) throw new Error(why);
      localStorage.setItem("folder", (change.folder = folder));
    }
    setGrant(chat, change);
    done();
  };
  dialog("Tools for this chat", fields, { action: "Save", submit });
}
