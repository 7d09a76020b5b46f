"""MkDocs hooks that build the site from the pages as they are written for GitHub.

The site has the layout of the repository: README.md is the home page, and the manual is in docs/.
So links between pages need no change. Links to other files lead to the repository.
"""

import posixpath
import re
from html import escape
from pathlib import Path
from urllib.parse import urlsplit
from xml.etree import ElementTree

from markdown import Extension
from markdown.blockparser import BlockParser
from markdown.util import Registry
from markdown_it import MarkdownIt
from mkdocs.exceptions import PluginError
from mkdocs.structure.files import File
from pygments import highlight
from pygments.formatters import HtmlFormatter
from pygments.lexers import get_lexer_by_name

REPOSITORY = "https://github.com/conclave-kv/conclave"

# These pages mention every feature, but do not explain how to use it.
RANKED_LAST = {
    "CHANGELOG.md",
    "CONTRIBUTING.md",
    "docs/ARCHITECTURE.md",
    "docs/README.md",
    "docs/contributing/tests.md",
    "docs/contributing/tour.md",
}

# Search ranks titles far above text, so these pages name what readers look for there.
KEYWORDS = {"docs/install.md": ["download"], "docs/production.md": ["SRV"]}

# Longer words in code may break, because they would not fit on a phone.
LONGEST_UNBROKEN = 34


def on_config(config):
    config.nav = navigation(Path(config.docs_dir, "README.md").read_text(encoding="utf-8"))
    config.mdx_configs["toc"]["slugify"] = anchor
    config.markdown_extensions.append(GitHubMarkdown())
    return config


def on_files(files, config):
    root = Path(config.docs_dir).parent
    names = [page.name for page in sorted(root.glob("*.md"))]
    for file in [file for file in files if file.src_dir == config.docs_dir]:
        files.remove(file)
        names.append("docs/" + file.src_uri)
    for name in names:
        files.append(File(name, str(root), config.site_dir, config.use_directory_urls))
    return files


def on_page_markdown(markdown, page, config, files):
    parser = config.markdown_extensions[-1]
    parser.page, parser.files = page.file, files
    if page.file.src_uri in RANKED_LAST:
        page.meta["search"] = {"boost": 0.05}
    if page.file.src_uri in KEYWORDS:
        page.meta["tags"] = KEYWORDS[page.file.src_uri]
    return markdown


def navigation(index):
    """Returns a section for each heading of docs/README.md, with the first link of each list item."""
    sections = [{"Overview": "README.md"}, {"All pages": "docs/README.md"}]
    for section in index.split("\n## ")[1:]:
        links = re.findall(r"^- \[(.+?)\]\((.+?)\)", section, re.MULTILINE)
        pages = [{title: posixpath.normpath("docs/" + path)} for title, path in links]
        sections.append({section.partition("\n")[0]: pages})
    return sections


def anchor(heading, separator):
    """Returns the anchor that GitHub gives a heading."""
    return re.sub(r"[^\w -]", "", heading.lower()).replace(" ", separator)


def keep_words(html):
    """Marks each word with a hyphen in the HTML of code, because browsers would break a flag after its "--"."""

    def mark(match):
        word = match[0]
        unbroken = not word.startswith("<") and "-" in word and len(word) <= LONGEST_UNBROKEN
        return f'<span class="word">{word}</span>' if unbroken else word

    return re.sub(r"<[^>]*>|[^<\s]+", mark, html)


def render_fence(renderer, tokens, index, options, env):
    code, language = tokens[index].content, tokens[index].info.strip()
    html = highlight(code, get_lexer_by_name(language), HtmlFormatter(nowrap=True)) if language else escape(code, quote=False)
    if language in ("sh", "console"):
        return f'<div class="highlight commands"><pre><code>{keep_words(html)}</code></pre></div>\n'
    return f'<div class="highlight"><pre><code>{html}</code></pre></div>\n'


def render_code(renderer, tokens, index, options, env):
    return f"<code>{keep_words(escape(tokens[index].content, quote=False))}</code>"


class GitHubMarkdown(Extension):
    """Replaces the parser of MkDocs with one for CommonMark and GitHub's tables.

    Python-Markdown has other rules for lists: it would break each numbered step that contains a command.
    MkDocs still gets the parsed page, to build the table of contents and to check the links.
    """

    page = files = None  # of the page that is rendered next

    def extendMarkdown(self, md):
        md.preprocessors = Registry()
        md.parser = BlockParser(md)
        md.parser.parseDocument = self.parse
        md.treeprocessors.deregister("inline")
        md.treeprocessors.deregister("prettify")

    def parse(self, lines):
        commonmark = MarkdownIt("commonmark").enable(["table", "strikethrough"])
        commonmark.add_render_rule("fence", render_fence)
        commonmark.add_render_rule("code_inline", render_code)
        # Python-Markdown's serializer does not escape an ampersand that looks like an entity.
        html = commonmark.render("\n".join(lines)).replace("&amp;", "&amp;amp;")
        try:
            root = ElementTree.fromstring(f"<div>{html}</div>")
        except ElementTree.ParseError as error:
            raise PluginError(f"{self.page.src_uri} has invalid HTML ({error}); put text such as <NAME> in backticks") from error
        for link in root.iter("a"):
            link.set("href", self.target(link.get("href", "")))
        return ElementTree.ElementTree(root)

    def target(self, href):
        """Returns the repository's URL for a link to a source file, and any other link unchanged."""
        url = urlsplit(href)
        name = posixpath.normpath(posixpath.join(posixpath.dirname(self.page.src_uri), url.path))
        relative = url.path and not url.scheme and not url.path.startswith("/")
        path = Path(self.page.src_dir, name)
        if not relative or self.files.get_file_from_path(name) or not path.exists():
            return href  # MkDocs checks it
        kind = "tree" if path.is_dir() else "blob"
        return url._replace(path=f"{REPOSITORY}/{kind}/main/{name}").geturl()
