// The view of the people who may use this computer, with their limits.

import { actions, askFirst, button, head, make, midnight, moment, note, table } from "./dom.js";
import * as inventory from "./inventory.js";
import { canInvite, invite, removable, remove } from "./invitations.js";
import * as limits from "./limits.js";
import {
  mayInvite,
  networks,
  node,
  question,
  rules,
  slow,
  task,
  titleOf,
  wasRemovedFrom,
} from "./node.js";
import * as phones from "./phones.js";

const today = slow(5_000, async () => (await question("usage", { days: 1 })).usage);
// The names of those whom this computer has invited, for each network.
const invited = slow(30_000, async () => {
  const of = async ({ id }) => [id, (await question("invitations", { network: id })).tickets];
  return Object.fromEntries(await Promise.all(node.status.networks.filter(mayInvite).map(of)));
});

export const load = () =>
  Promise.all([
    rules.load(),
    today.load(),
    invited.load(),
    phones.load(),
    removable.load(inventory.members().length),
  ]);

const folded = (name) => name.normalize().toLowerCase();

// All who use a chat link count as one person.
const GUESTS = {
  id: "/guests",
  key: "guests",
  countedAs: "chat guests",
  name: "Chat guests",
  computers: new Set(),
  networks: new Set(),
};

function people() {
  const all = new Map();
  const person = (name) => {
    const key = folded(name);
    if (!all.has(key)) all.set(key, { key, name, computers: new Set(), networks: new Set() });
    return all.get(key);
  };
  const inUse = (it) => networks().includes(it) || invited.value?.[it.id]?.length;
  for (const network of node.status.networks.filter((it) => inUse(it) && !wasRemovedFrom(it))) {
    for (const member of network.computers.filter((it) => it.person)) {
      const own = person(member.person);
      own.computers.add(member.computer ?? "Unnamed computer");
      own.isMe ||= member.node === node.status.node;
      if (member.role.endsWith("owner")) own.role = member.role;
      own.networks.add(network);
    }
    for (const { name, revoked } of invited.value?.[network.id] ?? []) {
      if (name && !revoked) person(name).networks.add(network);
    }
  }
  const members = [...all.values()].toSorted((a, b) => a.key.localeCompare(b.key));
  return [...members, GUESTS];
}

function usedToday(person) {
  const { key, countedAs = key, isMe } = person;
  const totals = limits.totals(person);
  const rows = (today.value ?? []).filter(
    (it) => folded(it.person ?? "") === (isMe ? "you" : countedAs),
  );
  const sum = (of) => [of, rows.reduce((sum, it) => sum + it[of], 0)];
  const used = Object.fromEntries(["requests", "prompt_tokens", "answer_tokens"].map(sum));
  if (totals.length) return make("div", {}, totals);
  return used.requests ? limits.usedInWords(used, `${isMe ? "from" : "on"} this computer`) : "";
}

function row(person) {
  const { key, id = key, name, role, isMe, computers } = person;
  const within = [...person.networks];
  const from = within.filter((it) => removable.value?.[it.id]?.persons.includes(key));
  const mayLimit = !isMe || within.some(limits.owns);
  return [
    id,
    [name, isMe ? "(you)" : role && `(${role})`].filter(Boolean).join(" "),
    person === GUESTS ? phones.guestLinkState() : [...computers].join(", ") || "Invited",
    limits.summary(person, isMe),
    usedToday(person),
    actions(
      mayLimit && button("Limit", () => limits.editLimit(person, isMe), { of: name }),
      !isMe && from.length > 0 && button("Remove", () => remove(name, name, from), { of: name }),
    ),
  ];
}

function invitations(network) {
  const valid = (invited.value?.[network.id] ?? []).filter(({ revoked }) => !revoked);
  return valid.map(({ ticket, name, issued }) => {
    const [who, made] = [name || "someone", moment(issued * 1000)];
    const revoke = () => task("revoke", { network: network.id, ticket });
    const asking = async () => {
      // Somebody may have joined since the list was read.
      const { tickets } = await question("invitations", { network: network.id });
      const names = (tickets.find((it) => it.ticket === ticket)?.computers ?? []).map(inventory.titleOf);
      const cost = names.length
        ? `This removes ${new Intl.ListFormat("en").format(names)} from the network, and the link stops working.`
        : "The link stops working. No computer that is known here has joined with it.";
      askFirst(`Revoke the invitation for ${who}?`, cost, "Revoke", revoke);
    };
    const revoking = button("Revoke", asking, { of: `the invitation for ${who}` });
    return [ticket, who, titleOf(network), made, actions(revoking)];
  });
}

export function show() {
  const made = node.status.networks.flatMap(invitations);
  const inviting = canInvite() && button("Invite a person", () => invite(false), { class: "main" });
  const changing = button("Change", () => limits.editLimit(null), {
    of: "the default limit",
    class: "small",
  });
  return [
    head("h1", "People", button("Share the chat", phones.shareChat), inviting),
    table("People", ["Name", "Computers", "Daily limit", "Used today", ""], people().map(row)),
    head("h2", "Default limit", changing),
    limits.summary(null),
    note(
      `It applies to everyone without a limit of their own. Limits reset every day at ${midnight()}.`,
    ),
    made.length > 0 && head("h2", "Invitations"),
    made.length > 0 && table("Invitations", ["For", "Network", "Created", ""], made),
    rules.fault && note(rules.fault, "fault"),
  ];
}
