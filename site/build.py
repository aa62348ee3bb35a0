#!/usr/bin/env python3
"""Builds the manual as a site in `target/site`, and fails if a link or an anchor is broken. Needs mdBook and lychee.

The navigation comes from `docs/README.md`: a heading is a part, the first link of a list item is a chapter, and its
other links are nested in that chapter. A folder, or its README, brings along its pages that are not listed.
The site has the layout of the repository. Every other file that a page links to becomes a page too.

`site/redirects.txt` keeps the addresses of removed pages working.
"""

import argparse
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
DOCS = ROOT / "docs"
CONTENTS = DOCS / "README.md"
REDIRECTS = ROOT / "site" / "redirects.txt"
IMAGES = {".png", ".svg"}
# Code is matched too, so that nothing in it is taken for a link.
CODE_OR_LINK = re.compile(r"^ *```.*?^ *```|`[^`\n]*`|\]\((?!\w+:)(?P<path>[^)#\s]+)", re.M | re.S)


def page_of(source: Path) -> Path:
    """The path in the book of a file or folder of the repository."""
    path = source.relative_to(ROOT)
    if source.is_dir():
        return path / "index.md"
    return path if path.suffix in {".md", *IMAGES} else path.with_name(f"{path.name}.md")


def title_of(source: Path) -> str:
    if source.suffix == ".md":
        return source.read_text().partition("\n")[0].removeprefix("# ")
    return str(source.relative_to(ROOT))


def markdown_of(source: Path) -> str:
    if source.suffix == ".md":
        return source.read_text()
    if source.is_dir():
        body = "\n".join(f"- [{title_of(page)}]({page.name})" for page in sorted(source.glob("*.md")))
        if not body:
            sys.exit(f"{title_of(source)} has no pages: link to a file in it")
    else:
        body = f"````{source.suffix[1:] or 'text'}\n{source.read_text().rstrip()}\n````"
    return f"# {title_of(source)}\n\n{body}\n"


def copy_with_links(source: Path, book: Path, copied: set[Path]) -> None:
    """Copies a page into the book, with everything that it links to."""
    if source in copied:
        return
    copied.add(source)
    page = page_of(source)
    (book / page).parent.mkdir(parents=True, exist_ok=True)
    if source.suffix in IMAGES:
        shutil.copy(source, book / page)
        return

    def follow(match: re.Match[str]) -> str:
        if not match["path"]:
            return match[0]
        target = (ROOT / page.parent / match["path"]).resolve()
        if not target.exists() or not target.is_relative_to(ROOT):
            sys.exit(f"{page}: the link to {match['path']} is broken")
        copy_with_links(target, book, copied)
        return f"]({os.path.relpath(page_of(target), page.parent)}"

    text = markdown_of(source)
    is_code = source.is_file() and source.suffix != ".md"
    (book / page).write_text(text if is_code else CODE_OR_LINK.sub(follow, text))


def links_in(text: str) -> dict[Path, str]:
    return {(DOCS / path).resolve(): label for label, path in re.findall(r"\[(.*?)\]\(([^)#]+)\)", text)}


def summary(copied: set[Path]) -> str:
    """The table of contents in mdBook's format."""
    contents = CONTENTS.read_text()
    unlisted = {*copied, *DOCS.rglob("*.md")} - {ROOT / "README.md", CONTENTS, *links_in(contents)}
    lines = ["[Introduction](README.md)", "[Contents](docs/README.md)"]

    def add(source: Path, title: str, depth: int) -> None:
        lines.append(f"{'  ' * depth}- [{title}]({page_of(source)})")
        folder = source.parent if source.name == "README.md" else source
        unlisted.discard(source)
        for page in sorted(unlisted.intersection(folder.glob("*.md"))):
            add(page, title_of(page), depth + 1)

    for line in contents.splitlines():
        if line.startswith("## "):
            lines.append(f"\n{line[1:]}\n")
        elif line.startswith("- "):
            for index, (source, label) in enumerate(links_in(line).items()):
                add(source, label[0].upper() + label[1:], min(index, 1))

    lines.append("- [Linked files]()")
    for source in sorted(unlisted):
        if source.suffix == ".md" and source.is_relative_to(DOCS):
            sys.exit(f"{page_of(source)} is missing from docs/README.md")
        if source.suffix not in IMAGES:
            lines.append(f"  - [{title_of(source)}]({page_of(source)})")
    return "\n".join(lines) + "\n"


