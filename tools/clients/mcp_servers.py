"""`mesh-node run` calls the tools of real MCP servers, as child processes and over HTTP.

mcp_servers.py PROGRAM NODE_MODULES
"""

import json
import socket
import subprocess
import sys
import tempfile
import threading
import time
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from urllib.request import Request, urlopen

# This runs in a network namespace of its own, so the ports are free and nothing else is reached.
subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
program, programs = sys.argv[1], Path(sys.argv[2], ".bin")


class Searxng(BaseHTTPRequestHandler):
    """Stands in for the search engine behind the manual's server."""

    def do_GET(self):
        found = {"title": "Parrots", "url": "https://example.org", "content": "They live 80 years."}
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        self.wfile.write(json.dumps({"results": [{**found, "score": 1}]}).encode())

    def log_message(self, *_):
        pass


def result_of(node, address, server, tool, arguments):
    """What the model is told of a call."""
    subprocess.check_output([*node, "permissions", "set", tool, "--mode", "accept-all"])
    call = json.dumps({"name": tool, "arguments": arguments})
    question = f"<answers>\n<tool_call>\n{call}\n</tool_call>\n---\nDone.\n</answers>"
    command = [*node, "run", "scripted", question, "--tools", server]
    done = subprocess.run(command, input="", capture_output=True, text=True, check=False)
    assert (done.stdout, done.stderr) == ("Done.\n", f"{tool}: done\n"), done
    headers = {"Origin": address, "Content-Type": "application/json"}
    link = json.loads(subprocess.check_output([*node, "console", "--open", "--json"]))["link"]
    login = json.dumps({"link": link.split("#")[1]}).encode()
    key = json.load(urlopen(Request(f"{address}/api/login", login, headers)))["key"]
    turn = {"question": question, "settings": {"model": "scripted"}, "tools": {"names": [server]}}
    headers["Authorization"] = f"Bearer {key}"
    *_, last = urlopen(Request(f"{address}/console/chat/turns", json.dumps(turn).encode(), headers))
    return json.loads(last)["answer"]["notes"]["rounds"][0]["calls"][0]["result"]


with tempfile.TemporaryDirectory() as home:
    engine = HTTPServer(("127.0.0.1", 0), Searxng)
    threading.Thread(target=engine.serve_forever, daemon=True).start()
    Path(home, "config.toml").write_text(f"""
        [mcp.search]
        command = "{programs / "mcp-searxng"}"
        env = {{ SEARXNG_URL = "http://127.0.0.1:{engine.server_port}" }}
        [mcp.everything]
        url = "http://127.0.0.1:3001/mcp"
    """)
    node = [program, "--home", home]
    ports = ["--api", "127.0.0.1:0", "--console", "127.0.0.1:3131", "--listen", "127.0.0.1:0"]
    children = [
        subprocess.Popen(it, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True)
        for it in (
            [*node, "serve", *ports, "--engine", "scripted", "--model", "scripted"],
            [programs / "mcp-server-everything", "streamableHttp"],
        )
    ]
    try:
        next(line for line in children[0].stdout if line.startswith("ready"))
        while children[1].poll() is None and socket.socket().connect_ex(("127.0.0.1", 3001)):
            time.sleep(0.1)
        page = "http://127.0.0.1:3131"
        found = result_of(node, page, "search", "searxng_web_search", {"query": "parrots"})
        assert "They live 80 years." in found, found
        assert "hello" in result_of(node, page, "everything", "echo", {"message": "hello"})
    finally:
        for child in children:
            child.kill()
            child.wait()
print("MCP servers: ok")
