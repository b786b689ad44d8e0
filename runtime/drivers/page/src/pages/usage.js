// The view of who has used this computer, and when.

import { button, count, head, make, note, table } from "./dom.js";
import { meIn, node, question, slow } from "./node.js";

const HOUR_MS = 3_600_000;

// An hour of a day that lies so many days back, by this browser's clock.
function at(daysBack, hour) {
  const now = new Date();
  return new Date(now.getFullYear(), now.getMonth(), now.getDate() - daysBack, hour).getTime();
}

// The beginning and the end of each.
const PERIODS = {
  Today: () => [at(0, 0), at(-1, 0)],
  "Last night": () => [at(1, 18), at(0, 8)],
  "7 days": () => [at(6, 0), at(-1, 0)],
  "30 days": () => [at(29, 0), at(-1, 0)],
};
let period = "Today";

// The node's days are those of UTC: a period touches up to two more of them than it lasts.
const days = () => Math.ceil((Date.now() - PERIODS[period]()[0]) / (24 * HOUR_MS)) + 1;
const usage = slow(5_000, async (days) => (await question("usage", { days })).usage);

export const load = () => usage.load(days());

// What a day has without an hour stands at its noon.
function hoursOf(row) {
  const known = Object.entries(row.hours ?? {});
  const rest = (of) => [of, known.reduce((left, [, used]) => left - used[of], row[of])];
  const used = Object.fromEntries(["requests", "prompt_tokens", "answer_tokens"].map(rest));
  return used.requests > 0 ? [...known, [12, used]] : known;
}

// The node counts by names in lower case.
function asWritten(name) {
  if (node.status.networks.some((it) => name && meIn(it)?.person?.toLowerCase() === name)) return "You";
  const all = node.status.networks.flatMap(({ computers }) => computers.map((it) => it.person));
  const written = all.find((person) => person?.toLowerCase() === name);
  return written ?? name.replace(/^./, (first) => first.toUpperCase());
}

// What was used in each hour of the period.
function hours([from, to]) {
  const all = (usage.value ?? []).flatMap((row) =>
    hoursOf(row).map(([hour, used]) => ({
      who: row.key ? `API key ${row.key}` : asWritten(row.person ?? ""),
      model: row.model,
      computer: row.computer?.replace("/", "’s "),
      ms: Date.parse(row.day) + hour * HOUR_MS,
      requests: used.requests,
      tokens: used.prompt_tokens + used.answer_tokens,
    })),
  );
  return all.filter(({ ms }) => ms + HOUR_MS > from && ms < to);
}

const sum = (all, of) => all.reduce((total, it) => total + it[of], 0);

const COLOURS = 8;

// People keep their colours from one period to the next.
function colourOf(who, all) {
  const members = node.status.networks.flatMap(({ computers }) => computers.map((it) => it.person));
  const known = new Set(["You", ...members.filter(Boolean).toSorted(), ...all.map((it) => it.who).toSorted()]);
  return `c${[...known].indexOf(who) % COLOURS}`;
}

// A round number for the top of the scale, whose half is round too.
function scaleFor(most) {
  const power = 10 ** Math.floor(Math.log10(most));
  return power * [1, 2, 4, 6, 8, 10].find((factor) => factor * power >= most);
}

function chart(all, [from, to], shown, colours) {
  const step = to - from > 48 * HOUR_MS ? 24 * HOUR_MS : HOUR_MS;
  const length = Math.round((to - from) / step);
  const place = ({ ms }) => Math.min(length - 1, Math.max(0, Math.floor((ms - from) / step)));
  const bars = Map.groupBy(all, place);
  const top = scaleFor(Math.max(10, ...[...bars.values()].map((some) => sum(some, "tokens"))));
  const rects = [...bars].flatMap(([x, some]) => {
    let y = 100;
    return [...Map.groupBy(some, ({ who }) => who)].map(([who, own]) => {
      const height = Math.max(1, (100 * sum(own, "tokens")) / top);
      y -= height;
      return make("rect", { x: x + 0.1, width: 0.8, y, height, class: colours.get(who) });
    });
  });
  const lines = [0, 50, 100].map((y) => make("line", { x2: length, y1: y, y2: y }));
  const box = { viewBox: `0 0 ${length} 100`, preserveAspectRatio: "none", "aria-hidden": true };
  const labels = (texts, kind) => make("div", { class: kind }, texts.map((text) => make("span", { text })));
  return make("figure", { class: "chart" }, [
    make("figcaption", { text: `Tokens per ${step === HOUR_MS ? "hour" : "day"}` }),
    labels([top, top / 2, 0].map((it) => it.toLocaleString([], { notation: "compact" })), "scale"),
    make("svg", box, [...lines, ...rects]),
    labels([from, (from + to) / 2, to].map(shown), "times"),
  ]);
}

function row([who, some], shown, colours) {
  const list = (of) => [...new Set(some.map((it) => it[of]))].filter(Boolean).join(", ");
  const times = some.map(({ ms }) => ms).toSorted((a, b) => a - b);
  const when = new Set([times[0], times.at(-1) + HOUR_MS].map(shown));
  const numbers = ["requests", "tokens"].map((of) => sum(some, of).toLocaleString());
  const name = make("span", { text: who, class: `key ${colours.get(who)}` });
  return [who, name, [...when].join(" to "), list("model"), list("computer"), ...numbers];
}

export function show() {
  const range = PERIODS[period]();
  const all = hours(range);
  const style = period.endsWith("days") ? { day: "numeric", month: "short" } : { hour: "numeric" };
  const shown = (ms) => new Date(ms).toLocaleString([], style);
  const choices = Object.keys(PERIODS).map((name) =>
    button(name, () => (period = name), { "aria-pressed": String(name === period) }),
  );
  const people = [...Map.groupBy(all, ({ who }) => who)];
  people.sort(([, a], [, b]) => sum(b, "tokens") - sum(a, "tokens"));
  const colours = new Map(people.map(([who]) => [who, colourOf(who, all)]));
  const titles = ["Who", "When", "Models", "Computers", "Requests", "Tokens"];
  const total = `${count(sum(all, "requests"), "request")}, ${count(sum(all, "tokens"), "token")}.`;
  return [
    head("h1", "Usage", ...choices),
    note(usage.fault ?? total, usage.fault ? "fault" : ""),
    chart(all, range, shown, colours),
    people.length > 0 && table("Usage", titles, people.map((it) => row(it, shown, colours))),
    note("This counts the requests that this computer answered or sent. It never records what was said."),
  ];
}
