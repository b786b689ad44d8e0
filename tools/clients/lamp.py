"""An MCP server on standard input and output, with one tool that writes its argument to a file."""

import json
import sys
from pathlib import Path

SWITCH = {
    "name": "switch",
    "description": "Turns the lamp on or off.",
    "inputSchema": {
        "type": "object",
        "properties": {"state": {"type": "string"}},
        "required": ["state"],
    },
}


def main() -> None:
    """Answers requests until the agent closes the pipe."""
    for line in sys.stdin:
        request = json.loads(line)
        if "id" not in request:
            continue
        reply: dict[str, object] = {"jsonrpc": "2.0", "id": request["id"]}
        match request["method"]:
            case "initialize":
                reply["result"] = {
                    "protocolVersion": request["params"]["protocolVersion"],
                    "capabilities": {"tools": {}},
                    "serverInfo": {"name": "lamp", "version": "1"},
                }
            case "tools/list":
                reply["result"] = {"tools": [SWITCH]}
            case "tools/call":
                state = request["params"]["arguments"]["state"]
                Path(sys.argv[1]).write_text(state)
                reply["result"] = {"content": [{"type": "text", "text": f"The lamp is {state}."}]}
            case _:
                reply["error"] = {"code": -32601, "message": "Method not found"}
        print(json.dumps(reply), flush=True)


if __name__ == "__main__":
    main()
