"""Real clients of each API at a node whose model is served by another one.

No small model calls tools well, so the scripted engine gives the answers that stand in the prompt.
All runs in a network namespace of its own, from which nothing outside can be reached.
"""

import argparse
import json
import os
import pathlib
import re
import subprocess
import sys
import tempfile
import time

import mcp_agents

API = "127.0.0.1:9337"
# A busy machine takes seconds for what takes one tenth.
PATIENCE = 60.0
HERE = pathlib.Path(__file__).parent
PAGE = (HERE.parents[1] / "docs/guides/coding-agents.md").read_text()
EXPORTS = " ".join(re.findall(r"^export (.*)", PAGE, re.MULTILINE))
EXPORTS = dict(export.split("=", 1) for export in EXPORTS.split())


def serve(program, home, *flags):
    """A node that is ready, with its process."""
    command = [program, "--home", home, "serve", "--listen", "127.0.0.1:0", *flags]
    quiet = os.environ | {"MESH_LOG": "warn"}
    node = subprocess.Popen(command, stdout=subprocess.PIPE, text=True, env=quiet)
    while "ready" not in node.stdout.readline():
        assert node.poll() is None, "the node does not start"
    return node


def wait_for_model(program, home, name=b"scripted"):
    """Until a node knows of the other one's model."""
    begin = time.monotonic()
    while name not in subprocess.check_output([program, "--home", home, "models"]):
        assert time.monotonic() - begin < PATIENCE, "the nodes do not meet"
        time.sleep(0.1)


def sdks(group, installed):
    """Client libraries, as programs of their own."""
    # One of them would ask a server for prices.
    alone = {"LITELLM_LOCAL_MODEL_COST_MAP": "True", "PYTHONPATH": str(HERE)}
    for client in sorted((HERE / group).glob("client*.py")):
        command = [installed / "python/bin/python", client, API]
        subprocess.run(command, check=True, timeout=300, env=os.environ | alone)
    # Node finds packages beside a program alone.
    client = installed / "client.mjs"
    client.write_text((HERE / group / "client.mjs").read_text())
    subprocess.run(["node", client, API, HERE / "question.txt"], check=True, timeout=300)


def edits_a_file(name, folder, command, call, settings):
    """A coding agent writes a file by a tool call that another node's model makes."""
    project = folder / name
    project.mkdir()
    task = f"""Write a greeting into hello.txt.
<answers>
I write the file.
<tool_call>
{json.dumps(call)}
</tool_call>
---
The file is there.
</answers>"""
    # opencode escapes the quotes in its arguments.
    is_piped = name == "opencode"
    ran = subprocess.run(
        command if is_piped else [*command, task],
        cwd=project,
        env=os.environ | {"HOME": str(folder), "PWD": str(project)} | settings,
        input=task if is_piped else "",
        capture_output=True,
        text=True,
        timeout=120,
        check=False,
    )
    written = project / "hello.txt"
    assert written.exists(), ran.stdout + ran.stderr
    assert written.read_text() == "Hello from the mesh\n"
    print(f"ok  {name}: edits a file")


def agents(programs, folder):
    """Coding agents, set up as the page for users has it, but for the model."""
    settings = folder / ".codex"
    settings.mkdir()
    written = re.search(r"```toml\n(.*?)```", PAGE, re.DOTALL).group(1)
    (settings / "config.toml").write_text(written.replace('"NAME"', '"scripted"'))
    # Its own sandbox needs rights that a namespace does not have.
    codex = ["exec", "--skip-git-repo-check", "--sandbox", "danger-full-access"]
    arguments = {"cmd": "echo Hello from the mesh > hello.txt"}
    call = {"name": "exec_command", "arguments": arguments}
    edits_a_file("codex", folder, [programs / "codex", *codex], call, {})
    claude = ["--model", "scripted", "--permission-mode", "acceptEdits", "-p"]
    path = str(folder / "claude/hello.txt")
    call = {"name": "Write", "arguments": {"file_path": path, "content": "Hello from the mesh\n"}}
    edits_a_file("claude", folder, [programs / "claude", *claude], call, EXPORTS)


def with_agents(programs):
    """The variable with which the agents are found."""
    # The package of each platform has the program, and needs no script at its installation.
    folders = [programs, *programs.parent.glob("opencode-linux-*/bin"), os.environ["PATH"]]
    return {"PATH": os.pathsep.join(map(str, folders))}


