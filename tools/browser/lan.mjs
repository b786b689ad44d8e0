// A home's computers in network namespaces, behind a router that can be replaced. It needs root.

import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, rmSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { createInterface } from "node:readline";
import { folder, program } from "./nodes.mjs";

const { chromium } = createRequire(`${folder}/`)("playwright-core");

const [spaces, children, computers] = [[], [], []];
process.on("exit", () => {
  for (const child of children) child.kill("SIGKILL");
  for (const name of spaces) execFileSync("ip", ["netns", "del", name]);
});

const ip = (line) => execFileSync("ip", line.split(" "), { encoding: "utf8" });

function space(name) {
  const full = `lan${process.pid}-${name}`;
  ip(`netns add ${full}`);
  spaces.push(full);
  ip(`-n ${full} link set lo up`);
  // Link-local addresses would outlive the router.
  ip(`netns exec ${full} sysctl -qw net.ipv6.conf.all.disable_ipv6=1`);
  return full;
}

function inside(name, command, options) {
  const child = spawn("ip", ["netns", "exec", name, ...command], options);
  children.push(child);
  return child;
}

const router = space("router");
ip(`-n ${router} link add lan type bridge`);
ip(`-n ${router} link set lan up`);

// Gives every computer an address in 192.168.N.0/24, from a router with another hardware address.
export function newRouter(subnet) {
  ip(`-n ${router} addr flush dev lan`);
  ip(`-n ${router} link set lan address 02:00:00:00:01:${subnet}`);
  ip(`-n ${router} addr add 192.168.${subnet}.1/24 dev lan`);
  for (const [at, it] of computers.entries()) {
    ip(`-n ${it.space} addr flush dev eth0`);
    ip(`-n ${it.space} addr add 192.168.${subnet}.${subnet + at}/24 dev eth0`);
    ip(`-n ${it.space} route add default via 192.168.${subnet}.1`);
  }
}

// Prints each UDP packet that arrives at a port, in hex.
const LISTENER = `
  const socket = require("node:dgram").createSocket({ type: "udp4", reuseAddr: true });
  socket.on("message", (packet) => console.log(packet.toString("hex")));
  socket.bind(Number(process.argv[1]), () => console.log("ready"));`;

async function listen(name, port, onPacket) {
  const child = inside(name, [process.execPath, "-e", LISTENER, `${port}`]);
  const lines = createInterface({ input: child.stdout });
  await once(lines, "line");
  lines.on("line", onPacket);
}

// The broadcasts to a port that a stranger on the local network sees, from now on.
export async function overhear(port) {
  const packets = [];
  await listen(router, port, (packet) => packets.push(packet));
  return packets;
}

const ASLEEP = `table inet asleep {
  chain in { type filter hook input priority 0; iifname eth0 udp dport != 9 drop; }
}`;

export class Computer {
  constructor(name, ...flags) {
    Object.assign(this, { name, flags, space: space(name), root: `${folder}/lan-${name}` });
    this.mac = `02:00:00:00:00:1${computers.push(this)}`;
    this.home = `${this.root}/home`;
    rmSync(this.root, { recursive: true, force: true });
    mkdirSync(`${this.root}/bin`, { recursive: true });
    ip(`link add eth0 address ${this.mac} netns ${this.space} type veth peer ${name} netns ${router}`);
    ip(`-n ${router} link set ${name} master lan up`);
    ip(`-n ${this.space} link set eth0 up`);
    this.script("systemctl", `echo "$@" >> "${this.root}/systemctl.log"`);
  }

  script(name, line) {
    writeFileSync(`${this.root}/bin/${name}`, `#!/bin/sh\n${line}\n`, { mode: 0o755 });
    return `${this.root}/bin/${name}`;
  }

  async start() {
    const env = { HOME: this.root, PATH: `${this.root}/bin:${process.env.PATH}` };
    const command = [program, "--home", this.home, "serve", "--log-file", `${this.root}/log`];
    this.child = inside(this.space, [...command, ...this.flags], { env });
    const lines = createInterface({ input: this.child.stdout });
    await new Promise((resolve, reject) => {
      lines.on("line", (line) => {
        if (line.startsWith("management ")) this.management = line.split(" ")[1];
        if (line === "ready") resolve();
      });
      this.child.on("exit", () => reject(new Error(`${this.name} does not start`)));
    });
  }

  async stop() {
    this.child.kill("SIGTERM");
    await once(this.child, "exit");
  }

  // What a command prints, even if it fails.
  async run(...words) {
    const child = inside(this.space, [program, "--home", this.home, ...words]);
    return Buffer.concat(await child.stdout.toArray()).toString();
  }

  // A browser on this computer. Its driver talks to it through pipes.
  launch = () => {
    const browser = process.env.CHROMIUM ?? "/usr/bin/chromium";
    const line = `exec ip netns exec ${this.space} "${browser}" "$@"`;
    return chromium.launch({ executablePath: this.script("chromium", line) });
  };

  // Stops the process and drops all packets, until a magic packet for this card arrives. This
  // stands in for the firmware.
  async sleep(resumeMs) {
    execFileSync("ip", ["netns", "exec", this.space, "nft", "-f", "-"], { input: ASLEEP });
    this.child.kill("SIGSTOP");
    this.isAsleep = true;
    await listen(this.space, 9, (packet) => {
      assert.equal(packet, "ff".repeat(6) + this.mac.replaceAll(":", "").repeat(16));
      if (!this.isAsleep) return;
      this.isAsleep = false;
      setTimeout(() => {
        ip(`netns exec ${this.space} nft delete table inet asleep`);
        this.child.kill("SIGCONT");
      }, resumeMs);
    });
  }
}
