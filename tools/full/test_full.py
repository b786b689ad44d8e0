"""Tests `make full` with a small Makefile."""

import os
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

import full

MAKEFILE = """
##@ Development
other: ## Not a check
\techo other >>ran
##@ Checks
red: ## Fails until it is fixed
\techo red >>ran; test -e fixed
green: ## Passes
\techo green >>ran
old: ## Cannot run here [releases]
\techo old >>ran
"""


class Full(unittest.TestCase):
    def test_it_goes_on_after_a_failure_resumes_and_then_starts_again(self):
        with tempfile.TemporaryDirectory() as folder:
            Path(folder, "Makefile").write_text(MAKEFILE)

            def run(*flags):
                Path(folder, "ran").write_text("")
                command = [sys.executable, full.__file__, "state", *flags]
                env = {"PATH": os.environ["PATH"], "RELEASED": "absent"}
                done = subprocess.run(command, cwd=folder, env=env, capture_output=True)
                self.assertRegex(done.stdout, rb"old +skipped +needs the released")
                return done.returncode, Path(folder, "ran").read_text().split()

            self.assertEqual(run(), (1, ["red", "green"]))
            self.assertEqual(run("--only", "green"), (1, ["green"]))
            self.assertEqual(run("--restart"), (1, ["red", "green"]))
            Path(folder, "fixed").touch()
            self.assertEqual(run(), (0, ["red"]))
            self.assertEqual(run("--skip", "red"), (0, ["green"]))

    def test_the_projects_checks_have_known_needs(self):
        found = full.checks((Path(__file__).resolve().parents[2] / "Makefile").read_text())
        self.assertLessEqual({"test", "sim", "windows", "cuda", "long"}, set(found))
        self.assertEqual({need for needs in found.values() for need in needs}, set(full.NEEDS))


if __name__ == "__main__":
    unittest.main()
