// What the page knows of its node, and the tasks that it gives it.

import { dialog, note, sentence } from "./dom.js";
import { ask } from "./api.js";

const REQUESTS_MAX = 100;
const STEPS_MAX = 64;
// Shorter answers come in one piece, and tell nothing of a computer's speed.
const TIMED_TOKENS_MIN = 16;
// The node answers these questions from memory.
const STATUS_WAIT_MS = 5_000;

// `requests` has the steps of the latest ones; `missed` counts steps that came too fast.
export const node = { status: null, activity: null, requests: new Map(), missed: 0 };

export const read = (path) => ask(`api/${path}`, { signal: AbortSignal.timeout(STATUS_WAIT_MS) });

export async function refresh() {
  const status = await read("status");
  const isSame = status.boot === node.status?.boot && status.node === node.status.node;
  const activity = await read(`activity?after=${isSame ? node.activity.next : 0}`);
  const { requests } = node;
  if (!isSame) requests.clear();
  for (const step of activity.requests) {
    // Requests of other nodes have ids of their own.
    const key = `${step.origin ?? ""}/${step.request}`;
    requests.set(key, [...(requests.get(key) ?? []), step].slice(-STEPS_MAX));
  }
  for (const key of [...requests.keys()].slice(0, -REQUESTS_MAX)) requests.delete(key);
  Object.assign(node, { status, activity, missed: isSame ? node.missed + activity.missed : 0 });
}

// What this browser may do, as `/api/session` has it.
export const session = { phone: false, manages: false, maintains: false, failure: "" };
export const refreshSession = async () =>
  Object.assign(session, await ask("api/session", { body: {}, signal: AbortSignal.timeout(STATUS_WAIT_MS) }));

export const nameOf = (id) => node.status.names[id] ?? (id ?? "").slice(0, 10);
export const wasRemovedFrom = (network) =>
  /were removed|no longer a member/.test(network.refused ?? "");
export const titleOf = (network) => network.name || network.label;
export const meIn = (network) => network.computers.find((it) => it.node === node.status.node);
export const mayInvite = (network) =>
  !network.refused && ["owner", "co-owner", "controller"].includes(meIn(network)?.role);

// The networks that people care about: one that has this computer alone is none beside others.
export function networks() {
  const all = node.status.networks;
  const used = all.filter((it) => it.members > 1 || it.owner !== node.status.node);
  return used.length ? used : all;
}

// The steps at which a computer takes a request.
export const takings = (steps) =>
  steps.filter(({ step }) => ["sent", "resumed", "computed here"].includes(step));

// Tokens a second of the answers that a computer made lately, from their first text on.
export function speed(id) {
  let [tokens, ms] = [0, 0];
  for (const steps of [...node.requests.values()].slice(-20)) {
    const by = takings(steps).map((step) => step.node ?? node.status.node);
    if (steps[0].origin && !by.length) by.push(node.status.node);
    const [text, end] = [steps.find(({ step }) => step === "first text"), steps.at(-1)];
    if (by.join() !== id || !text || end.step !== "finished") continue;
    const made = Number.parseInt(end.text, 10);
    if (!(made >= TIMED_TOKENS_MIN)) continue;
    tokens += made;
    ms += end.at_ms - text.at_ms;
  }
  return ms ? Math.round((1000 * tokens) / ms) : "";
}

// Counts the tasks that have changed something.
let changes = 0;

export const question = (task, more = {}) => ask("api/tasks", { body: { task, ...more } });
export async function task(name, more) {
  const answer = await question(name, more).finally(() => (changes += 1));
  if (answer.warning) dialog("Done, with a warning", [note(sentence(answer.warning), "")]);
  return answer;
}

// A change by a route of its own.
export const change = (path, body, method = "POST") =>
  ask(`api/${path}`, { body, method }).finally(() => (changes += 1));

// Something that costs the node more than its status. It is asked for again after a task, when it
// is `ms` old, and when `about` is another one.
export function slow(ms, get) {
  let asked = { at: -Infinity };
  const known = {
    value: null,
    async load(about) {
      const isOld = performance.now() - asked.at > ms;
      if (!isOld && asked.changes === changes && asked.about === about) return;
      asked = { at: performance.now(), changes, about };
      try {
        [known.value, known.fault] = [await get(about), null];
      } catch (error) {
        known.fault = sentence(error.message);
      }
    },
  };
  return known;
}

export const rules = slow(2_000, () => question("rules"));
