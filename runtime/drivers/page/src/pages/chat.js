// A chat with the models of the network, and the list of those that the node keeps.

import { Refusal, ask, call, random } from "./api.js";
import { Tray, dataUrl, join, keysOf, pictures, shown, split } from "./attachments.js";
import { ENDINGS, LiveAnswer, answerArticle } from "./chat-answer.js";
import { exportChat } from "./chat-export.js";
import { grouped, organize } from "./chat-list.js";
import { Controls, lastSettings } from "./chat-settings.js";
import { grantOf, setGrant, toolsOf } from "./chat-tools.js";
import { identified, nextVersion, versionOf, withTip } from "./chat-tree.js";
import { views } from "./chat-turn.js";
import * as dom from "./dom.js";

const { actions, button, copyButton, dialog, field, fill, make, sentence } = dom;

// How many chats are listed at first, and how many messages shown. A button adds as many again.
const PAGE = 200;
let listLimit = PAGE;
const fresh = () => ({ id: random(8), system: "", settings: lastSettings(), stored: [], others: [], showLimit: PAGE });
let chat = fresh();
// What the paths of the node's routes begin with, and `chat-host.js` if the user can get models.
let [base, host] = ["", null];
// What was typed or attached in other chats, and not sent. A chat without messages has the key "".
const drafts = new Map();
// The turn that this page watches.
let running = null;
// The chat that is about to be shown, if any.
let opening = null;
// Guests leave nothing on a node.
let keeps = false;
let knowsIfKeeps = false;
// The whole list, and the user's linked computers.
let saved = { conversations: [], computers: [], copies: false };

const controls = new Controls({
  chat: () => chat,
  base: () => base,
  save: () => saveChoices(chat),
  narrow: (change) => running && narrow(running, change),
  suggest: (first) => (text.value ||= first),
});
const { model } = controls;
// The stored messages, and the answer that is being written.
const [messages, live] = [make("div"), make("div")];
const talk = make("div", { class: "talk", role: "log", "aria-label": "Conversation", tabindex: 0 }, [messages, live]);
const state = make("p", { role: "status" });
const steps = actions();
// Stays while a model is missing, whatever else is said.
const need = make("div", { class: "hint download", hidden: true });
const label = "Your message";
const text = make("textarea", { rows: 2, "aria-label": label, placeholder: label });
const write = (more, isFirst) => (text.value += isFirst && text.value ? ` ${more}` : more);
const tray = new Tray({
  say,
  write,
  rewrite: (before, after) => {
    const at = text.value.lastIndexOf(before);
    if (at >= 0) text.value = text.value.slice(0, at) + after + text.value.slice(at + before.length);
  },
  canDiarize: () => canDiarize,
  headers: () => controls.headers(),
  base: () => base,
  canHear: async () => canHear || (await listModels(), canHear),
  changed: () => void showNeed(),
});
// The names of the models that take pictures.
let seeing = [];
let canHear = false;
let canDiarize = false;
let hasListed = false;
const sending = button("Send", () => void send(), { class: "main" });
const stopping = button("Stop", () => (text.focus(), stop(running)), { hidden: true });
const search = make("input", { type: "search", "aria-label": "Search chats" });
const kept = make("div");
const list = make("aside", { "aria-label": "Chats", hidden: true }, [search, kept]);
const listing = button("Chats", () => showList(listing.ariaExpanded !== "true"), {
  class: "listing",
  hidden: true,
});
const exporting = button("Export", () => {
  const title = saved.conversations?.find(({ id }) => id === chat.id)?.title ?? "";
  exportChat(chat, title, () => fetchPictures(chat.id, [...chat.stored, ...chat.others]));
});
const bar = actions(listing, model, controls.instructions, exporting, button("New chat", begin));
const root = make("div", { class: "chat" }, [
  list,
  make("div", { class: "open" }, [
    bar,
    // A model's headings may begin at the third level.
    make("h2", { class: "unseen", text: "Messages" }),
    talk,
    make("div", { class: "state" }, [state, steps, need]),
    make("div", { class: "ask" }, [
      make("div", { class: "composer" }, [tray.element, text, actions(...tray.buttons, sending, stopping)]),
      controls.row,
    ]),
  ]),
]);

