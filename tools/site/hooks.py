"""MkDocs hooks that build the site from Markdown written for a repository browser.

Links are relative to the file's location in the repository and use GitHub's heading anchors. A link
to source code that is not part of the site becomes plain text, unless SOURCE_URL is set to the
address of a repository browser. Problems are logged as warnings, which fail a strict build.
"""

import html
import json
import logging
import os
import re
from pathlib import Path

from mkdocs.exceptions import PluginError
from mkdocs.structure.files import File

log = logging.getLogger("mkdocs.hooks")
ROOT = Path(__file__).resolve().parents[2]

# Files that live outside docs/, and their paths on the site.
INCLUDED = {
    "ARCHITECTURE.md": "internals/architecture.md",
    "CHANGELOG.md": "reference/changelog.md",
    "SECURITY.md": "reference/security.md",
    "client/python/README.md": "clients/python.md",
    "client/typescript/README.md": "clients/typescript.md",
    "packaging/helm/lockstep/README.md": "reference/helm-chart.md",
}
DOWNLOADS = ["client/fence/*.sql", "packaging/grafana/*", "packaging/haproxy/*", "packaging/prometheus/*"]
# `make docs` generates these pages from the commands' help. Their links are relative to docs/reference.
CLI_PAGES = ROOT / os.environ.get("LOCKSTEP_CLI_PAGES", "bin/cli-pages")

CODE_OR_LINK = re.compile(r"(?ms)^ *```.*?^ *```|`[^`\n]+`|\[((?:`[^`\n]+`|[^\[\]`])*)\]\(([^)#:\s]+)(#[^)]*)?\)")


def on_config(config):
    config["mdx_configs"]["toc"]["slugify"] = lambda title, _: re.sub(r"[^\w -]", "", title.lower()).replace(" ", "-")


def on_files(files, config):
    downloads = [path.relative_to(ROOT) for pattern in DOWNLOADS for path in ROOT.glob(pattern)]
    generated = [(path, f"reference/{path.name}") for path in CLI_PAGES.glob("*.md")]
    if not generated:
        raise PluginError(f"{CLI_PAGES} has no CLI reference: run `make docs` first")
    for source, target in [*INCLUDED.items(), *generated, *((path, f"files/{path}") for path in downloads)]:
        file = File(target, config["docs_dir"], config["site_dir"], config["use_directory_urls"])
        file.abs_src_path = str(ROOT / source)
        files.append(file)


def on_nav(nav, config, files):
    for file in files.documentation_pages():
        if file.page not in nav.pages:
            log.warning("%s is missing from the navigation in mkdocs.yml", file.src_path)


def link_commands(markdown):
    """Links each command in the CLI index to its section in a generated page."""
    for path in CLI_PAGES.glob("*.md"):
        for name in re.findall(r"(?m)^## lockstep (\S+)$", path.read_text()):
            markdown = markdown.replace(f"- `{name}`:", f"- [`{name}`]({path.name}#lockstep-{name}):")
    return markdown


def on_page_markdown(markdown, page, config, files):
    on_site = {Path(file.abs_src_path).resolve(): file.src_path for file in files}
    directory = Path(page.file.abs_src_path).parent
    if directory == CLI_PAGES:
        directory = ROOT / "docs/reference"

    def rewrite(match):
        text, link, anchor = match.groups("")
        if not link:
            return match[0]
        target = (directory / link).resolve()
        if target in on_site:
            return f"[{text}]({os.path.relpath(on_site[target], Path(page.file.src_path).parent)}{anchor})"
        if not target.exists():
            log.warning("%s: broken link to %s", page.file.src_path, link)
            return text
        source = target.relative_to(ROOT)
        if base := os.environ.get("SOURCE_URL"):
            return f"[{text}]({base.rstrip('/')}/{source}{anchor})"
        return f'<abbr title="In the source tree: {source}">{text}</abbr>'

    markdown = CODE_OR_LINK.sub(rewrite, markdown)
    return link_commands(markdown) if page.file.src_path == "reference/cli.md" else markdown


def on_env(env, config, files):
    """Checks links to headings, which MkDocs ignores before version 1.6."""
    pages = {file.dest_path: file.page.content for file in files.documentation_pages()}
    for path, content in pages.items():
        for link, anchor in re.findall(r'href="([^"#:]*)#([^"]+)"', content):
            target = os.path.normpath(Path(path).parent / link) if link else path
            if f'id="{html.unescape(anchor)}"' not in pages.get(target, ""):
                log.warning("%s: broken link to %s#%s", path, target, anchor)


def on_post_build(config):
    """Indexes internals as whole pages, so that their headings don't outrank user pages in search."""
    path = Path(config["site_dir"], "search/search_index.json")
    index = json.loads(path.read_bytes())
    index["docs"] = [doc for doc in index["docs"] if not re.match(r"internals/.*#", doc["location"])]
    path.write_text(json.dumps(index))
