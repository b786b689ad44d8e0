// A chat as the node stores it, and as a turn takes it.

import { ask, call, random } from "./api.js";
import { dataUrl, keysOf, pictures } from "./attachments.js";
import { lastSettings } from "./chat-settings.js";
import { grantOf, setGrant, toolsOf } from "./chat-tools.js";
import { identified, withTip } from "./chat-tree.js";

/** @typedef {import("./chat-tree.js").Message} Message */
/** @typedef {import("./chat-settings.js").Chat & { updated?: number, saving?: Promise<unknown> | null }} Chat */

/** @type {Record<string, string>} */
const COPIED = {
  deleted: "This chat was deleted elsewhere. Your new messages are saved as a new chat.",
  unavailable: "This chat is on a computer that is offline. Your version is saved as a new chat.",
};

/** @type {(chat: Chat) => string} */
export const choicesOf = ({ system, settings }) => JSON.stringify([system, settings]);

/**
 * Stores a chat's branch, instructions and settings, after its earlier changes.
 * @param {string} base
 * @param {Chat} chat
 * @param {(error: Error) => void} fail
 * @returns {Promise<void>}
 */
export async function storeChoices(base, chat, fail) {
  const save = async () => {
    const { stored, system, settings } = chat;
    const body = { parent: stored.at(-1)?.id, messages: [], system, settings };
    chat.updated = (await ask(`${base}chat/conversations/${chat.id}/messages`, { body })).updated;
  };
  const saving = (chat.saving = (chat.saving ?? Promise.resolve()).then(save).catch(fail));
  await saving;
  if (chat.saving === saving) chat.saving = null;
}

/**
 * @param {string} base
 * @param {string} id
 * @param {{ content: string }[]} messages
 * @returns {Promise<void>}
 */
export async function fetchPictures(base, id, messages) {
  for (const key of messages.flatMap(({ content }) => keysOf(content))) {
    const path = `${base}chat/conversations/${id}/pictures/${key}`;
    const response = !pictures.has(key) && (await call(path).catch(() => null));
    if (response) pictures.set(key, await dataUrl(await response.blob()));
  }
}

/**
 * @param {string} base
 * @param {string} id
 * @param {() => Chat} shown The chat that is open.
 * @returns {Promise<Omit<Chat, "id"> & { turn: string | null }>}
 */
export async function fetchChat(base, id, shown) {
  const { messages, ids, others, notes, system, settings, updated, turn } = await ask(`${base}chat/conversations/${id}`);
  await fetchPictures(base, id, messages);
  /** @type {(all: Message[]) => Message[]} */
  const noted = (all) => all.map((it) => ({ ...it, notes: notes[it.id ?? ""] }));
  const stored = noted(identified(messages, ids));
  // A stored chat may lack settings, but each answer names its model.
  const model = stored.findLast((it) => it.by)?.by?.split(", on ")[0] ?? "";
  const chosen = settings ?? (id === shown().id ? shown().settings : { ...lastSettings(), model });
  return { stored, others: noted(others), system, settings: chosen, updated, turn };
}

/**
 * Gives a chat that cannot be continued as it is stored a new file, with its messages up to `parent`.
 * @param {string} base
 * @param {Chat} chat
 * @param {string | null} parent
 * @param {string} [reason] Without one, its file is lost or older.
 * @returns {Promise<{ note: string }>}
 */
export async function saveCopy(base, chat, parent, reason = "") {
  // What was deleted stays so.
  const branch = reason === "deleted" ? [] : withTip(chat, parent).stored;
  const [id, branch_of] = reason ? [random(8), branch.length ? chat.id : undefined] : [chat.id];
  const messages = branch.map(({ role, content, by }) => ({ role, content, by }));
  const [path, { system, settings }] = [`${base}chat/conversations/${id}`, chat];
  const body = { messages, notes: branch.map((it) => it.notes ?? null), branch_of, system, settings };
  const { ids } = branch.length ? await ask(`${path}/messages`, { body }) : { ids: [] };
  for (const key of branch.flatMap((it) => keysOf(it.content)).filter((it) => pictures.has(it))) {
    const bytes = Uint8Array.from(atob(pictures.get(key).split(",")[1]), (it) => it.charCodeAt(0));
    await call(`${path}/pictures/${key}`, { method: "PUT", body: new Blob([bytes]) });
  }
  const grant = grantOf(chat);
  Object.assign(chat, { id, stored: identified(branch, ids), others: [] });
  setGrant(chat, grant);
  return { note: COPIED[reason] ?? "" };
}

/**
 * The body that begins a turn.
 * @param {Chat} chat
 * @param {{ parent: string | null, question?: string, sharesResults?: boolean }} asked
 * @param {import("./chat-settings.js").Controls} controls
 * @param {boolean} isStored
 * @returns {object}
 */
export function requestOf(chat, { parent, question, sharesResults }, controls, isStored) {
  const branch = withTip(chat, parent).stored;
  const keys = [...(isStored ? [] : branch), { content: question ?? "" }].flatMap((it) => keysOf(it.content));
  const history = isStored ? { conversation: chat.id, parent } : { messages: branch };
  const sent = Object.fromEntries(keys.map((key) => [key, pictures.get(key)]));
  const [tools, { system, settings }] = [toolsOf(chat, controls.options), chat];
  if (controls.options.tools) setGrant(chat, tools ? {} : { names: [] }, question ? 2 : 1);
  return { ...history, question: question?.toWellFormed(), pictures: sent, system, standing: controls.standing(), settings, tools, share_results: sharesResults };
}