def read_redirects() -> dict[str, str]:
    """The new address of each old one. Both are relative to `docs`, and can end in an anchor."""
    redirects: dict[str, str] = {}
    for number, line in enumerate(REDIRECTS.read_text().splitlines(), start=1):
        # A `#` inside a word begins an anchor, not a comment.
        words = re.sub(r"(^|\s)#.*", "", line).split()
        if not words:
            continue

        place = f"{REDIRECTS.relative_to(ROOT)}:{number}"
        if len(words) != 2 or not all(re.fullmatch(r"[^#/][^#]*\.md(#.+)?", word) for word in words):
            sys.exit(f"{place}: expected `OLD.md NEW.md`, each relative to docs/ and with an optional #anchor")
        old, new = words
        old_page = old.partition("#")[0]
        new_page = new.partition("#")[0]

        if old in redirects:
            sys.exit(f"{place}: {old} already redirects to {redirects[old]}")
        if (DOCS / old_page).exists():
            sys.exit(f"{place}: docs/{old_page} still exists: delete the page, or this line")
        if not (DOCS / new_page).is_file():
            sys.exit(f"{place}: the target docs/{new_page} is missing")
        if old != old_page and old_page not in redirects:
            sys.exit(f"{place}: a line for {old_page} without an anchor must come first")
        redirects[old] = new
    return redirects


def url_of(address: str) -> str:
    """The path on the site of an address that is relative to `docs`."""
    return os.path.normpath("/docs/" + re.sub(r"\.md(?=#|$)", ".html", address))


def redirect_table(redirects: dict[str, str]) -> str:
    """The redirects in mdBook's format. mdBook passes an anchor on unchanged, unless it has an entry of its own."""
    lines = ["", "[output.html.redirect]"]
    for old, new in redirects.items():
        # A relative target also works from the file system, and below a prefix.
        target = os.path.relpath(url_of(new), os.path.dirname(url_of(old)))
        lines.append(f"{json.dumps(url_of(old))} = {json.dumps(target)}")
    return "\n".join(lines) + "\n"


def check_redirect_anchors(redirects: dict[str, str], site: Path) -> None:
    """Checks the anchors that redirects lead to. They are in a script, where lychee does not look."""
    for old, new in redirects.items():
        page, _, anchor = url_of(new).partition("#")
        if anchor and f'id="{anchor}"' not in (site / page.lstrip("/")).read_text():
            sys.exit(f"{REDIRECTS.relative_to(ROOT)}: {old} redirects to {new}, but that anchor is missing")


def run(tool: str, *arguments: str | Path) -> None:
    if not shutil.which(tool):
        sys.exit(f"{tool} is missing: install it, for example with `cargo install {tool}`")
    if subprocess.run([tool, *arguments]).returncode:
        sys.exit(f"{tool} failed")


def main() -> None:
    argparse.ArgumentParser(description=__doc__).parse_args()
    site = ROOT / os.environ.get("CARGO_TARGET_DIR", "target") / "site"
    redirects = read_redirects()
    with tempfile.TemporaryDirectory(prefix="escapement-site-") as scratch:
        shutil.copytree(ROOT / "site", scratch, dirs_exist_ok=True)
        book = Path(scratch, "src")
        copied: set[Path] = set()
        for page in [ROOT / "README.md", *DOCS.rglob("*.md")]:
            copy_with_links(page, book, copied)
        (book / "SUMMARY.md").write_text(summary(copied))
        with Path(scratch, "book.toml").open("a") as settings:
            settings.write(redirect_table(redirects))
        run("mdbook", "build", scratch, "--dest-dir", site)

    check_redirect_anchors(redirects, site)
    # With a pattern, lychee also reads hidden and ignored folders.
    run("lychee", "--offline", "--include-fragments", "--no-progress", "--root-dir", site, f"{site}/**/*.html")
    print(f"open {site}/index.html")


if __name__ == "__main__":
    main()
