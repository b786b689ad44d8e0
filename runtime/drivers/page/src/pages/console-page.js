// The page for the node's user: logs the browser in, and keeps the chosen view up to date.

import { Refusal, ask } from "./api.js";
import { fill, make, note, sentence } from "./dom.js";
import * as files from "./files.js";
import { isUnencrypted, keyButton } from "./login.js";
import { node, refresh, refreshSession, session } from "./node.js";

// A peer that dies is shown within three seconds, of which the node takes most.
const EVERY_MS = 250;
// A node that does not answer is asked less often.
const SILENT_MS = 1_000;

const [main, nav, state] = ["main", "nav", "#state"].map((it) => document.querySelector(it));
const links = [...nav.children];
let view = null;
let timer = null;

// Text that stays the same is not read aloud again.
function say(text, kind = "quiet") {
  if (state.textContent !== text) state.textContent = text;
  state.className = kind;
}

// The name of the view in the address, and what follows it. The chat is the first view.
async function route() {
  if (!session.manages) return ["chat"];
  const [, name, rest] = location.hash.split("/");
  if (name === "welcome" || links.some(({ hash }) => hash === `#/${name}`)) return [name, rest];
  const { hash } = location;
  const usual = (await import("./welcome.js")).isNeeded() ? "welcome" : "chat";
  const first = (await (await import("./access.js")).isReviewDue()) ? "computers" : usual;
  // The user may have chosen a view meanwhile.
  if (location.hash !== hash) return route();
  history.replaceState(null, "", `#/${first}`);
  return [first];
}

// A view is a module with `show`, which returns its elements, and with `load` if it needs more than
// the node's status. The chat keeps its elements itself.
async function enter() {
  const [name, rest] = await route();
  if (view?.name === name && view.rest === rest && view.manages === session.manages) return;
  const host = name === "chat" && session.manages ? await import("./chat-host.js") : null;
  const entered = { ...(await import(`./${name}.js`)), name, rest, manages: session.manages };
  if (view) main.focus();
  view = entered;
  const link = links.find(({ hash }) => hash === `#/${name}`);
  for (const other of links) other.ariaCurrent = other === link ? "page" : null;
  const title = link?.text ?? "Welcome";
  document.title = `${title} · mesh-node`;
  main.className = `in-${name}`;
  main.replaceChildren(make("h1", { text: title, class: view.show ? "" : "unseen" }));
  main.scrollTop = 0;
  view.enter?.(main, "console/", host);
}

function showLogin(why) {
  [view, nav.hidden, main.className] = [null, true, ""];
  const command = make("code", { text: "mesh-node open" });
  const isOwn = why.includes("`") || ["localhost", "127.0.0.1", "[::1]"].includes(location.hostname);
  const how = isOwn && make("p", {}, ["To log in, enter ", command, " in a terminal."]);
  main.replaceChildren(make("h1", { text: "Not logged in" }), note(sentence(why), ""), how || "", isOwn ? keyButton() : "");
  say("");
}

const DEVICES = [
  [/iPhone/, "iPhone"],
  // An iPad calls itself a Mac.
  [/iPad|Macintosh/, navigator.maxTouchPoints > 1 ? "iPad" : "Mac"],
  [/Android.*Mobile/, "Android phone"],
  [/Android/, "Android tablet"],
];

// A link logs a browser in, once.
async function logIn(link) {
  const name = DEVICES.find(([pattern]) => pattern.test(navigator.userAgent))?.[1] ?? "Browser";
  const { key, phone } = await ask("api/login", { body: { link, name, stay: true } });
  if (phone) localStorage.setItem("phone", "yes");
  localStorage.setItem("login", key);
  sessionStorage.removeItem("key");
  localStorage.removeItem("key");
}

// A phone's right to manage comes and goes. That of other browsers does not.
async function poll() {
  if (session.phone || !session.manages) await refreshSession();
  if (session.manages) await Promise.all([refresh(), files.load()]);
  // An offer is seen from every view.
  const link = links.find(({ hash }) => hash === "#/files");
  if (files.offers()) link.dataset.count = files.offers();
  else delete link.dataset.count;
}

async function update() {
  timer = null;
  let wait = EVERY_MS;
  try {
    await poll();
    nav.hidden = !session.manages;
    await enter();
    await view.load?.(view.rest);
    if (session.maintains && session.installers) {
      await (await import("./updates.js")).showNotice(document.querySelector("#update"));
    }
    if (view.show) fill(main, view.show(view.rest));
    const { ready = true, why_not, name } = session.manages ? node.status : {};
    if (ready) say(session.phone && isUnencrypted() ? "Not encrypted" : (name ?? "").replace("/", "’s "));
    else if (node.status.actors.some((it) => it.state !== "running")) say("A part of mesh-node is restarting.", "fault");
    else say(`Not ready. ${sentence(why_not)}`, "fault");
    if (!session.manages) wait = SILENT_MS;
  } catch (error) {
    if (error.reason === "public" && !localStorage.getItem("phone")) return location.replace("chat");
    // A login in another tab loads this page again.
    if (error.code === "login_required") return showLogin(error.message);
    if (error.code !== "chat_only") say(sentence(error.message), "fault");
    if (!(error instanceof Refusal)) console.error(error);
    if (error.code === "no_key") return;
    wait = SILENT_MS;
  }
  timer = setTimeout(update, wait);
}

function updateNow() {
  if (document.hidden || timer === null) return;
  clearTimeout(timer);
  update();
}

const linkOfLogin = () => /^#([^/].*)/.exec(location.hash)?.[1];

// Browsers slow down what nobody sees. A page that is seen again shows the present.
document.addEventListener("visibilitychange", updateNow);
addEventListener("hashchange", () => (linkOfLogin() ? location.reload() : updateNow()));
addEventListener("storage", ({ key }) => key === "login" && !view && location.reload());

const link = linkOfLogin();
// It does not stay in the address.
if (link) history.replaceState(null, "", location.pathname);
try {
  if (link) await logIn(link);
  update();
} catch (error) {
  if (error.code === "used_link" && !localStorage.getItem("login")) showLogin(error.message);
  else update();
}
