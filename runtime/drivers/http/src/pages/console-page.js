// The page for the node's user: logs the browser in, and keeps the chosen view up to date.

import { Refusal, ask } from "./api.js";
import { fill, make, note, sentence } from "./dom.js";
import { node, refresh } from "./node.js";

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

// A view is a module with `show`, which returns its elements, and with `load` if it needs more than
// the node's status. The chat keeps its elements itself.
async function enter() {
  const link = links.find(({ hash }) => hash === location.hash) ?? links[0];
  const name = link.hash.slice(2);
  if (view?.name === name) return;
  const entered = { ...(await import(`./${name}.js`)), name };
  if (view) main.focus();
  view = entered;
  for (const other of links) other.ariaCurrent = other === link ? "page" : null;
  document.title = `${link.text} · mesh-node`;
  main.className = `in-${name}`;
  main.replaceChildren(make("h1", { text: link.text, class: view.show ? "" : "unseen" }));
  view.enter?.(main, "console/", make("a", { href: "#/models", text: "Get a model" }));
}

function showLogin(why) {
  [view, nav.hidden, main.className] = [null, true, ""];
  main.replaceChildren(make("h1", { text: "Not logged in" }), note(sentence(why), ""));
  say("");
}

// A link logs a browser in, once. The browser of the node's own user needs none.
async function logIn(link) {
  const { key, phone } = await ask("api/login", { body: { link } });
  if (phone) localStorage.setItem("phone", "yes");
  localStorage.setItem("login", key);
  sessionStorage.removeItem("key");
}

async function update() {
  timer = null;
  let wait = EVERY_MS;
  try {
    await refresh().catch(async (error) => {
      if (error.code !== "login_required") throw error;
      await logIn();
      await refresh();
    });
    nav.hidden = false;
    await enter();
    await view.load?.();
    if (view.show) fill(main, view.show());
    const { ready, why_not, name } = node.status;
    say(ready ? name : `Not ready: ${why_not}`, ready ? "quiet" : "fault");
  } catch (error) {
    // A login in another tab loads this page again.
    if (error.code === "login_required") return showLogin(error.message);
    say(sentence(error.message), "fault");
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
  if (link || !localStorage.getItem("login")) await logIn(link);
  update();
} catch (error) {
  if (error.code === "used_link" && !localStorage.getItem("login")) showLogin(error.message);
  else update();
}