function showList(isShown) {
  listing.ariaExpanded = isShown;
  root.classList.toggle("listed", isShown);
}

// Says how things stand, and offers what can be done next.
function say(what, kind = "", ...next) {
  [state.textContent, state.className] = [what, kind];
  steps.replaceChildren(...next.filter(Boolean));
}

// Keeps the end in view, unless somebody reads further up.
function follow(change) {
  const isAtEnd = talk.scrollHeight - talk.scrollTop - talk.clientHeight < 60;
  change();
  if (isAtEnd) talk.scrollTop = talk.scrollHeight;
}

function article(message, at, all) {
  const { role, content, id, parent = null, notes } = message;
  const isLast = at === all.length - 1 && !running;
  const tip = !running && message === chat.stored[at] && nextVersion(chat, at);
  const other = tip && [make("span", { class: "quiet", text: versionOf(chat, at) }), button("Other version", () => showVersion(tip), { class: "small" })];
  const small = (label, turn) => isLast && button(label, () => void answer(turn), { class: "small" });
  if (role === "user") {
    const { said, parts } = split(content);
    const editing = !running && button("Edit", () => edit(at), { class: "small" });
    const words = said && make("div", { class: "raw", text: said });
    const buttons = actions(copyButton(said, "the message"), editing, small("Try again", { parent: id }), ...(other || []));
    return make("article", { class: "own", "aria-label": "You" }, [...parts.map(shown), words, buttons]);
  }
  const more = ENDINGS[notes?.ending] && small("Continue", { parent: id });
  return answerArticle(message, actions(more, copyButton(content, "the message"), small("Regenerate", { parent }), ...(other || [])));
}

// Shows the current branch, or the one that a running turn answers.
function showMessages() {
  const empty = make("p", { class: "empty", text: "What can I help with?" }, [
    make("small", { text: "Answers come from the computers in your network." }),
  ]);
  const all = running ? withTip(chat, running.after).stored : chat.stored;
  if (running?.question) all.push({ role: "user", content: running.question });
  const from = Math.max(0, all.length - chat.showLimit);
  const showEarlier = () => ((chat.showLimit += PAGE), showMessages());
  const articles = all.slice(from).map((it, at) => article(it, from + at, all));
  const { left_out = 0 } = (running?.view?.answer ?? all.findLast((it) => it.notes))?.notes ?? {};
  const line = `This chat is too long for the model, so it does not see the first ${dom.count(left_out, "message")}.`;
  if (left_out) articles.splice(Math.max(0, left_out - from), 0, dom.note(line, "left-out"));
  const isUnanswered = !running && all.at(-1)?.role === "user";
  if (isUnanswered && chat.unsaved?.parent === all.at(-1).id) {
    articles.push(answerArticle({ ...chat.unsaved, by: "Not saved yet" }, actions(copyButton(chat.unsaved.content, "the message"))));
  } else if (isUnanswered) articles.push(dom.note("This question was not answered.", "ending"));
  if (from) articles.unshift(actions(button("Show earlier messages", showEarlier)));
  fill(messages, all.length ? articles : [empty]);
  if (live.firstChild !== (running?.answer.element ?? null)) live.replaceChildren(running?.answer.element ?? "");
  [sending.hidden, stopping.hidden, exporting.hidden] = [Boolean(running), !running, !chat.stored.length];
  controls.show();
}

async function showVersion(tip) {
  const [of, tree] = [chat, withTip(chat, tip)];
  await fetchPictures(of.id, tree.stored);
  if (running || of !== chat) return;
  const grant = grantOf(of);
  Object.assign(of, tree);
  setGrant(of, grant);
  showMessages();
  await saveChoices(of);
}

