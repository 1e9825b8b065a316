"""Makes a site of pages that are written to be read in the repository."""

import posixpath
import re
from pathlib import Path

from mkdocs.config.defaults import MkDocsConfig
from mkdocs.structure.files import File, Files
from mkdocs.structure.pages import Page

# Pages of the manual that by convention lie at the top of the repository.
TOP_PAGES = ("CHANGELOG.md", "CONTRIBUTING.md", "SECURITY.md")


def on_config(config: MkDocsConfig) -> None:
    """Takes the navigation from the index: each heading is a group, and each item that begins with a link is a page."""
    index = Path(config.docs_dir, "README.md").read_text(encoding="utf-8")
    config.nav = [{"Contents": "README.md"}]
    for section in index.split("\n## ")[1:]:
        group, _, items = section.partition("\n")
        pages = re.findall(r"^- \[(.+?)\]\((?:\.\./)?(.+?)\)", items, re.MULTILINE)
        config.nav.append({group: [{title: page} for title, page in pages]})


def on_files(files: Files, config: MkDocsConfig) -> None:
    """Adds the top pages beside the others."""
    for name in TOP_PAGES:
        text = Path(config.docs_dir).parent.joinpath(name).read_text(encoding="utf-8")
        text = re.sub(r"\]\((?!#|\w+:)", "](../", text).replace("](../docs/", "](")
        files.append(File.generated(config, name, content=text))


def on_page_markdown(markdown: str, page: Page, config: MkDocsConfig, **_: object) -> str:
    """Points links that leave docs/ at the top pages, or else at the repository. Keeps forwarding pages out of the search."""
    if page.parent is None and not page.is_homepage:
        page.meta["search"] = {"exclude": True}
    folder = posixpath.dirname(page.file.src_uri)

    def relink(link: re.Match[str]) -> str:
        path = posixpath.normpath(posixpath.join("docs", folder, link[1]))
        if path.startswith("docs/"):
            return link[0]
        if path.startswith(TOP_PAGES):
            return f"]({link[1].removeprefix('../')})"
        return f"]({config.repo_url}/blob/main/{path})"

    return re.sub(r"\]\((\.\./[^)]*)\)", relink, markdown)
