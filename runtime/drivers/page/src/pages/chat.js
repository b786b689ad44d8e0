// A chat with the models of the network, and the list of those that the node keeps.

import { Refusal, ask, call, random } from "./api.js";
import { Tray, join, keysOf, split } from "./attachments.js";
import { explanation } from "./chat-errors.js";
import { exportChat } from "./chat-export.js";
import { sends } from "./chat-keys.js";
import { grouped, organize } from "./chat-list.js";
import { articles } from "./chat-messages.js";
import { Running } from "./chat-running.js";
import { Controls, lastSettings } from "./chat-settings.js";
import * as storage from "./chat-storage.js";
import { grantOf, setGrant } from "./chat-tools.js";
import { withTip } from "./chat-tree.js";
import * as dom from "./dom.js";

const { actions, button, dialog, field, fill, make, sentence } = dom;
const { choicesOf } = storage;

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
  narrow: (change) => running?.narrow(change),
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
const text = make("textarea", { rows: 2, "aria-label": label, placeholder: label, dir: "auto" });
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
const stopping = button("Stop", () => (text.focus(), running.stop()), { hidden: true });
const search = make("input", { type: "search", "aria-label": "Search chats" });
const kept = make("div");
const list = make("aside", { "aria-label": "Chats", hidden: true }, [search, kept]);
const listing = button("Chats", () => showList(listing.ariaExpanded !== "true"), {
  class: "listing",
  hidden: true,
});
const exporting = button("Export", () => {
  const title = saved.conversations?.find(({ id }) => id === chat.id)?.title ?? "";
  exportChat(chat, title, () => storage.fetchPictures(base, chat.id, [...chat.stored, ...chat.others]));
});
const bar = actions(listing, model, controls.instructions, exporting, controls.more, button("New chat", begin));
exporting.classList.add("optional");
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

function showMessages() {
  const showEarlier = () => ((chat.showLimit += PAGE), showMessages());
  fill(messages, articles(chat, running, { answer, edit, showVersion, showEarlier }));
  if (live.firstChild !== (running?.answer.element ?? null)) live.replaceChildren(running?.answer.element ?? "");
  [sending.hidden, stopping.hidden, exporting.hidden] = [Boolean(running), !running, !chat.stored.length];
  controls.show();
}

async function showVersion(tip) {
  const [of, tree] = [chat, withTip(chat, tip)];
  await storage.fetchPictures(base, of.id, tree.stored);
  if (running || of !== chat) return;
  const grant = grantOf(of);
  Object.assign(of, tree);
  setGrant(of, grant);
  showMessages();
  await saveChoices(of);
}

// The choices of a new chat go with its first question.
function saveChoices(of) {
  const fail = (error) => of === chat && say(`This change could not be saved. ${sentence(error.message)}`, "fault");
  return keeps && of.stored.length ? storage.storeChoices(base, of, fail) : undefined;
}

const fetchChat = (id) => storage.fetchChat(base, id, () => chat);

// Shows a turn until it ends, or another chat is opened. Returns it.
async function watch(request, after, question) {
  const [of, turn] = [chat, new Running(base, after, question)];
  [running, opening, of.isRunning, of.unsaved] = [turn, null, true, null];
  showMessages();
  talk.scrollTop = talk.scrollHeight;
  const show = (view, { hasOnlyGrown, needsRedraw }) => {
    follow(() => {
      if (needsRedraw) showMessages();
      turn.answer.show(view, hasOnlyGrown, controls.options.tools && turn.decider(view.approval?.step));
    });
    if (!hasOnlyGrown) say(view.status);
  };
  await turn.watch(request, { isShown: () => running === turn, onOpen: () => onOpen(of, turn), show });
  onEnd(of, turn);
  return turn;
}

function onOpen(of, turn) {
  turn.addQuestion(of);
  if (!keeps) return;
  // They may have changed while the question was on its way.
  if (turn.choices && turn.choices !== choicesOf(of)) void saveChoices(of);
  // It is there again after a reload.
  if (of === chat) sessionStorage.setItem("conversation", of.id);
  void listKept();
}