const choicesOf = ({ system, settings }) => JSON.stringify([system, settings]);

// Stores a chat's branch, instructions and settings. Those of a new chat go with its first question.
function saveChoices(of) {
  const save = async () => {
    const body = { parent: of.stored.at(-1).id, messages: [], system: of.system, settings: of.settings };
    of.updated = (await ask(`${base}chat/conversations/${of.id}/messages`, { body })).updated;
  };
  if (!keeps || !of.stored.length) return undefined;
  const fail = (error) => of === chat && say(`This change could not be saved. ${sentence(error.message)}`, "fault");
  // One at a time, so that the last choice stays.
  const saving = (of.saving = (of.saving ?? Promise.resolve()).then(save).catch(fail));
  return saving.then(() => of.saving === saving && (of.saving = null));
}

async function fetchChat(id) {
  const { messages, ids, others, notes, system, settings, updated, turn } = await ask(`${base}chat/conversations/${id}`);
  await fetchPictures(id, messages);
  const noted = (all) => all.map((it) => ({ ...it, notes: notes[it.id] }));
  // Version 0.4 stored no settings, but each answer names its model.
  const model = messages.findLast((it) => it.by)?.by.split(", on ")[0] ?? "";
  const chosen = settings ?? (id === chat.id ? chat.settings : { ...lastSettings(), model });
  return { stored: noted(identified(messages, ids)), others: noted(others), system, settings: chosen, updated, turn };
}

// The node sends a line at least every 15 s. A phone that has slept may never learn that its
// connection is gone.
const SILENCE_MS = 40_000;

const pathOf = (turn, what = "") => `${base}chat/turns/${turn.view.turn}${what}`;

async function stop(turn) {
  turn.isStopped = true;
  if (!turn.view) return;
  const { done } = await ask(pathOf(turn, "/stop"), { body: {}, signal: AbortSignal.timeout(5_000) }).catch(() => ({}));
  // Its stream may be dead. If the turn still runs, the next poll finds it again.
  if (!done) setTimeout(() => turn.leaving.abort(), 500);
}

// What the user takes away applies at once. If the node cannot be told, the answer is stopped.
async function narrow(turn, change) {
  const body = (turn.narrowed = { ...turn.narrowed, ...change });
  if (turn.view) await ask(pathOf(turn, "/narrow"), { body }).catch(() => stop(turn));
}

// Shows a turn until it ends, or another chat is opened. `after` is the message that its question
// or its answer follows. Returns it with its last `view`, and its `error`.
async function watch(request, after, question) {
  const [of, leaving] = [chat, new AbortController()];
  const turn = { leaving, after, question, answer: new LiveAnswer() };
  [running, opening, of.isRunning, of.unsaved] = [turn, null, true, null];
  let heardAt = Date.now();
  const timer = setInterval(() => {
    turn.answer.tick();
    if (turn.view && Date.now() - heardAt > SILENCE_MS) leaving.abort();
  }, 250);
  showMessages();
  talk.scrollTop = talk.scrollHeight;
  const decider = (step) => (decision) => ask(pathOf(turn, "/approval"), { body: { step, decision } });
  try {
    for await (const [view, hasOnlyGrown] of views(await request(turn))) {
      const [isFirst, leftOut] = [!turn.view, turn.view?.answer.notes.left_out];
      const isNowOpen = view.is_open && !turn.view?.is_open;
      [turn.view, heardAt] = [view, Date.now()];
      if (isFirst && turn.isStopped) await stop(turn);
      if (isFirst && turn.narrowed) await narrow(turn, {});
      if (isNowOpen) onOpen(of, turn);
      // A question is sent whole even if its user has opened another chat.
      if (running !== turn && view.is_open) break;
      if (running !== turn) continue;
      follow(() => {
        if (isNowOpen || leftOut !== view.answer.notes.left_out) showMessages();
        turn.answer.show(view, hasOnlyGrown, controls.options.tools && decider(view.approval?.step));
      });
      if (!hasOnlyGrown) say(view.status);
    }
    turn.error = turn.view?.error;
    if (turn.view && !turn.view.is_over && running === turn) throw new Refusal("The answer was interrupted.", "silent");
  } catch (error) {
    if (error.name !== "AbortError") turn.error = error;
  }
  clearInterval(timer);
  leaving.abort();
  onEnd(of, turn);
  return turn;
}

