"""Measures how soon the swarm finds planted bugs: mutants.py FOLDER PATCH.

The patch guards each bug with `messages::mutant(N)`. This builds a patched copy of the tree in
FOLDER, once, and then runs the same seeds with each bug switched on by `MUTANT=N`.
"""

import argparse
import os
import re
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).resolve().parents[2]
SWITCH = """
/// Whether this planted bug is switched on.
#[must_use]
pub fn mutant(number: u32) -> bool {
    static CHOSEN: std::sync::LazyLock<Option<u32>> =
        std::sync::LazyLock::new(|| std::env::var("MUTANT").ok()?.parse().ok());
    *CHOSEN == Some(number)
}
"""
# More than any search runs.
SEEDS = 1_000_000


class Search(NamedTuple):
    seconds: float
    # The seed that failed, and its first failure.
    seed: int | None
    failure: str
    # How many seeds have run.
    ran: int = 0


def files(folder: Path) -> set[Path]:
    return {path.relative_to(folder) for path in folder.rglob("*") if path.is_file()}


def copy_patched(patch: Path, tree: Path) -> None:
    """Writes only the files that differ, so that cargo compiles only those again."""
    listing = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
    names = subprocess.check_output(listing, cwd=ROOT, text=True).split("\0")
    with tempfile.TemporaryDirectory() as folder:
        fresh = Path(folder)
        for name in filter(lambda name: (ROOT / name).is_file(), names):
            (fresh / name).parent.mkdir(parents=True, exist_ok=True)
            (fresh / name).write_bytes((ROOT / name).read_bytes())
        apply = ["patch", "--strip=1", "--quiet", "--batch", "--no-backup-if-mismatch"]
        subprocess.run([*apply, "--input", patch.resolve()], cwd=fresh, check=True)
        with (fresh / "messages/src/lib.rs").open("a") as library:
            library.write(SWITCH)
        wanted = files(fresh)
        for stale in files(tree) - wanted:
            (tree / stale).unlink()
        for path in wanted:
            content, copy = (fresh / path).read_bytes(), tree / path
            if not copy.is_file() or copy.read_bytes() != content:
                copy.parent.mkdir(parents=True, exist_ok=True)
                copy.write_bytes(content)


def swarm(program: Path, mutant: int, seeds: range, minutes: float) -> Search:
    """Runs seeds on one thread until one fails. No bug has the number 0."""
    command = [str(program), "swarm", "--seeds", f"{seeds.start}..{seeds.stop}", "--jobs", "1"]
    command += ["--minutes", str(minutes), "--fail-fast"]
    variables = {**os.environ, "MUTANT": str(mutant)}
    with tempfile.TemporaryFile("w+") as log:
        with subprocess.Popen(command, env=variables, stdout=log, stderr=log) as child:
            _, status, usage = os.wait4(child.pid, 0)
        log.seek(0)
        output = log.read()
    seconds = usage.ru_utime + usage.ru_stime
    if failed := re.search(r"^seed (\d+) FAILED: (.*)", output, re.MULTILINE):
        return Search(seconds, int(failed[1]), failed[2])
    if status != 0:
        raise RuntimeError(f"the swarm failed without naming a seed:\n{output}")
    ran = re.search(r"^(\d+) seeds in ", output, re.MULTILINE)
    return Search(seconds, None, "", int(ran[1]) if ran else 0)


def search(program: Path, mutant: int, first: int, minutes: float) -> Search:
    """A seed that also fails without the bug does not count."""
    seconds, seeds = 0.0, range(first, first + SEEDS)
    while seconds < minutes * 60:
        found = swarm(program, mutant, seeds, minutes - seconds / 60)
        seconds += found.seconds
        if found.seed is None:
            if found.ran == 0:
                break
            # The swarm's limit is wall time, of which a busy machine gives it only a part.
            seeds = seeds[found.ran :]
            continue
        if swarm(program, 0, range(found.seed, found.seed + 1), minutes).seed is None:
            return found._replace(seconds=seconds)
        print(f"seed {found.seed} fails without a planted bug too", flush=True)
        seeds = range(found.seed + 1, seeds.stop)
    return Search(seconds, None, "")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", type=Path)
    parser.add_argument("patch", type=Path)
    parser.add_argument("--minutes", type=float, default=3, help="for each bug")
    parser.add_argument("--first", type=int, default=1_000_000, help="the first seed")
    parser.add_argument("--only", type=int, nargs="*", help="the numbers of some bugs")
    args = parser.parse_args()
    numbers = re.findall(r"\bmutant\((\d+)\)", args.patch.read_text())
    mutants = args.only or sorted({int(number) for number in numbers})
    if not mutants:
        sys.exit(f"{args.patch} has no line with `messages::mutant(N)`")
    tree, target = args.folder.resolve() / "tree", args.folder.resolve() / "target"
    copy_patched(args.patch, tree)
    build = ["cargo", "build", "--profile", "sim", "--package", "mesh-sim"]
    subprocess.run([*build, "--target-dir", target], cwd=tree, check=True)

    def report(mutant: int) -> bool:
        found = search(target / "sim/mesh-sim", mutant, args.first, args.minutes)
        verdict = "not found" if found.seed is None else f"seed {found.seed}: {found.failure}"
        print(f"{mutant:3} {found.seconds:6.1f} s  {verdict}", flush=True)
        return found.seed is not None

    with ThreadPoolExecutor(os.cpu_count()) as pool:
        print(f"found {sum(pool.map(report, mutants))} of {len(mutants)}")


if __name__ == "__main__":
    main()
