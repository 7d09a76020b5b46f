"""Builds small sites with the real configuration. `make site` runs these tests."""

import logging
import shutil
import tempfile
import unittest
from pathlib import Path

from mkdocs.commands.build import build
from mkdocs.config import load_config
from mkdocs.exceptions import Abort

ROOT = Path(__file__).resolve().parents[2]


def site(page, others=None):
    """Builds a manual with docs/page.md, and returns the HTML of that page."""
    with tempfile.TemporaryDirectory() as directory:
        root = Path(directory)
        shutil.copy(ROOT / "mkdocs.yml", root)
        shutil.copytree(ROOT / "deploy/site", root / "deploy/site")
        (root / "docs").mkdir()
        files = {name: "# Title\n" for name in ("README.md", "CHANGELOG.md", "CONTRIBUTING.md", "SECURITY.md")}
        index = "".join(f"- [{name}](../{name})\n" for name in files if name != "README.md")
        files |= {"docs/README.md": "# Index\n\n## Group\n\n- [Label](page.md)\n" + index, "docs/page.md": page, "main.go": ""}
        for name, text in (files | (others or {})).items():
            (root / name).write_text(text, encoding="utf-8")
        build(load_config(str(root / "mkdocs.yml"), strict=True))
        return (root / "bin/site/docs/page.html").read_text(encoding="utf-8")


class SiteTest(unittest.TestCase):
    def setUp(self):
        logging.getLogger("mkdocs").addHandler(logging.NullHandler())

    def test_renders_like_github(self):
        html = site(
            "# Page\n\n## The `--at` flag\n\nSteps:\n1. One\n   ```\n   a &lt; b\n   ```\n2. Two\n\n| A |\n|---|\n| `a\\|b` |\n\n"
            "[a](#the---at-flag) [b](../CHANGELOG.md#title) [c](../main.go#L1) [d](../deploy)\n"
        )
        for part in (
            'id="the---at-flag"',
            "a &amp;lt; b\n</code></pre></div>\n</li>\n<li>Two</li>",
            "<td><code>a|b</code></td>",
            'href="../CHANGELOG.html#title"',
            'href="https://github.com/conclave-kv/conclave/blob/main/main.go#L1"',
            'href="https://github.com/conclave-kv/conclave/tree/main/deploy"',
            "Label",
        ):
            self.assertIn(part, html)
        self.assertNotRegex(html, r'<(link|script|img)\b[^>]*="(https?:)?//')

    def test_wraps_commands_between_words(self):
        html = site("`get --prefix <a>`\n\n```sh\nconclave --data-dir d\n```\n")
        self.assertIn('<code>get <span class="word">--prefix</span> &lt;a&gt;</code>', html)
        self.assertRegex(html, 'class="highlight commands">.*<span class="word">--data-dir</span>')

    def test_rejects_mistakes(self):
        for page in "[a](gone.md)", "[a](#gone)", "[a](../CHANGELOG.md#gone)", "[a](../gone.go)", "![a](gone.png)", "a <NAME>":
            with self.subTest(page), self.assertRaises(Abort):
                site(page)
        with self.subTest("a page that the index lacks"), self.assertRaises(Abort):
            site("", {"docs/new.md": ""})


if __name__ == "__main__":
    unittest.main()