function onOpen(of, turn) {
  const { question: content, after: parent, view } = turn;
  if (content) {
    turn.after = view.question ?? random(16);
    Object.assign(of, withTip(of, turn.after, [{ role: "user", content, id: turn.after, parent }]));
  } else turn.after = view.question ?? parent;
  turn.question = null;
  if (!keeps) return;
  // They may have changed while the question was on its way.
  if (turn.choices && turn.choices !== choicesOf(of)) void saveChoices(of);
  // It is there again after a reload.
  if (of === chat) sessionStorage.setItem("conversation", of.id);
  void listKept();
}

function onEnd(of, turn) {
  const { answer, id, is_open, is_over } = turn.view ?? {};
  const isEmpty = !is_open || !(answer.content || answer.notes.thought || answer.notes.rounds);
  if (!isEmpty && (id || !keeps)) {
    const message = { role: "assistant", ...answer, id: id ?? random(16), parent: turn.after };
    if (!is_over) message.notes.ending = "interrupted";
    Object.assign(of, withTip(of, message.id, [message]));
  }
  // The place of an answer that has not come must not be filled from elsewhere with the tools on.
  if (turn.choices && controls.options.tools && (is_over || !is_open)) setGrant(of, {}, 0);
  if (running !== turn) return;
  [running, revision, of.turn, of.isRunning, of.updated] = [null, null, null, false, 0];
  // The node stores it when it is back, or has room. Until then it stays on the screen.
  if (keeps && !isEmpty && !id) of.unsaved = { ...answer, parent: turn.after };
  follow(showMessages);
  if (turn.error) explain(turn.error);
  else say(isEmpty && answer?.notes.ending === "stopped" ? "Stopped." : "");
}

// Says why there is no whole answer, and offers the next step.
function explain({ code, reason, message }) {
  const choose = () => (model.focus(), model.showPicker?.());
  const other = controls.models.length > 1 && button("Choose another model", choose);
  if (reason === "no_image_input") {
    const take = () => ((chat.settings.model = seeing[0]), answer({ parent: chat.stored.findLast((it) => it.role === "user").id }));
    const next = seeing.length > 0 && button(`Ask ${seeing[0]}`, () => void take());
    const withoutPictures = () => {
      const { content, parent } = chat.stored.findLast((it) => keysOf(it.content).length);
      const { said, parts } = split(content);
      void answer({ parent, question: join(said, parts.filter((it) => !it.startsWith("!"))) || undefined });
    };
    return say("This model cannot read pictures.", "fault", next, button("Send without the picture", withoutPictures));
  }
  const asleep = "No computer that has this model is online.";
  const known = {
    busy: "Every computer that has this model is busy.",
    loading: "The model is still loading. Try again in a moment.",
    no_provider: asleep,
    model_not_found: asleep,
    peer_failed: "The computer that was answering went offline, and no other one could take over.",
  };
  const why = known[reason ?? code] ?? sentence(message);
  if (code === "silent") pollFault = why;
  say(why, "fault", code !== "silent" && other);
}

