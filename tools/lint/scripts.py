"""Lints the JavaScript, Python and shell files, and checks the types of those that are no tests.

    scripts.py LINTERS      # the folder in which check.sh has installed them

The files in exempt.txt are older than these checks, and are left alone.
"""

import json
import re
import shutil
import subprocess
import sys
from pathlib import Path

HERE = Path(__file__).resolve().parent
SUFFIXES = {".js": "js", ".mjs": "js", ".cjs": "js", ".py": "python", ".sh": "shell"}
# Unchanged copies of other projects' files, which tools/npm/vendor.sh checks.
VENDOR = "runtime/drivers/page/vendor/"
TESTS = re.compile(r"^tools/(browser|clients|nostr)/|(^|/)(tests/|test_[^/]*$)|\.test\.[cm]?js$")


def language(file: Path) -> str | None:
    if file.suffix:
        return SUFFIXES.get(file.suffix)
    with file.open("rb") as opened:
        program = re.match(rb"#!.*\b(sh|bash|python3?|node)\b", opened.readline(200))
    names = {b"sh": "shell", b"bash": "shell", b"node": "js"}
    return names.get(program[1], "python") if program else None


def new_scripts(root: Path) -> dict[str, list[str]]:
    """The files of each language that are not exempt, committed or not."""
    listing = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
    names = subprocess.check_output(listing, cwd=root, text=True).split("\0")
    exempt = set((HERE / "exempt.txt").read_text().splitlines())
    found: dict[str, list[str]] = {"js": [], "python": [], "shell": []}
    for name in sorted(set(names) - exempt):
        is_ours = not name.startswith(VENDOR)
        if is_ours and (root / name).is_file() and (kind := language(root / name)):
            found[kind].append(name)
    return found


def run(root: Path, command: list[str | Path], files: list[str]) -> str:
    """What a checker says against these files; nothing if they pass."""
    if not files:
        return ""
    done = subprocess.run([*command, *files], cwd=root, capture_output=True, text=True, check=False)
    return f"{done.stdout}{done.stderr}{command[0]} failed\n" if done.returncode else ""


def check_js_types(root: Path, linters: Path, files: list[str]) -> str:
    """tsc also checks what these files import, so its findings in exempt files are dropped."""
    if not files:
        return ""
    options = dict.fromkeys(["allowJs", "checkJs", "noEmit", "strict", "skipLibCheck"], True)
    resolution = {
        "target": "esnext",
        "module": "preserve",
        "types": ["node"],
        "paths": {"*": ["./node_modules/*"]},
    }
    project = {"compilerOptions": options | resolution, "files": [str(root / it) for it in files]}
    (linters / "tsconfig.json").write_text(json.dumps(project))
    tsc: list[str | Path] = [linters / "node_modules/.bin/tsc", "--pretty", "false", "--project"]
    *findings, failed = re.split(r"\n(?=\S)", run(root, tsc, [str(linters / "tsconfig.json")]))
    exempt = tuple(f"{name}(" for name in (HERE / "exempt.txt").read_text().splitlines())
    own = [finding for finding in findings if not finding.startswith(exempt)]
    return "\n".join([*own, failed]) if own or not findings else ""


def check(root: Path, linters: Path) -> str:
    """All findings in a checkout; nothing if it passes."""
    files = new_scripts(root)
    source = {kind: [it for it in names if not TESTS.search(it)] for kind, names in files.items()}
    ruff, mypy = linters / "python/bin/ruff", linters / "python/bin/mypy"
    of_ruff: list[str | Path] = ["--no-cache", "--config", HERE / "ruff.toml"]
    strict: list[str | Path] = ["--strict", "--follow-imports=silent", "--ignore-missing-imports"]
    # The configuration imports packages, so it has to lie beside them.
    config = shutil.copy(HERE / "eslint.config.mjs", linters)
    eslint = linters / "node_modules/.bin/eslint"
    findings = [
        run(root, ["shellcheck", "--external-sources"], files["shell"]),
        run(root, [ruff, "check", *of_ruff], files["python"]),
        run(root, [ruff, "format", "--diff", *of_ruff], files["python"]),
        # One at a time: scripts in different folders may have the same name.
        *(
            run(root, [mypy, *strict, "--cache-dir", linters / "mypy"], [file])
            for file in source["python"]
        ),
        run(root, [eslint, "--max-warnings=0", "--config", config], files["js"]),
        check_js_types(root, linters, source["js"]),
    ]
    return "".join(findings)


if __name__ == "__main__":
    if said := check(HERE.parent.parent, Path(sys.argv[1]).resolve()):
        sys.exit(said)
    print(f"scripts: {sum(map(len, new_scripts(HERE.parent.parent).values()))} files pass")
