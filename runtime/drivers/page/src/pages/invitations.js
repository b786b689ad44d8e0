// The dialogs by which computers and people come in, and go.

import { button, choice, dialog, field, make, note, sentence, shared } from "./dom.js";
import * as inventory from "./inventory.js";
import { limitFields, owns, setLimit } from "./limits.js";
import * as linked from "./linked.js";
import { mayInvite, meIn, networks, node, question, slow, task, titleOf } from "./node.js";
import { installSteps } from "./updates.js";

const SEARCH =
  "From now on this computer looks for members on the local network if it loses them, such as with a new router. You can turn that off in its Settings.";

// Whom this computer can remove, by network.
export const removable = slow(10_000, () => question("removable"));

// Somebody who cannot invite to the network that they joined would invite to an empty one of their
// own by mistake. A community's members have their own computers there.
export const canInvite = () =>
  networks().some(mayInvite) || networks().every((it) => it.label || it.refused);

// Invites a person, with a limit, or one more computer of this one's user.
export function invite(isOwn) {
  // Those that are in use come first.
  const open = [...new Set([...networks(), ...node.status.networks])].filter(mayInvite);
  if (!open.length) throw new Error("This computer cannot invite. Ask the network’s owner.");
  const name = isOwn
    ? field("Whose computer is it?", "person", { required: true, value: meIn(open[0]).person })
    : field("Name", "person", { required: true });
  const options = open.map((network) => [network.id, titleOf(network)]);
  const hint =
    "If the network has no relay or STUN server yet, it starts using public relays. They see addresses, but never what is said.";
  const fields = [
    name,
    Object.assign(choice("Network", "network", options), { hidden: open.length === 1 }),
    ...(isOwn ? [linked.ownField()].filter(Boolean) : limitFields()),
    field("The computer is in another home", "anywhere", { type: "checkbox", hint }),
  ];
  const submit = async ({ person, network, anywhere, mine, ...limit }) => {
    // The limit holds before anybody can use the invitation.
    const isWide = open.some((it) => it.id === network && owns(it));
    if (limit.requests || limit.tokens) await setLimit(person, { ...limit, network: isWide && network }, true);
    showInvitation(await task("invite", { network, person, anywhere: Boolean(anywhere) }), mine ? await linked.ownSteps() : []);
  };
  dialog(isOwn ? "Add a computer" : "Invite a person", fields, { action: "Invite", submit });
}

function showInvitation({ network, person, code, elsewhere, link, qr, begins_local_search }, own) {
  const members = () => node.status.networks.find(({ id }) => id === network)?.computers ?? [];
  const before = new Set(members().map((member) => member.node));
  const state = make("p", { role: "status", class: "quiet", text: "Waiting for the computer…" });
  const codes = [
    ["on this local network", code],
    ["from anywhere", elsewhere],
  ].filter(([, code]) => code);
  const box = dialog(`Invitation for ${person}`, [
    note("Open mesh-node on the other computer, and choose “Join a network”.", ""),
    ...codes.flatMap(([place, text]) => [
      note(`Enter this code there. It works once, ${place}, for ten minutes.`),
      make("p", { class: "digits", text }),
    ]),
    note(`${codes.length ? "Or send" : "Send"} this link. Anyone who has it can join within a week, unless you revoke it under People.`),
    shared(link, qr),
    ...installSteps(link),
    ...own,
    begins_local_search && note(SEARCH),
    state,
  ]);
  const timer = setInterval(() => {
    if (!box.open) clearInterval(timer);
    const come = members().filter((member) => !before.has(member.node));
    const text = `${inventory.namesOf(come.map((member) => member.node))} ${come.length > 1 ? "have" : "has"} joined.${own.length ? linked.outcome(come) : ""}`;
    if (come.length && state.textContent !== text) {
      Object.assign(state, { textContent: text, className: "good" });
    }
  }, 500);
}

export function join() {
  const hint = "Ask a member to choose “Add a computer” or “Invite a person”, and to give you the code or the link.";
  const code = field("Invitation", "code", { required: true, autocomplete: "off", hint });
  const submit = async ({ mine, chats, ...values }) => {
    const { name, refused, reached, begins_local_search } = await task("join", values);
    if (refused) throw new Error(`Could not join ${name}. ${sentence(refused)}`);
    if (mine && reached !== false) await linked.linkJoined(chats);
    const why = "mesh-node keeps trying. Check that the other computer is on. If it is in another home, ask for an invitation with “The computer is in another home” turned on.";
    const search = begins_local_search && note(SEARCH);
    if (reached === false) dialog("Joined, but not connected yet", [note(why, ""), mine && note(linked.LINK_LATER), search]);
    else if (search) dialog(`You have joined ${name}`, [search]);
  };
  dialog("Join a network", [code, ...linked.joinFields()], { action: "Join", submit });
}

// Members who were offline while their invitation was replaced.
export function showNewLinks(codes) {
  const parts = ({ name, code }) => [note(`${name} is offline. Send this link, and have it join again:`, ""), shared(code)];
  if (codes.length) dialog("New invitations", codes.flatMap(parts));
}

// The button that removes a computer, if that can work in any of these networks.
export function removeButton({ node: id }, within) {
  const from = within.filter((it) => removable.value?.[it.id]?.computers.includes(id));
  const title = inventory.titleOf(id);
  return from.length > 0 && button("Remove", () => remove(title, id, from), { of: title });
}

// Removes a person or a computer from these networks. `name` means it to the node.
export function remove(title, name, from) {
  const hint = "Otherwise they are removed too.";
  const fields = [
    note(`${title} will no longer be able to use the network ${from.map(titleOf).join(" or ")}.`, ""),
    note("The invitation that they used will stop working. Computers that stay get a new one."),
    field("Keep the people they invited", "keep", { type: "checkbox", hint }),
  ];
  const submit = async ({ keep }) => {
    const away = [];
    for (const { id } of from) {
      const { codes } = await task("remove", { network: id, name, keep_guests: Boolean(keep) });
      away.push(...codes);
    }
    showNewLinks(away);
  };
  dialog(`Remove ${title}?`, fields, { action: "Remove", submit, isGrave: true });
}