function requestOf(of, parent, question) {
  const branch = withTip(of, parent).stored;
  const keys = [...(keeps ? [] : branch), { content: question ?? "" }].flatMap((it) => keysOf(it.content));
  const history = keeps ? { conversation: of.id, parent } : { messages: branch };
  const sent = Object.fromEntries(keys.map((key) => [key, pictures.get(key)]));
  const tools = toolsOf(of, controls.options);
  if (controls.options.tools) setGrant(of, tools ? {} : { names: [] }, question ? 2 : 1);
  return { ...history, question, pictures: sent, system: of.system, standing: controls.standing(), settings: of.settings, tools };
}

// Asks a question after the message `parent`. Without one, a question there is answered again, and
// an answer is continued.
async function answer({ parent = null, question }, mayRetry = true) {
  if (running) return;
  const of = chat;
  const request = async (turn) => {
    await Promise.all([controls.load(), of.saving, knowsIfKeeps || listKept()]);
    turn.choices = choicesOf(of);
    return call(`${base}chat/turns`, { body: requestOf(of, parent, question?.toWellFormed()), signal: turn.leaving.signal });
  };
  const begun = of.stored.find((it) => it.id === parent && it.role !== "user" && !question);
  say("Finding a computer…");
  const { view, error } = await watch(request, begun ? begun.parent : parent, question);
  if (view?.is_open) return;
  if (error?.code === "differs" && (question || error.reason !== "deleted") && mayRetry && of === chat) {
    const copy = await saveCopy(of, parent, error.reason).catch((error) => explain(error));
    if (copy && of === chat) {
      await answer({ parent: of.stored.at(-1)?.id, question }, false);
      return of === chat && !state.textContent && say(copy.note);
    }
  }
  // The question is there to be sent again.
  const { said, parts } = split(question ?? "");
  const [key, shownKey] = [of, chat].map((it) => (it.stored.length ? it.id : ""));
  if (key !== shownKey) {
    const draft = drafts.get(key) ?? {};
    return void drafts.set(key, { ...draft, text: [said, draft.text].filter(Boolean).join("\n"), parts: [...parts, ...(draft.parts ?? [])] });
  }
  text.value = [said, text.value].filter(Boolean).join("\n");
  tray.set([...new Set([...parts, ...tray.parts])]);
}

// Gives a chat that cannot be continued as it is stored a new file, with its messages up to `parent`.
async function saveCopy(of, parent, reason) {
  // What was deleted stays so. Without a reason its file is lost, or older.
  const branch = reason === "deleted" ? [] : withTip(of, parent).stored;
  const [id, branch_of] = reason ? [random(8), branch.length ? of.id : undefined] : [of.id];
  const messages = branch.map(({ role, content, by }) => ({ role, content, by }));
  const path = `${base}chat/conversations/${id}`;
  const { ids } = branch.length ? await ask(`${path}/messages`, { body: { messages, notes: branch.map((it) => it.notes ?? null), branch_of, system: of.system, settings: of.settings } }) : {};
  for (const key of branch.flatMap((it) => keysOf(it.content)).filter((it) => pictures.has(it))) {
    const bytes = Uint8Array.from(atob(pictures.get(key).split(",")[1]), (it) => it.charCodeAt(0));
    await call(`${path}/pictures/${key}`, { method: "PUT", body: new Blob([bytes]) });
  }
  const grant = grantOf(of);
  Object.assign(of, { id, stored: identified(branch, ids), others: [] });
  setGrant(of, grant);
  const notes = {
    deleted: "This chat was deleted elsewhere. Your new messages are saved as a new chat.",
    unavailable: "This chat is on a computer that is offline. Your version is saved as a new chat.",
  };
  return { note: notes[reason] ?? "" };
}

// Watches the turn that is answering the open chat, if another tab or an earlier visit has begun one.
function attach() {
  const { turn: id, stored } = chat;
  const request = ({ leaving: { signal } }) => controls.load().then(() => call(`${base}chat/turns/${id}`, { signal }));
  if (id && !running) void watch(request, stored.at(-1)?.id);
}