function onEnd(of, turn) {
  const [{ answer, is_open, is_over } = {}, outcome] = [turn.view, turn.addAnswer(of, keeps)];
  // The place of an answer that has not come must not be filled from elsewhere with the tools on.
  if (turn.choices && controls.options.tools && (is_over || !is_open)) setGrant(of, {}, 0);
  if (running !== turn) return;
  [running, revision, of.turn, of.isRunning, of.updated] = [null, null, null, false, 0];
  // The node stores it when it is back, or has room. Until then it stays on the screen.
  if (outcome === "unsaved") of.unsaved = { ...answer, parent: turn.after };
  follow(showMessages);
  if (turn.error) explain(turn.error);
  else say(outcome === "empty" && answer?.notes.ending === "stopped" ? "Stopped." : "");
  const offer = (...what) => of === chat && !running && say(...what);
  if (!turn.error && turn.hasWaitedLong()) void host?.offerSharedPrefill(model.value, offer);
}

// Says why there is no whole answer, and offers the next step.
function explain(error) {
  const { text: why, needsLink } = explanation(error, chat.settings.only === "mine" && Boolean(controls.options.computers));
  const choose = () => (model.focus(), model.showPicker?.());
  const other = controls.models.length > 1 && button("Choose another model", choose);
  if (error.reason === "no_image_input") {
    const take = () => ((chat.settings.model = seeing[0]), answer({ parent: chat.stored.findLast((it) => it.role === "user").id }));
    const next = seeing.length > 0 && button(`Ask ${seeing[0]}`, () => void take());
    const withoutPictures = () => {
      const { content, parent } = chat.stored.findLast((it) => keysOf(it.content).length);
      const { said, parts } = split(content);
      void answer({ parent, question: join(said, parts.filter((it) => !it.startsWith("!"))) || undefined });
    };
    return say(why, "fault", next, button("Send without the picture", withoutPictures));
  }
  if (error.results_withheld) {
    const share = () => void answer({ parent: chat.stored.at(-1)?.id, sharesResults: true });
    return say(why, "fault", button("Let any computer see the results", share), other);
  }
  if (error.code === "silent") pollFault = why;
  say(why, "fault", needsLink && host?.linkButton(), error.code !== "silent" && other);
}

// Asks a question after the message `parent`. Without one, a question there is answered again, and
// an answer is continued.
async function answer({ parent = null, question, sharesResults }, mayRetry = true) {
  if (running) return;
  const of = chat;
  const request = async (turn) => {
    await Promise.all([controls.load(), of.saving, knowsIfKeeps || listKept()]);
    turn.choices = choicesOf(of);
    return call(`${base}chat/turns`, { body: storage.requestOf(of, { parent, question, sharesResults }, controls, keeps), signal: turn.leaving.signal });
  };
  const begun = of.stored.find((it) => it.id === parent && it.role !== "user" && !question);
  say("Finding a computer…");
  const { view, error } = await watch(request, begun ? begun.parent : parent, question);
  if (view?.is_open) return;
  if (error?.code === "differs" && (question || error.reason !== "deleted") && mayRetry && of === chat) {
    const copy = await storage.saveCopy(base, of, parent, error.reason).catch((error) => explain(error));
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
  const message = field("Message", "content", { rows: 6, required: !parts.length, value, hint, dir: "auto" });
  dialog("Edit your message", [message], { action: "Send", submit });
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
    if (error.code === "no_key" || error.code === "invalid_api_key") return;
  }
  setTimeout(poll, POLL_MS);
}

text.addEventListener("keydown", (event) => {
  if (!sends(event, matchMedia("(pointer: coarse)").matches)) return;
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
// The page asks this before it reloads by itself.
addEventListener("beforereload", (event) => {
  const unsent = [{ text: text.value, parts: tray.parts, recordings: tray.recordings }, ...drafts.values()];
  if (running || unsent.some((it) => it.text || it.parts?.length || it.recordings?.length)) event.preventDefault();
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
