import assert from "node:assert/strict";
import { test } from "node:test";

// Modules read these when they load.
const storage = () => {
  const all = new Map();
  return { getItem: (key) => all.get(key) ?? null, setItem: (key, value) => all.set(key, value) };
};
Object.assign(globalThis, { localStorage: storage(), sessionStorage: storage(), location: new URL("http://localhost/") });

const load = (name) => import(`../src/pages/${name}.js`);
const [{ verdict }, { explanation }, { sends }, { coverage, crowding }, { requestOf }, { selection, setGrant }] = await Promise.all(
  ["bench", "chat-errors", "chat-keys", "chat-notes", "chat-storage", "chat-tools"].map(load),
);

test("Enter sends, unless it confirms a word or begins a line", () => {
  const enter = { key: "Enter", keyCode: 13, shiftKey: false, isComposing: false };
  assert.ok(sends(enter, false));
  assert.ok(!sends(enter, true));
  for (const other of [{ keyCode: 229 }, { isComposing: true }, { shiftKey: true }, { key: "a" }]) {
    assert.ok(!sends({ ...enter, ...other }, false));
  }
});

test("an answer says how much of each document it rests on", () => {
  const passage = (document, document_bytes) => ({ document, document_bytes, text: "ü".repeat(40) });
  const all = [passage("a.txt", 1_000), passage("b.pdf", 1e6), passage("old.txt")];
  assert.equal(coverage(all), "The model read 8 % of a.txt, less than 1 % of b.pdf, and parts of old.txt: 3 passages");
});

test("tools that take most of the context are named as the cause", () => {
  assert.match(crowding({ tool_tokens: 3_072, context: 4_096 }), /fill about 75 %/);
  assert.equal(crowding({ tool_tokens: 2_000, context: 4_096 }) + crowding({}), "");
});

test("a refusal under “Only mine” says that a computer needs a link", () => {
  const refusal = { code: "x", reason: "outside_audience", message: "Choose another model." };
  assert.match(explanation(refusal, true).text, /linked/);
  assert.deepEqual(explanation(refusal, false), { text: refusal.message, needsLink: false });
  assert.ok(!explanation({ code: "busy", message: "" }, true).needsLink);
});

test("a speed test has a verdict", () => {
  const of = (writing, more) =>
    verdict({ speeds: [{ reading: 100, writing }], agreement: { verdict: "no_gpu" }, failure: null, ...more });
  assert.equal(of(40).text, "Fast. It writes about 30 words a second, and needs 7 s to read a page.");
  assert.deepEqual([of(2), of(8), of(8, { failure: "x" }), of(80, { agreement: { verdict: "differ" } })].map((it) => it.kind), ["slow", "good", "fault", "fault"]);
});

test("a turn gets the tools that are on, and the single ones that are off", () => {
  const chat = { id: "1", system: "", settings: {}, stored: [], others: [] };
  const controls = { options: { tools: { servers: [{ name: "wiki", digest: "a" }] } }, standing: () => "" };
  setGrant(chat, { names: ["wiki#a", "changed#b"], off: ["wiki/delete"] });
  const { tools, question, conversation } = requestOf(chat, { parent: null, question: "\ud83d" }, controls, true);
  assert.deepEqual([tools.names, tools.off, question, conversation], [["wiki"], ["wiki/delete"], "\ufffd", "1"]);
});

test("a single tool stays off until it is ticked again", () => {
  const now = selection(["shell", "a#1", "a/on"], ["a/on", "a/new"], ["a/on", "a/gone"]);
  assert.deepEqual(now, { names: ["shell", "a#1"], off: ["a/gone", "a/new"] });
});

test("an invitation says whether the computer that has joined is linked", async () => {
  const { outcome } = await load("linked");
  const linked = { computers: [{ id: "a" }] };
  assert.match(outcome([{ node: "a" }], linked), /are shared/);
  assert.match(outcome([{ node: "b" }], linked), /not shared/);
});
