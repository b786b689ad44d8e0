// The view of the computers in this one's networks, and of its user's phones.

import * as access from "./access.js";
import * as computer from "./computer.js";
import { actions, button, dialog, field, head, make, sentence, table } from "./dom.js";
import * as inventory from "./inventory.js";
import { canInvite, invite, join, removable, removeButton } from "./invitations.js";
import * as linked from "./linked.js";
import { leaveButton } from "./maintenance.js";
import { meIn, networks, node, session, speed, task, titleOf, wasRemovedFrom } from "./node.js";
import * as phones from "./phones.js";
import * as together from "./together.js";
import { olderVersionNote } from "./updates.js";

export const load = (id) =>
  Promise.all([
    inventory.load(),
    together.load(false),
    removable.load(inventory.members().length),
    id ? computer.load(id) : phones.load(),
    !id && linked.load(),
    !id && access.load(),
  ]);

function row(network, member) {
  const isThis = member.node === node.status.node;
  const asleep = node.status.sleepers.find((it) => it.node === member.node)?.models;
  const models = inventory.all()[member.node]?.models.map(({ name }) => name) ?? asleep ?? [];
  const link = make("a", {
    text: inventory.titleOf(member.node),
    href: `#/computers/${member.node}`,
  });
  const rate = member.connected && speed(member.node);
  return [
    member.node,
    make("span", {}, [
      link,
      isThis && make("small", { text: "This computer" }),
      olderVersionNote(member.node),
    ]),
    member.person ?? "",
    inventory.stateBadge(member.node),
    [...new Set(models)].join(", "),
    rate ? `${rate} tokens/s` : "",
    isThis
      ? actions(
          computer.pauseButton(),
          button("Settings", () => (location.hash = link.hash)),
        )
      : actions(removeButton(member, [network])),
  ];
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
  const titles = ["Computer", "Person", "Status", "Models", "Speed", ""];
  const renaming = button("Rename", () => rename(network), { of: title, class: "small" });
  const isRemoved = wasRemovedFrom(network);
  const refusal = isRemoved
    ? `You were removed from this network. Ask a member for a new invitation.`
    : network.refused &&
      `This computer cannot connect to this network. ${sentence(network.refused)}`;
  const canLeave = network.members > 1 || network.owner !== node.status.node;
  return make("section", { "data-key": network.id }, [
    head("h2", `Network: ${title}`, isOwner && renaming, canLeave && leaveButton(network)),
    refusal && make("p", { class: "hint fault", role: "status", text: refusal }),
    !isRemoved &&
      table(
        `Computers of ${title}`,
        titles,
        all.map((it) => row(network, it)),
      ),
  ]);
}

function nextStep() {
  if (node.status.models.length) return null;
  const { text, needsModel, isRemoved } = inventory.whyNoModel();
  const link = needsModel && make("a", { href: "#/models", text: "Get a model" });
  return !isRemoved && make("p", { class: "hint", text: `${text} ` }, [link]);
}

function searchOffer() {
  const search = inventory.searchButton();
  const text = "If a computer is on but shows as offline, its address may have changed. ";
  return search && make("p", { class: "hint", text }, [search]);
}

export function show(id) {
  if (id) return computer.show(id);
  const adding = canInvite() && button("Add a computer", () => invite(true), { class: "main" });
  const phone = !session.phone && button("Use on your phone", phones.add);
  return [
    head("h1", "Computers", phone, button("Join a network", join), adding),
    make("div", {}, [nextStep(), searchOffer(), together.summary()]),
    access.section(true),
    ...networks().map(section),
    linked.section(),
    phones.section(),
    access.section(false),
  ];
}
