// The pictures and documents of a message, and speech that becomes its text. Both stand at the end
// of the message's text, so a kept chat has them in their places.

import { Refusal, ask, call, random } from "./api.js";
import { button, fill, make } from "./dom.js";
import { beginning, shareThatFits } from "./fit.js";

// The data URLs of pictures, by their keys.
export const pictures = new Map();

const PICTURE = /^!\[picture\]\(([0-9a-f]{16})\)$/;
const DOCUMENT = /^<document name="([^"\n]*)">\n([^]*)\n<\/document>$/;
const PARTS = /\n\n(!\[picture\]\([0-9a-f]{16}\)|<document name="[^"\n]*">\n[^]*?\n<\/document>)/;

// What somebody wrote, and the texts that stand for the files.
export function split(content) {
  const all = content.split(PARTS);
  const [said, parts] = [0, 1].map((rest) => all.filter((_, at) => at % 2 === rest));
  return { said: said.join(""), parts };
}

export const join = (said, parts) => [said, ...parts].join("\n\n");
export const keysOf = (content) => split(content).parts.flatMap((it) => it.match(PICTURE)?.[1] ?? []);

// A message's content, as the API takes it. Models expect a question behind what it is about.
export function forModel(content) {
  const { said, parts } = split(content);
  const text = [...parts.filter((part) => !PICTURE.test(part)), said].join("\n\n");
  const urls = keysOf(content).flatMap((key) => pictures.get(key) ?? []);
  const shown = urls.map((url) => ({ type: "image_url", image_url: { url } }));
  return shown.length ? [...shown, { type: "text", text }] : text;
}

export function shown(part) {
  const [, name, text] = part.match(DOCUMENT) ?? [];
  if (text) {
    const whole = make("div", { class: "raw", text, tabindex: 0 });
    return make("details", { class: "file" }, [make("summary", { text: name }), whole]);
  }
  const src = pictures.get(part.match(PICTURE)?.[1]);
  // A browser that cannot decode a picture shows this text.
  if (src) return make("img", { class: "file", src, alt: "Your picture" });
  return make("p", { class: "file quiet", text: "A picture that was not kept" });
}

export const dataUrl = (blob) =>
  new Promise((resolve, reject) => {
    const reader = new FileReader();
    [reader.onload, reader.onerror] = [() => resolve(reader.result), () => reject(reader.error)];
    reader.readAsDataURL(blob);
  });

// No model looks at more, and each turn sends the picture again.
const SIDE_MAX = 2048;
const PLAIN_BYTES_MAX = 300_000;
const [PICTURE_MB_MAX, DOCUMENT_MB_MAX, SOUND_MB_MAX] = [16, 64, 128];

// A large photo is scaled down, which also drops where it was taken.
async function scaled(file) {
  const image = await createImageBitmap(file).catch(() => null);
  const part = image && Math.min(1, SIDE_MAX / Math.max(image.width, image.height));
  if (!image || (part === 1 && file.size <= PLAIN_BYTES_MAX)) return file;
  const [width, height] = [image.width, image.height].map((side) => Math.ceil(side * part));
  const canvas = new OffscreenCanvas(width, height);
  const pen = canvas.getContext("2d");
  pen.imageSmoothingQuality = "high";
  pen.drawImage(image, 0, 0, width, height);
  const isClear = pen.getImageData(0, 0, width, height).data.some((it, at) => at % 4 === 3 && it < 250);
  return canvas.convertToBlob({ type: isClear ? "image/png" : "image/jpeg", quality: 0.9 });
}

function limited(file, most) {
  if (file.size > most * 2 ** 20) throw new Refusal(`it has more than ${most} MB`);
  return file;
}

// The files of the message that is being written. `page` has what it needs of the chat: `say`,
// `write`, `events`, `base`, `model` and `rest`.
export class Tray {
  parts = [];
  // How many files are being read.
  reading = 0;
  notes = [];
  isFault = false;
  element = make("ul", { class: "tray", "aria-label": "Attached", hidden: true });

  constructor(page) {
    this.page = page;
    const picker = (label, attributes) => {
      const input = make("input", { type: "file", hidden: true, ...attributes });
      input.onchange = () => (this.take([...input.files]), (input.value = ""));
      return [input, button(label, () => input.click(), { class: "small" })];
    };
    const hasCamera = matchMedia("(pointer: coarse)").matches;
    // Browsers give the microphone to pages of HTTPS and of this computer alone.
    const speak = navigator.mediaDevices
      ? [button("Speak", (pressed) => this.record(pressed), { class: "small" })]
      : picker("Recording", { accept: "audio/*", capture: "user" });
    this.buttons = [
      ...picker("Attach", { multiple: true }),
      ...(hasCamera ? picker("Camera", { accept: "image/*", capture: "environment" }) : []),
      ...speak,
    ];
  }

  set(parts) {
    this.parts = parts;
    this.element.hidden = !parts.length;
    const row = (part, at) => {
      const remove = () => {
        this.set(this.parts.toSpliced(at, 1));
        if (this.isTooLong) this.page.say(""), void this.fits();
      };
      const label = `Remove ${part.match(DOCUMENT)?.[1] ?? "the picture"}`;
      return make("li", {}, [shown(part), button("×", remove, { "aria-label": label })]);
    };
    fill(this.element, parts.map(row));
  }

