// A chat with the models of the mesh. What models and people write is only ever shown as text.

const found = (id) => document.getElementById(id);
const [talk, state, text, model, kept] = ["talk", "state", "text", "model", "kept"].map(found);
// A link for guests brings its key, which does not stay in the address.
if (location.hash.length > 1) {
  sessionStorage.setItem("key", location.hash.slice(1));
  sessionStorage.setItem("guest", "yes");
  history.replaceState(null, "", location.pathname);
}
let running = null;

const random = (bytes) =>
  Array.from(crypto.getRandomValues(new Uint8Array(bytes)), (byte) =>
    byte.toString(16).padStart(2, "0"),
  ).join("");
// Several people may use one node: this token opens the chats of this browser.
const browser = localStorage.getItem("browser") ?? random(16);
localStorage.setItem("browser", browser);
const fresh = () => ({ id: random(8), turns: [], isKept: true });
let chat = fresh();
// The chat that is about to be shown, if any.
let opening = null;
// Guests leave nothing on a node.
let keeps = false;

function add(parent, name, className = "", content = "") {
  const element = document.createElement(name);
  element.className = className;
  element.textContent = content;
  parent.append(element);
  return element;
}

function say(what, isFault = false) {
  state.textContent = what;
  state.className = isFault ? "fault" : "";
}

const SILENT = sessionStorage.getItem("guest")
  ? "no answer: this link has ended, or the computer is off"
  : "this node does not answer: is it still running?";
const wrong = (error) => (error instanceof TypeError ? SILENT : error.message);

// Asks the node, with the key that its owner set, if there is one. Paths have no slash at their
// beginning: another server may show this page below a path of its own.
async function call(path, options = {}) {
  const key = sessionStorage.getItem("key") ?? "";
  const headers = { "Content-Type": "application/json", "X-Mesh-Browser": browser };
  // No key has other letters, and no header takes them.
  if (/^[ -~]+$/.test(key)) headers.Authorization = `Bearer ${key}`;
  const response = await fetch(path, { ...options, headers });
  if (response.status === 401) {
    const wrong = key && "That is not its key. ";
    const given = prompt(`${wrong}This node wants its API key:`);
    if (given) {
      sessionStorage.setItem("key", given.trim());
      return call(path, options);
    }
  }
  if (response.ok) return response;
  const body = await response.json().catch(() => null);
  const why = body?.error?.message ?? `the node answers with ${response.status}`;
  throw Object.assign(new Error(why), { status: response.status });
}

// Another node goes on with the answer.
const MOVED = ": served by ";

async function* events(response) {
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  let rest = "";
  for (;;) {
    const { value, done } = await reader.read();
    if (done) return;
    const lines = (rest + value).split("\n");
    rest = lines.pop();
    for (const line of lines) {
      if (line.startsWith("data: {")) yield JSON.parse(line.slice(6));
      if (line.startsWith(MOVED)) yield { node: line.slice(MOVED.length) };
    }
  }
}

// Keeps the end in view, unless somebody reads further up.
function follow(change) {
  const isAtEnd = talk.scrollHeight - talk.scrollTop - talk.clientHeight < 40;
  change();
  if (isAtEnd) talk.scrollTop = talk.scrollHeight;
}

async function nameOf(node) {
  const asked = node && call(`names/${encodeURIComponent(node)}`).then((it) => it.json());
  const known = await Promise.resolve(asked).catch(() => null);
  return known?.name ?? node.slice(0, 10);
}

async function answer() {
  const [asked, name] = [chat, model.value];
  const article = add(talk, "article");
  article.ariaLabel = "Answer";
  const thoughts = add(article, "details");
  thoughts.hidden = true;
  add(thoughts, "summary", "", "Thoughts");
  // Text that grows stays selected, and is read aloud once.
  const within = (parent) => add(parent, "div").appendChild(new Text());
  const [thought, answered] = [thoughts, article].map(within);
  const turns = asked.turns.map(({ role, content }) => ({ role, content }));
  const body = JSON.stringify({ model: name, messages: turns, stream: true });
  const options = { method: "POST", body, signal: running.signal };
  let by = "";
  try {
    const response = await call("v1/chat/completions", options);
    const nodes = [await nameOf(response.headers.get("x-mesh-served-by") ?? "")];
    say(`${nodes[0]} answers…`);
    let end = "";
    for await (const event of events(response)) {
      if (event.error) throw new Error(event.error.message);
      if (event.node) {
        nodes.push(await nameOf(event.node));
        say(`${nodes.at(-1)} goes on after ${nodes.at(-2)} was lost…`);
        continue;
      }
      const { delta = {}, finish_reason } = event.choices?.[0] ?? {};
      end = finish_reason ?? end;
      follow(() => {
        thoughts.hidden &&= !delta.reasoning_content;
        thought.appendData(delta.reasoning_content ?? "");
        answered.appendData(delta.content ?? "");
      });
    }
    if (!answered.data) throw new Error("the model gave no answer");
    by = `${name}, by ${nodes.join(", then ")}`;
    follow(() => add(article, "footer", "", by));
    say(end === "length" ? "The answer is cut off: there was no room for more." : "");
  } catch (error) {
    // Somebody who looks at another chat is told nothing of this one.
    const isShown = asked === chat;
    const isStopped = error.name === "AbortError";
    if (isShown) say(isStopped ? "stopped" : wrong(error), !isStopped);
    // The question is there to be sent again.
    if (isShown && !answered.data) {
      article.previousElementSibling.remove();
      article.remove();
      text.value = [asked.turns.pop().content, text.value].filter(Boolean).join("\n");
      asked.isKept = !asked.turns.length || keeps;
      return;
    }
    if (isShown && !isStopped) text.value ||= asked.turns.at(-1).content;
  }
  if (answered.data) asked.turns.push({ role: "assistant", content: answered.data, by });
  if (keeps) await keep(asked);
}

