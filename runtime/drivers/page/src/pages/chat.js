// A chat with the models of the network, and the list of those that the node keeps.

import { Refusal, ask, call, random, silence } from "./api.js";
import { Tray, dataUrl, forModel, join, keysOf, pictures, shown, split } from "./attachments.js";
import { grouped, organize } from "./chat-list.js";
import { changeOf, identified, nextVersion, withTip } from "./chat-tree.js";
import * as dom from "./dom.js";
import { Growing, markdown } from "./markdown.js";

const { actions, button, copyButton, dialog, field, fill, make, sentence } = dom;

// How many chats are listed at first, and how many messages shown. A button adds as many again.
const PAGE = 200;
let listLimit = PAGE;
const fresh = () => ({ id: random(8), turns: [], system: "", stored: [], others: [], leftOut: 0, showLimit: PAGE });
let chat = fresh();
// What the paths of the node's routes begin with, and `chat-host.js` if the user can get models.
let [base, host] = ["", null];
// What was typed or attached in other chats, and not sent. A chat without messages has the key "".
const drafts = new Map();
// What ends the answer that is being written, and what is fulfilled once it is kept.
let running = null;
// The chat that is about to be shown, if any.
let opening = null;
// Guests leave nothing on a node.
let keeps = false;
let knowsIfKeeps = false;
// The whole list, and the user's linked computers.
let saved = { conversations: [], computers: [], copies: false };
// Other chats that could not be saved yet.
const unsaved = new Set();

const model = make("select", { "aria-label": "Model" });
const talk = make("div", { class: "talk", role: "log", "aria-label": "Conversation", tabindex: 0 });
const state = make("p", { role: "status" });
const steps = actions();
// Stays while a model is missing, whatever else is said.
const need = make("div", { class: "hint download", hidden: true });
const label = "Your message";
const text = make("textarea", { rows: 2, "aria-label": label, placeholder: label });
const write = (more, isFirst) => (text.value += isFirst && text.value ? ` ${more}` : more);
let contexts = new Map();
const tray = new Tray({
  say,
  write,
  rewrite: (before, after) => {
    const at = text.value.lastIndexOf(before);
    if (at >= 0) text.value = text.value.slice(0, at) + after + text.value.slice(at + before.length);
  },
  canDiarize: () => canDiarize,
  events,
  base: () => base,
  canHear: async () => canHear || (await listModels(), canHear),
  changed: () => void showNeed(),
  model: () => ({ name: model.value, context: contexts.get(model.value) }),
  rest: () => [chat.system, ...chat.turns.slice(chat.leftOut).map((it) => it.content), text.value].join("\n"),
});
// The names of the models that take pictures.
let seeing = [];
let canHear = false;
let canDiarize = false;
let hasListed = false;
const sending = button("Send", () => void send(), { class: "main" });
const stopping = button("Stop", () => (running?.stop.abort(), text.focus()), { hidden: true });
const search = make("input", { type: "search", "aria-label": "Search chats" });
const kept = make("div");
const list = make("aside", { "aria-label": "Chats", hidden: true }, [search, kept]);
const listing = button("Chats", () => showList(listing.ariaExpanded !== "true"), {
  class: "listing",
  hidden: true,
});
const instructing = button("Instructions", instruct);
const bar = actions(listing, model, instructing, button("New chat", begin));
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

// Another computer goes on with the answer.
const MOVED = ": served by ";
const HELPED = ": helped by ";
const SEEN = ": seen by ";
const STATUS = ": status ";

// The events of an answer, as many at a time as have arrived.
async function* events(response) {
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  let rest = "";
  for (;;) {
    const { value, done } = await reader.read().catch((error) => {
      throw error.name === "AbortError" ? error : silence();
    });
    if (done) return;
    const lines = (rest + value).split("\n");
    rest = lines.pop();
    yield lines.flatMap((line) => {
      if (line.startsWith("data: {")) return JSON.parse(line.slice(6));
      const [, heard, of] = line.match(/^: heard (\S+) of (\S+) s$/) ?? [];
      if (of) return { heard: Number(heard), of: Number(of) };
      if (line.startsWith(STATUS)) return { status: line.slice(STATUS.length) };
      if (line.startsWith(HELPED)) return { helper: line.slice(HELPED.length) };
      if (line.startsWith(SEEN)) return { witness: line.slice(SEEN.length) };
      return line.startsWith(MOVED) ? { node: line.slice(MOVED.length) } : [];
    });
  }
}

