// The view of the computers in this one's networks.

import { actions, button, dialog, field, head, make, moment, note, table } from "./dom.js";
import { invite, join, logPhoneIn, remove } from "./invitations.js";
import * as known from "./node.js";
import * as together from "./together.js";

const { mayInvite, meIn, networks, node, rules, speed, task, titleOf } = known;
const seen = known.slow(5_000, async () => (await known.read("seen")).seen);

const absent = () =>
  node.status.networks.flatMap(({ computers }) => computers.filter((it) => !it.connected));

export const load = () =>
  Promise.all([rules.load(), seen.load(absent().length), together.load(false)]);

// How a computer is, in words and as the class of a colour.
function stateOf(computer, peer) {
  if (computer.node === node.status.node) {
    if (rules.value?.paused) return ["Paused", "slow"];
    if (rules.value?.idle_unknown) return ["Not lent: idle time cannot be measured", "slow"];
    return [rules.value?.when_idle ? "Awake, lent when idle" : "Awake", "good"];
  }
  if (peer?.phase !== "active" || !peer.fresh) {
    const since = seen.value?.[computer.node];
    return [since ? `Away since ${moment(since)}` : "Away", "quiet"];
  }
  const isBusy = peer.accepting === "busy" && peer.models.length > 0;
  return isBusy ? ["Awake, busy", "slow"] : ["Awake", "good"];
}

function row(network, computer) {
  const { status } = node;
  const isThis = computer.node === status.node;
  const peer = status.peers.find((it) => it.node === computer.node && it.network === network.id);
  const models = isThis ? status.devices.flatMap((device) => device.models) : (peer?.models ?? []);
  const [state, kind] = stateOf(computer, peer);
  // The whole name tells computers apart that call themselves the same.
  const [name, paused] = [computer.name.replace(`${computer.person}/`, ""), !rules.value?.paused];
  const leaves = () => remove(computer.name, computer.node, [network]);
  const mayRemove = mayInvite(network) && computer.role !== "owner";
  const buttons = isThis
    ? [
        button(paused ? "Pause" : "Resume", () => task("pause", { paused })),
        button("Settings", () => settings(network)),
      ]
    : [mayRemove && button("Remove", leaves, { of: computer.name })];
  const rate = kind !== "quiet" && speed(computer.node);
  return [
    computer.node,
    make("span", { text: name }, [isThis && make("small", { text: "this computer" })]),
    computer.person ?? "",
    make("span", { text: state, class: `dot ${kind}` }),
    [...new Set(models)].join(", "),
    rate ? `${rate} tokens/s` : "",
    actions(...buttons),
  ];
}

async function settings(network) {
  const me = meIn(network);
  const { memory } = await known.question("lend_memory");
  const before = {
    computer: me.computer ?? "",
    person: me.person ?? "",
    idle: rules.value?.when_idle ? "on" : undefined,
    memory: memory ? String(Number((memory / 2 ** 30).toFixed(2))) : "",
  };
  const hint = "For a part of a model that is too large for another computer.";
  const lent = { type: "number", min: 0, step: "any", placeholder: "None", hint };
  const fields = [
    field("Name of this computer", "computer", { required: true, value: before.computer }),
    field("Your name", "person", { value: before.person }),
    field("Memory to lend, in GiB", "memory", { ...lent, value: before.memory }),
    field("Others use it only while I do not", "idle", { type: "checkbox", checked: before.idle }),
  ];
  const changes = {
    computer: (name) => task("name_computer", { name }),
    person: (name) => task("name_person", { name }),
    idle: (on) => task("when_idle", { network: network.id, on: Boolean(on) }),
    memory: (gib) => task("lend_memory", { size: gib > 0 ? `${Math.ceil(gib * 1024)}MiB` : "off" }),
  };
  const submit = async (values) => {
    for (const [name, change] of Object.entries(changes)) {
      if (values[name] !== before[name]) await change(values[name]);
    }
  };
  dialog("This computer", fields, { action: "Save", submit });
}

function rename(network) {
  const name = field("Name", "name", { required: true, value: titleOf(network) });
  const submit = (values) => task("name_network", { network: network.id, ...values });
  dialog("Rename the network", [name], { action: "Save", submit });
}

function section(network) {
  const title = titleOf(network);
  const isOwner = meIn(network)?.role.endsWith("owner");
  const order = (it) => `${it.node !== node.status.node} ${it.name}`;
  const all = network.computers.toSorted((a, b) => order(a).localeCompare(order(b)));
  const titles = ["Computer", "Whose", "State", "Models", "Speed", ""];
  const renaming = button("Rename", () => rename(network), { of: title, class: "small" });
  return make("section", { "data-key": network.id }, [
    head("h2", title, isOwner && renaming),
    network.refused && note(`This network does not let you in: ${network.refused}`, "fault"),
    table(`Computers of ${title}`, titles, all.map((computer) => row(network, computer))),
  ]);
}

function nextStep() {
  const step = (text, href, link) =>
    make("p", { class: "hint", text }, [make("a", { href, text: link })]);
  if (!node.status.models.length) {
    return step("No computer that is awake has a model. ", "#/models", "Get a model");
  }
  return !node.requests.size && step("A model is ready. ", "#/chat", "Chat with it");
}

export function show() {
  const adding = button("Add a computer", () => invite(true), { class: "main" });
  const phone = !localStorage.getItem("phone") && button("Use on your phone", logPhoneIn);
  return [
    head("h1", "Computers", phone, button("Join a network", join), adding),
    make("div", {}, [nextStep(), together.lendSwitch(), together.summary()]),
    ...networks().map(section),
  ];
}