async function keep(of) {
  if (of.isDeleted) return;
  try {
    const body = JSON.stringify({ messages: of.turns });
    await call(`chat/conversations/${of.id}`, { method: "PUT", body });
  } catch (error) {
    if (error.status === 409) {
      // It went on in another tab: both are kept.
      of.id = random(8);
      return keep(of);
    }
    return say(`This chat is not kept: ${wrong(error)}`, true);
  }
  of.isKept = true;
  // It is there again after a reload.
  if (of === chat) sessionStorage.setItem("conversation", of.id);
  await listKept().catch(() => {});
}

async function listKept() {
  const { conversations } = await (await call("chat/conversations")).json();
  keeps = conversations !== null;
  const rows = conversations ?? [];
  const isKept = rows.some(({ id }) => id === chat.id);
  const options = rows.map(({ id, title }) => new Option(title, id));
  if (!isKept) options.unshift(new Option("Earlier chats", ""));
  kept.replaceChildren(...options);
  kept.value = isKept ? chat.id : "";
  kept.hidden = !rows.length;
  found("forget").hidden = !isKept;
}

// Shows a chat: a new one, or one that the node keeps.
function show(next) {
  running?.abort();
  opening = null;
  chat = next;
  const { id, turns } = chat;
  if (turns.length) sessionStorage.setItem("conversation", id);
  else sessionStorage.removeItem("conversation");
  // A question without an answer is there to be sent again.
  if (turns.at(-1)?.role === "user") text.value ||= turns.pop().content;
  talk.replaceChildren();
  for (const { role, content, by } of turns) {
    const isOwn = role === "user";
    const article = add(talk, "article", isOwn ? "own" : "");
    article.ariaLabel = isOwn ? "You" : "Answer";
    add(article, "div", "", content);
    if (by) add(article, "footer", "", by);
  }
  talk.scrollTop = talk.scrollHeight;
  say("");
}

async function open(id) {
  opening = id;
  try {
    const { messages } = await (await call(`chat/conversations/${id}`)).json();
    // Somebody may have asked for another one, or sent a question.
    if (opening === id) show({ id, turns: messages, isKept: true });
  } catch (error) {
    say(wrong(error), true);
  }
  await listKept().catch(() => {});
}

async function begin() {
  show(fresh());
  text.focus();
  await listKept().catch(() => {});
}

async function send() {
  if (!model.value) await listModels();
  if (running || !model.value || !text.value.trim()) return;
  running = new AbortController();
  opening = null;
  chat.isKept = false;
  chat.turns.push({ role: "user", content: text.value });
  add(talk, "article", "own", text.value).ariaLabel = "You";
  talk.scrollTop = talk.scrollHeight;
  text.value = "";
  text.focus();
  for (const id of ["send", "stop"]) found(id).hidden = id === "send";
  say("waiting for a node…");
  await answer();
  running = null;
  for (const id of ["send", "stop"]) found(id).hidden = id === "stop";
}

async function listModels() {
  try {
    const { data } = await (await call("v1/models")).json();
    const chosen = model.value || localStorage.getItem("model");
    const names = data.filter((entry) => !entry.mesh?.embeds).map((entry) => entry.id);
    model.replaceChildren(...names.map((name) => new Option(name, name, false, name === chosen)));
    if (!names.length) say("No node serves a model yet: mesh-node serve --model FILE.gguf", true);
    else if (state.className) say("");
  } catch (error) {
    say(wrong(error), true);
  }
}

found("ask").addEventListener("submit", (event) => {
  event.preventDefault();
  send();
});
text.addEventListener("keydown", (event) => {
  // A phone has no other way to begin a line.
  const isPhone = matchMedia("(pointer: coarse)").matches;
  if (event.key !== "Enter" || event.shiftKey || event.isComposing || isPhone) return;
  event.preventDefault();
  send();
});
found("stop").addEventListener("click", () => {
  running?.abort();
  text.focus();
});
found("begin").addEventListener("click", begin);
kept.addEventListener("change", () => kept.value && open(kept.value));
found("forget").addEventListener("click", async () => {
  const shown = chat;
  if (!confirm("Delete this chat?")) return;
  running?.abort();
  shown.isDeleted = true;
  try {
    await call(`chat/conversations/${shown.id}`, { method: "DELETE" });
    await begin();
  } catch (error) {
    shown.isDeleted = false;
    say(wrong(error), true);
  }
});
model.addEventListener("change", () => localStorage.setItem("model", model.value));
model.addEventListener("focus", listModels);
addEventListener("beforeunload", (event) => {
  if (running || !chat.isKept) event.preventDefault();
});

await listModels();
await listKept().catch(() => {});
const last = sessionStorage.getItem("conversation");
const isThere = Array.from(kept.options).some(({ value }) => value === last);
if (last && isThere && !chat.turns.length) open(last);