// Keeps the end in view, unless somebody reads further up.
function follow(change) {
  const isAtEnd = talk.scrollHeight - talk.scrollTop - talk.clientHeight < 60;
  change();
  if (isAtEnd) talk.scrollTop = talk.scrollHeight;
}

async function nameOf(node) {
  const known = node && (await ask(`${base}names/${encodeURIComponent(node)}`).catch(() => null));
  // A computer without a name is known by the beginning of its id.
  return known?.name && !node.startsWith(known.name) ? known.name.replace("/", "’s ") : "another computer";
}

const thoughts = (thought) =>
  make("details", { hidden: !thought }, [
    make("summary", { text: "Thoughts" }),
    make("div", { class: "raw" }, [new Text(thought)]),
  ]);

function article(turn, at, turns) {
  const { role, content, by, thought } = turn;
  const tip = turns === chat.turns && content === chat.stored[at]?.content && nextVersion(chat, at);
  const other = tip && button("Other version", () => showVersion(tip), { class: "small" });
  if (role === "user") {
    const { said, parts } = split(content);
    const editing = button("Edit", () => edit(at), { class: "small" });
    const words = said && make("div", { class: "raw", text: said });
    const all = [...parts.map(shown), words, actions(copyButton(said, "the message"), editing, other)];
    return make("article", { class: "own", "aria-label": "You" }, all);
  }
  const copy = copyButton(content, "the message");
  const again = () => void answer(turns.slice(0, at));
  const last = at === turns.length - 1 && button("Regenerate", again, { class: "small" });
  const footer = make("footer", {}, [make("span", { text: by }), actions(copy, last, other)]);
  const parts = [thought && thoughts(thought), markdown(content), footer];
  return make("article", { "aria-label": "Answer" }, parts);
}

function showTurns(turns) {
  const empty = make("p", { class: "empty", text: "What can I help with?" }, [
    make("small", { text: "Answers come from the computers in your network." }),
  ]);
  const from = Math.max(0, turns.length - chat.showLimit);
  const showEarlier = () => running || ((chat.showLimit += PAGE), showTurns(turns));
  const earlier = from ? [actions(button("Show earlier messages", showEarlier))] : [];
  const articles = turns.slice(from).map((it, at) => article(it, from + at, turns));
  fill(talk, turns.length ? [...earlier, ...articles] : [empty]);
}

async function showVersion(tip) {
  const [of, tree] = [chat, withTip(chat, tip)];
  await fetchPictures(of.id, tree.stored);
  if (running || of.isUnsaved || of !== chat) return;
  Object.assign(of, tree, { turns: [...tree.stored], leftOut: 0 });
  showTurns(of.turns);
  await keep(of);
}

async function fetchChat(id) {
  const { messages, ids, others, system, updated } = await ask(`${base}chat/conversations/${id}`);
  await fetchPictures(id, messages);
  return { stored: identified(messages, ids), others, system, storedSystem: system, updated };
}

