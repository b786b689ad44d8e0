"""Each coding agent calls a tool of a local MCP server, with a model that another node serves."""

import contextlib
import http.client
import http.server
import itertools
import json
import os
import re
import subprocess
import sys
import threading
import urllib.request
from pathlib import Path

HERE = Path(__file__).resolve().parent
# The last tokens of a prompt begin the answer, and a template writes them differently afterwards.
SLACK = 3


@contextlib.contextmanager
def listener(forward_to=None):
    """A server on loopback, with the list of its requests. It passes them on, or answers 502."""
    requests = []

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_POST(self):
            body = self.rfile.read(int(self.headers.get("content-length", 0)))
            requests.append((self.path, body))
            if not forward_to:
                # An agent that ends hangs up on its makers' servers.
                with contextlib.suppress(ConnectionError):
                    self.send_error(502)
                return
            node = http.client.HTTPConnection(forward_to, timeout=60)
            node.request(self.command, self.path, body, {"content-type": "application/json"})
            response = node.getresponse()
            self.send_response(response.status)
            self.send_header("content-type", response.getheader("content-type", ""))
            self.end_headers()
            self.wfile.write(response.read())

        do_GET = do_HEAD = do_CONNECT = do_POST

        def log_message(self, *_):
            pass

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"127.0.0.1:{server.server_port}", requests
        server.shutdown()


def switch_lamp(agent, start, project, variables, wish="Switch the lamp on."):
    """Runs an agent whose model reasons and calls the lamp. `start` comes before its flags."""
    project.mkdir(parents=True, exist_ok=True)
    state = project.parent / f"{agent}.state"
    program, *arguments = lamp = [sys.executable, str(HERE / "lamp.py"), str(state)]
    calls = [{"name": "mcp__lamp__switch", "arguments": {"state": "on"}}]
    if agent == "codex":
        settings = {"command": program, "args": arguments, "default_tools_approval_mode": "approve"}
        flags = ["exec", "--skip-git-repo-check"]
        flags = [*(f"-cmcp_servers.lamp.{k}={json.dumps(v)}" for k, v in settings.items()), *flags]
    elif agent == "claude":
        servers = json.dumps({"mcpServers": {"lamp": {"command": program, "args": arguments}}})
        flags = ["--mcp-config", servers, "--allowedTools", "mcp__lamp__switch", "-p"]
        search = {"query": "select:mcp__lamp__switch", "max_results": 1}
        calls.insert(0, {"name": "ToolSearch", "arguments": search})
    else:
        servers = {"mcp": {"lamp": {"type": "local", "command": lamp}}}
        (project / "opencode.json").write_text(json.dumps(servers))
        flags, calls[0]["name"] = ["run"], "lamp_switch"
    # The second call shows whether the reasoning before the first one stays in the prompt.
    answers = [f"<think>Now this.</think><tool_call>{json.dumps(it)}</tool_call>" for it in calls]
    answers = "\n---\n".join([*answers, answers[-1], "The lamp is on."])
    ran = subprocess.run(
        [*start, *flags],
        cwd=project,
        env=os.environ | {"HOME": str(project.parent), "PWD": str(project)} | variables,
        input=f"{wish}\n<answers>\n{answers}\n</answers>",
        capture_output=True,
        text=True,
        timeout=180,
        check=False,
    )
    assert state.exists() and state.read_text() == "on", ran.stdout + ran.stderr
    assert "The lamp is on." in ran.stdout, ran.stdout + ran.stderr
    state.unlink()


def read_by(api, path, body):
    """The tokens of a request's prompt at the model `agent`, and how many of them were cached."""
    body = json.loads(body) | {"model": "agent", "stream": False, "stream_options": None}
    request = urllib.request.Request(f"http://{api}{path}", json.dumps(body).encode())
    with urllib.request.urlopen(request, timeout=300) as response:
        usage = json.load(response)["usage"]
    if (cached := usage.get("cache_read_input_tokens")) is not None:
        return usage["input_tokens"] + cached, cached
    name = "prompt_tokens" if "prompt_tokens" in usage else "input_tokens"
    return usage[name], usage[f"{name}_details"]["cached_tokens"]


def call_through_a_proxy(node, api, folder, variables):
    for agent in ["codex", "claude", "opencode"]:
        with listener() as (proxy, requests):
            names = ["http_proxy", "https_proxy", "all_proxy"]
            proxies = dict.fromkeys(names + [it.upper() for it in names], f"http://{proxy}")
            start = [*node, "launch", agent, "--model", "scripted", "--"]
            switch_lamp(agent, start, folder / "proxy" / agent, variables | proxies)
        leaked = [path for path, body in requests if api in path or b"<answers>" in body]
        assert not leaked, leaked
        print(f"ok  {agent}: calls an MCP tool, and the proxy gets nothing for the node")


def continue_their_prompts(node, api, folder, variables, manual):
    """Records each agent's requests, and has a model with Qwen 3.5's template read them in turn."""
    for agent in ["codex", "claude", "opencode"]:
        with listener(api) as (recorder, requests):
            printed = [*node, "launch", agent, "--model", "scripted", "--print", "--json"]
            setup = json.loads(subprocess.check_output(printed, text=True).replace(api, recorder))
            start, own = setup["command"], setup["env"]
            if agent == "claude":
                start = ["claude", "--model", "scripted"]
                own = {name: value.replace(api, recorder) for name, value in manual.items()}
            project = folder / "recorded" / agent
            runs = []
            for wish in ["Switch the lamp on.", "It is dark. Help me."]:
                switch_lamp(agent, start, project, variables | own, wish)
                runs.append([it for it in requests if re.search(rb'"tools": ?\[\{', it[1])])
                requests.clear()
        counts = [read_by(api, *request) for request in runs[0]]
        assert len(counts) >= 3, counts
        for (before, _), (_, cached) in itertools.pairwise(counts):
            assert cached >= before - SLACK, f"{agent}: {counts}"
        # Another task begins with the same instructions and tools.
        tokens, cached = read_by(api, *runs[1][0])
        assert cached > tokens * 0.75, f"{agent}: {cached} of {tokens}"
        print(f"ok  {agent}: each prompt continues the one before: {counts}, {(tokens, cached)}")