  async take(files) {
    this.reading += 1;
    const notes = [];
    let isFault = false;
    for (const file of files) {
      this.page.say(`Reading ${file.name}…`);
      const note = await this.read(file).catch((error) => {
        isFault = true;
        return `${file.name} was left out: ${error.message.replace(/\.$/, "")}.`;
      });
      notes.push(note);
    }
    this.notes.push(...notes.filter(Boolean));
    this.isFault ||= isFault;
    this.reading -= 1;
    // What is to be said of one file must outlast the reading of another.
    const said = this.notes.join(" ");
    this.page.say(said, this.isFault ? "fault" : "");
    if (!this.reading) [this.notes, this.isFault] = [[], false];
    if (!this.reading) await this.fits(said);
  }

  async fits(said = "") {
    const [parts, model] = [this.parts, this.page.model()];
    const documents = parts.map((part) => part.match(DOCUMENT)).filter(Boolean);
    this.isTooLong = false;
    if (!documents.length || !model.context) return true;
    if (this.agreed?.parts === parts && this.agreed.name === model.name) return true;
    const texts = documents.map(([, , text]) => text).join("\n");
    const share = await shareThatFits(this.page.base(), model, texts, this.page.rest());
    if (parts !== this.parts || model.name !== this.page.model().name) return false;
    if (share === 1) return true;
    this.isTooLong = true;
    const agree = (kept, note) => {
      if (parts !== this.parts) return;
      this.set(kept);
      this.agreed = { parts: kept, name: model.name };
      this.page.say(note);
    };
    const percent = share < 0.01 ? "less than 1 %" : `the first ${Math.floor(share * 100)} %`;
    const cut = (part) => {
      const [, name, text] = part.match(DOCUMENT) ?? [];
      if (!text) return part;
      return `<document name="${name}">\n${beginning(text, share)}\n[The rest is left out.]\n</document>`;
    };
    const names = documents.map(([, name]) => name).join(", ");
    const [is, of] = documents.length > 1 ? ["are", " of each"] : ["is", ""];
    const fitting = share > 0 ? `${percent}${of} fits` : "this chat leaves no room";
    this.page.say(
      `${said} ${names} ${is} too long for ${model.name}: ${fitting}.`.trim(),
      "fault",
      share > 0 && button("Use the part that fits", () => agree(parts.map(cut), `Kept ${percent}${of}.`)),
      button("Keep it whole", () => agree(parts, "")),
    );
    return false;
  }

  // Returns what its sender should know.
  async read(file) {
    // Systems call source code of TypeScript a video, and know no type of some photos.
    const { type, name } = file;
    if (/^image\/(?!svg)/.test(type) || /\.hei[cf]$/i.test(name)) {
      const key = random(8);
      pictures.set(key, await dataUrl(limited(await scaled(file), PICTURE_MB_MAX)));
      return this.set([...this.parts, `![picture](${key})`]);
    }
    if (/^(audio|video)\//.test(type) && !/\.m?ts$/i.test(name)) {
      return this.transcribe(limited(file, SOUND_MB_MAX));
    }
    const body = limited(file, DOCUMENT_MB_MAX);
    const { text, left_out } = await ask(`${this.page.base()}chat/documents`, { body });
    const inner = text.trim().replaceAll("</document>", "</ document>");
    const part = `<document name="${name.replace(/["\n]/g, "'")}">\n${inner}\n</document>`;
    this.set([...this.parts, part]);
    return left_out.length > 0 && `Left out of ${name}: ${left_out.join("; ")}.`;
  }

  async transcribe(file) {
    const body = new FormData();
    body.set("stream", "true");
    body.set("file", file);
    const response = await call(`${this.page.base()}v1/audio/transcriptions`, { body });
    let isFirst = true;
    for await (const some of this.page.events(response)) {
      for (const { delta, heard, of, error, text } of some) {
        if (error) throw new Refusal(error.message, error.code);
        if (of) this.page.say(`Listening: ${Math.floor((100 * heard) / of)} %`);
        if (delta) this.page.write(delta, isFirst);
        isFirst &&= !delta;
        if (text !== undefined) return !text && "No words were heard.";
      }
    }
    throw new Refusal("the computer stopped before its end");
  }

  async record(pressed) {
    if (this.recorder) return this.recorder.stop();
    const sound = await navigator.mediaDevices.getUserMedia({ audio: true }).catch(() => {
      throw new Refusal("There is no microphone, or this page may not use it: attach a recording.");
    });
    this.recorder = new MediaRecorder(sound);
    this.recorder.ondataavailable = ({ data }) => {
      for (const track of sound.getTracks()) track.stop();
      [this.recorder, pressed.textContent] = [null, "Speak"];
      void this.take([new File([data], "what you said", { type: "audio/webm" })]);
    };
    this.recorder.start();
    pressed.textContent = "Done";
    this.page.say("Speak, then press Done.");
  }
}