// Has a model write into `written`, and shows it while it grows. Returns why it has ended.
async function stream(of, turns, written, signal) {
  const said = turns.slice(of.leftOut).map(({ role, content }) => ({
    role,
    content: role === "user" ? forModel(content) : content,
  }));
  const messages = of.system ? [{ role: "system", content: of.system }, ...said] : said;
  const body = { model: model.value, messages, stream: true };
  const response = await call(`${base}v1/chat/completions`, { body, signal });
  const nodes = [await nameOf(response.headers.get("x-mesh-served-by") ?? "")];
  const ids = response.headers.get("x-mesh-helped-by")?.split(", ") ?? [];
  const helpers = new Set(await Promise.all(ids.map((id) => nameOf(id))));
  const witnesses = new Set();
  signal.throwIfAborted();
  const [growing, thinking] = [new Growing(), thoughts("")];
  // A screen reader reads it once it is whole.
  const attributes = { "aria-label": "Answer", "aria-busy": true };
  talk.append(make("article", attributes, [thinking, growing.element]));
  say(`${nodes[0]} is answering…`);
  let [end, isReading] = [null, false];
  for await (const some of events(response)) {
    let [more, thought] = ["", ""];
    for (const { node, helper, witness, status, choices } of some) {
      if (status && of === chat && status !== state.textContent) say(status);
      isReading ||= Boolean(status);
      if (helper) helpers.add(await nameOf(helper));
      if (witness) witnesses.add(await nameOf(witness));
      if (node) {
        nodes.push(await nameOf(node));
        if (of === chat) say(`${nodes.at(-1)} took over from ${nodes.at(-2)}.`);
      }
      more += choices?.[0]?.delta?.content ?? "";
      thought += choices?.[0]?.delta?.reasoning_content ?? "";
      end = choices?.[0]?.finish_reason ?? end;
    }
    if (isReading && (more || thought)) {
      isReading = false;
      if (of === chat) say(`${nodes.at(-1)} is answering…`);
    }
    written.by = `${body.model}, on ${nodes.join(", then ")}`;
    if (helpers.size) written.by += `, with ${new Intl.ListFormat("en").format(helpers)}`;
    const others = [...witnesses].filter((name) => !nodes.includes(name) && !helpers.has(name));
    if (others.length) written.by += `; also seen by ${new Intl.ListFormat("en").format(others)}`;
    written.content += more;
    written.thought += thought;
    follow(() => {
      thinking.hidden = !written.thought;
      thinking.lastChild.firstChild.appendData(thought);
      if (more) growing.add(more);
    });
    const error = some.find((event) => event.error)?.error;
    if (error) throw new Refusal(error.message, error.code, undefined, error.reason);
  }
  if (written.content) return end;
  throw new Refusal("The model gave no answer.", end === "length" && "context_length_exceeded");
}