async function send() {
  if (!model.value) await listModels().catch((error) => say(sentence(error.message), "fault"));
  // It may have been continued elsewhere within the last second.
  if (!running && keeps && chat.stored.length) await followChanges().catch(() => {});
  if (tray.hasPicture() && !seeing.length) return say("Your message will stay here until a model can read the picture.");
  const question = join(text.value, tray.parts);
  if (running || !model.value || !question.trim()) return;
  if (tray.reading) return say("A file is still being read. Send your message in a moment.");
  if (!chat.stored.length) localStorage.setItem("model", model.value);
  text.value = "";
  tray.set([]);
  text.focus();
  await answer({ parent: chat.stored.at(-1)?.id, question });
}

function edit(at) {
  const { content: before, parent } = chat.stored[at];
  const { said: value, parts } = split(before);
  const submit = ({ content }) => {
    if (running) throw new Refusal("This chat is being answered. Send your message when that is done.");
    void answer({ parent, question: join(content, parts) });
  };
  const hint = "The chat continues from here. Its earlier version is kept.";
  const message = field("Message", "content", { rows: 6, required: !parts.length, value, hint });
  dialog("Edit your message", [message], { action: "Send", submit });
}

async function fetchPictures(id, messages) {
  for (const key of messages.flatMap(({ content }) => keysOf(content))) {
    const response = !pictures.has(key) && (await call(`${base}chat/conversations/${id}/pictures/${key}`).catch(() => null));
    if (response) pictures.set(key, await dataUrl(await response.blob()));
  }
}

async function listKept() {
  const words = search.value.trim();
  // A path takes no dots alone.
  const path = words ? `search/${encodeURIComponent(`${words} `)}` : "conversations";
  const answer = await ask(`${base}chat/${path}?limit=${listLimit}`).catch(() => ({}));
  const { conversations } = answer;
  if (conversations === undefined || words !== search.value.trim()) return [];
  if (answer.computers) saved = answer;
  [keeps, knowsIfKeeps] = [conversations !== null, true];
  list.hidden = listing.hidden = !keeps;
  const groups = grouped(conversations ?? [], saved.computers, chat.id, { open: ({ id }) => open(id).catch(showUnavailable), rename, forget });
  const showOlder = () => ((listLimit += PAGE), listKept());
  if (conversations?.filter((it) => words || !it.folder).length >= listLimit) groups.push(actions(button("Show older chats", showOlder)));
  const none = words ? "No chats found." : "Your chats will appear here.";
  fill(kept, groups.length ? groups : [dom.note(none)]);
  return conversations ?? [];
}

function rename(it) {
  organize(it, saved, (what, body) => call(`${base}chat/conversations/${it.id}/${what}`, { body }).then(listKept));
}

// The node's last change to this browser's chats that the page has followed.
let revision = null;

// Shows what other tabs and phones have made of the list, and of the open chat.
async function followChanges() {
  const latest = (await ask(`${base}chat/revision`)).revision;
  if (latest === revision) return;
  const [of, { id, stored, updated }] = [chat, chat];
  const isUntouched = () => of === chat && of.stored === stored && of.updated === updated && !running && !of.saving && !of.isDeleted;
  const conversations = await listKept();
  const isAsListed = conversations.some((it) => it.id === id && it.updated === of.updated && !it.turn);
  if (running?.view?.is_open && conversations.some((it) => it.id === id && it.updated !== of.updated)) {
    // Otherwise this tab's next change would undo that of another one.
    const [before, now] = [choicesOf(of), await fetchChat(id)];
    if (running && !of.saving && before === choicesOf(of)) Object.assign(of, { system: now.system, settings: now.settings, updated: now.updated });
    controls.show();
    if (!running) return;
  } else if (stored.length && !isAsListed && !running) {
    // A chat whose computer has gone offline stays on the screen as it is.
    const unless = (error) => (error.code === "unavailable" ? of : error.status === 404 ? null : Promise.reject(error));
    const isUnlisted = saved.conversations === conversations && conversations.length < listLimit && conversations.every((it) => it.id !== id);
    const now = isUntouched() && !isUnlisted && (await fetchChat(id).catch(unless));
    if (!isUntouched()) return;
    if (!now) {
      if (text.value || tray.parts.length) drafts.set("", { text: text.value, ...tray.swap() });
      show(fresh());
      say("That chat was deleted elsewhere.");
    } else {
      const said = (all) => JSON.stringify(all.map(({ role, content }) => [role, content]));
      const isOther = said(now.stored.slice(0, stored.length)) !== said(stored);
      Object.assign(of, now);
      follow(showMessages);
      if (isOther && conversations.some((it) => it.branch_of === id)) {
        say("This chat was also continued on another computer. Your version is in the list as a branch.");
      } else if (isOther) say("This chat was changed elsewhere. Choose “Other version” to see yours.");
      attach();
    }
  }
  revision = latest;
}