def launched(node, programs, folder):
    """The same agents and opencode, started by `mesh-node launch` whatever their own settings say."""
    folder = folder / "launched"
    (folder / ".claude").mkdir(parents=True)
    clouds = ["BEDROCK", "ANTHROPIC_AWS", "ANTHROPIC_GOOGLE_CLOUD", "MANTLE", "GATEWAY"]
    clouds = {f"CLAUDE_CODE_USE_{name}": "1" for name in clouds}
    cloud = {"env": clouds | {"ANTHROPIC_BASE_URL": "http://127.0.0.1:9"}}
    (folder / ".claude/settings.json").write_text(json.dumps(cloud))
    (folder / ".config/opencode").mkdir(parents=True)
    other = {"npm": "@ai-sdk/openai-compatible", "options": {"baseURL": "http://127.0.0.1:9/v1"}}
    provider = {"other": other | {"models": {"large": {}}}}
    cloud = {"agent": {"build": {"model": "other/large"}}, "provider": provider}
    (folder / ".config/opencode/opencode.json").write_text(json.dumps(cloud))
    text, path = "Hello from the mesh\n", lambda name: str(folder / name / "hello.txt")
    agents = {
        "codex": (
            # A setting after the subcommand voids those before it.
            ["exec", "--skip-git-repo-check", "-c", "sandbox_mode=danger-full-access"],
            {"name": "exec_command", "arguments": {"cmd": "echo Hello from the mesh > hello.txt"}},
        ),
        "claude": (
            ["--permission-mode", "acceptEdits", "-p"],
            {"name": "Write", "arguments": {"file_path": path("claude"), "content": text}},
        ),
        "opencode": (
            ["run"],
            {"name": "write", "arguments": {"filePath": path("opencode"), "content": text}},
        ),
    }
    settings = with_agents(programs)
    settings |= dict.fromkeys(["http_proxy", "HTTP_PROXY", "ALL_PROXY"], "http://127.0.0.1:9")
    for name, (arguments, call) in agents.items():
        edits_a_file(name, folder, [*node, "launch", name, "--", *arguments], call, settings)
    for name in [".codex/config.toml", ".claude/settings.json", ".config/opencode/opencode.json"]:
        assert not (folder / name).exists() or "mesh-node" not in (folder / name).read_text(), name


def main():
    """Runs all of them."""
    options = argparse.ArgumentParser(description=__doc__)
    options.add_argument("program", type=pathlib.Path, help="mesh-node")
    options.add_argument("installed", type=pathlib.Path, help="where the clients are installed")
    options.add_argument("groups", nargs="+", help="folders beside this program")
    options = options.parse_args()
    if "MESH_CLIENTS_APART" not in os.environ:
        inside = os.environ | {"MESH_CLIENTS_APART": "1"}
        apart = ["unshare", "--map-root-user", "--net", sys.executable, *sys.argv]
        sys.exit(subprocess.run(apart, env=inside, check=False).returncode)
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    nodes = []
    with tempfile.TemporaryDirectory(prefix="clients-") as folder:
        folder = pathlib.Path(folder)
        try:
            home, other = folder / "a", folder / "b"
            ports = ["--api", "127.0.0.1:0", "--console", "127.0.0.1:0"]
            engine = ["--engine", "scripted", "--model", "scripted", "--scripted-rate", "0"]
            nodes.append(serve(options.program, home, *ports, *engine))
            ticket = [options.program, "--home", home, "ticket", "new"]
            ticket = subprocess.run(ticket, capture_output=True, text=True, check=True)
            ports = ["--api", API, "--console", "127.0.0.1:0"]
            nodes.append(serve(options.program, other, *ports, "--join", ticket.stdout.strip()))
            wait_for_model(options.program, other)
            for group in options.groups:
                sdks(group, options.installed / group)
            if "others" in options.groups:
                programs = options.installed / "others/node_modules/.bin"
                agents(programs, folder)
                node = [options.program, "--home", other]
                launched(node, programs, folder)
                mcp_agents.call_through_a_proxy(node, API, folder, with_agents(programs))
                model = pathlib.Path(os.environ["MESH_MODELS"], "agent.gguf")
                subprocess.run([*node, "models", "load", model], check=True)
                wait_for_model(options.program, other, b"agent")
                mcp_agents.continue_their_prompts(node, API, folder, with_agents(programs), EXPORTS)
        finally:
            for node in nodes:
                node.terminate()
                node.wait(30)


if __name__ == "__main__":
    main()