// Says why there is no whole answer, and offers the next step.
function explain({ name, code, reason, message }, turns) {
  const retry = () => {
    if (join(text.value, tray.parts) === turns.at(-1).content) clear();
    void answer(turns);
  };
  const again = button("Try again", retry);
  const choose = () => (model.focus(), model.showPicker?.());
  const other = model.length > 1 && button("Choose another model", choose);
  if (name === "AbortError") return say("Stopped.");
  if (code === "context_length_exceeded" || code === "payload_too_large" || code === "length") {
    const earlier = (turns.length - 1 - chat.leftOut) / 2;
    const shorten = () => {
      chat.leftOut += 2 * Math.ceil(earlier / 2);
      retry();
    };
    const what = code === "length" ? "The answer was cut off" : "The model cannot answer";
    const why = earlier >= 1 ? "This chat is too long" : "Try asking for less at a time";
    const shorter = earlier >= 1 && button("Leave out the oldest messages", shorten);
    const rewrite = chat.turns.length >= turns.length && (() => edit(turns.length - 1));
    const next = [shorter, rewrite && button("Edit the question", rewrite), other];
    return say(`${what}. ${why}.`, "fault", ...next, button("Start a new chat", begin));
  }
  if (reason === "no_image_input") {
    const take = () => ((model.value = seeing[0]), retry());
    const next = seeing.length > 0 && button(`Ask ${seeing[0]}`, take);
    return say("This model cannot read pictures.", "fault", next);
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
  say(why, "fault", code !== "daily_limit_reached" && again, other);
}

// Has the last of these turns answered. They replace the chat's once there is an answer.
async function answer(turns) {
  const of = chat;
  running?.stop.abort();
  await running?.kept;
  if (running || of !== chat) return;
  const { promise, resolve } = Promise.withResolvers();
  running = { stop: new AbortController(), kept: promise };
  opening = null;
  showTurns(turns);
  talk.scrollTop = talk.scrollHeight;
  [sending.hidden, stopping.hidden] = [true, false];
  say("Finding a computer…");
  const written = { role: "assistant", content: "", by: "", thought: "" };
  const failure = await stream(of, turns, written, running.stop.signal).then(
    (end) => end === "length" && { code: end },
    (error) => error,
  );
  const isNew = turns.at(-1) !== of.turns[turns.length - 1];
  // A part of an answer does not take the place of a whole one: both chats are kept.
  const isForked = failure && written.content && of.turns.length >= turns.length;
  if (isForked) Object.assign(of, { id: random(8), stored: [], others: [], branchOf: of.id });
  // A question that was left is there when its chat is opened again.
  const isLeft = of !== chat && of.turns.length < turns.length;
  if (written.content) of.turns = [...turns, written];
  else if (isLeft) of.turns = turns;
  // Somebody who looks at another chat is told nothing of this one.
  if (of === chat) {
    // The question is there to be sent again.
    if (isNew && !written.content) {
      const { said, parts } = split(turns.at(-1).content);
      text.value = [said, text.value].filter(Boolean).join("\n");
      tray.set([...new Set([...parts, ...tray.parts])]);
    }
    follow(() => showTurns(of.turns));
    if (failure) explain(failure, turns);
    else say(of.leftOut ? `The model did not see the first ${of.leftOut} messages.` : "");
    if (isForked && keeps) state.append(" This version is saved as a new chat.");
  }
  [sending.hidden, stopping.hidden] = [false, true];
  if (written.content || isLeft) await keep(of);
  running = null;
  resolve();
}

function clear() {
  text.value = "";
  tray.set([]);
}

async function send() {
  if (!model.value) await listModels().catch((error) => say(sentence(error.message), "fault"));
  // It may have been continued elsewhere within the last second.
  if (stopping.hidden && chat.stored.length) await followChanges().catch(() => {});
  if (tray.hasPicture() && !seeing.length) return say("Your message will stay here until a model can read the picture.");
  if (tray.parts.length && !tray.reading && stopping.hidden && !(await tray.fits())) return;
  const content = join(text.value, tray.parts);
  if (!stopping.hidden || !model.value || !content.trim()) return;
  if (tray.reading) return say("A file is still being read. Send your message in a moment.");
  const turns = [...chat.turns, { role: "user", content }];
  clear();
  text.focus();
  await answer(turns);
}

function edit(at) {
  const earlier = chat.turns.slice(0, at);
  const hint = keeps ? "The chat continues from here. Its earlier version is kept." : "The new answer replaces everything after this message.";
  const { said: value, parts } = split(chat.turns[at]?.content ?? "");
  const submit = ({ content }) => {
    chat.leftOut = Math.min(chat.leftOut, at);
    void answer([...earlier, { role: "user", content: join(content, parts) }]);
  };
  const message = field("Message", "content", { rows: 6, required: !parts.length, value, hint });
  dialog("Edit your message", [message], { action: "Send", submit });
}

async function instruct() {
  const { prompts = [] } = keeps ? await ask(`${base}chat/prompts`) : {};
  const hint = "The model follows these instructions throughout this chat.";
  const system = field("System prompt", "system", { rows: 8, value: chat.system, hint });
  const options = [["", "None"], ...prompts.map(({ name }, at) => [at, name])];
  const shared = prompts.length > 0 && dom.choice("Shared prompt", "shared", options);
  const submit = async (values) => {
    chat.system = values.system.trim();
    text.value ||= prompts[values.shared]?.user ?? "";
    instructing.classList.toggle("set", Boolean(chat.system));
    if (chat.turns.length && !running) await keep(chat);
  };
  const box = dialog("Instructions", [shared, system], { action: "Save", submit });
  box.querySelector("select")?.addEventListener("change", ({ target }) => {
    box.querySelector("textarea").value = prompts[target.value]?.system ?? "";
  });
}

async function keep(of) {
  [of.isUnsaved, of.canRetry] = [true, false];
  if (!keeps || of.isDeleted) return;
  const [{ parent, messages }, { system }] = [changeOf(of, of.turns), of];
  try {
    const body = { parent, messages, branch_of: of.branchOf };
    if (!parent || system !== of.storedSystem) body.system = system;
    const { ids, updated } = await ask(`${base}chat/conversations/${of.id}/messages`, { body });
    Object.assign(of, withTip(of, ids.at(-1) ?? parent, identified(messages, ids, parent)), { storedSystem: system, updated });
    if (of === chat && of.others.length && stopping.hidden) follow(() => showTurns(of.turns));
    // The node takes the pictures that a kept chat names.
    await keepPictures(of);
  } catch (error) {
    of.canRetry = error.code === "silent" || error.code === "login_required" || error.status === 503;
    // Its file is lost or older, and lacks the message that these follow.
    if (error.status === 409 && !error.reason && parent) {
      keptPictures.clear();
      return keep(Object.assign(of, { stored: [], others: [] }));
    }
    if (error.status !== 409) return say(`This chat could not be saved. ${sentence(error.message)}`, "fault");
    if (error.reason === "deleted") {
      // What was deleted stays so. The new messages are kept, from their question on.
      const isNew = ({ content }, at) => content !== of.stored[at]?.content;
      const first = of.turns.findIndex(isNew);
      const from = of.turns.findLastIndex(({ role }, at) => role === "user" && at <= first);
      Object.assign(of, { ...fresh(), turns: from < 0 ? [] : of.turns.slice(from), branchOf: undefined });
      if (of === chat) showTurns(of.turns);
      if (of === chat) say(`This chat was deleted elsewhere.${from < 0 ? "" : " Your new messages are saved as a new chat."}`);
      if (from < 0) return void ((of.isUnsaved = false), unsaved.delete(of));
      return keep(of);
    }
    Object.assign(of, { id: random(8), stored: [], others: [], branchOf: of.id });
    if (of === chat) say("This chat is on a computer that is offline. Your version is saved as a new chat.");
    return keep(of);
  }
  of.isUnsaved = false;
  unsaved.delete(of);
  if (state.textContent.startsWith("This chat could not be saved")) say("");
  // It is there again after a reload.
  if (of === chat) sessionStorage.setItem("conversation", of.id);
  void listKept();
}

const pathsOf = (id, turns) =>
  turns
    .flatMap(({ content }) => keysOf(content))
    .map((key) => [key, `${base}chat/conversations/${id}/pictures/${key}`]);

// The paths of the pictures that the node has.
const keptPictures = new Set();

async function keepPictures({ id, turns }) {
  for (const [key, path] of pathsOf(id, turns)) {
    if (keptPictures.has(path) || !pictures.has(key)) continue;
    const bytes = Uint8Array.from(atob(pictures.get(key).split(",")[1]), (it) => it.charCodeAt(0));
    await call(path, { method: "PUT", body: new Blob([bytes]) });
    keptPictures.add(path);
  }
}

async function fetchPictures(id, turns) {
  for (const [key, path] of pathsOf(id, turns)) {
    const response = !pictures.has(key) && (await call(path).catch(() => null));
    if (response) pictures.set(key, await dataUrl(await response.blob()));
    if (response) keptPictures.add(path);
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
  if (latest === revision || running) return;
  const [of, { id, stored }] = [chat, chat];
  const isUntouched = () => of === chat && of.stored === stored && !running && !of.isUnsaved && !of.isDeleted;
  const conversations = await listKept();
  const isAsListed = conversations.some((it) => it.id === id && it.updated === of.updated);
  if (stored.length && isUntouched() && !isAsListed) {
    // A chat whose computer has gone offline stays on the screen as it is.
    const unless = (error) => (error.code === "unavailable" ? of : error.status === 404 ? null : Promise.reject(error));
    const isUnlisted = saved.conversations === conversations && conversations.length < listLimit && conversations.every((it) => it.id !== id);
    const now = !isUnlisted && (await fetchChat(id).catch(unless));
    if (!isUntouched()) return;
    const said = (turns) => JSON.stringify(turns.map(({ role, content }) => [role, content]));
    if (!now) {
      if (text.value || tray.parts.length) drafts.set("", { text: text.value, ...tray.swap() });
      show(fresh());
      say("That chat was deleted elsewhere.");
    } else if (said(now.stored) !== said(stored) || now.system !== of.system || now.others.length !== of.others.length) {
      const turns = now.stored.at(-1)?.role === "user" ? now.stored.slice(0, -1) : now.stored;
      const leftOut = of.leftOut < turns.length ? of.leftOut : 0;
      Object.assign(of, now, { turns, leftOut });
      instructing.classList.toggle("set", Boolean(of.system));
      follow(() => showTurns(turns));
      const isOther = said(now.stored.slice(0, stored.length)) !== said(stored);
      if (isOther && conversations.some((it) => it.branch_of === id)) {
        say("This chat was also continued on another computer. Your version is in the list as a branch.");
      } else if (isOther) say("This chat was changed elsewhere. Choose “Other version” to see yours.");
    } else of.updated = now.updated;
  }
  revision = latest;
}

function forget({ id, title }) {
  const question = saved.computers.length ? "Delete this chat from all of your computers?" : "Delete this chat?";
  dom.askFirst(question, title, "Delete", async () => {
    const shown = id === chat.id ? chat : {};
    shown.isDeleted = true;
    if (shown === chat) running?.stop.abort();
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
  running?.stop.abort();
  const keyOf = (it) => (it.turns.length || (it === chat && running) ? it.id : "");
  if (chat.isUnsaved && keeps) unsaved.add(chat);
  revision = null;
  const draft = drafts.get(keyOf(next));
  drafts.set(keyOf(chat), { text: text.value, ...tray.swap(draft) });
  drafts.delete(keyOf(next));
  text.value = draft?.text ?? "";
  [opening, chat] = [null, next];
  if (chat.turns.length) sessionStorage.setItem("conversation", chat.id);
  else sessionStorage.removeItem("conversation");
  // A question without an answer is there to be sent again.
  if (chat.turns.at(-1)?.role === "user") {
    const { said, parts } = split(chat.turns.pop().content);
    text.value ||= said;
    if (!tray.parts.length) tray.set(parts);
  }
  instructing.classList.toggle("set", Boolean(chat.system));
  showTurns(chat.turns);
  showList(false);
  talk.scrollTop = talk.scrollHeight;
  say("");
}

async function open(id) {
  if (id === chat.id) return showList(false);
  opening = id;
  const found = await fetchChat(id);
  // Somebody may have asked for another one, or sent a question.
  if (opening === id) show({ ...fresh(), id, ...found, turns: [...found.stored] });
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
  contexts = new Map(data.map(({ id, mesh }) => [id, mesh.context]));
  // A chat keeps its model while that is away for a moment.
  const chosen = model.value || localStorage.getItem("model");
  if (names.length && model.value && chat.turns.length && !names.includes(chosen)) names.unshift(chosen);
  if (names.join() !== [...model.options].map(({ value }) => value).join()) {
    model.replaceChildren(...names.map((name) => new Option(name, name, false, name === chosen)));
  }
  model.classList.toggle("none", !names.length);
  if (!couldSee && seeing.length && tray.hasPicture()) {
    model.value = seeing[0];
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
    return hasListed && !model.length && "text";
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

async function poll() {
  try {
    if (root.isConnected && !document.hidden) await Promise.all([listModels(), keeps && followChanges()]);
    if (isBegun && !knowsIfKeeps) await listKept();
    for (const it of new Set([chat, ...unsaved])) if (it.canRetry && !running) await keep(it);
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
model.addEventListener("change", () => localStorage.setItem("model", model.value));
model.addEventListener("change", async () => {
  if (tray.parts.length && !running && (await tray.fits())) say("");
});
addEventListener("beforeunload", (event) => {
  const isWaiting = tray.parts.length || tray.recordings.length;
  if (running || chat.isUnsaved || unsaved.size || isWaiting) event.preventDefault();
});

let isBegun = false;

// Shows the chat in `parent`. It goes on where it was, also while another view is shown.
export async function enter(parent, routes = "", manager = null) {
  [base, host] = [routes, manager];
  parent.append(root);
  talk.scrollTop = talk.scrollHeight;
  if (isBegun) return Promise.all([listModels(), keeps && followChanges()]).catch(() => {});
  isBegun = true;
  const last = sessionStorage.getItem("conversation");
  showTurns([]);
  showList(false);
  await poll();
  const newest = await listKept();
  const isThere = last && (newest.length >= listLimit || newest.some(({ id }) => id === last));
  if (isThere && !chat.turns.length && !running) await open(last).catch((error) => say(sentence(error.message), "fault"));
}
