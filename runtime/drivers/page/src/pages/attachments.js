// The pictures and documents of a message, and speech that becomes its text. Both stand at the end
// of the message's text, so a kept chat has them in their places.

import { Refusal, ask, call, lines, random } from "./api.js";
import { button, fill, make, sentence } from "./dom.js";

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

// A browser takes seconds to lay out a whole book.
const SHOWN_MAX = 100_000;

export function shown(part) {
  const [, name, text] = part.match(DOCUMENT) ?? [];
  if (text) {
    const rest = text.length > SHOWN_MAX ? `\n… and ${(text.length - SHOWN_MAX).toLocaleString()} more characters` : "";
    const whole = make("div", { class: "raw", text: text.slice(0, SHOWN_MAX) + rest, tabindex: 0 });
    return make("details", { class: "file" }, [make("summary", { text: name }), whole]);
  }
  const src = pictures.get(part.match(PICTURE)?.[1]);
  // A browser that cannot decode a picture shows this text.
  if (src) return make("img", { class: "file", src, alt: "Your picture" });
  return make("p", { class: "file quiet", text: "This picture was not saved" });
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
async function scaled(file, base) {
  const image = await createImageBitmap(file).catch(() => null);
  // Only Safari reads HEIC. The node converts it for the others.
  if (!image) return (await call(`${base}chat/pictures`, { body: limited(file, PICTURE_MB_MAX) })).blob();
  const part = Math.min(1, SIDE_MAX / Math.max(image.width, image.height));
  const isCommon = /^image\/(png|jpeg|gif|webp)$/.test(file.type);
  if (isCommon && part === 1 && file.size <= PLAIN_BYTES_MAX) return file;
  const [width, height] = [image.width, image.height].map((side) => Math.ceil(side * part));
  const canvas = new OffscreenCanvas(width, height);
  const pen = canvas.getContext("2d");
  pen.imageSmoothingQuality = "high";
  pen.drawImage(image, 0, 0, width, height);
  const isClear = pen.getImageData(0, 0, width, height).data.some((it, at) => at % 4 === 3 && it < 250);
  return canvas.convertToBlob({ type: isClear ? "image/png" : "image/jpeg", quality: 0.9 });
}

function limited(file, most) {
  if (file.size > most * 2 ** 20) throw new Refusal(`It is larger than ${most} MB.`);
  return file;
}

const DICTATION = "Your recording";

function eventOf(line) {
  if (line.startsWith("data: {")) return JSON.parse(line.slice(6));
  const [, heard, of] = line.match(/^: heard (\S+) of (\S+) s$/) ?? [];
  return of ? { heard: Number(heard), of: Number(of) } : [];
}

// Writes what people say into the message. Names appear once a second person speaks.
function turnWriter(page) {
  let last = null;
  let alone = "";
  return (speaker, words) => {
    if (!last || speaker === last) {
      const more = last ? words : words.trimStart();
      page.write(more, !last);
      if (alone !== null) alone += more;
    } else {
      if (alone !== null) page.rewrite(alone, `Speaker ${last}: ${alone}`);
      alone = null;
      page.write(`\nSpeaker ${speaker}: ${words.trimStart()}`);
    }
    last = speaker;
  };
}

// The files of the message that is being written. `page` has what it needs of the chat: `say`,
// `write`, `rewrite`, `base`, `headers`, `canHear`, `canDiarize` and `changed`.
export class Tray {
  parts = [];
  // Recordings that wait for a model that hears them.
  recordings = [];
  tried = new WeakSet();
  // Counts the chats that it has served: a file that is read late belongs to an earlier one.
  epoch = 0;
  // How many files are being read.
  reading = 0;
  notes = [];
  isFault = false;
  element = make("ul", { class: "tray", "aria-label": "Attached", hidden: true });

  constructor(page) {
    this.page = page;
    const picker = (label, icon, attributes) => {
      const input = make("input", { type: "file", hidden: true, ...attributes });
      input.onchange = () => (this.take([...input.files]), (input.value = ""));
      return [input, button(label, () => input.click(), { class: `icon ${icon}` })];
    };
    const hasCamera = matchMedia("(pointer: coarse)").matches;
    // Browsers give the microphone to pages of HTTPS and of this computer alone.
    const speak = navigator.mediaDevices
      ? [button("Speak", (pressed) => this.record(pressed), { class: "icon microphone" })]
      : picker("Speak", "microphone", { accept: "audio/*", capture: "user" });
    this.buttons = [
      ...picker("Attach", "clip", { multiple: true }),
      ...(hasCamera ? picker("Camera", "camera", { accept: "image/*", capture: "environment" }) : []),
      ...speak,
    ];
  }

  // Takes the unsent files of another chat, and returns those that it had.
  swap({ parts = [], recordings = [] } = {}) {
    const before = { parts: this.parts, recordings: this.recordings };
    [this.recordings, this.epoch] = [recordings, this.epoch + 1];
    this.set(parts);
    return before;
  }

  hasPicture() {
    return this.parts.some((part) => PICTURE.test(part));
  }

  // A model that hears has come.
  async transcribeWaiting() {
    const [waiting, failed] = [this.recordings, []];
    const files = waiting.filter((it) => !this.tried.has(it));
    for (const file of files) this.tried.add(file);
    if (files.length) await this.take(files, failed);
    // One that has failed stays, so that it can be tried again.
    for (const file of files.filter((it) => !failed.includes(it))) {
      if (waiting.includes(file)) waiting.splice(waiting.indexOf(file), 1);
    }
    if (files.length) this.set(this.parts);
    if (!failed.length) return;
    const again = () => failed.forEach((file) => this.tried.delete(file));
    this.page.say(`${failed[0].name} could not be transcribed.`, "fault", button("Try again", again));
  }

  set(parts) {
    this.parts = parts;
    this.element.hidden = !parts.length && !this.recordings.length;
    const row = (part, at) => {
      const remove = () => this.set(this.parts.toSpliced(at, 1));
      const label = `Remove ${part.match(DOCUMENT)?.[1] ?? "the picture"}`;
      return make("li", {}, [shown(part), button("×", remove, { "aria-label": label })]);
    };
    const waiting = (file) => {
      const remove = () => {
        this.recordings = this.recordings.filter((it) => it !== file);
        this.set(this.parts);
      };
      const name = make("p", { class: "file", text: file.name });
      return make("li", {}, [name, button("×", remove, { "aria-label": `Remove ${file.name}` })]);
    };
    fill(this.element, [...parts.map(row), ...this.recordings.map(waiting)]);
    this.page.changed();
  }

  async take(files, failed = []) {
    this.reading += 1;
    const notes = [];
    let isFault = false;
    const { epoch } = this;
    const check = () => {
      if (epoch !== this.epoch) throw new Refusal("You opened another chat while it was being read.");
    };
    for (const file of files) {
      this.page.say(`Reading ${file.name}…`);
      const note = await this.read(file, check).catch((error) => {
        isFault = true;
        failed.push(file);
        return `${file.name} was not attached. ${sentence(error.message)}`;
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
  }

  // Returns what its sender should know. `check` throws once the file is not wanted any more.
  async read(file, check) {
    // Systems call source code of TypeScript a video, and know no type of some photos.
    const { type, name } = file;
    if (/^image\/(?!svg)/.test(type) || /\.hei[cf]$/i.test(name)) {
      const key = random(8);
      const url = await dataUrl(limited(await scaled(file, this.page.base()), PICTURE_MB_MAX));
      check();
      pictures.set(key, url);
      return this.set([...this.parts, `![picture](${key})`]);
    }
    if (/^(audio|video)\//.test(type) && !/\.m?ts$/i.test(name)) {
      limited(file, SOUND_MB_MAX);
      const canHear = await this.page.canHear();
      check();
      if (canHear) return this.transcribe(file, check);
      if (this.recordings.includes(file)) throw new Refusal("No model hears speech now.");
      this.recordings.push(file);
      return this.set(this.parts);
    }
    const body = limited(file, DOCUMENT_MB_MAX);
    const { text, left_out } = await ask(`${this.page.base()}chat/documents`, { body });
    check();
    const inner = text.trim().replaceAll("</document>", "</ document>");
    const part = `<document name="${name.replace(/["\n]/g, "'")}">\n${inner}\n</document>`;
    this.set([...this.parts, part]);
    return left_out.length > 0 && `Could not read all of ${name}. Left out: ${left_out.join("; ")}.`;
  }

  async transcribe(file, check) {
    const body = new FormData();
    body.set("stream", "true");
    body.set("file", file);
    // Dictation has one speaker.
    let hasSpeakers = this.page.canDiarize() && file.name !== DICTATION;
    const begin = () => {
      body.set("response_format", hasSpeakers ? "diarized_json" : "json");
      return call(`${this.page.base()}v1/audio/transcriptions`, { body, more: this.page.headers() });
    };
    // The only computer that tells speakers apart may have left.
    const response = await begin().catch((error) => {
      if (!hasSpeakers) throw error;
      hasSpeakers = false;
      return begin();
    });
    const addTurn = turnWriter(this.page);
    let isFirst = true;
    for await (const some of lines(response)) {
      check();
      for (const { delta, heard, of, error, text, speaker } of some.flatMap(eventOf)) {
        if (error) throw new Refusal(error.message, error.code);
        if (of && hasSpeakers && !heard) this.page.say("Telling the speakers apart…");
        else if (of) this.page.say(`Transcribing, ${Math.floor((100 * heard) / of)} %`);
        if (speaker) {
          addTurn(speaker, text);
          continue;
        }
        if (delta && !hasSpeakers) this.page.write(delta, isFirst);
        isFirst &&= !delta;
        if (text !== undefined) return !text && "No speech was found in the recording.";
      }
    }
    throw new Refusal("The computer stopped before the end of the recording.");
  }

  async record(pressed) {
    if (this.recorder) return this.recorder.stop();
    const sound = await navigator.mediaDevices.getUserMedia({ audio: true }).catch(() => {
      throw new Refusal("This page cannot use a microphone. Allow it in your browser, or attach a recording.");
    });
    this.recorder = new MediaRecorder(sound);
    this.recorder.ondataavailable = ({ data }) => {
      for (const track of sound.getTracks()) track.stop();
      [this.recorder, pressed.textContent] = [null, "Speak"];
      pressed.classList.remove("set");
      void this.take([new File([data], DICTATION, { type: "audio/webm" })]);
    };
    this.recorder.start();
    pressed.textContent = "Done";
    pressed.classList.add("set");
    this.page.say("Recording. Press Done when you have finished.");
  }
}
