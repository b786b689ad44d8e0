// The page behind Caddy and nginx, configured as the manual says, and behind a mock of Tailscale.
//
// proxies.mjs PROGRAM FOLDER: pictures of the page stay in the folder.

import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { connect, createServer } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { folder, inBrowser, look, press, run, scan, serve } from "./nodes.mjs";
import { ask, buttonOf, expectFailed, go } from "./steps.mjs";

const GUIDE = readFileSync(new URL("../../docs/guides/proxies.md", import.meta.url), "utf8");
const TRUSTING = { ignoreHTTPSErrors: true };
const work = `${folder}/proxies`;
const [certificate, secret] = [`${work}/site.crt`, `${work}/site.key`];

const recipe = (language) => GUIDE.split(`\`\`\`${language}\n`)[1].split("```")[0];

const PROXIES = {
  caddy(port, adapt) {
    const site = `https://localhost:${port} {\nbind 127.0.0.1\ntls ${certificate} ${secret}`;
    let config = adapt(recipe("caddyfile")).replace("example.org {", site);
    const [, current, debians] = GUIDE.match(/replace `(request_buffers.*?)` with `(.*?)`/);
    const isDebians = /^v?2\.6\.2/.test(execFileSync("caddy", ["version"], { encoding: "utf8" }));
    if (isDebians) config = config.replace(current, debians);
    writeFileSync(`${work}/Caddyfile`, `{\nadmin off\nauto_https off\n}\n${config}`);
    return ["run"];
  },
  nginx(port, adapt) {
    const kinds = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"];
    const config = `daemon off; master_process off; pid nginx.pid; events {}
      http { access_log off; ${kinds.map((it) => `${it}_temp_path ${it};`).join(" ")}
        server { listen 127.0.0.1:${port} ssl;
          ssl_certificate ${certificate}; ssl_certificate_key ${secret};
          ${adapt(recipe("nginx"))} } }`;
    writeFileSync(`${work}/nginx.conf`, config);
    return ["-p", work, "-c", "nginx.conf", "-e", "stderr"];
  },
};

async function freePort() {
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port } = server.address();
  await once(server.close(), "close");
  return port;
}

async function startProxy(name, port, adapt) {
  const options = { cwd: work, stdio: "ignore", env: { PATH: process.env.PATH, HOME: work } };
  const proxy = spawn(name, PROXIES[name](port, adapt), options);
  proxy.unref();
  process.on("exit", () => proxy.kill("SIGKILL"));
  for (let tries = 0; tries < 100; tries++, await sleep(100)) {
    const socket = connect(port, "127.0.0.1");
    if (await once(socket, "connect").catch(() => false)) return socket.destroy();
  }
  throw new Error(`${name} does not start`);
}

async function logIn(page, key) {
  await page.getByLabel("Key", { exact: true }).fill(key);
  await press(page.getByRole("dialog"), "Log in");
}

async function openPhoneDialog(open, node) {
  const desk = await open(node.management);
  await desk.getByLabel("Your name").fill("Anna");
  await press(desk, "Continue");
  await go(desk, "Computers");
  await press(desk, "Use on your phone");
  return desk;
}

async function behind(name, path, open, faults) {
  const port = await freePort();
  const url = `https://localhost:${port}${path}`;
  const flags = ["--model", "builtin", "--public", "127.0.0.1:0", "--public-url", url];
  const node = await serve(`${name}${path.length}`, ...flags);
  await startProxy(name, port, (text) => {
    const own = text.replace("127.0.0.1:9338", new URL(node.public).host);
    return path ? own : own.replace(/redir.*/, "").replaceAll("/ai", "");
  });
  const key = run(node.name, "keys", "new", "--name", "ben", "--kind", "personal");

  const laptop = await open(url, TRUSTING);
  await logIn(laptop, "mesh-key-wrong");
  await laptop.getByText("This key is not valid here").waitFor();
  await look(laptop, "login");
  await logIn(laptop, key);
  await buttonOf(laptop, "Log out").waitFor();
  await ask(laptop, "What is the capital of France?");
  await look(laptop, "logged-in");
  await laptop.goto(url);
  await buttonOf(laptop, "Log out").waitFor();

  // The chat follows the key to another browser, until the key is revoked.
  const tablet = await open(url, TRUSTING);
  await logIn(tablet, key);
  await buttonOf(tablet, "What is the capital of France?").waitFor();
  await press(laptop, "Log out");
  await laptop.getByText("Enter the key").waitFor();
  run(node.name, "keys", "revoke", "ben");
  await tablet.getByText("Your key no longer works").waitFor();

  const desk = await openPhoneDialog(open, node);
  await press(desk, "Show the code");
  const link = await scan(desk);
  assert.ok(link.startsWith(`${url}/#`), link);
  const phone = await open(link, TRUSTING);
  await ask(phone);
  assert.equal(await phone.getByText("Not encrypted").count(), 0);
  const guest = await open(run(node.name, "chat-link").trim(), TRUSTING);
  await ask(guest);
  for (const page of [laptop, tablet, desk, phone, guest]) await page.close();
  expectFailed(faults, /401/);
}

// The fields are those of Tailscale's ipnstate.Status and ipn.ServeConfig.
const TAILSCALE = `#!/bin/sh
cd "$(dirname "$0")"
case "$*" in
  "status --json --peers=false")
    echo '{"BackendState": "Running", "CertDomains": ["desk.tail1.ts.net"],'
    echo '"Self": {"DNSName": "desk.tail1.ts.net."}}' ;;
  "serve status --json") cat served ;;
  *) echo "$*" >>changes ;;
esac
`;

async function withTailscale(open, faults) {
  writeFileSync(`${work}/tailscale`, TAILSCALE, { mode: 0o755 });
  writeFileSync(`${work}/served`, '{"TCP": {"443": {"HTTPS": true}}}');
  process.env.PATH = `${work}:${process.env.PATH}`;
  const desk = await openPhoneDialog(open, await serve("tailnet", "--model", "builtin"));
  await press(desk, "Use it anywhere, with Tailscale");
  await press(desk, "Use Tailscale");
  await desk.getByText("already serves another program").waitFor();
  await look(desk, "tailscale");
  writeFileSync(`${work}/served`, "{}");
  await press(desk, "Use Tailscale");
  await press(desk, "Show the code");
  assert.match(await scan(desk), /^https:\/\/desk\.tail1\.ts\.net\/#/);
  assert.ok(GUIDE.includes(`\ntailscale ${readFileSync(`${work}/changes`, "utf8")}`));
  assert.equal((await fetch("http://127.0.0.1:9338/v1/models")).status, 401);
  expectFailed(faults, /ERR_|401|409|503/);
}

rmSync(work, { recursive: true, force: true });
mkdirSync(work, { recursive: true });
const request = "req -x509 -newkey rsa:2048 -nodes -subj /CN=localhost".split(" ");
const files = ["-addext", "subjectAltName=DNS:localhost", "-out", certificate, "-keyout", secret];
execFileSync("openssl", [...request, ...files], { stdio: "ignore" });

await inBrowser(async (open, faults) => {
  for (const name of Object.keys(PROXIES)) {
    for (const path of ["/ai", ""]) await behind(name, path, open, faults);
  }
  await withTailscale(open, faults);
});
console.log("proxies: ok");
