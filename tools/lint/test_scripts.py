"""Each checker finds a planted fault in a new file, and none looks at an exempt one."""

import os
import subprocess
import tempfile
import unittest
from pathlib import Path

import scripts

UNTYPED_JS = "export const twice = (number) => 2 * number;\n"
UNTYPED_PYTHON = "def twice(number):\n    return 2 * number\n"


def findings(files):
    with tempfile.TemporaryDirectory() as folder:
        root = Path(folder).resolve()
        subprocess.run(["git", "init", "--quiet", root], check=True)
        for name, text in files.items():
            (root / name).parent.mkdir(parents=True, exist_ok=True)
            (root / name).write_text(text)
        return scripts.check(root, Path(os.environ["LINTERS"]).resolve())


class Linters(unittest.TestCase):
    def test_faults_in_new_files_are_found(self):
        said = findings(
            {
                "bin/run": "#!/bin/sh\nrm $1\n",
                "tests/unused.py": "import os\n",
                "untyped.py": UNTYPED_PYTHON,
                "tools/browser/story.mjs": "undefinedName();\n",
                "untyped.js": UNTYPED_JS,
            }
        )
        for code in ["SC2086", "F401", "no-untyped-def", "no-undef", "TS7006"]:
            self.assertIn(code, said)

    def test_tests_need_no_types_and_exempt_files_are_left_alone(self):
        pages = "runtime/drivers/page/src/pages"
        files = {
            "tools/demo/demo.sh": "rm $1\n",
            f"{pages}/dom.js": UNTYPED_JS,
            f"{pages}/new.js": 'import { twice } from "./dom.js";\n\ntwice(1);\n',
            "tools/browser/story.mjs": UNTYPED_JS,
            "tools/a/test_a.py": UNTYPED_PYTHON,
        }
        self.assertEqual(findings(files), "")


if __name__ == "__main__":
    unittest.main()
