// The list of saved chats: folders first, then groups by date.

import { button, choice, dialog, field, make, note } from "./dom.js";

/** @typedef {import("./schema.js").ChatEntry} Chat */
/** @typedef {import("./schema.js").ChatComputer} Computer */
/** @typedef {import("./schema.js").ChatList} Listing */
/**
 * @typedef {object} Handlers
 * @property {(chat: Chat) => unknown} open
 * @property {(chat: Chat) => unknown} rename
 * @property {(chat: Chat) => unknown} forget
 */

/** @type {[number, string][]} How many days back each group begins. */
const GROUPS = [
  [0, "Today"],
  [1, "Yesterday"],
  [7, "Previous 7 days"],
  [30, "Previous 30 days"],
];

/**
 * @param {Chat} chat
 * @returns {string}
 */
function groupOf({ updated }) {
  const [at, now] = [new Date(updated / 1000), new Date()];
  const group = GROUPS.find(
    ([days]) => at >= new Date(now.getFullYear(), now.getMonth(), now.getDate() - days),
  );
  return group?.[1] ?? at.toLocaleDateString([], { month: "long", year: "numeric" });
}

/**
 * @param {Computer | undefined} computer
 * @returns {string}
 */
function nameOf(computer) {
  const name = computer?.name.split("/").at(-1) ?? "another computer";
  return !computer || computer.state === "online" ? name : `${name} (offline)`;
}

/**
 * Puts each branch below the chat that it has branched off from.
 * @param {Chat[]} chats The newest first.
 * @returns {Chat[][]}
 */
function families(chats) {
  const byId = new Map(chats.map((chat) => [chat.id, chat]));
  /** @type {(chat: Chat) => Chat} */
  const rootOf = (chat) => {
    const path = new Set([chat]);
    for (let it; (it = byId.get(chat.branch_of ?? "")) && !path.has(it); chat = it) {
      if (it.folder !== chat.folder) break;
      path.add(it);
    }
    return chat;
  };
  return [...Map.groupBy(chats, rootOf)].map(([root, all]) => [
    ...all.filter((it) => it === root),
    ...all.filter((it) => it !== root),
  ]);
}

/**
 * @param {Chat[]} chats The newest first.
 * @param {Computer[]} computers
 * @param {string} current The id of the open chat.
 * @param {Handlers} handlers
 * @returns {Element[]}
 */
export function grouped(chats, computers, current, { open, rename, forget }) {
  /** @type {(chat: Chat) => Element} */
  const row = (chat) => {
    const place = chat.computer && `On ${nameOf(computers.find(({ id }) => id === chat.computer))}`;
    const text = [chat.turn && "Running…", chat.branch_of && "Branch", place].filter(Boolean).join(" · ");
    const opening = button(chat.title, () => open(chat), { "aria-current": chat.id === current });
    const kinds = [chat.id === current && "current", chat.branch_of && "branch"];
    return make("li", { "data-key": chat.id, class: kinds.filter(Boolean).join(" ") }, [
      opening,
      button("", () => rename(chat), {
        "aria-label": `Rename or move ${chat.title}`,
        class: "icon pencil",
      }),
      button("", () => forget(chat), { "aria-label": `Delete ${chat.title}`, class: "icon bin" }),
      text && make("small", { text }),
    ]);
  };
  /** @type {(some: Chat[][]) => Element} */
  const list = (some) => make("ul", {}, some.flat().map(row));
  const all = families(chats);
  const [filed, loose] = [true, false].map((is) => all.filter(([it]) => Boolean(it.folder) === is));
  const folders = [...Map.groupBy(filed, ([{ folder }]) => folder ?? "")];
  /** @type {(family: Chat[]) => string} */
  const dateOf = (family) => groupOf(family.reduce((a, b) => (a.updated > b.updated ? a : b)));
  return [
    ...folders
      .sort(([a], [b]) => a.localeCompare(b))
      .map(([text, some]) =>
        make("details", { "data-key": `folder ${text}`, open: true }, [
          make("summary", { text }),
          list(some),
        ]),
      ),
    ...[...Map.groupBy(loose, dateOf)].map(([text, some]) =>
      make("div", { "data-key": text }, [make("h2", { text }), list(some)]),
    ),
  ];
}

/**
 * The dialog for a chat's title, its folder, and the computer that keeps it.
 * @param {Chat} chat
 * @param {Listing} listing
 * @param {(what: string, body: object) => Promise<unknown>} change
 * @returns {void}
 */
export function organize(chat, { conversations, computers, copies }, change) {
  const names = [...new Set(conversations.flatMap(({ folder }) => folder ?? []))];
  const places = [["", "This computer"], ...computers.map((it) => [it.id, nameOf(it)])];
  const isChosen = (/** @type {string[]} */ [id]) => Number(id === (chat.computer ?? ""));
  places.sort((a, b) => isChosen(b) - isChosen(a));
  const hint = "Leave it empty for no folder.";
  const fields = [
    field("Title", "title", { required: true, maxlength: 120, value: chat.title }),
    field("Folder", "folder", { maxlength: 40, value: chat.folder, list: "folders", hint }),
    make(
      "datalist",
      { id: "folders" },
      names.map((name) => new Option(name)),
    ),
    computers.length > 0 &&
      (copies
        ? note("Each of your computers keeps a copy.")
        : choice("Keep it on", "computer", places)),
  ];
  /** @type {(values: Record<string, string>) => Promise<void>} */
  const submit = async ({ title, folder, computer }) => {
    if (title !== chat.title) await change("title", { title });
    if (folder !== (chat.folder ?? "")) await change("folder", { folder });
    if (computer !== undefined && computer !== (chat.computer ?? "")) {
      await change("computer", { computer: computer || null });
    }
  };
  dialog("Rename or move this chat", fields, { action: "Save", submit });
}