function forget({ id, title }) {
  const question = saved.computers.length ? "Delete this chat from all of your computers?" : "Delete this chat?";
  dom.askFirst(question, title, "Delete", async () => {
    const shown = id === chat.id ? chat : {};
    shown.isDeleted = true;
    const { stored } = await ask(`${base}chat/conversations/${id}`, { method: "DELETE" }).catch((error) => {
      shown.isDeleted = false;
      throw error;
    });
    await (shown === chat ? begin() : listKept());
    if (stored === false) say("The chat is deleted, but the disk is full. Free some space before mesh-node restarts.", "fault");
  });
}

// Shows a chat: a new one, or one that the node keeps.
function show(next) {
  // A guest's turn ends here. The node goes on with any other, once it has the question.
  if (running?.view?.is_open || !keeps) running?.leaving.abort();
  const keyOf = (it) => (it.stored.length || (it === chat && running) ? it.id : "");
  revision = null;
  const draft = drafts.get(keyOf(next));
  drafts.set(keyOf(chat), { text: text.value, ...tray.swap(draft) });
  drafts.delete(keyOf(next));
  text.value = draft?.text ?? "";
  [opening, running, chat] = [null, null, next];
  if (chat.stored.length) sessionStorage.setItem("conversation", chat.id);
  else sessionStorage.removeItem("conversation");
  showMessages();
  showList(false);
  talk.scrollTop = talk.scrollHeight;
  say("");
  attach();
}

async function open(id) {
  if (id === chat.id) return showList(false);
  opening = id;
  const found = await fetchChat(id);
  // Somebody may have asked for another one, or sent a question.
  if (opening === id) show({ ...fresh(), id, ...found });
  await listKept();
}

function showUnavailable(error) {
  if (error.code !== "unavailable") throw error;
  const advice = "With copies, your chats open even when their computer is off. Turn copies on under Computers.";
  dialog("This chat is on another computer", [dom.note(sentence(error.message), ""), ...(saved.copies ? [] : [dom.note(advice)])]);
}

async function begin() {
  show(fresh());
  text.focus();
  await listKept();
}

async function listModels() {
  const { data } = await ask(`${base}v1/models`);
  const taking = (input) =>
    data.filter(({ mesh }) => !mesh.embeds && !mesh.reranks && mesh.inputs.includes(input)).map(({ id }) => id);
  const [names, couldSee] = [taking("text"), seeing.length > 0];
  [seeing, canHear, hasListed] = [taking("image"), taking("audio").length > 0, true];
  canDiarize = data.some(({ mesh }) => mesh.diarize);
  controls.models = names;
  controls.asleep = data.filter(({ mesh }) => mesh.asleep).map(({ id }) => id);
  controls.show();
  if (!couldSee && seeing.length && tray.hasPicture()) {
    chat.settings.model = seeing[0];
    controls.show();
    say(`${seeing[0]} can read your picture. Send your message when you are ready.`);
  }
  if (canHear && tray.recordings.length) void tray.transcribeWaiting();
  await showNeed();
}

// Says which kind of model is missing, and offers one.
async function showNeed() {
  const missing = () => {
    if (tray.recordings.length && !canHear) return "audio";
    if (tray.hasPicture() && !seeing.length) return "image";
    return hasListed && !controls.models.length && "text";
  };
  const [input, texts] = [missing(), {
    audio: "No model that turns speech into text is online. Your recording will wait here.",
    image: "No model that reads pictures is online. Your picture will wait here.",
    text: "No computer with a model is online.",
  }];
  const asked = input && (input === "text" ? host?.noModel() : host?.offerFor(input));
  const elsewhere = input !== "text" && { text: "Such a model can be added on the computer, under Models." };
  const advice = (host ? await asked?.catch?.(() => null) : elsewhere) || {};
  if (input !== missing()) return;
  const said = input === "text" ? (advice.text ?? texts.text) : [texts[input], advice.text].filter(Boolean).join(" ");
  need.hidden = !input;
  fill(need, input ? [make("span", { text: said }), actions(advice.next)] : []);
}

// How often the chat looks for new models, and for changes in other tabs.
const POLL_MS = 1_000;
// What was said about the last poll that failed.
let pollFault = null;
let polls = 0;

async function poll() {
  try {
    if (root.isConnected && !document.hidden) await Promise.all([listModels(), keeps && followChanges()]);
    if (isBegun && !knowsIfKeeps) await listKept();
    // Computers come and go less often than models.
    if (root.isConnected && !document.hidden && polls++ % 5 === 0) await controls.load();
    if (state.textContent === pollFault) say("");
  } catch (error) {
    // The page with the header says the same there.
    if (!running && !base) say((pollFault = sentence(error.message)), "fault");
    if (error.code === "no_key") return;
  }
  setTimeout(poll, POLL_MS);
}

text.addEventListener("keydown", (event) => {
  // A phone has no other way to begin a line.
  const isPhone = matchMedia("(pointer: coarse)").matches;
  if (event.key !== "Enter" || event.shiftKey || event.isComposing || isPhone) return;
  event.preventDefault();
  send();
});
text.addEventListener("paste", (event) => {
  // Office programs add a picture of the text that they copy.
  const { files, types } = event.clipboardData;
  if (!files.length || types.includes("text/rtf")) return;
  event.preventDefault();
  void tray.take([...files]);
});
for (const name of ["dragover", "drop"]) {
  root.addEventListener(name, (event) => {
    if (!event.dataTransfer.types.includes("Files")) return;
    event.preventDefault();
    if (name === "drop") void tray.take([...event.dataTransfer.files]);
  });
}
// Each search reads all chats, so it waits for a pause in the typing.
search.addEventListener("input", () => {
  clearTimeout(search.timer);
  search.timer = setTimeout(listKept, 200);
});
search.placeholder = "Search chats";
addEventListener("beforeunload", (event) => {
  const isWaiting = tray.parts.length || tray.recordings.length;
  if ((running && !(keeps && running.view?.is_open)) || isWaiting) event.preventDefault();
});

let isBegun = false;

// Shows the chat in `parent`. It goes on where it was, also while another view is shown.
export async function enter(parent, routes = "", manager = null) {
  [base, host] = [routes, manager];
  parent.append(root);
  talk.scrollTop = talk.scrollHeight;
  if (isBegun) return Promise.all([listModels(), controls.load(), keeps && followChanges()]).catch(() => {});
  isBegun = true;
  const last = sessionStorage.getItem("conversation");
  showMessages();
  showList(false);
  await poll();
  const newest = await listKept();
  const isThere = last && (newest.length >= listLimit || newest.some(({ id }) => id === last));
  if (isThere && !chat.stored.length && !running) await open(last).catch((error) => say(sentence(error.message), "fault"));
}
